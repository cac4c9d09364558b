"""Cut a node's mains at its PDU. Unlike a power cut at the BMC, this also takes the BMC."""

from contextlib import suppress
from dataclasses import dataclass

from pytest_pveha.base.errors import PartlyUndone, SiteError
from pytest_pveha.faults.expected_log_lines import POWER_LOST
from pytest_pveha.faults.fault import Danger, DeadMan, Fault, Reach, Undo
from pytest_pveha.faults.power import BMC, rescuers
from pytest_pveha.faults.power_commands import TRIES, on_until_back, tried
from pytest_pveha.faults.power_state import lacks_power, running_again
from pytest_pveha.faults.prerequisites import Prerequisites, at_its_pdu
from pytest_pveha.faults.repair_notes import note_repair
from pytest_pveha.faults.verbs import Broken, Faults, dry_run, in_force, verb
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.pdu import Pdu
from pytest_pveha.handles.shell import quote
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.observer import Observer, View
from pytest_pveha.observe.site_facts.reachable import responding
from pytest_pveha.terms.refusals import INVENTORY_INCOMPLETE, POWER_CONTROL_UNCONFIRMED, POWER_CONTROL_UNUSABLE, refusal

BMC_BOOTS = 180.0
"""Seconds a BMC may take from its power to its first answer (typical one to two minutes)."""


@dataclass(frozen=True, slots=True)
class MainsCut(Fault):
    """Switch off a node's outlets at the PDU. The BMC loses its power, too.

    Blast radius: the node and its guests. Undo: switch the outlets on, then the node at its BMC if it stays off.
    """

    kind = "mains-cut"
    family = "power"
    means = "pdu"
    danger = Danger.POWER
    prerequisites = Prerequisites(switched=at_its_pdu)
    undo = "switch the node's outlets on at the PDU, then the node itself if it stays off"
    takes = 480.0
    news = POWER_LOST
    bites_when_seen = True
    ends_feeding = True

    node: str

    @property
    def reach(self) -> Reach:
        return Reach(frozenset({self.node}))

    def preflight(self, observer: Observer) -> None:
        """Refuse unless the node has a PDU, and both the PDU and any BMC respond and report power."""
        node = observer.site.nodes[self.node]
        if node.pdu is None:
            raise refusal(
                INVENTORY_INCOMPLETE, f"{self.node} has no PDU in the inventory; add nodes.{self.node}.pdu, or operator"
            )
        try:
            state = node.pdu.state()
            on = node.bmc is None or node.bmc.power_state(observer.site.clock.deadline(BMC)).on
        except SiteError as error:
            raise refusal(POWER_CONTROL_UNUSABLE, f"the mains of {self.node} are not touched: {error}") from error
        if state == "off" or not on:
            raise refusal(POWER_CONTROL_UNCONFIRMED, f"{self.node} is without power already; nothing to cut")

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Let two other nodes switch on the outlets, then the node at its BMC if it stays off.

        Without ``pdu.from_nodes`` in the inventory no node can do that. Then only the supervisor heals.
        """
        site = observer.site
        node = observer.site.nodes[self.node]
        pdu_commands = self._pdu(observer).from_nodes
        if pdu_commands is None:
            return DeadMan.on_every()
        switch_outlets_on, status = pdu_commands.at(f"{kept}.outlets")
        script = [tried(switch_outlets_on)]
        secret = ""
        if node.bmc is not None and not site.without_dead_men:
            bmc_commands = node.bmc.from_a_node(f"{kept}.secret", site.clock.deadline(BMC))
            script += [quote("sleep", f"{BMC_BOOTS:.0f}"), *on_until_back({self.node: bmc_commands.on})]
            secret = bmc_commands.secret
        undos = tuple(
            Undo(
                name,
                tuple(script),
                outlives_reboot=True,
                secret=secret,
                more=(("outlets", pdu_commands.secret()),),
                checks=((status,),),
            )
            for name in rescuers(site, self.node)
        )
        return DeadMan(undos, min(2, len(undos)))

    def inject(self, observer: Observer) -> None:
        self._pdu(observer).switch("off")

    def took_effect(self, observer: Observer) -> Answer:
        """Whether the node and its BMC are silent, and the node left the membership."""
        view = observer.look()  # first, because it raises if the outlet was another node's
        answer = without_mains(observer, observer.site.nodes[self.node], view)
        if answer.verdict != "yes":
            return answer
        # the node died by the moment at which the cluster was seen without it; 0 sets no earliest time
        left_cluster = observer.change(f"membership/{self.node}")
        return yes(answer.saw, None if left_cluster is None else (0, left_cluster[1]))

    def heal(self, observer: Observer) -> None:
        self.give_mains(observer)
        switch_on(observer, observer.site.nodes[self.node])

    def give_mains(self, observer: Observer) -> None:
        outlets_on(observer, self.node, self._pdu(observer))

    def healed(self, observer: Observer) -> Answer:
        return running_again(observer, [self.node])

    def _pdu(self, observer: Observer) -> Pdu:
        pdu = observer.site.nodes[self.node].pdu
        if pdu is None:
            raise SiteError(f"node {self.node} has no PDU in the inventory; add nodes.{self.node}.pdu")
        return pdu


@verb
@dry_run(MainsCut.kind, "cord-pulled", of="node")
def mains_cut(faults: Faults, victim: Node, *, at_most: str = "45 min") -> Broken:
    """Keep the node and its BMC without mains: by its PDU or, if it has none, by its operator."""
    if victim.pdu is None and victim.operator is not None:
        pulled: Broken = faults.cord_pulled(victim, at_most=at_most)
        return pulled
    return in_force(faults, MainsCut(victim.name), [victim.name], at_most)


def without_mains(observer: Observer, node: Node, view: View) -> Answer:
    """Whether the node and its BMC are silent, and the node is no member in that view."""
    answer = has_left(observer, node, view)
    return dark_bmc(node, note_bmc(observer, node)) if answer.verdict == "yes" else answer


def has_left(observer: Observer, node: Node, view: View) -> Answer:
    """Whether the node is silent on all its addresses, and no member in that view."""
    if open_ports := responding(observer.site.clock, node):
        return no(f"{node.name} still responds at {', '.join(f'{host}:{port}' for host, port in open_ports)}")
    if view.membership is None:
        return view.unseen()
    if view.membership.online.get(node.name):
        return no(f"{node.name} is silent, and still a member")
    return yes(f"{node.name} is silent, and left the membership")


def dark_bmc(node: Node, chassis: str) -> Answer:
    """Whether the BMC of a node that has left the cluster is silent or missing, as it must be without mains.

    Args:
        chassis: what the BMC said: ``on``, ``off``, ``silent``, or ``none`` without a BMC.
    """
    if chassis not in ("none", "silent"):
        return no(
            f"the BMC of {node.name} still responds (chassis {chassis}): another feed, or the wrong outlet or cable?"
        )
    return yes(f"{node.name} is silent, its BMC too ({chassis}), and it left the membership")


def note_bmc(observer: Observer, node: Node) -> str:
    """Record and return what the BMC says of the chassis: ``on``, ``off``, ``silent``, or ``none`` without a BMC."""
    clock = observer.site.clock
    asked = clock.now()
    chassis = "none"
    if node.bmc is not None:
        try:
            chassis = "on" if node.bmc.fresh_power_state(clock.deadline(BMC)).on else "off"
        except SiteError:
            chassis = "silent"
    bmc_state = "answers" if chassis in ("on", "off") else chassis
    observer.note(f"bmc/{node.name}", bmc_state, asked, clock.now(), "bmc")
    return chassis


def outlets_on(observer: Observer, node: str, pdu: Pdu) -> None:
    """Switch the node's outlets on. A node runs on one of two, so only the PDU can tell that all are on.

    Raises:
        PartlyUndone: each try failed, and the PDU doesn't say that they are on.
    """
    errors: list[SiteError] = []
    for _ in range(TRIES):
        try:
            pdu.switch("on")
            break
        except SiteError as error:
            errors.append(error)
    else:
        if not _says_on(pdu):  # some PDUs refuse to switch an outlet on that is on
            raise PartlyUndone(str(errors[-1])) from errors[-1]
    if errors:
        note_repair(observer, f"the outlets of {node} were switched on again, because {errors[0]}")


def _says_on(pdu: Pdu) -> bool:
    with suppress(SiteError):
        return pdu.state() == "on"
    return False


def switch_on(observer: Observer, node: Node) -> None:
    """Switch the node on at its BMC if that says off. Does nothing without a BMC."""
    clock = observer.site.clock
    if node.bmc is not None and not node.bmc.power_state(clock.deadline(BMC)).wholly_on:
        node.bmc.set_power("on", clock.deadline(BMC))
        note_repair(observer, f"{node.name} was off when it had mains again, so it was switched on by its BMC")


def has_mains(observer: Observer, node: Node) -> Answer:
    """Whether the BMC says on or, without a BMC, the node answers."""
    if node.bmc is None:
        open_ports = responding(observer.site.clock, node)
        return yes(f"{node.name} responds again") if open_ports else no(f"{node.name} responds nowhere yet")
    reading = node.bmc.fresh_power_state(observer.site.clock.deadline(BMC))
    return yes(f"the BMC of {node.name} says on") if reading.wholly_on else lacks_power(node.name, reading)
