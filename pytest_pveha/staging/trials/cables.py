"""The cable trial: on an empty node, each member of the guests' bonds carries the network trial's frames alone."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final, NamedTuple, Self

from pytest_pveha.base.errors import NoEffect, NotMet
from pytest_pveha.handles.network import bonds
from pytest_pveha.handles.network.bonds import Bond
from pytest_pveha.handles.network.underlying_nics import RingWiring
from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.staging.trials.frame_gaps import Gaps, Seen, Turn, judge
from pytest_pveha.staging.trials.frames import SILENCE, USUAL, Exchange, in_turns
from pytest_pveha.staging.trials.networks import GuestNetwork, networks_of
from pytest_pveha.staging.trials.received_frames import ReceivedFrames
from pytest_pveha.staging.trials.survey import TrialSurvey
from pytest_pveha.staging.trials.trial import PlannedTrial
from pytest_pveha.staging.trials.trial_run import TrialRun
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.production import CABLE_TRIALS

SHARED: Final = 5.0
"""Seconds that a member carries alone if the node itself uses the bond. With its default timeouts, corosync needs about
seven to form a membership without a node."""
UNSHARED: Final = 20.0
"""The same if only guests use it. That is enough for a switch that learns slowly."""
_PEERS: Final = 2
"""Other nodes with a test guest. One would do, unless it has a defect of its own."""
_AROUND_A_TURN: Final = 30.0
"""Seconds to check the site, arm the undo, read the reports, and wait for the links."""


class GuestBond(NamedTuple):
    """A bond of one node, with the guests' networks that go over it."""

    name: str
    members: Sequence[str]
    is_shared: bool
    """Whether the node has an address of its own on it."""
    networks: Sequence[GuestNetwork]
    """Each with the ports of this node and of its peers."""

    @property
    def seconds_alone(self) -> float:
        return SHARED if self.is_shared else UNSHARED


class NodeCables(NamedTuple):
    bonds: Sequence[GuestBond]
    remains: Sequence[Trial]
    """The networks that may go over a bond, and that we can't try."""


@dataclass(frozen=True)
class CableTrial(PlannedTrial):
    name = "cable"
    title = "Each member of the guests' bonds carries all their networks alone, at their full MTU."
    consent = CABLE_TRIALS
    rank = 9
    guards_faults = False
    needs_empty_node = True

    nodes: Mapping[str, NodeCables]
    is_cluster_empty: bool = False
    """Whether no production guest runs, so that no node needs emptying."""

    @classmethod
    def plan(cls, survey: TrialSurvey) -> Self | None:
        bonded = [node for node in survey.nodes if _may_have_a_bond(survey.wiring[node])]
        networks = networks_of(survey) if bonded else []
        nodes = {node: cables_of(node, survey.wiring[node], networks) for node in bonded}
        nodes = {node: cables for node, cables in nodes.items() if cables.bonds or cables.remains}
        return cls(nodes, is_cluster_empty=not survey.production) if nodes else None

    def only_on(self, nodes: Collection[str]) -> Self:
        return replace(self, nodes={node: cables for node, cables in self.nodes.items() if node in nodes})

    @property
    def steps(self) -> list[str]:
        return list(map(self.step, self.nodes))

    @property
    def risks(self) -> list[str]:
        shared = [node for node, cables in self.nodes.items() if any(bond.is_shared for bond in cables.bonds)]
        if not shared:
            return []
        return [
            f"A miscabled bond member of {listed(shared)} may cut its empty node off twice for "
            f"{SHARED:g} s, and until the links are back. That stalls writes to its Ceph OSDs, "
            "and at worst resets it."
        ]

    @property
    def announcement(self) -> list[str]:
        lines = []
        for node, cables in self.nodes.items():
            for bond in cables.bonds:
                users = f"{node} itself uses it too" if bond.is_shared else "only guests use it"
                lines.append(
                    f"{bond.name} of the empty {node}: {', '.join(bond.members)} each carry alone for "
                    f"{bond.seconds_alone:g} s, and again if frames are missing; {users}"
                )
            lines += [f"no trial covers the cables of {gap.subject} on {node}: {gap.detail}" for gap in cables.remains]
        return lines

    @property
    def vmids(self) -> int:
        most = 0
        for cables in self.nodes.values():
            for bond in cables.bonds:
                most = max(most, len({node for network in bond.networks for node in network.ports}))
        return most

    def seconds(self, node: str | None = None) -> float:
        if node is None:
            return sum(map(self.seconds, self.nodes))
        if node not in self.nodes:
            return 0.0
        seconds = 1.0  # even a node without a bond that we can try gets its results
        for bond in self.nodes[node].bonds:
            of_members = len(bond.members) * (bond.seconds_alone + _AROUND_A_TURN)
            seconds += len(in_turns(bond.networks)) * (USUAL + of_members)
        return seconds

    def run(self, trial_run: TrialRun, node: str | None) -> Iterator[Trial]:
        """Try the announced bonds of that node. One that the node has begun to use since gets the shorter time."""
        assert node is not None
        yield from self.nodes[node].remains
        for bond in self.nodes[node].bonds:
            is_shared = bond.is_shared or _has_own_address(trial_run.survey.wiring[node], bond.name)
            for networks in in_turns(bond.networks):
                trial_run.clear()
                pulses = Pulses(trial_run, networks)
                yield from try_members(trial_run, pulses, node, bond._replace(networks=networks, is_shared=is_shared))


def _may_have_a_bond(wiring: RingWiring) -> bool:
    return any(wiring.kind(link) in ("bond", bonds.OPEN_VSWITCH) for link in wiring.links)


def _has_own_address(wiring: RingWiring, bond: str) -> bool:
    """Return whether the node has an address over a member of the bond, or on a link that may lead there.

    A VLAN may sit on the member itself, as for iSCSI. Open vSwitch doesn't show where its links lead.
    """
    members = wiring.cards(bond)
    for link in filter(wiring.addresses_on, wiring.links):
        if bond in wiring.bonds(link) or members & wiring.cards(link) or wiring.kind(link) == bonds.OPEN_VSWITCH:
            return True
    return False


def cables_of(node: str, wiring: RingWiring, networks: Sequence[GuestNetwork]) -> NodeCables:
    """Sort the node's networks by the bond that they go over."""
    by_bond: dict[str, list[GuestNetwork]] = {}
    remains = []
    for network in networks:
        bridge = network.link.bridge
        below = list(wiring.bonds(bridge))
        if node in network.unplugged or (wiring.cards(bridge) and not below):
            continue
        if wiring.kind(bridge) == bonds.OPEN_VSWITCH:
            why = "we don't try the bonds of Open vSwitch"
        elif not below:
            why = f"we can't see which NICs carry {bridge}, as with a tunnel or Open vSwitch"
        elif wiring.cards(bridge) != wiring.cards(below[0]) or wiring.bonds(below[0]).keys() != {*below}:
            why = f"{bridge} has a further uplink beside {below[0]}"
        elif node not in network.ports or not network.is_shared:
            why = network.left_out.get(node, "no test guest on another node can join it")
        else:
            by_bond.setdefault(below[0], []).append(_with_peers(network, node))
            continue
        remains.append(_untried(network, node, why))
    found = []
    for name, its_networks in sorted(by_bond.items()):
        members = sorted(link for link, row in wiring.links.items() if row.get("master") == name)
        if len(members) > 1:
            found.append(GuestBond(name, members, _has_own_address(wiring, name), its_networks))
    return NodeCables(found, remains)


def _with_peers(network: GuestNetwork, node: str) -> GuestNetwork:
    """Return the network with the ports of the node and of its peers. Those with the largest MTU are preferred."""
    others = sorted((name for name in network.ports if name != node), key=lambda name: -network.ports[name].mtu)
    return replace(network, ports={name: network.ports[name] for name in (node, *others[:_PEERS])}, gateways=())


def _untried(network: GuestNetwork, node: str, why: str, member: str = "") -> Trial:
    return Trial(CableTrial.name, str(network.link), node, Trial.UNKNOWN, tuple(network.guests), why, member=member)


class Pulses(Exchange):
    """Test guests that send several frames a second, and time the gaps between those that they receive."""

    verb = "pulse"
    longest = 3600

    def __init__(self, trial_run: TrialRun, networks: Sequence[GuestNetwork]) -> None:
        super().__init__(trial_run, networks, ReceivedFrames())

    @property
    def absent(self) -> Mapping[str, str]:
        """Node → why it has no test guest."""
        return self._received.absent

    def gaps(self) -> Gaps:
        """Return reports that the guests have written after this call. An older one would hide a gap."""
        written_at = {guest.sid: self._read_report(guest) + 2 for guest in self._present()}

        def are_new(_: Observer) -> Answer:
            late = [guest.sid for guest in self._present() if self._read_report(guest) < written_at[guest.sid]]
            return no(f"{', '.join(late)} sent no further frames") if late else yes("they have")

        wait_until(Condition("the test guests have reported", are_new), SILENCE, self._trial_run.observer, every=2.0)
        return Gaps.of(self._reports.values())

    def gaps_once_as(self, first: Gaps) -> Gaps:
        """Return new reports as soon as all frames arrive that did at first, or else after ``SILENCE`` seconds."""
        latest = first

        def are_back(_: Observer) -> Answer:
            nonlocal latest
            latest = self.gaps()
            return yes("they do") if latest.arriving >= first.arriving else no("some frames are still missing")

        with suppress(NotMet):
            wait_until(Condition("all frames pass again", are_back), SILENCE, self._trial_run.observer)
        return latest


def try_members(trial_run: TrialRun, pulses: Pulses, node: str, bond: GuestBond) -> Iterator[Trial]:
    """Let each member carry alone, and once more if frames were missing. Yield each network's result for each."""
    state = bonds.bond(trial_run.site.nodes[node], bond.name)
    if not (why := bonds.why_not_alone(state)):
        pulses.run()
        why = pulses.absent.get(node, "")
    if why:
        yield from (_untried(network, node, why) for network in bond.networks)
        return
    first = pulses.gaps()
    turns: dict[str, list[Turn]] = {}
    for member in bond.members:
        if not (why := _why_idle(state, member)):
            try:
                turns[member] = _turns(trial_run, pulses, node, bond, member, first)
            except NoEffect as error:
                why = str(error)
        if why:
            yield from (_untried(network, node, why, member) for network in bond.networks)
    for network in bond.networks:
        yield from judge(network, node, turns)


def _why_idle(bond: Bond, name: str) -> str:
    member = next((member for member in bond.members if member.name == name), None)
    if member is None:
        return f"it is no member of {bond.name} any more"
    return f"it has {bond.idle(member)}" if bond.idle(member) else ""


def _turns(trial_run: TrialRun, pulses: Pulses, node: str, bond: GuestBond, member: str, first: Gaps) -> list[Turn]:
    assert trial_run.carry_alone is not None
    turns: list[Turn] = []
    while len(turns) < 2:
        trial_run.may_go()
        before = pulses.gaps_once_as(first)
        state = bonds.bond(trial_run.site.nodes[node], bond.name)
        trial_run.carry_alone(node, state, member, bond.seconds_alone, is_shared=bond.is_shared)
        turns.append(Turn(before, pulses.gaps(), bond.seconds_alone, switch_chooses=not state.active))
        if all(turns[-1].seen(network, node) in (Seen.PASSES, Seen.SILENT_BEFORE) for network in bond.networks):
            break
    return turns
