"""Take the link from one card of a bond. The others must carry the traffic."""

from collections.abc import Collection
from contextlib import ExitStack
from dataclasses import dataclass

from pytest_pveha.base.clock import READ
from pytest_pveha.base.errors import SiteError
from pytest_pveha.faults.fault import Danger, DeadMan, Fault, Reach, Undo
from pytest_pveha.faults.prerequisites import Prerequisites
from pytest_pveha.faults.verbs import Broken, Faults, dry_run, in_force, verb
from pytest_pveha.handles.network import bonds
from pytest_pveha.handles.network.bonds import Bond, Card, Member
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import quote
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.packages import IP, SYSTEMD_RUN
from pytest_pveha.terms.refusals import ALREADY_DOWN, NO_SPARE_PATH, SITE_UNREADABLE, refusal


@dataclass(frozen=True, slots=True)
class BondMemberLoss(Fault):
    """Set one member of a node's bond down, as if its cable were unplugged.

    Blast radius: nothing if another member carries the bond. Undo: set the card up; a reboot does, too.
    """

    kind = "bond-member-loss"
    stalls_ceph = True
    alert_topic = "bond"
    family = "network"
    spares_guests = True
    danger = Danger.NETWORK
    prerequisites = Prerequisites(programs=(IP, SYSTEMD_RUN))
    undo = "on the node: ip link set dev MEMBER up"
    takes = 180.0

    node: str
    bond: str
    member: str

    @property
    def reach(self) -> Reach:
        return Reach(frozenset(), costs_membership=False)

    def may_take_nics(self, nics: Collection[str]) -> bool:
        return self.member in nics

    def preflight(self, observer: Observer) -> None:
        """Refuse unless the member is up, the bond would notice its loss, and another member carries traffic."""
        try:
            bond = self._bond(observer)
            member = self._member(bond)
        except SiteError as error:
            raise refusal(SITE_UNREADABLE, f"{self.bond} of {self.node} is not touched: {error}") from error
        if not bond.watched:
            raise refusal(
                NO_SPARE_PATH,
                f"{self.bond} of {self.node} looks for lost links neither by MII nor by ARP (both intervals are 0): "
                f"it would go on sending over {self.member}; set bond-miimon 100",
            )
        if not member.up:
            raise refusal(
                ALREADY_DOWN, f"{self.member} of {self.bond} on {self.node} has no link already; nothing to lose"
            )
        if not bond.partner:
            raise refusal(
                NO_SPARE_PATH,
                f"{self.bond} of {self.node} negotiates ({bonds.LACP}) and the switch doesn't respond: which of its "
                f"members would carry cannot be told; configure LACP on the switch",
            )
        if not any(bond.carries(other) for other in bond.members if other.name != self.member):
            raise refusal(
                NO_SPARE_PATH,
                f"no other member of {self.bond} on {self.node} carries: without {self.member} the node would be cut "
                f"off; plug the others in",
            )

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Let the node set the card up."""
        return DeadMan.on_every(Undo(self.node, (quote(*self._set("up")),)))

    def inject(self, observer: Observer) -> None:
        observer.site.nodes[self.node].act(observer.site.clock.deadline(READ), *self._set("down"))

    def took_effect(self, observer: Observer) -> Answer:
        """Whether the bond calls that member down."""
        bond = self._bond(observer)
        if self._member(bond).up:
            return no(f"{self.bond} of {self.node} still calls {self.member} up")
        observer.look()  # keeps watching the site
        remaining = ", ".join(other.name for other in bond.members if bond.carries(other))
        if not bond.up:
            return yes(f"{self.bond} of {self.node} is down with {self.member}")
        return yes(f"{self.bond} of {self.node} goes on without {self.member}, over {remaining or 'nobody'}")

    def heal(self, observer: Observer) -> None:
        observer.site.nodes[self.node].act(observer.site.clock.deadline(READ), *self._set("up"))

    def healed(self, observer: Observer) -> Answer:
        """Whether the bond calls the member up and, with 802.3ad, uses it again."""
        try:
            bond = self._bond(observer)
        except SiteError as error:
            return cant_tell(str(error))
        member = self._member(bond)
        if not member.up:
            return no(f"{self.bond} of {self.node} calls {self.member} down")
        if not bond.carries(member):
            return no(f"{self.member} is up and not yet in use: its partner has not agreed")
        return yes(f"{self.member} is a member of {self.bond} of {self.node} again")

    def _bond(self, observer: Observer) -> Bond:
        return bonds.bond(observer.site.nodes[self.node], self.bond)

    def _member(self, bond: Bond) -> Member:
        for member in bond.members:
            if member.name == self.member:
                return member
        raise SiteError(f"{self.bond} of {self.node} has no member {self.member}")

    def _set(self, state: str) -> tuple[str, ...]:
        return ("ip", "link", "set", "dev", self.member, state)


@verb
def bond_member_loss(faults: Faults, node: Node, card: Card, *, at_most: str = "3 min") -> Broken:
    """Keep that card of a bond without a link."""
    return in_force(faults, BondMemberLoss(node.name, card.bond, card.name), [node.name], at_most, dies=False)


@dry_run(BondMemberLoss.kind, of="node")
def _each_member(faults: Faults, node: Node) -> ExitStack:
    each = ExitStack()
    for member in bonds.cards(node):
        each.enter_context(bond_member_loss(faults, node, member))
    return each
