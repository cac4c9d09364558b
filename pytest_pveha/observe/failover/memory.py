"""Whether guests fit into the memory of nodes. Pure.

HA recovers a guest on a node whether or not it fits there (pve-ha-manager 5.2, Manager.pm, select_service_node).
"""

from collections import Counter
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from functools import cache, cached_property

from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.handles.guests.guest_devices import Hardware
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.sizes import gib

MEMORY_SHARE = 0.9
"""Share of a node's memory that guests may use. The hypervisor needs the rest."""

GROWTH = 1.25
"""The factor by which a VM may grow while it is on another node."""


@dataclass(frozen=True, slots=True)
class Unplaced:
    """A guest that fits on no node."""

    sid: str
    size: int
    left: Mapping[str, int]
    """The nodes that it may run on → the bytes that they had left at its turn."""

    def figures(self, how: str) -> str:
        left = ", ".join(f"{node} has {gib(size)}" for node, size in self.left.items())
        return f"it needs {gib(self.size)}; {how}, {left} left for it"


Coming = Mapping[str, Collection[str]]
"""Guest → the nodes on which it may start."""


@dataclass(frozen=True)
class Memory:
    """Some nodes and their guests; the fields are those of ``model.FailoverState``."""

    nodes: Mapping[str, tuple[int, int]]
    guests: Mapping[str, GuestRow]
    running: Mapping[str, str]
    hardware: Callable[[str], Hardware | None]
    reserve: Callable[[str], tuple[int, int] | None]
    held: Callable[[str], int | None]

    def knows(self, nodes: Collection[str]) -> bool:
        """Return whether the size of each of these nodes is known."""
        return all(node in self.nodes for node in nodes)

    def overcommitted(self, coming: Coming) -> dict[str, str]:
        """Return guest → figures, for those that don't fit by configured sizes, or into the memory that is free now."""
        configured = {sid: self.guests[sid].memory for sid in coming}
        unpromised = {node: max(0, total - self.promised(node)) for node, (total, _) in self.nodes.items()}
        needed = {sid: needs(self.guests[sid]) for sid in coming}
        left_over = (*unplaced(needed, free_memory(self.nodes), coming), *unplaced(configured, unpromised, coming))
        return {guest.sid: guest.figures("without overcommitting") for guest in left_over}

    def lacking(self, coming: Coming) -> dict[str, int]:
        """Return guest → the bytes by which the free memory of its possible nodes falls short, if it does.

        ``coming`` has each arriving guest's possible nodes. Ballooning, KSM or swap may make room, or not. Any of the
        guests that share a node may be the one that suffers, so each gets the whole shortfall.
        """
        if not self._lacking({sid: needs(self.guests[sid]) for sid in coming}, coming):  # that needs no request
            return {}
        sizes = {sid: needs_to_boot(self.guests[sid], self.hardware(sid), self.held) for sid in coming}
        return self._lacking(sizes, coming)

    def _lacking(self, sizes: Mapping[str, int], coming: Coming) -> dict[str, int]:
        free = {node: max(0, total - used) for node, (total, used) in self.nodes.items()}
        bytes_by_node_set: Counter[frozenset[str]] = Counter()
        for sid, nodes in coming.items():
            bytes_by_node_set[frozenset(nodes)] += sizes[sid]

        @cache
        def excess(nodes: frozenset[str]) -> int:
            # what the guests that can only go to these nodes use, beyond the free memory there
            confined = sum(size for group, size in bytes_by_node_set.items() if group <= nodes)
            return confined - sum(free[node] for node in nodes)

        missing_bytes = {}
        for sid, nodes in coming.items():
            # the guest competes for memory in every set of nodes that includes all of its own
            excesses = [excess(group) for group in bytes_by_node_set if group.issuperset(nodes)]
            if len(nodes) > 1:  # HA may choose the fullest
                excesses += [excess(frozenset({node})) + sizes[sid] for node in nodes]
            missing_bytes[sid] = max(excesses)
        return {sid: size for sid, size in missing_bytes.items() if size > 0}

    def short(self, coming: Coming, merged_on: Collection[str] = ()) -> dict[str, str]:
        """Return the guests that don't fit even if every guest is at its smallest, with the figures.

        Args:
            coming: each arriving guest → the nodes on which it may start.
            merged_on: the nodes that they come from. The pages that KSM merges there may be merged again.
        """
        targets = {node for nodes in coming.values() for node in nodes}
        # node → the bytes of its swap, and the bytes that KSM saves there
        reserves = {node: reserve for node in sorted(targets) if (reserve := self.reserve(node)) is not None}
        # nothing is certain about a guest that may go to a node whose swap and KSM we couldn't read
        coming = {sid: nodes for sid, nodes in coming.items() if reserves.keys() >= set(nodes)}
        merging_homes = {self.running[sid] for sid in coming}.intersection(merged_on)
        merged_bytes = sum(by_ksm for _, by_ksm in filter(None, map(self.reserve, sorted(merging_homes))))
        room = {node: max(0, self._left(node, reserve) + merged_bytes) for node, reserve in reserves.items()}
        left_over = never_placed({sid: self._least(self.guests[sid]) for sid in coming}, room, coming)
        unfit = {guest.sid: guest.figures("even with ballooning, KSM and swap") for guest in left_over}
        for guest in self._too_large(coming, reserves):
            unfit.setdefault(guest.sid, guest.figures("even without other guests"))
        return unfit

    def _too_large(self, coming: Coming, reserves: Mapping[str, tuple[int, int]]) -> list[Unplaced]:
        """Return the guests that are larger than the RAM and swap of each of their nodes.

        The kernel refuses QEMU such an allocation (Documentation/mm/overcommit-accounting.rst).
        """
        ram_and_swap = {}
        for node, (swap, _) in reserves.items():
            ram, _ = self.nodes[node]
            ram_and_swap[node] = ram + swap
        too_large = []
        for sid, nodes in coming.items():
            too_large += unplaced({sid: needs(self.guests[sid])}, ram_and_swap, {sid: nodes})
        return too_large

    def is_overfull(self, node: str) -> bool | None:
        """Return whether the node's guests don't fit even at their smallest; None if some figures are missing."""
        if self.promised(node) <= self.nodes[node][0]:
            return False
        if (reserve := self.reserve(node)) is None or not all(map(self._least, self._on(node))):
            return None
        return self._left(node, reserve) < 0

    def promised(self, node: str) -> int:
        """Return the bytes with which the node's guests are configured."""
        return sum(guest.memory for guest in self._on(node))

    def _on(self, node: str) -> list[GuestRow]:
        return self._by_node.get(node, [])

    @cached_property
    def _by_node(self) -> dict[str, list[GuestRow]]:
        by_node: dict[str, list[GuestRow]] = {}
        for sid, home in self.running.items():
            if sid in self.guests:
                by_node.setdefault(home, []).append(self.guests[sid])
        return by_node

    def _left(self, node: str, reserve: tuple[int, int]) -> int:
        return self.nodes[node][0] + sum(reserve) - sum(map(self._least, self._on(node)))

    def _least(self, guest: GuestRow) -> int:
        """Return the fewest bytes that a running guest takes; 0 if unknown.

        A VM may leave memory untouched, or balloon, unless it has huge pages.
        """
        if not GuestId.of(guest.sid).is_vm:
            return needs(guest)
        if (hardware := self.hardware(guest.sid)) is None:
            return 0
        if hardware.huge_pages:
            return guest.memory
        return min((size for size in (guest.memory, hardware.balloon, guest.used) if size), default=0)


def needs(guest: GuestRow) -> int:
    """Return the bytes that a guest needs. A container's memory is only a limit, so it needs what it uses now."""
    return guest.memory if GuestId.of(guest.sid).is_vm else guest.used


def needs_to_boot(guest: GuestRow, hardware: Hardware | None, held: Callable[[str], int | None]) -> int:
    """Return the bytes that a guest takes on a node on which it boots: what it holds now, if that is known and enough.

    Args:
        held: returns the bytes that a VM's process holds; None if we can't tell.
    """
    if not GuestId.of(guest.sid).is_vm or hardware is None or hardware.boots_with_all_memory:
        return needs(guest)
    if guest.on_node and not hardware.may_share_memory:
        return min(guest.memory, max(guest.on_node, guest.used))  # only its own count has the swapped pages
    return min(guest.memory, held(guest.sid) or guest.memory)


def needs_to_move(guest: GuestRow, held: Callable[[str], int]) -> int:
    """Return the bytes that a running guest needs on its target. A VM's untouched pages take no memory there either.

    Args:
        held: returns the bytes that a VM holds on its node now.
    """
    if not GuestId.of(guest.sid).is_vm:
        return needs(guest)
    return min(guest.memory, round(held(guest.sid) * GROWTH))


def free_memory(memory: Mapping[str, tuple[int, int]]) -> dict[str, int]:
    """Return the bytes that each node could still give to guests, from its total and used bytes."""
    return {node: max(0, round(total * MEMORY_SHARE) - used) for node, (total, used) in memory.items()}


def room_despite_a_loss(memory: Mapping[str, tuple[int, int]]) -> int:
    """Return the bytes that new guests may use in all, so that they still fit if any node fails.

    HA spreads guests by their number unless told otherwise, so the node with the least room sets the limit for each.
    """
    return min(free_memory(memory).values(), default=0) * (len(memory) - 1)


def room_on_each_node(memory: Mapping[str, tuple[int, int]]) -> int:
    """Return the memory that guests may use on each node, even if HA moves all of a failed node's to one survivor."""
    return min(free_memory(memory).values(), default=0) // 2


def unplaced(
    sizes: Mapping[str, int], room: Mapping[str, int], allowed: Mapping[str, Collection[str]] | None = None
) -> list[Unplaced]:
    """Place the largest guest first, each on the node with most room, and return those that are left over.

    Args:
        allowed: guest → the only nodes that it may run on. A guest that is missing may run on any.
    """
    free_bytes = dict(room)
    left_over = []
    for sid in sorted(sizes, key=lambda sid: (-sizes[sid], sid)):
        size = sizes[sid]
        candidates = {node: free for node, free in free_bytes.items() if node in (allowed or {}).get(sid, free_bytes)}
        best = max(candidates, key=candidates.__getitem__, default=None)
        if best is None or size > free_bytes[best]:
            left_over.append(Unplaced(sid, size, candidates))
        else:
            free_bytes[best] -= size
    return left_over


def never_placed(
    sizes: Mapping[str, int], room: Mapping[str, int], allowed: Mapping[str, Collection[str]] | None = None
) -> list[Unplaced]:
    """Return the guests that don't fit into the nodes' ``room`` (bytes), but only if no placement could fit them all.

    That is so if a guest is larger than the room of each of its nodes, or if guests that are bound to the same nodes
    are together larger than all the room there. ``allowed`` binds guests to nodes; the others may run on any.
    """
    allowed = allowed or {}
    nodes_by_guest = {sid: frozenset(room).intersection(allowed.get(sid, room)) for sid in sizes}
    left_over: dict[str, Unplaced] = {}
    for sid, size in sizes.items():  # first try each guest alone
        for guest in unplaced({sid: size}, room, allowed):
            left_over[sid] = guest
    # then try each set of nodes with the guests that can't go elsewhere, the smallest set first
    node_sets = {*nodes_by_guest.values(), frozenset(room)}
    for nodes in sorted(node_sets, key=lambda nodes: (len(nodes), sorted(nodes))):
        confined = {sid: size for sid, size in sizes.items() if nodes_by_guest[sid] <= nodes and sid not in left_over}
        if sum(confined.values()) > sum(room[node] for node in nodes):
            left_over |= {guest.sid: guest for guest in unplaced(confined, room, allowed)}
    return [left_over[sid] for sid in sorted(left_over)]
