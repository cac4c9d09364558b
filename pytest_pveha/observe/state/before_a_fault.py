"""Remember where people have left guests before a fault moves or starts them. Afterwards no task would show that."""

from collections.abc import Mapping

from pytest_pveha.base.clock import SECOND
from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.handles.nodes import leftovers
from pytest_pveha.logbook.kinds import Note
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state.activity_traces import read_tasks
from pytest_pveha.observe.state.attribution import as_before_faults, as_people_left_it, keep_places, started_again
from pytest_pveha.observe.state.snapshot import Snapshot, by_others, outline
from pytest_pveha.observe.state.started_at_boot import left_running, started_by_people
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.placement import Placement
from pytest_pveha.terms.tasks import MIGRATIONS, STARTS, ChangeKind

QUEUED = 3 * ha_timers.ROUND
"""Seconds for which HA may not have begun a migration that somebody has requested."""


def remember_peoples_changes(observer: Observer, found: Snapshot, guests: Mapping[str, GuestRow]) -> None:
    """Record the guests that people have created or changed, so that healing restores them as they are now.

    Args:
        guests: the cluster's guests as they were just read. If none has changed, the site isn't asked.

    Raises:
        SiteError: the site can't be seen.
    """
    read_at = observer.site.clock.now().utc / SECOND
    expected = as_before_faults(observer, found)
    places = {sid: str(Placement(row.status, row.node)) for sid, row in guests.items() if sid in expected.guests}
    unchanged = expected.guests.items() & places.items()
    # older tasks can't explain a later move of these, except a request that HA still has queued
    undisturbed_until = observer.undisturbed_until
    for guest_and_place in unchanged:
        undisturbed_until[guest_and_place] = max(read_at - QUEUED, undisturbed_until.get(guest_and_place, 0.0))
    production = {sid: row for sid, row in guests.items() if not _is_ours(row)}
    if len(unchanged) < len(places) or not all(_is_known(expected, row) for row in production.values()):
        _remember_settled(observer, found, expected, production, read_at)


def _remember_settled(
    observer: Observer, found: Snapshot, expected: Snapshot, production: Mapping[str, GuestRow], read_at: float
) -> None:
    """Look at the site anew, and record the guests that people have changed, so that healing keeps them that way.

    A change counts if it is complete, or if a task proves it. ``found`` is the site at the run's start, ``expected``
    adds the changes recorded so far, and ``production`` has the guests that aren't ours.
    """
    now = outline(observer)
    changes = [change for change in by_others(expected, now, observer.requested) if change.what != ChangeKind.STARTED]
    changed = [production[sid] for sid in sorted(production.keys() & {change.subject for change in changes})]
    at_rest = {row.sid for row in changed if _is_at_rest(observer, expected, now, row)}
    sids = at_rest | _shown_by_tasks(observer, found, expected, now)
    if placed := {sid: now.guests[sid] for sid in sorted(sids & now.guests.keys())}:
        ha_changes = [change for change in changes if change.what == ChangeKind.HA_STATE]
        wanted = {change.subject: change.after or "" for change in ha_changes if change.subject in at_rest}
        _remember(observer, placed, wanted, read_at)


def remember_migrations(observer: Observer, found: Snapshot, now: Snapshot) -> None:
    """Record the HA guests that have migrated, so that healing leaves them there. Raises SiteError.

    Call it after faults that can't have caused a migration. HA's rebalancer and ``ha-manager migrate`` leave no task
    that shows a request.
    """
    placed = {}
    for sid, place in as_before_faults(observer, found).guests.items():
        old = Placement.of(place)
        if old.state != "running" or not _runs_where_ha_wants(now, sid) or now.guests[sid] == place:
            continue
        if sid in observer.requested:  # the test has moved it itself, or HA has at a start that we asked for
            continue
        tasks = read_tasks(observer.site, observer.undisturbed_until.get((sid, place), observer.opened))
        on_old_node = [task for task in tasks if (task.id, task.node) == (GuestId.of(sid).number, old.node)]
        # HA relocates a guest after a failed start, which our fault may have caused
        was_relocated = any(task.type in STARTS and task.failed for task in on_old_node)
        if not was_relocated and any(task.type in MIGRATIONS and not task.failed for task in on_old_node):
            placed[sid] = now.guests[sid]
    if placed:
        _remember(observer, placed, {}, observer.site.clock.now().utc / SECOND)


def _remember(observer: Observer, placed: dict[str, str], wanted: dict[str, str], seen: float) -> None:
    rows = ", ".join(f"{sid} is {place}" for sid, place in placed.items())
    text = f"other people have changed guests, and healing keeps that: {rows}"
    note = Note(text, placed=placed, wanted=wanted or None, placed_at=seen)
    note.write_to(observer.write)
    keep_places(observer, note)


def _is_ours(row: GuestRow) -> bool:
    return any(tag.startswith(f"{leftovers.TAG}-") for tag in row.tags)


def _is_known(before: Snapshot, row: GuestRow) -> bool:
    """Return whether the snapshot has the guest, and agrees on whether HA manages it."""
    if before.wanted is None:
        return True
    was_managed = _ha_state(before, row.sid) != "ignored"
    is_managed = row.ha_state not in (None, "ignored")
    return row.sid in before.guests and was_managed == is_managed


def _ha_state(site: Snapshot, sid: str) -> str:
    return (site.wanted or {}).get(sid, "ignored")


def _is_at_rest(observer: Observer, before: Snapshot, now: Snapshot, row: GuestRow) -> bool:
    """Return whether a guest that people have created or changed is in a settled state, which healing can restore.

    A locked guest may be half created, or only count as running during its backup. An HA guest counts only while it
    runs, because HA itself keeps its stopped guests off.
    """
    status, node = Placement.of(now.guests.get(row.sid))
    if row.lock or now.nodes.get(node, "offline") == "offline":
        return False
    if (state := _ha_state(now, row.sid)) != "ignored":
        return state == "started" and _runs_where_ha_wants(now, row.sid)
    if status == "stopped" and Placement.of(before.guests.get(row.sid)).state != "running":
        return observer.site.cluster.guest_status(row.sid, node) == "stopped"  # the cluster learns of a start late
    return status == "running"


def _shown_by_tasks(observer: Observer, found: Snapshot, before: Snapshot, now: Snapshot) -> set[str]:
    """Return the guests for which a task proves that people have moved, stopped or started them.

    A move that only a changed rule explains doesn't count, because HA itself keeps the guest there. Nor does a pause,
    because no guest is paused after a reboot. ``found`` is the site at the run's start, and ``before`` adds people's
    changes that are already recorded.
    """
    heal_target = as_people_left_it(observer, found, now).site  # also updates observer.explained
    sids = set(started_again(found, before, now))
    if sids:
        sids -= set(left_running(observer, before, now))  # their node's boot has started these
    sids.update(started_by_people(observer, before, now))
    for change, cause in observer.explained.items():
        sid = change.subject
        is_still_in_effect = (change.before, change.after) == (before.guests.get(sid), now.guests.get(sid))
        healing_keeps_it = heal_target.guests.get(sid) == change.after
        if cause.task is None or not (is_still_in_effect and healing_keeps_it) or sid in observer.requested:
            continue
        has_arrived = change.what == ChangeKind.MOVED and _runs_where_ha_wants(now, sid)
        if has_arrived or change.what == ChangeKind.STOPPED:
            sids.add(sid)
    return sids


def _runs_where_ha_wants(now: Snapshot, sid: str) -> bool:
    return Placement.of(now.guests.get(sid)) == Placement("running", Placement.of(now.services.get(sid)).node)
