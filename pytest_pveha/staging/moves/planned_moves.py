"""One guest's way from a node to another, and which guests go next so that a bad route harms only one."""

import math
import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from pytest_pveha.base.errors import CantTell, NotMet, SiteError
from pytest_pveha.handles.cluster import migration
from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.handles.guests import guest_process
from pytest_pveha.handles.network import nic_load
from pytest_pveha.handles.network.underlying_nics import RingWiring, wiring
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.failover import memory
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.second_try import Tolerate, unrecorded
from pytest_pveha.staging.moves.liveness import LivenessProbes, learn
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.sizes import gib
from pytest_pveha.terms.startup import start_order

_NIC = re.compile(r"net\d+")
_NETWORK = re.compile(r"\b(?:bridge|tag|trunks)=[^,]+")


class Importance(NamedTuple):
    """What speaks against trying a route with a guest, the weightiest first."""

    unseen: bool
    """We see only its process, so it would prove little."""
    restarts: bool
    others_wait_for_it: bool
    """It has a place in the start order, or several NICs as a router has."""
    urgency: float
    """The inverse of its RTO."""
    under_ha: bool
    memory: int


@dataclass(frozen=True, slots=True)
class PlannedMove:
    """A guest that is about to move. One that is shut down or started has the same source and target."""

    sid: str
    source: str
    target: str
    liveness: LivenessProbes
    importance: Importance
    networks: frozenset[str] = frozenset()
    startup: str = ""
    group: str = ""
    timed: bool = False
    """Whether the VM is shut down and boots on its target, although it could migrate live."""

    @property
    def restarts(self) -> bool:
        return GuestId.of(self.sid).is_container or self.source == self.target or self.timed

    def as_restart(self) -> PlannedMove:
        return replace(self, timed=True)


def prepare(observer: Observer, row: GuestRow, target: str, rto: float = math.inf, group: str = "") -> PlannedMove:
    """Plan the running guest's move: learn how it responds, and which networks it uses. Raises SiteError.

    Its ``importance`` sorts the guests, because the least important one tries each route first.
    """
    settings = observer.site.copies.settings(row.sid, row.node) or {}
    nics = [",".join(sorted(_NETWORK.findall(text))) for key, text in settings.items() if _NIC.fullmatch(key)]
    liveness = learn(observer, row.sid, row.node, target)
    startup = settings.get("startup", "")
    importance = Importance(
        unseen=not liveness.ways,
        restarts=GuestId.of(row.sid).is_container,
        others_wait_for_it=len(nics) > 1 or start_order(startup) < math.inf,
        urgency=1 / max(rto, 1.0),
        under_ha=bool(row.ha_state),
        memory=row.memory,
    )
    return PlannedMove(row.sid, row.node, target, liveness, importance, frozenset(nics), startup, group)


def is_first(move: PlannedMove, arrived: Collection[PlannedMove]) -> bool:
    """Return whether no guest has taken this route yet."""
    return not any((other.source, other.target) == (move.source, move.target) for other in arrived)


def next_batch(waiting: Sequence[PlannedMove], arrived: Collection[PlannedMove], at_once: int) -> list[PlannedMove]:
    """Return the guests that move next, with their groups.

    The least important guest tries each route alone. Only one guest at a time tries a VLAN on its target.
    """
    ready = sorted(_next_in_start_order(waiting), key=lambda move: move.importance)
    for move in ready:
        if is_first(move, arrived):
            return _with_groups([move], waiting)
    return _with_groups(_on_different_networks(ready, arrived)[:at_once], waiting)


def _next_in_start_order(waiting: Sequence[PlannedMove]) -> list[PlannedMove]:
    """Return the guests that migrate live, and of those that restart only the earliest in the start order."""
    earliest = min((start_order(move.startup) for move in waiting if move.restarts), default=math.inf)
    return [move for move in waiting if not move.restarts or start_order(move.startup) == earliest]


def _with_groups(chosen: Collection[PlannedMove], among: Sequence[PlannedMove]) -> list[PlannedMove]:
    """Return the chosen guests and the other members of their groups, in the order of ``among``."""
    groups = {move.group for move in chosen if move.group}
    return [move for move in among if move in chosen or move.group in groups]


def _on_different_networks(ready: Sequence[PlannedMove], arrived: Collection[PlannedMove]) -> list[PlannedMove]:
    """Return the guests that may move together: only one may try each network that is unproven on its target."""

    def needs(move: PlannedMove) -> set[tuple[str, str]]:
        return {(move.target, network) for network in move.networks}

    proven: set[tuple[str, str]] = set()
    for move in arrived:
        if move.liveness.by_network:
            proven |= needs(move)
    being_tried: set[tuple[str, str]] = set()
    batch = []
    # only a guest that we reach over the network can prove one, so those come first
    for move in sorted(ready, key=lambda move: not move.liveness.by_network):
        if needs(move).isdisjoint(being_tried):
            batch.append(move)
            if move.liveness.by_network:
                being_tried |= needs(move) - proven
    return batch


def still_silent(observer: Observer, batch: Sequence[PlannedMove], within: float) -> dict[str, str]:
    """Wait until the running guests respond as before. Return those that must stay, each with the reason.

    A guest may reboot or be paused while it waits for its turn, and its move would then be blamed for the silence.
    """
    cluster = observer.site.cluster
    waiting = list(batch)

    def is_silent(move: PlannedMove) -> bool:
        if cluster.guests_on(move.source).get(move.sid) != "running":
            return False
        return cluster.guest_status(move.sid, move.source) != "running" or bool(move.liveness.missing())

    def respond(_: Observer) -> Answer:
        waiting[:] = [move for move in waiting if is_silent(move)]
        return no(f"{waiting[0].sid} is paused or doesn't respond") if waiting else yes("")

    try:
        wait_until(Condition("the guests respond before they move", respond), within, observer, every=5.0)
    except (NotMet, CantTell) as error:
        staying = _with_groups(waiting, batch)
        return {move.sid: f"{move.sid} stays on {move.source}, because {error.last_seen}" for move in staying}
    return {}


def without_room(site: Site, batch: Sequence[PlannedMove]) -> dict[str, str]:
    """Return the guests whose target lacks the memory for them now, each with the reason. Raises SiteError."""
    rows = site.cluster.guests()
    free = memory.free_memory(site.memory())
    reasons: dict[str, str] = {}

    def held(sid: str) -> int:
        return guest_process.held_memory(site.nodes[rows[sid].node], sid)

    for target in sorted({move.target for move in batch}):
        sids = [move.sid for move in batch if move.target == target and move.sid in rows]
        room = free.get(target, 0)
        if sum(memory.needs(rows[sid]) for sid in sids) <= room:
            continue
        # their full sizes don't fit, so ask their nodes how much they really hold
        needed = sum(memory.needs_to_move(rows[sid], held) for sid in sids)
        if needed > room:
            why = f"{target} now has {gib(room)} for guests, but needs {gib(needed)}"
            reasons |= dict.fromkeys(sids, f"{why} for {', '.join(sids)}")
    return reasons


def at_once(site: Site, nodes: Collection[str], tolerate: Tolerate = unrecorded) -> int:
    """Return how many guests may migrate between these nodes at a time: one if that could fill corosync's only NIC."""
    try:
        return 1 if shares_only_link(site, nodes) else site.cluster.max_workers()
    except SiteError as error:
        tolerate("the guests migrate one at a time", error)
        return 1


def shares_only_link(site: Site, nodes: Collection[str]) -> bool:
    """Return whether one of these nodes has no corosync link apart from the NIC for migrations. Raises SiteError."""
    network = migration.network(site.cluster)
    rings = site.cluster.ring_addresses()
    addresses = site.cluster.addresses()
    for node in site.nodes.named(nodes):
        wired = wiring(node)
        own_link = wired.addresses.get(addresses.get(node.name, ""), "")
        migration_link = wired.link_in(network) if network else own_link
        ring_links = [wired.addresses.get(address, migration_link) for address in rings.get(node.name, ())]
        if all(_share_a_nic(wired, link, migration_link) for link in ring_links):
            return True
    return False


def _share_a_nic(wired: RingWiring, link: str, other: str) -> bool:
    return link == other or bool(nic_load.nics(wired, link) & nic_load.nics(wired, other))
