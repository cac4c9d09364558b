"""Bonds of network cards, and which networks they still carry when a card has no link."""

from collections.abc import Callable

from pytest_pveha.sim.spec import BondSpec
from pytest_pveha.sim.world.model import Node
lazy from pytest_pveha.sim.world.core import Core


class Bonds:
    """The bonds of one world; every node has the same."""

    def __init__(self, world: Core) -> None:
        self._world = world
        self._down: set[tuple[str, str]] = set()
        self._chosen: dict[tuple[str, str], str] = {}
        """Node and active-backup bond → the member that a command has made the active one."""
        self.listeners: list[Callable[[], None]] = []
        """They are called after a bond has changed."""

    @property
    def specs(self) -> tuple[BondSpec, ...]:
        """The bonds as the inventory describes them."""
        return self._world.spec.bonds

    def members(self) -> frozenset[str]:
        """Return every card that belongs to a bond."""
        return frozenset(name for bond in self.specs for name in bond.members)

    def up(self, node: Node, member: str) -> bool:
        """Return whether the card has a link."""
        return (node.name, member) not in self._down

    def set_link(self, node: Node, member: str, *, up: bool) -> None:
        """Set the card's link up or down."""
        (self._down.discard if up else self._down.add)((node.name, member))
        self._world.truth("bond_member", {"node": node.name, "member": member, "up": up})
        self._changed()

    def activate(self, node: Node, bond: BondSpec, member: str) -> None:
        """Make that member the active one of an active-backup bond."""
        self._chosen[node.name, bond.name] = member
        self._world.truth("bond_active", {"node": node.name, "bond": bond.name, "member": member})
        self._changed()

    def _changed(self) -> None:
        self._world.network_changed()
        for listener in self.listeners:
            listener()

    def in_use(self, node: Node, bond: BondSpec) -> list[str]:
        """Return the members that carry. Active-backup prefers its first member, as with ``bond-primary``."""
        up = [member for member in bond.members if self.up(node, member)]
        if bond.mode != "active-backup":
            return up
        chosen = self._chosen.get((node.name, bond.name))
        return [chosen] if chosen in up else up[:1]

    def boot(self, node: Node) -> None:
        """Set all cards of the node up, as its configuration says."""
        self._down = {card for card in self._down if card[0] != node.name}
        self._chosen = {place: member for place, member in self._chosen.items() if place[0] != node.name}

    def slow(self, bond: BondSpec) -> bool:
        """Return whether the bond asks its partner to send LACP packets every 30 s only."""
        return self._world.points.ask("lacp_slow", bond.lacp_rate == "slow", bond)

    def carries(self, node: Node, network: str, vlan: int = 0, size: int = 64) -> bool:
        """Return whether such frames of the network, if a bond of the node carries it, have a card that works."""
        for bond in self.specs:
            working = (member for member in self.in_use(node, bond) if self._passes(node, bond, member, vlan, size))
            if network in bond.carries and not any(working):
                return False
        return True

    def _passes(self, node: Node, bond: BondSpec, member: str, vlan: int, size: int) -> bool:
        ask = self._world.points.ask
        return ask("bond_member_passes", ask("bond_member_carries", True, bond, member), node, member, vlan, size)
