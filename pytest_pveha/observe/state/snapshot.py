"""Snapshots of the site. After a run the site must be as in the snapshot from its beginning."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from pytest_pveha.base.clock import READ, Instant
from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import as_of, one_pass
from pytest_pveha.handles.cluster.cluster import NOBODY, Manager
from pytest_pveha.handles.node import BOOT_ID, Node
from pytest_pveha.handles.nodes.units import is_active
from pytest_pveha.observe.clocks import wrong_clock
from pytest_pveha.observe.condition import keep_trying
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state import configuration, settings
from pytest_pveha.observe.storages import at_hand
from pytest_pveha.terms.placement import Placement
from pytest_pveha.terms.tasks import ChangeKind
from pytest_pveha.terms.who_changed import PEOPLE, Change, ChangeClues, done_by, who_did

RETRY_FOR = 60.0
"""Seconds for which a site that answered before is asked again."""

_WATCHDOG = is_active("watchdog-mux")


@dataclass(frozen=True, slots=True)
class Snapshot:
    """Which nodes were there, and which guests ran where."""

    cluster: str
    quorate: bool
    nodes: dict[str, str]
    """Each node's state by HA, such as ``online``; ``offline`` if it is no member. Without HA a member is
    ``online``."""
    services: dict[str, str]
    """``state@node`` of each HA service."""
    guests: dict[str, str]
    """``status@node`` of every guest, HA or not."""
    boot_ids: dict[str, str]
    guarded: dict[str, bool] = field(default_factory=dict)
    """Whether each node's LRM holds its lock, and watchdog-mux runs: else the node would not be fenced in time."""
    clocks: dict[str, str] = field(default_factory=dict)
    """Nodes whose LRM only seems to be silent because a clock is wrong, and which clock that is."""
    wanted: dict[str, str] | None = None
    """The configured state of each HA resource; None if it was not read."""
    stuck: list[str] = field(default_factory=list)
    """Nodes whose LRM is still in maintenance, though maintenance was ended."""
    settings: dict[str, str] = field(default_factory=dict)
    """Settings of HA and Ceph, and what of ours is on the nodes; empty if they were not read."""
    surroundings: dict[str, str] = field(default_factory=dict)
    """What else is on the nodes and may change in a reboot. A difference is reported, and not waited for."""
    storages: dict[str, list[str] | None] = field(default_factory=dict)
    """The storages for guests' disks that each node calls active; None if it did not say, empty if it was not asked."""

    configuration: dict[str, dict[str, str]] = field(default_factory=dict)
    """What is configured (``configuration.read``); empty if it was not read."""
    configured_at: float = 0.0
    """When that was read (epoch s of our clock)."""

    def to_json(self) -> dict[str, Any]:
        return {name: getattr(self, name) for name in self.__dataclass_fields__}  # asdict would copy every setting

    @classmethod
    def from_json(cls, data: dict[str, Any]) -> Snapshot:
        return cls(**{name: data[name] for name in cls.__dataclass_fields__ if name in data})


def take(observer: Observer) -> Snapshot:
    """Take a snapshot of the nodes and guests. SiteError if a part of it cannot be seen."""
    return closer(observer, outline(observer))


def take_with_retries(observer: Observer, *, settings_too: bool = False) -> Snapshot:
    """Take a snapshot, and try again for a minute: one late answer must not end a run of hours."""

    def take_once() -> Snapshot:
        with one_pass(observer.site.clock):
            seen = take(observer)
            return with_settings(observer, seen) if settings_too else seen

    return keep_trying("reading the cluster's state", take_once, RETRY_FOR, observer)


def outline(observer: Observer) -> Snapshot:
    """Take a quick snapshot from the cluster's API. ``closer`` adds boot ids, and whether watchdog-mux runs."""
    site = observer.site
    view = observer.look()
    if view.membership is None or not view.whole:
        raise SiteError(f"the cluster cannot be seen: {view.trouble}")
    manager = view.manager or NOBODY
    guests = site.cluster.guests()
    nodes = {
        name: _node_state(manager, name, is_member=online) for name, online in sorted(view.membership.online.items())
    }
    stale = [name for name in manager.lrms if nodes.get(name) == "online" and not manager.fresh(name)]
    return Snapshot(
        cluster=view.membership.cluster,
        quorate=view.membership.quorate,
        nodes=nodes,
        services={sid: str(Placement(row.state, row.node)) for sid, row in sorted(manager.services.items())},
        guests={sid: str(Placement(row.status, row.node)) for sid, row in sorted(guests.items())},
        boot_ids={},
        guarded={name: _guarded(manager, name) for name in nodes},
        clocks={name: clock for name in stale if (clock := wrong_clock(observer, manager, name))},
        wanted=site.cluster.wanted() if view.manager else None,
        stuck=sorted(name for name, lrm in manager.lrms.items() if lrm.stuck and nodes.get(name) == "online"),
    )


def _node_state(manager: Manager, node: str, *, is_member: bool) -> str:
    """Return HA's state of a cluster member, such as ``maintenance``. Any other node is ``offline``."""
    if not is_member:
        return "offline"
    if not manager.nodes or manager.idle:  # the CRM has never reported, or its report is old
        return "online"
    return manager.nodes.get(node, "unknown")


def closer(observer: Observer, seen: Snapshot) -> Snapshot:
    """Return the snapshot with the nodes' boot ids, whether watchdog-mux runs, and the guests that HA has just started.

    The cluster learns of a start only with the node's next broadcast, up to 10 s later (pvestatd).
    """
    online = observer.site.nodes.named(name for name, state in seen.nodes.items() if state != "offline")
    boot_ids = {}
    guarded = dict(seen.guarded)
    readings = online.each(partial(_boot_id_and_watchdog, observer, seen))
    for name, (boot_id, watchdog_runs, asked, answered) in readings.items():
        observer.note(f"boot_id/{name}", boot_id, asked, answered, "ssh")
        boot_ids[name] = boot_id
        if guarded.get(name):
            guarded[name] = watchdog_runs
    guests = {sid: _confirmed_placement(observer, sid, shown, seen) for sid, shown in seen.guests.items()}
    return replace(seen, boot_ids=boot_ids, guarded=guarded, guests=guests)


def with_settings(observer: Observer, seen: Snapshot) -> Snapshot:
    """Complete a snapshot by the site's settings. What cannot be read is recorded as unknown."""
    online = [name for name, state in seen.nodes.items() if state != "offline"]
    our_leftovers, firewalls = settings.on_the_nodes(observer, online)
    return replace(
        seen,
        settings={**settings.of_the_cluster(observer), **our_leftovers},
        surroundings={**firewalls, **settings.next_boots(observer, online)},
        storages=at_hand(observer, online),
        configured_at=configuration.present(observer),
        configuration=configuration.read(observer, online),
    )


def _confirmed_placement(observer: Observer, sid: str, listed_place: str, seen: Snapshot) -> str:
    """Return the guest's ``status@node``. If HA calls it started but it isn't listed as running, ask its node."""
    status, node = Placement.of(listed_place)
    if status == "running" or seen.services.get(sid) != str(Placement("started", node)):
        return listed_place
    status_on_node = observer.site.cluster.guest_status(sid, node)
    return str(Placement(status_on_node, node)) if status_on_node == "running" else listed_place


def _guarded(manager: Manager, node: str) -> bool:
    lrm = manager.lrms.get(node)
    return lrm is not None and lrm.guarded and manager.fresh(node)


def _boot_id_and_watchdog(observer: Observer, seen: Snapshot, node: Node) -> tuple[str, bool, Instant, Instant]:
    """Return the boot id, whether watchdog-mux runs, and between which moments that was read.

    Without watchdog-mux the LRM works on without a watchdog. It is only asked about where the LRM holds its lock.
    """
    clock = observer.site.clock
    if not seen.guarded.get(node.name):
        asked, boot_id = as_of(clock, lambda: node.boot_id(clock.deadline(READ)))
        return boot_id, False, asked, clock.now()
    asked, answers = as_of(clock, lambda: node.ask_all(clock.deadline(READ), BOOT_ID, _WATCHDOG))
    return answers.of(BOOT_ID), answers.of(_WATCHDOG), asked, clock.now()


def by_others(found: Snapshot, now: Snapshot, requested: Collection[str] = ()) -> list[Change]:
    """Return the changes of guests and HA states between two snapshots that only other people make.

    Args:
        requested: the HA services that we asked HA to start, stop or disable.
    """
    if found.wanted is None or now.wanted is None:
        return []
    if _all_gone(found.guests, now.guests) or _all_gone(found.wanted, now.wanted):
        return []  # no operator removes them all: the cluster has lost its configuration
    changes = []
    for sid in sorted({*found.guests, *now.guests}):
        old = found.guests.get(sid)
        new = now.guests.get(sid)
        managed = any(wanted.get(sid, "ignored") != "ignored" for wanted in (found.wanted, now.wanted))
        if old != new:
            changes.append(Change(_what(old, new), sid, "", old, new, managed))
    for sid in sorted({*found.wanted, *now.wanted}):
        old = found.wanted.get(sid)
        new = now.wanted.get(sid)
        if old != new:
            changes.append(Change(ChangeKind.HA_STATE, sid, "", old, new))
    clues = ChangeClues(requested=requested)
    return [change for change in changes if done_by(who_did(change, clues), PEOPLE)]  # neither HA's work nor ours


def _all_gone(found: Mapping[str, str], now: Mapping[str, str]) -> bool:
    return bool(found) and not found.keys() & now.keys()


def _what(was: str | None, now: str | None) -> ChangeKind:
    """Return what happened to a guest that had one ``status@node`` and has another."""
    if was is None or now is None:
        return ChangeKind.EXISTS
    before = Placement.of(was).state
    after = Placement.of(now).state
    if before == after:
        return ChangeKind.MOVED
    return ChangeKind.STARTED if (before, after) == ("stopped", "running") else ChangeKind.INTERRUPTED


def differences(found: Snapshot, now: Snapshot, requested: Collection[str] = ()) -> list[str]:
    """Return what is not as it was found, in words, without what others did (``by_others``).

    Boot ids may differ: a healed node has a new one.
    """
    rows = [] if now.quorate == found.quorate else [f"quorate: {found.quorate} → {now.quorate}"]
    changed_by_others = {change.subject for change in by_others(found, now, requested)}
    for what, before, after in (
        ("node", found.nodes, now.nodes),
        ("service", found.services, now.services),
        ("guest", found.guests, now.guests),
    ):
        for key in sorted({*before, *after}):
            if before.get(key) != after.get(key) and key not in changed_by_others:
                rows.append(f"{what} {key}: {before.get(key, 'absent')} → {after.get(key, 'absent')}")
    rows += _lrm_differences(found, now)
    if found.settings and now.settings:
        rows += settings.changed(found.settings, now.settings, requested)
    return rows + lost_storages(found.storages, now.storages)


def _lrm_differences(found: Snapshot, now: Snapshot) -> list[str]:
    """Describe the LRMs that no longer guard their node, or that have got stuck in maintenance.

    An LRM that holds its lock and did not before becomes idle by itself. One that no longer holds it is a difference
    if the node has services: the master that fenced the node has the lock for two more minutes, and until then the node
    has no watchdog.
    """
    services = map(Placement.of, now.services.values())
    nodes_with_services = {service.node for service in services if service.state != "stopped"}
    rows = []
    for node, was_guarded in sorted(found.guarded.items()):
        needs_guard = node in nodes_with_services and now.nodes.get(node) == "online"
        if was_guarded and needs_guard and not now.guarded.get(node):
            row = now.clocks.get(node) or f"the LRM of {node}: active → not active, or without its watchdog-mux"
            if row not in rows:  # a wrong clock of the master explains several nodes
                rows.append(row)
    return rows + [
        f"the LRM of {node}: active → maintenance, though it was called back; type there: systemctl restart pve-ha-lrm"
        for node in now.stuck
        if node not in found.stuck
    ]


def lost_storages(found: Mapping[str, list[str] | None], now: Mapping[str, list[str] | None]) -> list[str]:
    """Return which storages a node no longer calls active, in words. A new one is no difference."""
    rows = []
    for node, had in sorted(found.items()):
        has = now.get(node, had)
        word = "unknown" if has is None else "not active"
        rows += [f"storage {name} on {node}: active → {word}" for name in had or () if name not in (has or ())]
    return rows
