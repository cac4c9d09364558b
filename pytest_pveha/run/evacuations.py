"""Whether and how each node can be emptied now, for plans and runs alike."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_pveha.failover.evacuation import Evacuation, evacuation
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.observe.cluster_state import ClusterState
from pytest_pveha.provision.layout import OwnGuest
from pytest_pveha.run.plan import permitted
from pytest_pveha.terms.finding import Finding, define

SMALL = 16 * 2**30
"""Bytes of memory that 10 Gbit/s carry in about the time of HA's rounds around a migration."""

NO_ROOM = define(
    "no-room-to-evacuate",
    "{subject} can't be emptied: no other node has the free memory for {guests} ({gib} GiB)",
    "Stop or shrink guests for the time of the tests, or add memory",
    "unsafe",
)
STOPS_NOT_GRANTED = define(
    "clean-stops-not-granted",
    "{subject} can't be emptied, because {guests} can't migrate live",
    "If they may be restarted or shut down cleanly, write `clean_stops: [{clean_stops}]` into the block consent",
    "unsafe",
)
MOVES_NOT_GRANTED = define(
    "moves-not-granted",
    "{subject} can't be emptied, because the consent doesn't let us move {guests}",
    "List them under `guests` or `consent.bystanders`, and not under `consent.never_touch`",
    "unsafe",
)


class Evacuations:
    """One reading of the cluster. Its methods raise SiteError if the site doesn't respond."""

    def __init__(self, inventory: InventoryFile, site: Site, own: Sequence[OwnGuest]) -> None:
        self._inventory, self._own = inventory, own
        self._cluster = ClusterState(site, needs=True)
        self._found: dict[str, Evacuation] = {}

    def of(self, node: str) -> Evacuation:
        """Return how that node is emptied."""
        if node not in self._found:
            cluster = self._cluster
            cluster.read_hardware(sid for sid, home in cluster.running.items() if home == node)
            # a target gets this node's test guests in a failover, and as many of its own if they don't exist yet
            own = {one.sid: one.memory * (one.node == node) * (2 - (one.sid in cluster.guests)) for one in self._own}
            targets = self._inventory.model.nodes.keys() - self._inventory.never_touch
            self._found[node] = evacuation(cluster.state, node, targets, own)
        return self._found[node]

    def effort(self, node: str) -> int:
        """Return the cost of emptying that node: one for each small guest, and more for large ones."""
        return sum(max(1, self._cluster.guests[sid].memory // SMALL) for sid in self.of(node).moves)

    def refusals(self, node: str) -> tuple[Finding, ...]:
        """Return why the node can't be emptied; nothing if it can. Without a consent, nothing is ungranted yet."""
        return tuple(self._refusals(self.of(node)))

    def _refusals(self, emptied: Evacuation) -> Iterator[Finding]:
        inventory, consent, node = self._inventory, self._inventory.model.consent, emptied.node
        if emptied.no_room:
            yield NO_ROOM(node, guests=sorted(emptied.no_room), gib=round(sum(emptied.no_room.values()) / 2**30, 1))
        if consent is not None and (strangers := [sid for sid in emptied.guests if not permitted(inventory, sid)]):
            yield MOVES_NOT_GRANTED(node, guests=strangers)
        granted = {*consent.clean_stops} if consent else {*emptied.stops} if inventory.simulated else set()
        if stops := sorted(emptied.stops.keys() - granted):
            reasons = "; ".join(f"{sid}: {emptied.stops[sid]}" for sid in stops)
            yield STOPS_NOT_GRANTED(node, reasons, guests=stops, clean_stops=", ".join(sorted({*granted, *stops})))
