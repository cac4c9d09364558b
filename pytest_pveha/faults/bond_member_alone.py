"""Let one member of a bond carry alone for a few seconds. The cable trial does that; no test can."""

from dataclasses import dataclass
from typing import Final

from pytest_pveha.base.clock import READ
from pytest_pveha.base.errors import SiteError
from pytest_pveha.faults.fault import Act, Danger, DeadMan, Fault, Reach, Undo
from pytest_pveha.faults.prerequisites import Prerequisites
from pytest_pveha.faults.safety.dead_man import ACT, kept_of
from pytest_pveha.handles.network import bonds
from pytest_pveha.handles.network.bonds import Bond
from pytest_pveha.handles.shell import ShellLine, each_of, ignoring_errors, into, quote
from pytest_pveha.observe.answer import Answer, cant_tell, never, no, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.packages import IP, SYSTEMD_RUN
from pytest_pveha.terms.production import CABLE_TRIALS
from pytest_pveha.terms.refusals import NO_SPARE_PATH, refusal

SPARE: Final = 20.0
"""Seconds by which the undo timer is later than the script's own undo, because it is started before the script."""
_START: Final = 1.0


@dataclass(frozen=True, slots=True)
class BondMemberAlone(Fault):
    """Make a member the active one of an active-backup bond, or set the other members of any other bond down.

    A script on the node does that and undoes it, because the member may cut us off. Active-backup keeps all its links,
    so its undo needn't wait for a switch port. The kernel would not leave a member that has a link and carries nothing
    (Documentation/networking/bonding.rst, active_slave).

    Blast radius: if the member lacks a network of the node itself, that network until the undo. A reboot undoes it too.
    """

    kind = "bond-member-alone"
    family = CABLE_TRIALS
    danger = Danger.NETWORK
    stalls_ceph = True
    is_routine = True
    prerequisites = Prerequisites(programs=(IP, SYSTEMD_RUN))
    undo = (
        "on the node: ip link set dev MEMBER up, or for active-backup ip link set dev BOND type bond active_slave NIC"
    )

    tag: str
    node: str
    bond: str
    member: str
    in_use: tuple[str, ...]
    """The members that carried before."""
    is_active_backup: bool
    failures: int
    """How often the bond had given the member's link up before."""
    seconds: float
    """How long the member carries alone."""
    is_shared: bool
    """Whether the node has an address of its own on the bond, as for corosync, Ceph or our access."""

    @classmethod
    def of(cls, tag: str, node: str, bond: Bond, member: str, seconds: float, *, is_shared: bool) -> BondMemberAlone:
        failures = sum(one.failures for one in bond.members if one.name == member)
        return cls(tag, node, bond.name, member, tuple(bond.in_use), bool(bond.active), failures, seconds, is_shared)

    @property
    def undone_by(self) -> float:
        """After how many seconds the undo timer acts."""
        return self.seconds + SPARE

    @property
    def reach(self) -> Reach:
        if self.is_shared:
            return Reach(frozenset({self.node}), act=Act(undone_by=self.undone_by))
        return Reach(frozenset(), costs_membership=False)

    def preflight(self, observer: Observer) -> None:
        """Refuse unless the bond is still as the undo would leave it, and the member could carry."""
        bond = self._bond(observer)
        could_carry = any(bond.carries(one) for one in bond.members if one.name == self.member)
        if why := bonds.why_not_alone(bond):
            raise refusal(NO_SPARE_PATH, why)
        if not could_carry or tuple(bond.in_use) != self.in_use:
            raise refusal(NO_SPARE_PATH, f"the links of {self.bond} on {self.node} have just changed")

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        return DeadMan.on_every(Undo(self.node, self._undo_lines()))

    def inject(self, observer: Observer) -> None:
        """Start the script, and wait while it runs. It leaves a copy of the bond's state at the end of that time."""
        node = observer.site.nodes[self.node]
        clock = observer.site.clock
        kept = kept_of(self.tag)
        lines = (
            *self._lines(active=self.member, others="down"),
            quote("sleep", f"{self.seconds:g}"),
            into(quote("cat", f"/proc/net/bonding/{self.bond}"), f"{kept}.draft"),
            *self._lines(active=self.in_use[0], others="up"),
            quote("mv", f"{kept}.draft", f"{kept}.state"),
        )
        node.disk.write(f"{kept}.alone", "\n".join(lines) + "\n", clock.deadline(ACT))
        node.units.arm(self._unit, _START, f"{kept}.alone", clock.deadline(ACT))
        clock.sleep(_START + self.seconds)

    def took_effect(self, observer: Observer) -> Answer:
        """Whether the member still carried alone at the end, and the bond never gave it up meanwhile."""
        try:
            state = observer.site.nodes[self.node].disk.read(f"{kept_of(self.tag)}.state")
        except SiteError as error:
            return cant_tell(str(error))
        bond = bonds.parse_bond(self.node, self.bond, state)
        if bond.in_use != [self.member]:
            return never(f"{self.bond} used {', '.join(bond.in_use) or 'no member'}, and not {self.member} alone")
        if any(one.failures != self.failures for one in bond.members if one.name == self.member):
            return never(f"{self.bond} gave {self.member} up for a while")
        return yes(f"{self.member} has carried {self.bond} of {self.node} alone for {self.seconds:g} s")

    def heal(self, observer: Observer) -> None:
        observer.site.nodes[self.node].act(observer.site.clock.deadline(READ), "sh", "-c", each_of(*self._undo_lines()))

    def healed(self, observer: Observer) -> Answer:
        """Whether the same members carry as before. An active member that has lost its link can't return."""
        try:
            bond = self._bond(observer)
        except SiteError as error:
            return cant_tell(str(error))
        able = [one.name for one in bond.members if bond.carries(one)]
        expected = [name for name in self.in_use if name in able or not self.is_active_backup]
        if missing := [name for name in expected if name not in bond.in_use]:
            return no(f"{self.bond} of {self.node} doesn't use {', '.join(missing)} yet")
        return yes(f"{self.bond} of {self.node} uses {', '.join(bond.in_use)} again")

    @property
    def _unit(self) -> str:
        return f"{self.tag}-script"

    def _bond(self, observer: Observer) -> Bond:
        return bonds.bond(observer.site.nodes[self.node], self.bond)

    def _undo_lines(self) -> tuple[ShellLine, ...]:
        """The script is stopped first, so that it can't begin after the undo."""
        stop = ignoring_errors(quote("systemctl", "stop", f"{self._unit}.timer", f"{self._unit}.service"))
        return stop, *self._lines(active=self.in_use[0], others="up")

    def _lines(self, *, active: str, others: str) -> list[ShellLine]:
        """Return the commands that choose the active member or, without one, set the other members up or down."""
        if self.is_active_backup:
            return [quote("ip", "link", "set", "dev", self.bond, "type", "bond", "active_slave", active)]
        return [quote("ip", "link", "set", "dev", name, others) for name in self.in_use if name != self.member]
