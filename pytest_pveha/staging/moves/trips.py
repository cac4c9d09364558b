"""One guest's way from a node to another, and which guests go next so that a bad route harms only one."""

from __future__ import annotations

import math
import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from pytest_pveha.errors import CantTell, NotMet, SiteError
from pytest_pveha.handles.cluster import migration
from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.handles.guests import guest_process
from pytest_pveha.handles.network import nic_load
from pytest_pveha.handles.network.ring_cards import wiring
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.failover import memory
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.second_try import Tolerate, unrecorded
from pytest_pveha.staging.moves.signs import Signs, learn
from pytest_pveha.terms.guest_id import GuestId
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
class Trip:
    """A guest that is about to move. One that is shut down or started has the same source and target."""

    sid: str
    source: str
    target: str
    signs: Signs
    importance: Importance
    networks: frozenset[str] = frozenset()
    startup: str = ""
    group: str = ""

    @property
    def restarts(self) -> bool:
        return GuestId.of(self.sid).is_container or self.source == self.target


def prepare(observer: Observer, row: GuestRow, target: str, rto: float = math.inf, group: str = "") -> Trip:
    """Read the running guest's configuration, and learn how it responds. Raises SiteError."""
    settings = observer.site.copies.settings(row.sid, row.node) or {}
    nics = [",".join(sorted(_NETWORK.findall(text))) for key, text in settings.items() if _NIC.fullmatch(key)]
    signs, startup = learn(observer, row.sid, row.node, target), settings.get("startup", "")
    importance = Importance(
        unseen=not signs.ways,
        restarts=GuestId.of(row.sid).is_container,
        others_wait_for_it=len(nics) > 1 or start_order(startup) < math.inf,
        urgency=1 / max(rto, 1.0),
        under_ha=bool(row.ha_state),
        memory=row.memory,
    )
    return Trip(row.sid, row.node, target, signs, importance, frozenset(nics), startup, group)


def is_first(trip: Trip, arrived: Collection[Trip]) -> bool:
    """Return whether no guest has taken this route yet."""
    return not any((one.source, one.target) == (trip.source, trip.target) for one in arrived)


def next_batch(waiting: Sequence[Trip], arrived: Collection[Trip], at_once: int) -> list[Trip]:
    """Return the guests that move next, with their groups.

    The least important guest tries each route alone. Only one guest at a time tries a VLAN on its target.
    """
    turn = min((start_order(trip.startup) for trip in waiting if trip.restarts), default=math.inf)
    ready = [trip for trip in waiting if not trip.restarts or start_order(trip.startup) == turn]
    ready.sort(key=lambda trip: trip.importance)
    batch = [trip for trip in ready if is_first(trip, arrived)][:1]
    if not batch:
        batch = _on_different_networks(ready, arrived)[:at_once]
    groups = {trip.group for trip in batch if trip.group}
    return [trip for trip in waiting if trip in batch or trip.group in groups]


def _on_different_networks(ready: Sequence[Trip], arrived: Collection[Trip]) -> list[Trip]:
    """Leave out the guests that can wait until another one has shown that their network works on the target."""

    def needs(trip: Trip) -> set[tuple[str, str]]:
        return {(trip.target, network) for network in trip.networks}

    shown = {need for trip in arrived if trip.signs.by_network for need in needs(trip)}
    tried, batch = set[tuple[str, str]](), []
    for trip in sorted(ready, key=lambda trip: not trip.signs.by_network):
        if needs(trip).isdisjoint(tried):
            batch.append(trip)
            if trip.signs.by_network:
                tried |= needs(trip) - shown
    return batch


def still_silent(observer: Observer, batch: Sequence[Trip], within: float) -> dict[str, str]:
    """Wait until the running guests respond as before. Return those that must stay, each with the reason.

    A guest may reboot or be paused while it waits for its turn, and its move would then be blamed for the silence.
    """
    cluster, waiting = observer.site.cluster, list(batch)

    def is_silent(trip: Trip) -> bool:
        if cluster.guests_on(trip.source).get(trip.sid) != "running":
            return False
        return cluster.guest_status(trip.sid, trip.source) != "running" or bool(trip.signs.missing())

    def respond(_: Observer) -> Answer:
        waiting[:] = [trip for trip in waiting if is_silent(trip)]
        return no(f"{waiting[0].sid} is paused or doesn't respond") if waiting else yes("")

    try:
        wait_until(Condition("the guests respond before they move", respond), within, observer, every=5.0)
    except (NotMet, CantTell) as error:
        groups = {trip.group for trip in waiting if trip.group}
        staying = [trip for trip in batch if trip in waiting or trip.group in groups]
        return {trip.sid: f"{trip.sid} stays on {trip.source}, because {error.last_seen}" for trip in staying}
    return {}


def without_room(site: Site, batch: Sequence[Trip]) -> dict[str, str]:
    """Return the guests whose target lacks the memory for them now, each with the reason. Raises SiteError."""
    rows, free, lacking = site.cluster.guests(), memory.free_memory(site.memory()), dict[str, str]()

    def held(sid: str) -> int:
        return guest_process.held_memory(site.nodes[rows[sid].node], sid)

    for target in sorted({trip.target for trip in batch}):
        sids, room = [trip.sid for trip in batch if trip.target == target and trip.sid in rows], free.get(target, 0)
        if sum(memory.needs(rows[sid]) for sid in sids) <= room:
            continue
        needed = sum(memory.needs_to_move(rows[sid], held) for sid in sids)
        if needed > room:
            why = f"{target} now has {room / 2**30:.1f} GiB for guests, but needs {needed / 2**30:.1f} GiB"
            lacking |= dict.fromkeys(sids, f"{why} for {', '.join(sids)}")
    return lacking


def at_once(site: Site, nodes: Collection[str], tolerate: Tolerate = unrecorded) -> int:
    """Return how many guests may migrate between these nodes at a time: one if that could fill corosync's only NIC."""
    try:
        network, rings, own = migration.network(site.cluster), site.cluster.ring_addresses(), site.cluster.addresses()
        for node in site.nodes.named(nodes):
            wired = wiring(node)
            sending = wired.link_in(network) if network else wired.addresses.get(own.get(node.name, ""), "")
            links = [wired.addresses.get(address, sending) for address in rings.get(node.name, ())]
            if all(link == sending or nic_load.nics(wired, link) & nic_load.nics(wired, sending) for link in links):
                return 1
        return site.cluster.max_workers()
    except SiteError as error:
        tolerate("the guests migrate one at a time", error)
        return 1
