"""What other people moved, stopped or set while a run was on the site. It stays as these people left it."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache, partial

from pytest_pveha.base.clock import READ, SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.cluster.ha_homes import together
from pytest_pveha.logbook.kinds import Note
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.second_try import twice
from pytest_pveha.observe.state import settings
from pytest_pveha.observe.state.activity_traces import (
    read_history,
    read_move_request,
    read_power_offs,
    read_requests,
    read_tasks,
)
from pytest_pveha.observe.state.healed_run import HealedRun
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.placement import Placement
from pytest_pveha.terms.requests import PEOPLES_SETTINGS
from pytest_pveha.terms.tasks import ASK_TO_MOVE, ASK_TO_STOP, BACKUP, MIGRATIONS, STARTS, ChangeKind, PveTask
from pytest_pveha.terms.who_changed import PEOPLE, SLACK, Change, ChangeAuthor, ChangeClues, who_did

_CAUSES_A_TASK = 3 * READ
"""Seconds after a test's own request in which a task may be the result of that request."""

_UNCLEAR = "we start or move no guest until we know whether somebody has stopped or moved it on purpose"


@dataclass(frozen=True, slots=True)
class HealTarget:
    """The state to heal to."""

    site: Snapshot
    unclear: Collection[str] = ()
    """The guests of which we can't tell who has changed them. They count as not healed, and nobody may touch them."""
    why_unclear: str = ""


def as_before_faults(observer: Observer, found: Snapshot) -> Snapshot:
    """Return ``found``, updated with what people had done to guests and HA states before our latest fault."""
    new_places = _newer_than(found, observer.placed_by_people)
    new_ha_states = _newer_than(found, observer.wanted_by_people)
    services = {sid: place for sid, place in found.services.items() if sid not in new_ha_states}
    for sid, place in new_places.items():
        status, node = Placement.of(place)
        is_managed = new_ha_states[sid] == "started" if sid in new_ha_states else _is_managed(found, sid)
        if is_managed and status == "running":
            services[sid] = str(Placement("started", node))
    wanted = found.wanted
    if wanted is not None:
        # an empty state means that people took the guest out of HA
        wanted = {sid: state for sid, state in (wanted | new_ha_states).items() if state}
    return replace(found, guests=found.guests | new_places, services=services, wanted=wanted)


def _newer_than(found: Snapshot, noted: Mapping[str, tuple[str, float]]) -> dict[str, str]:
    return {sid: value for sid, (value, seen) in noted.items() if seen >= found.configured_at}


def keep_places(observer: Observer, note: Note) -> None:
    """Make healing restore the guests as people had left them before the fault that this undo note is about."""
    seen_at = note.placed_at or 0.0
    for sid, place in (note.placed or {}).items():
        observer.placed_by_people[sid] = place, seen_at
        observer.undisturbed_until[sid, place] = seen_at
    for sid, state in (note.wanted or {}).items():
        observer.wanted_by_people[sid] = state, seen_at


def as_people_left_it(observer: Observer, found: Snapshot, now: Snapshot) -> HealTarget:
    """Return the state to heal to. Guests that people moved, stopped or paused stay as they are.

    So do guests whose HA rule or group they changed, those that HA has moved along with a partner, and those whose
    rule bars their way home. What was seen once is remembered, because the cluster soon forgets its tasks.
    """
    if not observer.site.cluster.proxmox:
        return HealTarget(found)
    before = as_before_faults(observer, found)
    # a guest that people had stopped, and that runs again, belongs where the run found it
    running_again = {sid: found.guests[sid] for sid in started_again(found, before, now)}
    found = replace(before, guests=before.guests | running_again)
    changes = list(_settled_changes(found, now))
    # this adds people's changes to ``observer.explained``; guests are ``unclear`` only if the site can't be read
    unclear, why = _attribute(observer, found, now, changes)
    changed_by_people = observer.left_to_others | {change.subject for change in changes if change in observer.explained}
    kept_places = {sid: now.guests[sid] for sid in changed_by_people if sid in found.guests and sid in now.guests}
    kept_services = {sid: now.services[sid] for sid in kept_places if sid in now.services}
    heal_to = replace(found, guests=found.guests | kept_places, services=found.services | kept_services)
    heal_to = _left_in_place(heal_to, now, _barred_by_rule(observer, heal_to, now))
    try:
        return HealTarget(_with_partners(observer, heal_to, now), unclear, why)
    except SiteError as error:
        observer.tolerate(_UNCLEAR, error)
        return HealTarget(heal_to, unclear | _misplaced(heal_to, now), f"{_UNCLEAR}: {error}")


def _attribute(observer: Observer, found: Snapshot, now: Snapshot, changes: Sequence[Change]) -> tuple[set[str], str]:
    """Record in ``observer.explained`` which changes people made, so that healing keeps them.

    Return the guests in doubt and the reason; both are empty unless the site can't be read.
    """
    try:
        _find_authors(observer, found, now, changes)  # fills observer.explained
        # if a person has since asked HA to stop a guest, that stop is no longer ours to undo
        observer.requested -= {sid for sid in _maybe_retired(observer, found, now) if is_retired(observer, sid)}
    except SiteError as error:
        observer.tolerate(_UNCLEAR, error)
        unclear = {change.subject for change in changes if change not in observer.explained}
        unclear.update(_maybe_retired(observer, found, now))
        return unclear, f"{_UNCLEAR}: {error}" if unclear else ""
    return set(), ""


def _with_partners(observer: Observer, meant: Snapshot, now: Snapshot) -> Snapshot:
    """Return ``meant``, the state to heal to, but leave a guest where it is if its HA partner belongs there.

    Partners are guests that a rule keeps together. HA migrates them as one, so moving this one home would take its
    partner away (pve-ha-manager 5.2, Manager.pm, queue_resource_motion). Raises SiteError if the rules can't be read.
    """
    misplaced = _misplaced(meant, now)
    if not misplaced:
        return meant
    staying = []
    for bundle in together(observer.site.cluster.ha_rules()):
        in_place = [Placement.of(now.services.get(sid)) for sid in bundle - misplaced]
        nodes_of_partners = {partner.node for partner in in_place if partner.state == "started"}
        staying += [sid for sid in bundle & misplaced if Placement.of(now.services[sid]).node in nodes_of_partners]
    return _left_in_place(meant, now, staying)


def _barred_by_rule(observer: Observer, meant: Snapshot, now: Snapshot) -> list[str]:
    """Return the misplaced guests that HA has refused to move to the node where they were."""
    closed = observer.closed_by_rule
    return [sid for sid in _misplaced(meant, now) if (sid, Placement.of(meant.services[sid]).node) in closed]


def _left_in_place(meant: Snapshot, now: Snapshot, sids: Collection[str]) -> Snapshot:
    """Return ``meant`` with these HA guests on their present nodes. Their states stay as meant."""
    guests = dict(meant.guests)
    services = dict(meant.services)
    for sid in sids:
        node = Placement.of(now.services[sid]).node
        guests[sid] = str(Placement.of(guests[sid])._replace(node=node))
        services[sid] = str(Placement.of(services[sid])._replace(node=node))
    return replace(meant, guests=guests, services=services)


def _misplaced(meant: Snapshot, now: Snapshot) -> set[str]:
    """Return the HA guests that aren't on the node where they belong."""
    sids = meant.guests.keys() & meant.services.keys() & now.services.keys()
    return {sid for sid in sids if Placement.of(now.services[sid]).node != Placement.of(meant.services[sid]).node}


def is_retired(observer: Observer, sid: str) -> bool:
    """Return whether a person has asked HA to stop the guest since the healed run's faults began, and not to start it.

    Raises:
        SiteError: the tasks can't be read.
    """
    if (run := observer.healed_run) is None:
        return False
    # a task just after our own request may be the result of that request
    since = max(run.faults_began, run.requested_at.get(sid, 0.0) + _CAUSES_A_TASK)
    tasks = [task for task in _tasks_of(observer, run, sid, since) if task.type in (ASK_TO_STOP, *STARTS)]
    return bool(tasks) and max(tasks, key=lambda task: task.begin).type == ASK_TO_STOP


def was_migrated_by_people(observer: Observer, sid: str) -> bool:
    """Return whether a person has asked HA to migrate the guest since the healed run's faults began.

    Raises:
        SiteError: the tasks can't be read.
    """
    if (run := observer.healed_run) is None:
        return False
    return any(task.type == ASK_TO_MOVE for task in _tasks_of(observer, run, sid, run.faults_began))


def started_again(found: Snapshot, before: Snapshot, now: Snapshot) -> list[str]:
    """Return the guests that people stopped between the run's start (``found``) and a fault, and that run ``now``."""
    return [
        sid
        for sid, place in before.guests.items()
        if place != found.guests.get(sid, place) and Placement.of(place).state == "stopped"
        if Placement.of(now.guests.get(sid)).state == "running"
    ]


def _is_managed(found: Snapshot, sid: str) -> bool:
    return Placement.of(found.services.get(sid, "ignored")).state != "ignored"


def _tasks_of(observer: Observer, run: HealedRun, sid: str, since: float) -> list[PveTask]:
    """Return the guest's tasks on all nodes since then (epoch s), without those that failed."""
    site = observer.site
    number = GuestId.of(sid).number
    tasks = [*read_history(site, run, site.cluster.online_nodes()), *read_tasks(site, observer.opened)]
    return [task for task in tasks if task.id == number and task.begin >= since * SECOND - SLACK and not task.failed]


def _maybe_retired(observer: Observer, found: Snapshot, now: Snapshot) -> list[str]:
    """Return the guests that HA keeps stopped, and for which the run that ``pveha heal`` repairs made a request.

    That run may have asked for these stops, or a person may have since (retired them). Empty outside ``pveha heal``.
    """
    if observer.healed_run is None or found.wanted is None or now.wanted is None:
        return []
    stopped = {sid for sid, state in now.wanted.items() if state == "stopped"}
    return [sid for sid in stopped & observer.requested if found.wanted.get(sid) != "stopped"]


def _find_authors(observer: Observer, found: Snapshot, now: Snapshot, changes: Sequence[Change]) -> None:
    """Update ``observer.explained`` with the authors of those changes that healing must keep.

    Raises SiteError if tasks or rules can't be read.
    """
    site = observer.site
    run = observer.healed_run
    recent = twice(partial(read_tasks, site, observer.opened))
    with_changed_rules = cache(partial(_services_with_changed_rules, observer, found))
    for change in changes:
        earlier = read_history(site, run, _nodes_that_know(change, now)) if run else []
        cause = _author_of(observer, change, [*earlier, *recent])
        if cause is None and change.what == ChangeKind.MOVED and change.subject in with_changed_rules():
            cause = ChangeAuthor("colleague")  # HA has moved it because a person changed its rule
        if cause is None:
            observer.explained.pop(change, None)
        else:
            observer.explained[change] = cause


def _nodes_that_know(change: Change, now: Snapshot) -> list[str]:
    """Return the nodes that may have the change's task. That of a migration is on a node which the guest has left."""
    if change.what == ChangeKind.MOVED:
        return [node for node, state in now.nodes.items() if state != "offline"]
    return [Placement.of(change.after).node]


def _settled_changes(found: Snapshot, now: Snapshot) -> Iterator[Change]:
    """Yield what people may have done on purpose: paused a guest, moved an HA guest, or stopped one without HA."""
    for sid, old_place in found.guests.items():
        if (new_place := now.guests.get(sid, old_place)) == old_place:
            continue
        managed = _is_managed(found, sid)
        if Placement.of(new_place).state == "paused":
            yield Change(ChangeKind.PAUSED, sid, "", old_place, new_place, managed)
        if managed and Placement.of(now.services.get(sid)).state == "started":
            yield Change(ChangeKind.MOVED, sid, "", old_place, new_place)
        elif not managed and Placement.of(new_place).state == "stopped":
            yield Change(ChangeKind.STOPPED, sid, "", old_place, new_place, managed)


def _author_of(observer: Observer, change: Change, tasks: Sequence[PveTask]) -> ChangeAuthor | None:
    """Return who made a change that healing must keep; None if healing undoes the change.

    Healing keeps what a person did. A guest that has powered itself off stays off too,
    unless the inventory lists it.
    """
    since = _explains_from(observer, change)  # a task that ended before this can't be the cause

    def author_to_respect(*more: PveTask) -> ChangeAuthor | None:
        recent = [task for task in (*tasks, *more) if task.end >= since * SECOND - SLACK]
        return next((cause for cause in who_did(change, ChangeClues(recent)) if cause.by in PEOPLE), None)

    known = observer.explained.get(change)
    # the cluster soon forgets its tasks, so an author that we found earlier counts unless the task is too old
    if known is not None and (known.task is None or author_to_respect(known.task)):
        return known
    site = observer.site
    sid = change.subject
    node = Placement.of(change.after).node
    if cause := author_to_respect():
        return cause
    if _may_follow_a_request(observer, change, tasks):
        return author_to_respect(*read_move_request(site, sid, node, since))
    if change.what != ChangeKind.STOPPED or sid in site.guests.sids or node not in site.nodes.names:
        return None
    stopping_tasks = [task for task in tasks if task.type != BACKUP]  # a backup leaves no guest stopped
    return author_to_respect(*read_power_offs(site, site.nodes[node], [sid], since, stopping_tasks, observer.tolerate))


def _may_follow_a_request(observer: Observer, change: Change, tasks: Sequence[PveTask]) -> bool:
    """Return whether HA has migrated the guest off its own node, and we haven't asked for its present one."""
    sid = change.subject
    home = Placement.of(change.before).node
    node = Placement.of(change.after).node
    if change.what != ChangeKind.MOVED or node == home:
        return False
    if sid in observer.requested or (sid, node) in observer.moved_by_faults:
        return False
    at_home = [task for task in tasks if (task.id, task.node) == (GuestId.of(sid).number, home)]
    # HA relocates a guest after a failed start, which our fault may have caused
    if any(task.type in STARTS and task.failed for task in at_home):
        return False
    return any(task.type in MIGRATIONS and not task.failed for task in at_home)


def _explains_from(observer: Observer, change: Change) -> float:
    """Return the earliest time (epoch s) of a task that may have caused that change. Older tasks don't count."""
    run = observer.healed_run  # the earlier run that this process heals, if any
    since = run.found_at if run else observer.opened
    if change.what != ChangeKind.MOVED:
        return since
    # a migration from before our faults doesn't explain where the guest is now
    since = observer.undisturbed_until.get((change.subject, change.before or ""), since)
    return max(since, run.faults_began) if run else since


def _services_with_changed_rules(observer: Observer, found: Snapshot) -> set[str]:
    """Return the HA services whose rules or group people have changed. HA would take them back if we moved them."""
    if found.settings.get(settings.RULES, settings.UNKNOWN) == settings.UNKNOWN:
        return set()
    now = twice(partial(settings.with_present_rules, observer, found.settings))
    return settings.placed_otherwise(found.settings, settings_as_left(observer, found, now), now)


def settings_as_left(observer: Observer, found: Snapshot, now: Mapping[str, str]) -> dict[str, str]:
    """Return the settings as they must be again: as found, but for those that people changed."""
    theirs = {change.subject for change in set_by_people(observer, found, now)}
    theirs |= settings.out_of_vanished_groups(found.settings, now)
    return {key: text for key, text in found.settings.items() if key not in theirs} | {
        key: now[key] for key in theirs if key in now
    }


def set_by_people(observer: Observer, found: Snapshot, now: Mapping[str, str]) -> dict[Change, ChangeAuthor]:
    """Return the rules, groups, options and flags that people changed, with the authors. Adds to ``explained``."""
    if not found.settings:
        return {}
    changes = [
        change
        for change in settings.changes(found.settings, now)
        if change.subject.startswith(PEOPLES_SETTINGS) and change.after != settings.UNKNOWN
    ]
    authors = observer.explained
    if new := [change for change in changes if change not in authors]:
        requests, _ = read_requests(observer.site, found.configured_at) if found.configured_at else ([], [])
        for change in new:
            author = who_did(change, ChangeClues(requests=requests))[0]
            if author.by in PEOPLE:  # a person, whether or not a request names them
                authors[change] = author
    return {change: authors[change] for change in changes if change in authors}
