"""Give restored copies a network of their own on one node."""

from collections.abc import Collection, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from hashlib import sha256

from pytest_pveha.faults.fault import Danger, DeadMan, Effect, Fault, Reach, Undo
from pytest_pveha.faults.prerequisites import Prerequisites
from pytest_pveha.faults.safety.dead_man import ACT
from pytest_pveha.faults.verbs import Faults, FaultScenario, verb
from pytest_pveha.handles.backup import closed_network as bridges
from pytest_pveha.handles.backup.closed_network import ClosedBridges
from pytest_pveha.handles.json_reply import JsonObject
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes.leftovers import TAG
from pytest_pveha.handles.shell import ignoring_errors, quote
from pytest_pveha.inventory import parse_duration
from pytest_pveha.inventory.responsibility import CLOSED_NETWORK
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.packages import IP, SYSTEMD_RUN
from pytest_pveha.terms.refusals import LEFT_OVER, TEST_INCOMPLETE, refusal

MTU = 1500


@dataclass(frozen=True, slots=True)
class ClosedNetwork(Fault):
    """Create bridges without a port or an address on one node, on which restored copies run together.

    Blast radius: the memory and space of all these copies at once. No file of the node's network configuration changes.
    Undo: delete the bridges. A reboot deletes them too, and then no copy can start.
    """

    kind = "closed-network"
    family = CLOSED_NETWORK
    danger = Danger.FILES  # after the copies
    undo = "on its node: ip link del dev NAME, for each bridge whose name begins with pveha"
    prerequisites = Prerequisites(programs=(IP, SYSTEMD_RUN))
    hits = ""
    effect = Effect.NONE
    spares_guests = True
    is_background = True

    node: str
    bridges: tuple[tuple[str, str, int, bool], ...]
    """For each: its name, the bridge that it stands in for, its MTU, and whether it is VLAN-aware."""
    forwards: bool = True
    """Whether several copies talk to each other on them."""

    @classmethod
    def of(
        cls, node: str, tag: str, guest_configs: Collection[Mapping[str, str]], links: Mapping[str, JsonObject]
    ) -> ClosedNetwork:
        """Return a stand-in for each bridge that these guests use. ``links`` are those that the node has."""
        has_vlans: dict[str, bool] = {}
        for settings in guest_configs:
            for nic in bridges.connected_nics(settings).values():
                has_vlans[nic["bridge"]] = has_vlans.get(nic["bridge"], False) or "tag" in nic or "trunks" in nic
        prefix = TAG + sha256(tag.encode()).hexdigest()[:6]  # a link's name has at most 15 characters
        planned = []
        for index, original in enumerate(sorted(has_vlans)):
            mtu = links[original].count("mtu", MTU) if original in links else MTU
            planned.append((f"{prefix}n{index}", original, mtu, has_vlans[original]))
        return cls(node, tuple(planned))

    @property
    def reach(self) -> Reach:
        return Reach(frozenset(), costs_membership=False)

    @property
    def network(self) -> ClosedBridges:
        return ClosedBridges(self.node, {original: name for name, original, _, _ in self.bridges})

    def preflight(self, observer: Observer) -> None:
        if taken := self._existing_bridges(observer):
            raise refusal(LEFT_OVER, f"{self.node} already has a link named {taken[0]}, so no bridge was created")

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Let the node delete the bridges. Only a timer that outlives a reboot can be postponed in a long drill."""
        script = tuple(ignoring_errors(quote(*bridges.removal(name))) for name in self.network.names.values())
        return DeadMan.on_every(Undo(self.node, script, outlives_reboot=True))

    def inject(self, observer: Observer) -> None:
        node = observer.site.nodes[self.node]
        clock = observer.site.clock
        for name, _, mtu, vlan_aware in self.bridges:
            bridges.create(node, name, mtu, clock.deadline(ACT), vlan_aware=vlan_aware, forwards=self.forwards)

    def took_effect(self, observer: Observer) -> Answer:
        if leaks := bridges.leaks(observer.site.nodes[self.node], self.network):
            return no("; ".join(leaks))
        return yes(f"the bridges on {self.node} have no port and no address")

    def heal(self, observer: Observer) -> None:
        site = observer.site
        for name in self._existing_bridges(observer):
            site.nodes[self.node].act(site.clock.deadline(ACT), *bridges.removal(name))

    def healed(self, observer: Observer) -> Answer:
        if left := self._existing_bridges(observer):
            return no(f"{self.node} still has bridge {', '.join(left)}")
        return yes(f"{self.node} has none of our bridges")

    def _existing_bridges(self, observer: Observer) -> list[str]:
        links = bridges.links(observer.site.nodes[self.node]) if self.bridges else {}
        return [name for name in self.network.names.values() if name in links]


@verb
def closed_network(
    faults: Faults, node: Node, guests: Mapping[str, Mapping[str, str]], *, at_most: str = "12 h"
) -> AbstractContextManager[ClosedBridges]:
    """Keep a closed bridge on the node for each bridge that these guests use.

    Args:
        guests: the configuration of each, by its id.
    """
    if not guests:
        raise refusal(TEST_INCOMPLETE, "a closed network needs at least one guest")
    return _closed(faults.run, node, guests, parse_duration(at_most))


@contextmanager
def _closed(
    run: FaultScenario, node: Node, guest_configs: Mapping[str, Mapping[str, str]], at_most: float
) -> Iterator[ClosedBridges]:
    """Create an isolated stand-in on the node for each bridge that the guests use, and delete them at the end."""
    links = bridges.links(node)
    made: list[ClosedNetwork] = []

    def make(tag: str) -> ClosedNetwork:
        made.append(ClosedNetwork.of(node.name, tag, guest_configs.values(), links))
        return made[-1]

    with run.break_with(make, ClosedNetwork.kind, tuple(guest_configs), at_most, dies=False):
        yield made[-1].network
