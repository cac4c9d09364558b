"""Cut a node's power at its BMC."""

from collections import Counter
from collections.abc import Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import NamedTuple

from pytest_pveha.base.errors import SiteError, WrongMachine
from pytest_pveha.faults.expected_log_lines import POWER_LOST
from pytest_pveha.faults.fault import Danger, DeadMan, Fault, Reach, Undo
from pytest_pveha.faults.power_commands import on_until_back, switch_off, switch_on_at_bmcs
from pytest_pveha.faults.power_methods import POWER_CUT
from pytest_pveha.faults.power_state import (
    LOOK,
    bmc_of,
    is_silent,
    moment_of_loss,
    note_chassis,
    read_chassis,
    running_again,
    timing_the_loss,
)
from pytest_pveha.faults.prerequisites import Prerequisites, at_its_bmc
from pytest_pveha.faults.verbs import Broken, Faults, dry_run, in_force, verb
from pytest_pveha.handles.bmc import PowerOnly
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory.power import means_of
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.bmc_identity import BMC as BMC
from pytest_pveha.observe.site_facts.bmc_identity import own_bmc
from pytest_pveha.observe.site_facts.reachable import responding
from pytest_pveha.terms.refusals import POWER_CONTROL_UNCONFIRMED, POWER_CONTROL_UNUSABLE, refusal

TWICE = 2.0
"""Seconds between the two readings that prove that a chassis is off. A BMC may answer before it acts, as fence agents
know."""

_STILL_UP_PROBES = 4
"""How often, a second apart, the node must still respond. A power supply bridges far less."""


@dataclass(frozen=True, slots=True)
class PowerCut(Fault):
    """Cut a node's power at its BMC, as a failed PDU would.

    Blast radius: the node and its guests. Undo: power on.
    Source: IPMI 2.0 §28.3, Chassis Control, power down.
    """

    kind = "power-cut"
    family = "power"
    means = "bmc"
    danger = Danger.POWER
    prerequisites = Prerequisites(switched=at_its_bmc)
    undo = "power the node on at its BMC: ipmitool … chassis power on"
    takes = 360.0
    news = POWER_LOST
    bites_when_seen = True
    ends_feeding = True

    node: str

    @property
    def reach(self) -> Reach:
        return Reach(frozenset({self.node}))

    def preflight(self, observer: Observer) -> None:
        """Refuse the cut unless the BMC responds, reports power on, and belongs to this node."""
        node = observer.site.nodes[self.node]
        try:
            reading = bmc_of(node).power_state(observer.site.clock.deadline(BMC))
        except SiteError as error:
            raise refusal(
                POWER_CONTROL_UNUSABLE, f"the BMC of {self.node} cannot be used, so nothing was broken: {error}"
            ) from error
        note_chassis(observer, self.node, reading)
        if not reading.on:
            raise refusal(
                POWER_CONTROL_UNCONFIRMED, f"the BMC of {self.node} says its chassis is off already; nothing to cut"
            )
        ownership = own_bmc(observer, node)
        if ownership.verdict != "yes":
            raise refusal(POWER_CONTROL_UNCONFIRMED, f"power is not touched: {ownership.saw}")

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Return the undo with which two other nodes, in other rooms if possible, would switch the victim on.

        Args:
            kept: the path, without its suffix, of this fault's files on the nodes.
        """
        site = observer.site
        if site.without_dead_men:
            return DeadMan.on_every()  # without any undo, no node is armed
        commands = bmc_of(site.nodes[self.node]).from_a_node(f"{kept}.secret", site.clock.deadline(BMC))
        script = tuple(on_until_back({self.node: commands.on}))
        checks = (commands.status,) if commands.status else ()
        undos = []
        for rescuer in rescuers(site, self.node):
            undos.append(Undo(rescuer, script, outlives_reboot=True, secret=commands.secret, checks=checks))
        return DeadMan(tuple(undos), needed=min(2, len(undos)))

    def watching(self, observer: Observer) -> AbstractContextManager[None]:
        """Probe the node during the block, to time its loss of power."""
        return timing_the_loss(observer, [self.node])

    def inject(self, observer: Observer) -> None:
        """Tell the node's BMC to switch the power off, and repeat that while the BMC is busy."""
        switch_off(observer, [self.node], lambda name: send_off(observer, name))

    def took_effect(self, observer: Observer) -> Answer:
        """Whether the BMC says off twice, 2 s apart, and the node is silent and left the membership."""
        site = observer.site
        node = site.nodes[self.node]
        for _ in range(2):
            still_on = why_not_off(observer, [self.node])
            if still_on is not None:
                return still_on
            _refuse_wrong_machine(observer, node)
            observer.look()  # gives the membership's loss a lower bound
            site.clock.sleep(TWICE)

        open_ports = responding(site.clock, node)
        if open_ports:
            addresses = ", ".join(f"{host}:{port}" for host, port in open_ports)
            return no(f"{self.node} still responds at {addresses}")

        view = observer.look()
        if view.membership is None:
            return view.unseen()
        if view.membership.online.get(self.node):
            return no(f"{self.node} is off and silent, and still a member")
        bounds = moment_of_loss(observer, self.node)
        return yes(f"{self.node}: BMC says off twice, silent on all addresses, left the membership", bounds)

    def awaits_confirmation(self, observer: Observer) -> bool:
        """Whether the node no longer responds, so that a slow BMC may still confirm the cut."""
        return is_silent(observer, self.node)

    def heal(self, observer: Observer) -> None:
        switch_on_at_bmcs(observer, [self.node])

    def healed(self, observer: Observer) -> Answer:
        """Whether the node itself responds after a new boot, or has never gone down."""
        return running_again(observer, [self.node])


@verb
@dry_run(PowerCut.kind, "power-cut-by-peer", "clean-power-off", "room-power-cut", "isolation", of="node")
def power_cut(faults: Faults, victim: Node, *, at_most: str = "45 min") -> Broken:
    """Keep the node without power: by its BMC, PDU or operator. A node that has none of them is isolated instead."""
    kind = POWER_CUT[means_of(victim)]
    if kind == PowerCut.kind:
        return in_force(faults, PowerCut(victim.name), [victim.name], at_most)
    other_verb = getattr(faults, kind.replace("-", "_"))  # each of these verbs is named after its fault's kind
    stand_in: Broken = other_verb(victim, at_most=at_most)
    return stand_in


class _Rescuer(NamedTuple):
    """A node that could switch a victim on. The fields are the criteria for sorting."""

    position_in_room: int
    is_in_victims_room: bool
    name: str


def rescuers(site: Site, victim: str) -> list[str]:
    """Return the nodes that could switch the victim on: one from each room in turn, with the victim's room last."""
    victim_node = site.nodes[victim]
    nodes_in_room: Counter[str] = Counter()
    candidates = []
    for node in site.nodes - {victim_node}:
        nodes_in_room[node.room] += 1
        candidates.append(_Rescuer(nodes_in_room[node.room], node.room == victim_node.room, node.name))
    return [rescuer.name for rescuer in sorted(candidates)]


def send_off(observer: Observer, name: str) -> None:
    """Send one power-off command to the BMC of the node ``name``."""
    bmc_of(observer.site.nodes[name]).set_power("off", observer.site.clock.deadline(BMC))


def why_not_off(observer: Observer, names: Sequence[str]) -> Answer | None:
    """Return a "no" that names the nodes whose BMCs say on; None if all say off.

    A BMC may report late. If its node is silent already, the failover has begun, so we record it while we wait.
    """
    still_on = []
    for name, reading in read_chassis(observer, names).items():
        if reading.on:
            still_on.append(name)
    if not still_on:
        return None

    is_bmc_late = any(observer.last(f"answering/{name}") == "no" for name in still_on)
    if is_bmc_late:
        observer.look()
        observer.pause(LOOK)
    return no(f"the BMC of {', '.join(still_on)} still says the chassis is on")


def _refuse_wrong_machine(observer: Observer, node: Node) -> None:
    """Raise WrongMachine if the node keeps responding after its power device has reported "off".

    Only devices that can't identify their machine need this check. The error ends the fault at once, and the heal
    switches on whichever machine went off.
    """
    if not isinstance(node.bmc, PowerOnly):
        return
    site = observer.site
    for attempt in range(_STILL_UP_PROBES):
        site.clock.sleep(1.0 if attempt > 0 else 0.0)
        if not responding(site.clock, node):
            return

    went_off = _other_silent_nodes(site, node)
    if went_off:
        cause = f"{', '.join(went_off)} went off instead"
    else:
        cause = "it has a second power supply, or another machine went off"
    raise WrongMachine(
        f"{node.bmc.program} switched the power off, but {node.name} still responds: {cause}. The power is switched on "
        f"again at once; correct address and plug in nodes.{node.name}.bmc",
        frozenset(went_off),
    )


def _other_silent_nodes(site: Site, victim: Node) -> list[str]:
    """Return the names of the nodes that don't respond, except the victim and nodes that are known to be down."""
    silent = []
    for node in site.nodes:
        if node.name == victim.name or node.name in site.cluster.shunned:
            continue
        if node.addresses and not responding(site.clock, node):
            silent.append(node.name)
    return sorted(silent)
