"""Cut a node's power from another node, to prove that fencing by that path works."""

from contextlib import AbstractContextManager
from dataclasses import dataclass

import pytest

from pytest_pveha.base.errors import NotMet, SiteError
from pytest_pveha.faults.expected_log_lines import POWER_LOST
from pytest_pveha.faults.fault import Danger, DeadMan, Fault, Reach
from pytest_pveha.faults.power import BMC, PowerCut
from pytest_pveha.faults.power_commands import switch_off
from pytest_pveha.faults.prerequisites import Prerequisites, at_its_bmc
from pytest_pveha.faults.verbs import Broken, Faults, in_force, verb
from pytest_pveha.handles.fence_path import STDIN, FencePath, lacks_agent
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.answer import Answer
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.bmc_identity import compared, in_band
from pytest_pveha.terms.packages import program_named
from pytest_pveha.terms.refusals import POWER_CONTROL_UNCONFIRMED, POWER_CONTROL_UNUSABLE, installing, refusal


def _peer_for(site: Site, victim: Node) -> Node | None:
    """Return the node that cuts the power, in another room if possible; None if none has the victim's fence agent."""
    peers = [node for node in site.nodes - {victim} if not lacks_agent(node, victim, site.clock.deadline(BMC))]
    return min(peers, key=lambda node: node.room == victim.room, default=None)


@dataclass(frozen=True, slots=True)
class PowerCutByPeer(Fault):
    """Cut a node's power at its BMC, by a command on another node.

    Blast radius: the node and its guests. Undo: power on, from this machine.
    """

    kind = "power-cut-by-peer"
    family = "power"
    means = "bmc"
    danger = Danger.POWER
    prerequisites = Prerequisites(switched=at_its_bmc, peer=_peer_for)
    undo = PowerCut.undo
    takes = 360.0
    news = POWER_LOST
    bites_when_seen = True
    ends_feeding = True

    node: str
    peer: str

    @property
    def reach(self) -> Reach:
        return self._cut.reach

    @property
    def _cut(self) -> PowerCut:
        return PowerCut(self.node)

    def preflight(self, observer: Observer) -> None:
        """Refuse as ``PowerCut`` does, and also unless the peer reaches a BMC that is proven to be the victim's."""
        self._cut.preflight(observer)
        node = observer.site.nodes[self.node]
        try:
            path = self._path(observer)
            reply = path.power_state(round(BMC))
            # the BMC's identity, as the peer reads it, must be the one that the victim reads over its local interface
            ownership = compared(node, path.tells(round(BMC)), in_band(observer, node)) if reply.power else None
        except SiteError as error:
            raise refusal(
                POWER_CONTROL_UNUSABLE, f"{self.peer} cannot cut the power of {self.node}: {error}"
            ) from error
        if ownership is None:
            code = installing([program_named(reply.missing)], [self.peer]) if reply.missing else POWER_CONTROL_UNUSABLE
            raise refusal(code, f"from {self.peer} the BMC of {self.node} is out of reach: {reply.trouble}")
        if ownership.verdict != "yes":
            raise refusal(POWER_CONTROL_UNCONFIRMED, f"power is not touched from {self.peer}: {ownership.saw}")

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        return self._cut.dead_man(observer, kept)

    def watching(self, observer: Observer) -> AbstractContextManager[None]:
        return self._cut.watching(observer)

    def inject(self, observer: Observer) -> None:
        """Let the peer tell the victim's BMC to switch off. Raises NotMet if the BMC refuses."""

        def send(name: str) -> None:
            path = self._path(observer)
            path.power_state(round(BMC))  # finds out how this BMC wants to be asked
            if refusal := path.off(round(BMC)):
                raise NotMet(f"the BMC of {name} refused the power command of {self.peer}: {refusal}", refusal)

        switch_off(observer, [self.node], send)

    def took_effect(self, observer: Observer) -> Answer:
        return self._cut.took_effect(observer)

    def awaits_confirmation(self, observer: Observer) -> bool:
        return self._cut.awaits_confirmation(observer)

    def heal(self, observer: Observer) -> None:
        self._cut.heal(observer)

    def healed(self, observer: Observer) -> Answer:
        return self._cut.healed(observer)

    def _path(self, observer: Observer) -> FencePath:
        site = observer.site
        bmc = site.nodes[self.node].bmc
        assert bmc is not None  # PowerCut's preflight refused otherwise
        commands = bmc.from_a_node(STDIN, site.clock.deadline(BMC))
        return FencePath(site.nodes[self.peer], self.node, commands, site.clock)


@verb
def power_cut_by_peer(faults: Faults, victim: Node, *, at_most: str = "45 min") -> Broken:
    """Keep the node without power, cut by a command on another node, in another room if possible.

    Raises NotMet if the BMC refuses the command.
    """
    if (peer := _peer_for(faults.run.site, victim)) is None:
        pytest.skip(f"not applicable: no other node has the fence agent of {victim.name} (package fence-agents)")
    return in_force(faults, PowerCutByPeer(victim.name, peer.name), [victim.name], at_most)
