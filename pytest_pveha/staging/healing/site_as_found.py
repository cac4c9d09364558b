"""Heal the site until it is as found: ask HA for what it doesn't do by itself, and wait."""

from collections.abc import Hashable
from contextlib import suppress
from dataclasses import replace
from functools import cache, partial
from itertools import chain, islice
from typing import NamedTuple

from pytest_pveha.base.clock import READ, SECOND
from pytest_pveha.base.errors import CantTell, HealFailed, NotMet, NotThere, SiteError
from pytest_pveha.faults.ha_requests import request
from pytest_pveha.faults.maintenance import LRM
from pytest_pveha.faults.process import RESTART
from pytest_pveha.faults.repair_notes import Repair, Repairs, note_repair
from pytest_pveha.handles.nodes import leftovers
from pytest_pveha.logbook.kinds import Note
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.condition import Condition, Met, wait_until
from pytest_pveha.observe.ha import PASSING, all_online, nobody_moves
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.progress import Recovery, migrations
from pytest_pveha.observe.quorum import divided
from pytest_pveha.observe.site_facts import migration_versions
from pytest_pveha.observe.site_facts.agent_locks import cannot_start
from pytest_pveha.observe.state import configuration
from pytest_pveha.observe.state.attribution import HealTarget, as_before_faults, as_people_left_it, settings_as_left
from pytest_pveha.observe.state.before_a_fault import remember_migrations
from pytest_pveha.observe.state.settings import (
    BETWEEN,
    NOTHING,
    UNKNOWN,
    changed,
    is_ours_on,
    of_the_cluster,
    on_the_nodes,
    ours_in,
)
from pytest_pveha.observe.state.snapshot import (
    Snapshot,
    by_others,
    closer,
    differences,
    lost_storages,
    outline,
    take_with_retries,
    with_settings,
)
from pytest_pveha.observe.storages import at_hand, without_unused
from pytest_pveha.staging.healing.guests_without_ha import GuestsWithoutHa, starting
from pytest_pveha.staging.moves.restarts import Restarts
from pytest_pveha.staging.moves.way_home import WayHome
from pytest_pveha.terms.durations import limit
from pytest_pveha.terms.finding import carried_by
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.placement import Placement
from pytest_pveha.terms.tasks import MIGRATIONS

AGAIN = 60.0
"""Seconds between two equal requests: HA needs a CRM round and an LRM round for one (≤ 20 s). Also the seconds between
two searches of the nodes."""

ALIVE = 2
"""Live migrations home that may fail before a guest is relocated, once: HA also recovers guests that can't move alive
because of a device or the processor's type."""

SHOWN = 3
"""Changes of the configuration, and failed repairs, that a message names."""

UNMANAGED = ("ignored", "disabled")
"""States in which HA does nothing with a service."""

AS_FOUND = "the cluster is as it was found"
"""The name of the condition that ends healing."""
PAUSE = 5.0
TWENTIETH = 20
SELDOM = 30.0
"""Seconds between two looks at the site; later a twentieth of the wait so far, at most half a minute. Ceph's recovery
may take an hour, and no measurement depends on these looks."""


class _LastRequest(NamedTuple):
    """Our last request about a guest or an LRM."""

    at: int
    """Mono ns."""
    moves_home: int = 0
    """How often we have asked for the guest's move home since it was last there."""


def heal_site(
    observer: Observer,
    found: Snapshot,
    within: float,
    without_ha: GuestsWithoutHa | None = None,
    *,
    may_relocate: bool = True,
    keeps_migrations: bool = False,
    final: bool = False,
) -> Met:
    """Wait until the site is as found, and request what HA doesn't do by itself.

    Checks quorum, nodes, HA services and guests first, then settings such as rules and flags, leftovers of ours on the
    nodes, which it removes by their tag, and last the storages that guests use. Guests, HA resources and settings that
    other people changed stay as they are.

    Args:
        within: seconds to wait after the last progress of a migration, a guest's start or stop, or Ceph's recovery.
        without_ha: has looked after the guests without HA so far.
        may_relocate: whether a VM that can't migrate home live is restarted there.
        keeps_migrations: no fault can have made a guest migrate, so each one that has stays where it is.
        final: nothing compares the site afterwards, so fail if a guest has ignored all our shutdowns.

    Raises:
        HealFailed: the site still differs after that time; the message says how.
    """
    clock = observer.site.clock
    requests: dict[str, _LastRequest] = {}
    search = _LeftoverSearch(observer, found)
    repairs = Repairs(observer)
    unmanaged = without_ha or GuestsWithoutHa(observer, found)

    def ask(observer: Observer) -> Answer:
        try:
            # ``meant`` is the state to restore: the site as found, apart from what other people have changed
            meant, now, diffs = _compare(observer, found, keeps_migrations=keeps_migrations)
        except SiteError as error:
            return cant_tell(str(error))
        repairs.look(now)
        if diffs and meant.why_unclear:
            diffs.append(meant.why_unclear)
        diffs += [row for row in _restore_without_ha(unmanaged, now) if row not in diffs]
        if not diffs and found.settings:
            diffs = _compare_settings(observer, found, search)
        if not diffs:
            if final:
                unmanaged.require_none_left_running()
            return yes("nothing differs")
        if _is_whole(observer, now):
            diffs += _request_repairs(observer, meant, now, requests, repairs, may_relocate=may_relocate)
            _free_lrms(observer, found, now, requests, repairs)
        return no("; ".join(diffs))

    as_found = Condition(AS_FOUND, ask, progress=partial(_progress, ceph=Recovery()))
    with clock.shielded(), observer.deferring_journal_errors():
        try:
            return wait_until(as_found, within, observer, every=PAUSE, share=TWENTIETH, seldom=SELDOM)
        except (NotMet, CantTell) as error:
            why = _why_dirty(observer, found, error)
            failures = chain(repairs.failures(), unmanaged.repairs.failures())
            why += "".join(f"; {failure}" for failure in islice(failures, SHOWN))
            raise HealFailed(
                f"the cluster is DIRTY: {why}. Repair it by hand, then type `pveha heal`. "
                f"If it should stay as it is now, type `pveha heal --accept`."
            ) from error


def _compare(observer: Observer, found: Snapshot, *, keeps_migrations: bool) -> tuple[HealTarget, Snapshot, list[str]]:
    """Return how nodes and guests are meant to be, how they are, and the differences in words. Raises SiteError."""
    meant = HealTarget(as_before_faults(observer, found))
    now = outline(observer)
    diffs = differences(meant.site, now, observer.requested)
    # in a whole cluster, a difference may be other people's work, which must stay
    if diffs and _is_whole(observer, now):
        if keeps_migrations:  # no fault of ours can have made a guest migrate
            remember_migrations(observer, found, now)
        meant = as_people_left_it(observer, found, now)
        diffs = differences(meant.site, now, observer.requested)
    if not diffs:  # earlier, nodes may still be booting
        now = closer(observer, now)
        diffs = differences(meant.site, now, observer.requested)
    return meant, now, diffs


def _compare_settings(observer: Observer, found: Snapshot, search: _LeftoverSearch) -> list[str]:
    """Describe the settings and our leftovers on the nodes that differ; if none does, the lost storages.

    Searching the nodes also removes those leftovers. While other settings differ, we search only once a minute.
    """
    cluster = of_the_cluster(observer)
    meant = settings_as_left(observer, found, cluster)
    diffs = changed(meant, {**ours_in(found.settings), **cluster}, observer.requested)
    if not diffs or search.is_due:
        diffs = changed(meant, {**search.anew(), **cluster}, observer.requested)
    if diffs:
        return diffs
    active = at_hand(observer, found.storages)
    return lost_storages(without_unused(observer.site, found.storages, active), active)


def _why_dirty(observer: Observer, found: Snapshot, error: NotMet | CantTell) -> str:
    """Say how long we waited, what still differed, and what may be the cause."""
    waited = error.within if isinstance(error, CantTell) else carried_by(error)[0].fields["within"]
    why = f"it didn't return to its earlier state within {limit(waited)}. Last seen: {error.last_seen}"
    if apart := divided(observer):
        why = f"{apart}, so {why}"
    if isinstance(error, CantTell):
        why += _last_known(observer, found)
    return why + _reconfigured(observer, found)


def _is_whole(observer: Observer, now: Snapshot) -> bool:
    """Return whether the cluster is quorate and every node is online, or in the maintenance of our own update."""
    ours = (observer.site.kept_out, "maintenance")
    return now.quorate and all(state == "online" or (node, state) == ours for node, state in now.nodes.items())


def _restore_without_ha(without_ha: GuestsWithoutHa, now: Snapshot) -> list[str]:
    """Restore the guests without HA on each node that is back, and return what isn't as found yet."""
    rows = without_ha.shown_running(now)
    for node in without_ha.nodes:
        if now.quorate and now.nodes.get(node, "offline") != "offline":
            try:
                rows += without_ha.restore(node)
            except SiteError as error:
                rows.append(str(error))
    return list(dict.fromkeys(rows))


def _last_known(observer: Observer, found: Snapshot) -> str:
    """Return the HA services that weren't as found when HA last answered, to end a sentence with."""
    clauses = []
    for sid, was in as_before_faults(observer, found).services.items():
        last = observer.last(f"service/{sid}")
        if last not in (None, was):
            clauses.append(f"{sid} was {last} instead of {was}")
    return f"; when HA last answered, {', '.join(clauses)}" if clauses else ""


def _reconfigured(observer: Observer, found: Snapshot) -> str:
    """Return what is configured differently now, to end a sentence with: it may be the cause."""
    members = [name for name in observer.site.nodes.names if observer.last(f"membership/{name}") == "online"]
    if not found.configuration or not members:
        return ""
    words = []
    for change in configuration.changes(found.configuration, configuration.read(observer, members)):
        if configuration.is_loss(change) or configuration.is_of_file(change):
            words.append(configuration.in_words(change))
    return f" (changed since the run began: {'; '.join(words[:SHOWN])})" if words else ""


def accepted(observer: Observer, found: Snapshot, within: float) -> tuple[Snapshot, list[str]]:
    """Return the present site as the new baseline, and the differences from ``found`` that this accepts, in words.

    The cluster must be quorate with all nodes, and no HA service may be moving. Leftovers of ours aren't accepted.

    Raises:
        HealFailed: that isn't so within that time.
    """
    with observer.site.clock.shielded(), observer.deferring_journal_errors():
        try:
            for condition in (all_online(observer.site.nodes), nobody_moves()):
                with suppress(NotThere):
                    wait_until(condition, within, observer)
            now = with_settings(observer, take_with_retries(observer))
        except (NotMet, CantTell, SiteError) as error:
            raise HealFailed(f"the cluster is DIRTY, and cannot be accepted as it is: {error}") from error
    site_settings = {name: text for name, text in now.settings.items() if name not in ours_in(now.settings)}
    meant = replace(
        now, quorate=found.quorate, stuck=found.stuck, settings={**site_settings, **ours_in(found.settings)}
    )
    return meant, differences(found, meant, observer.requested)


def _request_repairs(
    observer: Observer,
    meant: HealTarget,
    now: Snapshot,
    last_requests: dict[str, _LastRequest],
    repairs: Repairs,
    *,
    may_relocate: bool,
) -> list[str]:
    """Ask HA to move or start the guests that aren't as found, each at most once a minute. Return why some must wait.

    Guests that didn't run are never started, but move home: HA takes stopped services off a lost node, too
    (pve-ha-manager, Manager.pm, next_state_stopped). Guests that other people changed stay as they are.
    """
    site = observer.site
    found = meant.site
    mono = site.clock.now().mono
    obstacles = _Obstacles(observer)
    reasons_to_wait = set()
    for sid in _ours_under_ha(observer, meant, now):
        was = Placement.of(found.guests[sid])
        guest = Placement.of(now.guests.get(sid, "absent"))
        if sid in last_requests and guest.node == was.node:  # its migration has worked, so it needs no relocation
            last_requests[sid] = _LastRequest(last_requests[sid].at)
        if not _is_due(last_requests.get(sid), mono):
            continue
        moves_so_far = last_requests[sid].moves_home if sid in last_requests else 0
        attempt = _LastRequest(mono, moves_so_far)
        ha_state = Placement.of(now.services.get(sid, "")).state
        is_at_rest = ha_state == "started" or (ha_state == "stopped" and was.state == "stopped")
        if is_at_rest and guest.node != was.node:
            if obstacles.is_migrating(sid):
                continue
            # after so many failed live migrations, restart it at home, once
            relocates = may_relocate and moves_so_far == ALIVE and obstacles.may_restart(sid)
            if why := obstacles.against_move(sid, guest.node, was.node, runs=ha_state == "started", restarts=relocates):
                reasons_to_wait.add(why)
                continue
            is_restarted = ha_state == "started" and (relocates or GuestId.of(sid).is_container)
            is_production = not (sid in site.guests.sids and site.guests[sid].test_guest)
            restarts = Restarts(observer, may_search=False)  # a heal has no consent
            if is_restarted and is_production and (refused := restarts.before_stop({sid: guest.node})):
                reasons_to_wait.update(refused.values())
                continue
            move = site.cluster.relocate if relocates else site.cluster.migrate
            last_requests[sid] = attempt
            repairs.ask(_moving(sid, guest.node, was.node))
            refusal = move(sid, was.node, site.clock.deadline(READ))
            if refusal is None:  # a lost or refused request doesn't show that the VM can't migrate live
                last_requests[sid] = _LastRequest(mono, moves_so_far + 1)
            elif refusal.by_own_rule:
                repairs.withdraw(_moving(sid, guest.node, was.node))
                observer.closed_by_rule.add((sid, was.node))
                Note(f"{sid} doesn't return to {was.node}, because {refusal.why}").write_to(observer.write)
        elif ha_state == "error" and Placement.of(found.services[sid]).state == "started":
            # only disabling ends that state; a later round starts it like any stopped service
            last_requests[sid] = attempt
            repairs.ask(_disabling(sid))
            request(observer, sid, "disabled")
        elif was.state == "running" and guest.state == "stopped" and ha_state == "stopped":
            last_requests[sid] = attempt
            repairs.ask(starting(sid, guest.node))
            site.cluster.start(sid, guest.node, site.clock.deadline(READ))
    return sorted(reasons_to_wait)


def _ours_under_ha(observer: Observer, meant: HealTarget, now: Snapshot) -> list[str]:
    """Return the guests that HA managed, without those that other people have changed, or may have changed."""
    found = meant.site
    theirs = {change.subject for change in by_others(found, now, observer.requested)}.union(meant.unclear)
    managed = [sid for sid in found.guests if Placement.of(found.services.get(sid, "ignored")).state not in UNMANAGED]
    return [sid for sid in managed if sid not in theirs]


def _is_due(last: _LastRequest | None, now: int) -> bool:
    return last is None or now - last.at > AGAIN * SECOND


class _Obstacles:
    """What keeps HA guests from moving home now. The site is asked each question at most once."""

    def __init__(self, observer: Observer) -> None:
        manager = cache(observer.site.cluster.manager)
        self._tasks = cache(observer.site.cluster.running_tasks)
        self._cannot_start = cache(lambda node: cannot_start(observer, manager(), node))
        self._against_route = cache(partial(_against_route, observer))
        self._rows = cache(observer.site.cluster.guests)
        self._way_home = cache(partial(WayHome, observer.site))
        self._test_guests = {guest.sid for guest in observer.site.guests if guest.test_guest}
        self._granted_restarts = observer.granted_restarts

    def may_restart(self, sid: str) -> bool:
        return self._granted_restarts is None or sid in self._granted_restarts

    def is_migrating(self, sid: str) -> bool:
        return any(task.type in MIGRATIONS and task.id == GuestId.of(sid).number for task in self._tasks())

    def against_move(self, sid: str, source: str, home: str, *, runs: bool, restarts: bool) -> str:
        """Return why the guest must not move home; empty if it may."""
        if runs and (why := self._cannot_start(home)):
            return why
        if runs and GuestId.of(sid).is_container and not self.may_restart(sid):
            return f"we don't move {sid} to {home}, because the consent doesn't allow its restart"
        if sid in self._test_guests:
            return ""
        if why := self._against_route(source, home):
            return why
        row = self._rows().get(sid)
        return self._way_home(home).objection(row, restarts=restarts) if runs and row else ""


def _against_route(observer: Observer, source: str, home: str) -> str:
    try:
        why = migration_versions.against(observer, source, home)
    except SiteError as error:
        why = str(error)
    return why and f"we move no guest to {home}, because {why}"


def _progress(observer: Observer, ceph: Recovery) -> list[Hashable]:
    """Return the marks of the work that healing may wait for."""
    marks = migrations(observer)
    with suppress(SiteError):
        marks += ceph(observer) if observer.site.has_ceph else []
    return marks


def _moving(sid: str, source: str, home: str) -> Repair:
    return Repair(
        f"{sid} was on {source}, so it was moved to {home}",
        f"{sid} could not be moved to {home}",
        lambda now: _has_arrived(now, sid, home),
        sid,
    )


def _has_arrived(now: Snapshot, sid: str, home: str) -> bool:
    """Return whether the guest is at home as HA wants it. HA calls a service started before it tries to start it."""
    service = Placement.of(now.services.get(sid))
    if service.node != home or service.state not in ("started", "stopped"):
        return False
    status = "running" if service.state == "started" else "stopped"
    return now.guests.get(sid) == str(Placement(status, home))


def _disabling(sid: str) -> Repair:
    return Repair(
        f"{sid} was in error, so it was disabled",
        f"{sid} could not be disabled",
        lambda now: Placement.of(now.services.get(sid, "error")).state != "error",
    )


def _freeing(node: str) -> Repair:
    return Repair(
        f"the LRM of {node} is stuck in maintenance, so it is restarted",
        f"restarting the LRM of {node} didn't end its maintenance",
        lambda now: now.nodes.get(node) == "online" and node not in now.stuck,
    )


def _free_lrms(
    observer: Observer, found: Snapshot, now: Snapshot, last_requests: dict[str, _LastRequest], repairs: Repairs
) -> None:
    """Restart LRMs that are stuck in maintenance, once no service is moving.

    That touches no guest: HA freezes the node's services until the new LRM is there (pve-ha-manager 5.2, LRM.pm, work;
    seen with its own simulator, PVE::HA::Sim).
    """
    if any(Placement.of(row).state in PASSING for row in now.services.values()):
        return
    clock = observer.site.clock
    for name in now.stuck:
        if name in found.stuck or not _is_due(last_requests.get(f"LRM {name}"), clock.now().mono):
            continue
        node = observer.site.nodes[name]
        last_requests[f"LRM {name}"] = _LastRequest(clock.now().mono)
        repairs.ask(_freeing(name))
        node.units.restart(LRM, clock.deadline(RESTART))


class _LeftoverSearch:
    """Finds and removes leftovers of ours on the nodes that weren't there before."""

    def __init__(self, observer: Observer, found: Snapshot) -> None:
        self._observer = observer
        self._before = found.settings
        """The settings when the run began. Leftovers that they list aren't this run's."""
        self._there = [name for name, state in found.nodes.items() if state != "offline"]
        """The nodes to search."""
        self._clock = observer.site.clock
        self._last: int | None = None
        """When we last searched (mono ns)."""
        self._removed: dict[str, list[str]] = {}
        """Node → what it was last told to remove."""

    @property
    def is_due(self) -> bool:
        """Whether the last search was more than a minute ago, or there was none."""
        return self._last is None or self._clock.now().mono - self._last > AGAIN * SECOND

    def anew(self) -> dict[str, str]:
        """Return our leftovers on the nodes, as settings, and remove those that weren't there when the run began.

        A removal is recorded as a repair only once the next search confirms it.
        """
        self._last = self._clock.now().mono
        ours, _ = on_the_nodes(self._observer, self._there)
        for node in self._observer.site.nodes:
            # a setting's text lists the leftovers, joined by ``BETWEEN``; the old ones were there before the run
            old_items: set[str] = set()
            items: set[str] = set()
            for setting, text in ours.items():
                if is_ours_on(node.name, setting):
                    old_items.update(self._before.get(setting, "").split(BETWEEN))
                    items.update(text.split(BETWEEN))
            if UNKNOWN not in items:  # a node that couldn't be read confirms no removal
                self._note_removals(node.name, items)
            for item in leftovers.in_order(frozenset(items - old_items - {NOTHING, UNKNOWN})):
                self._removed.setdefault(node.name, []).append(item)
                with self._observer.tolerating(f"{item} may still be on {node.name}", SiteError):
                    leftovers.remove(node, item, self._clock.deadline(READ))
        return ours

    def _note_removals(self, node: str, present: set[str]) -> None:
        for item in self._removed.pop(node, ()):
            if item not in present:
                note_repair(self._observer, f"removed from {node}: {item}")
