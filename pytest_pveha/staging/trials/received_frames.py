"""What the frames that test guests have heard say about each network on each node. Pure.

Silence is normal in a routed network, so it fails a node only if something shows that frames should pass.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import combinations
from typing import NamedTuple

from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.staging.trials.networks import GuestNetwork


@dataclass(slots=True)
class ReceivedFrames:
    """What the test guests have reported."""

    sizes: dict[tuple[str, str], int] = field(default_factory=dict)
    """The MAC addresses of receiver and sender → the bytes of the largest payload."""
    absent: dict[str, str] = field(default_factory=dict)
    """Node → why no test guest took part there to the end."""
    answers: set[tuple[str, str]] = field(default_factory=set)
    """The MAC address of a test guest, and an IP address that has answered its ARP probe."""

    def gateways(self, network: GuestNetwork, node: str) -> list[str]:
        """Return the network's likely gateways that respond on that node."""
        return [address for address in network.gateways if (network.ports[node].mac, address) in self.answers]

    def nodes(self, network: GuestNetwork) -> list[str]:
        """Return the nodes that took part."""
        return [node for node in network.ports if node not in self.absent]

    def passes(self, network: GuestNetwork, node: str, other: str, size: int = 1) -> bool:
        """Return whether frames of at least that size passed between two nodes in both directions."""
        if not {node, other} <= network.ports.keys():
            return False
        here = network.ports[node].mac
        there = network.ports[other].mac
        return min(self.sizes.get((here, there), 0), self.sizes.get((there, here), 0)) >= size

    def is_complete(self, network: GuestNetwork) -> bool:
        """Return whether listening for longer could add nothing."""
        for pair in combinations(self.nodes(network), 2):
            all_full = all(network.ports[node].mtu == network.mtu for node in pair)
            if not self.passes(network, *pair, size=network.mtu if all_full else 1):
                return False
        return True


class _Result(NamedTuple):
    outcome: str
    detail: str
    peer: str = ""
    """A node whose frames should arrive, and don't."""
    only_mtu_unknown: bool = False


class _Standing(NamedTuple):
    """Of two nodes that don't hear each other, the one with the lower standing is blamed."""

    peers: int
    runs_production: bool


def judge(
    networks: Sequence[GuestNetwork], received: ReceivedFrames, earlier: Collection[Trial] = ()
) -> Iterator[Trial]:
    """Yield a line for each network and node. ``earlier`` are the lines that this run already has."""
    passed = [result for result in earlier if result.what == "network" and result.outcome == Trial.PASSED]
    for network in networks:
        name = str(network.link)
        case = _Case(network, networks, received, {result.node for result in passed if result.subject == name})
        for node in sorted({*network.ports, *network.unplugged, *network.left_out}):
            outcome, detail, peer, only_mtu = case.result(node)
            yield Trial("network", name, node, outcome, tuple(network.guests), detail, peer, only_mtu_unknown=only_mtu)


def lost_by_move(results: Iterable[Trial], sid: str, home: str, target: str) -> list[str]:
    """Return the guest's networks that these results show to end between the two nodes."""
    of_guest = [result for result in results if result.what == "network" and sid in result.guests]
    latest = {(result.subject, result.node): result for result in of_guest}
    cut_off = {place for place, result in latest.items() if result.peer}
    # ``cut_off`` has pairs of network and node; a network ends between two nodes if just one of them is cut off
    return sorted({network for network, _ in cut_off if ((network, home) in cut_off) != ((network, target) in cut_off)})


@dataclass(frozen=True, slots=True)
class _Case:
    network: GuestNetwork
    all_networks: Sequence[GuestNetwork]
    received: ReceivedFrames
    passed_before: set[str]

    def result(self, node: str) -> _Result:
        """Judge the network on that node: whether it took part, then small frames, then frames at the full MTU."""
        network = self.network
        if node in network.unplugged:
            why = f"{node} has no bridge {network.link.bridge} with a link to the outside"
            return _Result(Trial.FAILED if node in self.passed_before else Trial.UNKNOWN, why)
        if reason := network.left_out.get(node) or self.received.absent.get(node):
            return _Result(Trial.UNKNOWN, reason)
        peers = self._peers(self.received.nodes(network), 1)  # at any frame size
        if missed := self._missed(node, peers):
            return self._silent(node, missed, anywhere=any(peers.values()))
        if not peers[node]:
            return _Result(Trial.UNKNOWN, f"no test guest on another node exchanged frames with the one on {node}")
        if (mtu := network.ports[node].mtu) < network.mtu:
            result = _Result(Trial.UNKNOWN, f"the bridge has an MTU of {mtu} on {node}, and guests have {network.mtu}")
        else:
            result = self._at_full_size(node, [peer for peer in peers[node] if network.ports[peer].mtu == network.mtu])
        return result._replace(only_mtu_unknown=result.outcome == Trial.UNKNOWN)

    def _silent(self, node: str, missed: Sequence[str], *, anywhere: bool) -> _Result:
        """Judge a node that exchanges no frames with ``missed``. It fails only on evidence that frames should pass.

        That is so if they pass ``anywhere`` else, or if the VLAN's gateway responds only on the node of its guests.
        """
        seen = f"frames don't pass between {node} and {', '.join(missed)}"
        harmless_cause = "the network may be routed, or filter new MAC addresses"
        if anywhere:
            return self._blame(node, missed, missed, seen, harmless_cause)
        # the only node with guests in this VLAN
        home = next((peer for peer in missed if self._lacks_only_this_vlan(node, peer)), None)
        if home is None or self.received.gateways(self.network, node):
            return self._blame(node, missed, [], seen, harmless_cause)
        if home_gateways := self.received.gateways(self.network, home):
            return self._blame(
                node, missed, [home], f"{seen}, and {home_gateways[0]} responds only on {home}", harmless_cause
            )
        doubt = self._blame(node, missed, [], seen, "no gateway shows whether the VLAN is routed, local or missing")
        return doubt._replace(peer=home)  # a named peer keeps us from moving guests between the two

    def _at_full_size(self, node: str, others: Sequence[str]) -> _Result:
        """Judge whether frames at the full MTU pass between the node and ``others``, with which small ones do."""
        mtu = self.network.mtu
        peers = self._peers([node, *others], mtu)
        if missed := self._missed(node, peers):
            seen = f"small frames pass between {node} and {', '.join(missed)}, but none at the MTU of {mtu}"
            # large frames should pass if a guest's configuration names that MTU, or if they pass between other nodes
            expected = missed if self.network.mtu_is_set or any(peers.values()) else []
            return self._blame(node, missed, expected, seen, "the guests' systems may use a smaller MTU")
        if not peers[node]:
            return _Result(Trial.UNKNOWN, f"no other node exchanged frames with {node} at the MTU of {mtu}")
        return _Result(Trial.PASSED, f"frames pass between {node} and {', '.join(peers[node])} at the MTU of {mtu}")

    def _blame(self, node: str, missed: Sequence[str], expected: Sequence[str], seen: str, excuse: str) -> _Result:
        """Judge a node that exchanges no frames with ``missed``. ``seen`` describes that.

        It fails if they passed earlier in this run, or if HA may recover a guest between the node and one of the
        ``expected`` peers, with which frames should pass. Otherwise it is unknown, and without such peers ``excuse``
        gives the harmless explanation.
        """
        for peer in missed:
            if {node, peer} <= self.passed_before:
                return _Result(Trial.FAILED, f"{seen}; earlier in this run they did", peer)
        for peer in expected:
            if any({node, peer} <= places for places in self.network.places):
                return _Result(Trial.FAILED, seen, peer)
        if expected:
            return _Result(Trial.UNKNOWN, f"{seen}; HA recovers none of its guests from one to the other", expected[0])
        return _Result(Trial.UNKNOWN, f"{seen}; {excuse}")

    def _peers(self, nodes: Sequence[str], size: int) -> dict[str, list[str]]:
        return {
            node: [other for other in nodes if other != node and self.received.passes(self.network, node, other, size)]
            for node in nodes
        }

    def _missed(self, node: str, peers: Mapping[str, Sequence[str]]) -> list[str]:
        """Return the nodes that this one doesn't reach, without those that are more likely the cause."""
        standing = {name: _Standing(len(peers[name]), name in self.network.guests.values()) for name in peers}
        return [name for name in peers if name not in (node, *peers[node]) and standing[name] >= standing[node]]

    def _lacks_only_this_vlan(self, node: str, peer: str) -> bool:
        """Return whether production has the VLAN only on the peer, with which the node shares another network."""
        if not self.network.meant_to_span or set(self.network.guests.values()) != {peer}:
            return False
        return any(self.received.passes(other, node, peer) for other in self.all_networks)
