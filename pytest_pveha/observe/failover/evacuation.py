"""Where a node's guests can go before it is broken on purpose, and which of them must stop for that. Pure."""

from collections import ChainMap
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain
from typing import NamedTuple

from pytest_pveha.observe.failover.memory import free_memory, needs, needs_to_move
from pytest_pveha.observe.failover.mobility import MobilityFacts, against_move, against_stop, neighbours
from pytest_pveha.observe.failover.model import FailoverState
from pytest_pveha.observe.failover.obstacles import MoveObstacle, left_behind, obstacles
from pytest_pveha.observe.failover.placement import places
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.guest_id import GuestId

Group = tuple[str, ...]
Choices = Mapping[Group, list[str]]
"""Guests that move together → their possible targets."""

HEADROOM = 0.03
"""Share of each target's memory that shutdowns leave free besides, because guests grow between plan and move."""


@dataclass(frozen=True, slots=True)
class Evacuation:
    """How one node is emptied."""

    node: str
    moves: Mapping[str, str] = field(default_factory=dict)
    """Guest → the node to which it migrates: a VM live, a container by a restart."""
    shutdowns: Mapping[str, str] = field(default_factory=dict)
    """Guest that is shut down until the node's tests are over → why, as a clause."""
    no_room: Mapping[str, int] = field(default_factory=dict)
    """Guest for which no other node has the memory → the bytes that it needs. The node can't be emptied then."""
    together: tuple[tuple[str, ...], ...] = ()
    """Groups of guests that work only on the same node, and so move at the same time."""
    kept: tuple[str, ...] = ()
    """Stopped HA guests that HA must not recover, because their disks would stay behind."""
    stuck: Mapping[str, str] = field(default_factory=dict)
    """Guest that may neither move nor stop → why, as a clause. The node can't be emptied then."""
    crowded: tuple[str, ...] = ()
    """Guests that join another member of their service, because no other node can take them."""
    for_memory: tuple[str, ...] = ()
    """Those of ``shutdowns`` that would keep running if the other nodes had more memory."""
    elsewhere: Mapping[str, str] = field(default_factory=dict)
    """Those of ``for_memory`` that run on a target → that node. They are down from before the moves."""
    restarts: tuple[str, ...] = ()
    """The VMs among ``moves`` that are shut down and boot on their target. They come back live."""
    not_restarted: Mapping[str, str] = field(default_factory=dict)
    """VM that may restart, but migrates live all the same → why, as a clause."""

    @property
    def guests(self) -> list[str]:
        """All that move or stop."""
        return sorted({*self.moves, *self.shutdowns})

    @property
    def staying(self) -> list[str]:
        """The guests that are shut down on the emptied node itself."""
        return [sid for sid in self.shutdowns if sid not in self.elsewhere]

    @property
    def stops(self) -> dict[str, str]:
        """The guests that don't keep running, each with the reason."""
        containers = {sid: "it is a container" for sid in self.moves if GuestId.of(sid).is_container}
        return containers | dict.fromkeys(self.restarts, "its boot is timed") | {**self.shutdowns}

    @property
    def clean_stops(self) -> set[str]:
        """The guests that stop because they can't migrate live."""
        return self.stops.keys() - {*self.for_memory, *self.restarts}


@dataclass(frozen=True, slots=True)
class Allowance:
    """The guests that may stop although they could migrate."""

    for_memory: frozenset[str] = frozenset()
    """They may be shut down if the other nodes lack memory. HA guests never are."""
    restarts: frozenset[str] = frozenset()
    """They restart on their target, if they are HA VMs and that is safe."""

    @classmethod
    def of(cls, planned: Evacuation) -> Allowance:
        """Return what that evacuation needs."""
        return cls(frozenset(planned.for_memory), frozenset(planned.restarts))


NO_ALLOWANCE = Allowance()


class _Preference(NamedTuple):
    """The targets that a group tries first."""

    best: Collection[str] = ()
    few: Collection[str] = ()
    """Among equally good targets, those that the other guests take too."""


class _Placement(NamedTuple):
    moves: dict[str, str]
    no_room: dict[str, int]


class _Turn(NamedTuple):
    """When a group is placed. The lowest is first."""

    choices: int
    smallness: int


def evacuation(
    facts: MobilityFacts,
    node: str,
    reserved: Mapping[str, int],
    own: Collection[str] = (),
    services: Sequence[Collection[str]] = (),
    alike: Collection[str] = (),
    allowed: Allowance = NO_ALLOWANCE,
    few: Collection[str] = (),
) -> Evacuation:
    """Decide what becomes of each of the node's guests. Raises SiteError if a fact can't be read.

    Args:
        reserved: each node that may take guests → the bytes that it must keep free.
        own: the run's test guests, which stay.
        services: the members of each clustered service, which stay apart if they can.
        alike: the nodes with this one's software. They come first, because guests can always return from them.
        allowed: the guests that may be shut down for memory, or restarted, although they could migrate live.
        few: the nodes that should suffice. A guest goes to another one only if none of them suits it.
    """
    state = facts.state
    targets = sorted(reserved.keys() & state.ha.nodes.keys() - {node})
    leaving = [sid for sid, home in state.running.items() if home == node and sid in state.guests and sid not in own]

    choices, immovable = _choices_by_group(facts, leaving, targets)
    best = _best_targets(state, node, choices, alike, allowed.restarts)
    preferred = {group: _Preference(best[group], few) for group in choices}
    plan = _Packing(facts, node, choices, reserved, services, preferred).plan(allowed.for_memory, immovable)
    plan = _with_restarts(facts, plan, allowed.restarts, alike)
    crowded = _joining_a_peer(state, plan.moves, services)
    plan = _with_stuck_guests(facts, plan)
    # stopped HA guests that HA must not recover, because their disks would stay behind
    kept = tuple(sid for sid in state.ha.recovered_from([node]) if sid not in own and _must_stay(facts, sid))
    return replace(plan, crowded=crowded, kept=kept)


def _choices_by_group(
    facts: MobilityFacts, leaving: Sequence[str], targets: Sequence[str]
) -> tuple[Choices, dict[str, str]]:
    """Return the possible targets of each group that can leave, and why each of the other guests can't.

    Guests form a group if they share a private bridge or an HA rule. They then need a common target.
    """
    targets_by_guest, immovable = _targets_by_guest(facts, leaving, targets)
    partners = facts.state.ha.partners
    choices: dict[Group, list[str]] = {}
    for group in _groups(targets_by_guest, lambda sid: neighbours(facts, sid).union(partners.get(sid, ()))):
        if common := [target for target in targets if all(target in targets_by_guest[sid] for sid in group)]:
            choices[group] = common
        else:
            immovable |= dict.fromkeys(group, f"no node can take all of {', '.join(group)}, which must stay together")
    return choices, immovable


def _targets_by_guest(
    facts: MobilityFacts, leaving: Sequence[str], targets: Sequence[str]
) -> tuple[dict[str, list[str]], dict[str, str]]:
    """Return the possible targets of each guest that has any, and why each of the others can't leave."""
    targets_by_guest = dict[str, list[str]]()
    immovable = dict[str, str]()
    for sid in leaving:
        obstacle_by_target = {target: next(against_move(facts, sid, target), None) for target in targets}
        if possible := [target for target in targets if obstacle_by_target[target] is None]:
            targets_by_guest[sid] = possible
        else:
            immovable[sid] = _in_words(filter(None, obstacle_by_target.values())) or "no other node may take it"
    # a guest that HA keeps with an immovable one must stay too
    for sid in list(immovable):
        for partner in sorted(facts.state.ha.partners.get(sid, frozenset()) & targets_by_guest.keys()):
            immovable[partner] = f"HA keeps it with {sid}, which can't leave"
            del targets_by_guest[partner]
    return targets_by_guest, immovable


def _in_words(hindrances: Iterable[MoveObstacle]) -> str:
    """Return the first hindrance for each remedy, so that the text doesn't grow with the number of nodes."""
    first: dict[str, MoveObstacle] = {}
    for hindrance in hindrances:
        first.setdefault(hindrance.remedy, hindrance)
    return ", and ".join(map(str, first.values()))


def _groups(sids: Collection[str], company: Callable[[str], frozenset[str]]) -> list[Group]:
    """Divide the guests into groups that move together: each with its ``company``, and with theirs in turn."""
    groups: list[frozenset[str]] = []
    for sid in sids:
        linked = company(sid).intersection(sids) | {sid}
        merged = linked.union(*(group for group in groups if group & linked))
        groups = [*(group for group in groups if not group & linked), merged]
    return sorted(tuple(sorted(group)) for group in groups)


def _best_targets(
    state: FailoverState, node: str, choices: Choices, alike: Collection[str], restarts: Collection[str]
) -> dict[Group, Collection[str]]:
    """Return the targets that each group tries first: the nodes in ``alike``, which have the same software as ``node``.

    For a VM in ``restarts``, these narrow to the ones on which HA would recover it, if there are any.
    """
    preferred: dict[Group, Collection[str]] = dict.fromkeys(choices, alike)
    restarting = [group for group in choices if group[0] in restarts]
    recovery = places(state.ha, [node]) if restarting else {}
    for group in restarting:
        if group[0] in recovery:
            preferred[group] = recovery[group[0]].nodes.intersection(alike, choices[group]) or alike
    return preferred


def _fit(
    facts: MobilityFacts,
    services: Sequence[Collection[str]],
    preferred: Mapping[Group, _Preference],
    choices: Choices,
    room: Mapping[str, int],
) -> _Placement:
    """Fit the guests into each target's ``room`` (bytes). Return their targets, and the sizes of those left over.

    The second attempt ignores ``preferred``. The third also counts only the memory that each VM really holds.
    """
    state = facts.state
    bytes_by_guest = dict[str, int]()
    for group in choices:
        bytes_by_guest |= {sid: needs(state.guests[sid]) for sid in group}
    moves = _place(state, choices, bytes_by_guest, room, services, preferred)
    if moves.keys() != bytes_by_guest.keys():  # filling some targets first may leave no gap for a large guest
        moves = _place(state, choices, bytes_by_guest, room, services, {})
    if moves.keys() != bytes_by_guest.keys():  # the targets are overcommitted only if they must be
        bytes_by_guest = {sid: needs_to_move(state.guests[sid], facts.held_memory) for sid in bytes_by_guest}
        moves = _place(state, choices, bytes_by_guest, room, services, {})
    return _Placement(moves, {sid: size for sid, size in bytes_by_guest.items() if sid not in moves})


@dataclass(frozen=True, slots=True)
class _Packing:
    """Fits a node's guests into the memory of their targets, if need be by shutting down guests without HA."""

    facts: MobilityFacts
    node: str
    choices: Choices
    reserved: Mapping[str, int]
    services: Sequence[Collection[str]]
    preferred: Mapping[Group, _Preference]

    def plan(self, allowed: frozenset[str], immovable: Mapping[str, str]) -> Evacuation:
        """Return the node's moves and shutdowns.

        The ``immovable`` guests (guest → why) stop. If the rest don't fit, as few of ``allowed`` stop as make room.
        """
        moves, no_room = self.without(())  # first try without any shutdown for memory
        stopped = self.enough(allowed, immovable) if no_room else []
        if stopped:
            moves, no_room = self.without(stopped)
        for_memory = tuple(chain(*stopped))
        # ``elsewhere`` has the guests that stop on a target, each with that node
        shutdowns = dict(immovable)
        elsewhere = dict[str, str]()
        for sid in for_memory:
            home = self.facts.state.running[sid]
            if home == self.node:
                shutdowns[sid] = "the other nodes lack the memory for it"
            else:
                shutdowns[sid] = f"{home} needs its memory for the guests of {self.node}"
                elsewhere[sid] = home
        together = tuple(group for group in self.choices if len(group) > 1 and group not in stopped)
        return Evacuation(self.node, moves, shutdowns, no_room, together, for_memory=for_memory, elsewhere=elsewhere)

    def without(self, stopped: Collection[Group], headroom: float = 0.0) -> _Placement:
        """Place the other guests as if ``stopped`` were shut down, and keep ``headroom`` of each target free."""
        state = self.facts.state
        memory = dict(self.facts.state.memory)
        for sid in chain(*stopped):
            # a shutdown on a target frees memory there
            if (home := state.running[sid]) != self.node:
                total, used = memory[home]
                memory[home] = total, used - self._held(sid)
        free = free_memory(memory)
        room = {}
        for target, reserved in self.reserved.items():
            total, _ = memory.get(target, (0, 0))
            room[target] = free.get(target, 0) - reserved - round(headroom * total)
        moving = {group: targets for group, targets in self.choices.items() if group not in stopped}
        return _fit(self.facts, self.services, self.preferred, moving, room)

    def enough(self, allowed: frozenset[str], immovable: Collection[str]) -> list[Group]:
        """Return a minimal list of groups to shut down so that the others fit; all that may stop if no list suffices.

        The node's own guests go first, because a real failure would stop them too. Guests on the targets follow.
        """
        on_this_node = self._dispensable(self.choices, allowed, immovable)
        if self._suffice(on_this_node):
            return self._fewest(on_this_node, [[group] for group in reversed(on_this_node)])
        on_targets = self._dispensable(self._on_targets(allowed), allowed, [*immovable, *chain(*on_this_node)])
        if not self._suffice([*on_this_node, *on_targets]):
            # no choice leaves headroom, but the node's own guests may be enough without it
            return on_this_node if not self.without(on_this_node).no_room else [*on_this_node, *on_targets]
        by_target = grouped(on_targets, lambda group: self.facts.state.running[group[0]])
        # try to spare whole targets first, and then single guests
        singles = [[group] for group in reversed([*on_this_node, *on_targets])]
        return self._fewest([*on_this_node, *on_targets], [*by_target.values(), *singles])

    def _fewest(self, stopped: list[Group], to_spare: Iterable[Collection[Group]]) -> list[Group]:
        """Take each set of ``to_spare`` off ``stopped`` in turn, if the other guests still fit. Return the rest."""
        for spared in to_spare:
            rest = [group for group in stopped if group not in spared]
            if rest != stopped and self._suffice(rest):
                stopped = rest
        return stopped

    def _suffice(self, stopped: Collection[Group]) -> bool:
        """Return whether the others fit after these shutdowns, with headroom and without. False for no shutdowns."""
        return bool(stopped) and not self.without(stopped, HEADROOM).no_room and not self.without(stopped).no_room

    def _on_targets(self, allowed: Collection[str]) -> list[Group]:
        """Return those of the guests that run on a target. A member of a service stays, because its peers may move."""
        state = self.facts.state
        members = set(chain(*self.services))
        targets = state.memory.keys() & chain(*self.choices.values())
        sids = sorted((state.guests.keys() & allowed) - members)
        return [(sid,) for sid in sids if state.running.get(sid) in targets]

    def _dispensable(self, groups: Iterable[Group], allowed: frozenset[str], down: Collection[str]) -> list[Group]:
        """Return those ``groups`` that may be shut down for memory, the largest first.

        Their guests must be ``allowed``, have no HA, and be able to start again. The nodes must not need them, as a
        name server for example, while the guests in ``down`` are off too.
        """
        facts = self.facts
        state = self.facts.state
        without_ha = allowed - state.ha.services.keys()
        bytes_by_group = {}
        for group in groups:
            if without_ha.issuperset(group) and not any(any(against_stop(facts, sid)) for sid in group):
                bytes_by_group[group] = sum(needs_to_move(state.guests[sid], facts.held_memory) for sid in group)
        needed_by_nodes = facts.needed([*down, *chain(*bytes_by_group)]) if bytes_by_group else {}
        return sorted(
            (group for group in bytes_by_group if needed_by_nodes.keys().isdisjoint(group)),
            key=lambda group: -bytes_by_group[group],
        )

    def _held(self, sid: str) -> int:
        """Return the bytes that the guest's shutdown frees."""
        guest = self.facts.state.guests[sid]
        return min(guest.memory, self.facts.held_memory(sid)) if GuestId.of(sid).is_vm else needs(guest)


def _with_restarts(
    facts: MobilityFacts, plan: Evacuation, allowed: frozenset[str], alike: Collection[str]
) -> Evacuation:
    """Return the plan in which each of the ``allowed`` VMs restarts on its target, if that is safe.

    A restart lets us time the VM's boot. The others migrate live, and the plan says why.
    """
    candidates = {sid: plan.moves[sid] for sid in sorted(allowed.intersection(plan.moves))}
    not_restarted = _against_restarts(facts, candidates, plan.together, alike)
    not_restarted |= _too_large_to_boot(facts, plan.moves, [sid for sid in candidates if sid not in not_restarted])
    restarts = tuple(sid for sid in candidates if sid not in not_restarted)
    return replace(plan, restarts=restarts, not_restarted=not_restarted)


def _too_large_to_boot(facts: MobilityFacts, moves: Mapping[str, str], restarts: Sequence[str]) -> dict[str, str]:
    """Return VM → why it must migrate live, for those of ``restarts`` that fit on their target only as they run now."""
    guests = facts.state.guests
    free = free_memory(facts.state.memory)
    booting = list[str]()
    reasons = {}

    def size(sid: str) -> int:
        return needs(guests[sid]) if sid in booting else needs_to_move(guests[sid], facts.held_memory)

    for sid in restarts:
        target = moves[sid]
        arriving = [other for other in moves if moves[other] == target]
        if not facts.hardware(sid).boots_with_all_memory:
            continue
        if sum(needs(guests[other]) for other in arriving) <= free[target]:
            continue
        booting.append(sid)
        if sum(map(size, arriving)) > free[target]:
            booting.remove(sid)
            reasons[sid] = f"it takes all its memory when it boots, and {target} lacks that"
    return reasons


def _against_restarts(
    facts: MobilityFacts, moves: Mapping[str, str], together: Sequence[Group], alike: Collection[str]
) -> dict[str, str]:
    """Return guest → why it must migrate live instead of restarting on its target, for those ``moves`` with a reason.

    ``together`` are the groups that move as one, and ``alike`` the nodes with the same software as their present one.
    """
    roles = facts.needed(moves) if moves else {}  # guests that the nodes rely on, such as their name server
    reasons = {}
    for sid, target in moves.items():
        if not GuestId.of(sid).is_vm or sid not in facts.state.ha.services:
            reasons[sid] = "it is no VM under HA"
        elif sid in roles:
            reasons[sid] = f"it is {roles[sid]}"
        elif any(sid in group for group in together) or sid in facts.state.ha.partners:
            # a stopped partner would stay behind, and take the VM along when it is moved home after a failover
            reasons[sid] = "it must move together with other guests"
        elif target not in alike:  # with a newer QEMU it gets a newer machine type
            reasons[sid] = f"{target} has other software, so it might not migrate back"
        elif hindrance := next(against_stop(facts, sid), None):
            reasons[sid] = str(hindrance)
    return reasons


def _place(
    state: FailoverState,
    choices: Choices,
    needed: Mapping[str, int],
    room: Mapping[str, int],
    services: Sequence[Collection[str]],
    preferred: Mapping[Group, _Preference],
) -> dict[str, str]:
    """Return the target of each guest that fits: away from its service's other members, where most memory is free.

    ``choices`` maps each group of guests that move as one to its possible targets; the ``preferred`` ones win if they
    fit. ``needed`` has each guest's bytes, and ``room`` each target's.
    """
    sizes = {group: sum(needed[sid] for sid in group) for group in choices}
    totals = {node: total for node, (total, _) in state.memory.items()}
    free_bytes = dict(room)
    moves = dict[str, str]()

    def possible_targets(group: Group) -> list[str]:
        largest = max(needs(state.guests[sid]) for sid in group)  # QEMU asks for all of it at once
        large_enough = [target for target in choices[group] if largest <= totals.get(target, 0)]
        fitting = [target for target in large_enough if sizes[group] <= free_bytes[target]]
        peers_nodes = _nodes_of_peers(group, services, ChainMap(moves, state.running))
        return [target for target in fitting if target not in peers_nodes] or fitting

    # groups with the fewest possible targets go first, and among those the largest
    for group in sorted(
        choices, key=lambda group: _Turn(choices=len(possible_targets(group)), smallness=-sizes[group])
    ):
        if targets := possible_targets(group):
            for better in preferred.get(group, ()):
                targets = [node for node in targets if node in better] or targets
            target = max(targets, key=free_bytes.__getitem__)
            free_bytes[target] -= sizes[group]
            moves |= dict.fromkeys(group, target)
    return moves


def _nodes_of_peers(sids: Collection[str], services: Sequence[Collection[str]], nodes: Mapping[str, str]) -> set[str]:
    """Return the nodes on which other members of these guests' services run."""
    peers = {peer for members in services if any(sid in members for sid in sids) for peer in members}
    return {nodes[peer] for peer in peers.difference(sids) if peer in nodes}


def _joining_a_peer(
    state: FailoverState, moves: Mapping[str, str], services: Sequence[Collection[str]]
) -> tuple[str, ...]:
    """Return the guests that share their target with another member of their service after the moves."""
    nodes_afterwards = {**state.running, **moves}
    return tuple(sid for sid, target in moves.items() if target in _nodes_of_peers([sid], services, nodes_afterwards))


def _with_stuck_guests(facts: MobilityFacts, plan: Evacuation) -> Evacuation:
    """Return the plan in which the guests that must not stop are listed as stuck, and neither move nor stop."""
    # a container's move is a restart, so it must be allowed to stop too
    containers = [sid for sid in plan.moves if GuestId.of(sid).is_container]
    stuck = _stuck(facts, containers, plan.shutdowns)

    def without_stuck(by_guest: Mapping[str, str]) -> dict[str, str]:
        return {sid: value for sid, value in by_guest.items() if sid not in stuck}

    return replace(
        plan,
        stuck=stuck,
        moves=without_stuck(plan.moves),
        shutdowns=without_stuck(plan.shutdowns),
        elsewhere=without_stuck(plan.elsewhere),
        for_memory=tuple(sid for sid in plan.for_memory if sid not in stuck),
    )


def _stuck(facts: MobilityFacts, containers: Sequence[str], immovable: Mapping[str, str]) -> dict[str, str]:
    """Return the guests that would have to stop but must not, each with the reason.

    ``containers`` stop because their move is a restart. ``immovable`` has the guests that can't leave, each with why.
    """
    # the nodes rely on these, for example as their name server
    stuck = {sid: f"it is {role}" for sid, role in facts.needed(immovable).items()}
    for sid in (*containers, *immovable):
        if hindrance := next(against_stop(facts, sid), None):
            stuck[sid] = str(hindrance)
    for sid in stuck.keys() & immovable.keys():
        if immovable[sid] not in stuck[sid]:
            stuck[sid] += f", and it can't leave, because {immovable[sid]}"
    return stuck


def _must_stay(facts: MobilityFacts, sid: str) -> bool:
    """Return whether the HA guest is stopped, and a recovery could part it from its disks or devices."""
    state = facts.state
    if sid in state.running:
        return False
    home = state.ha.services[sid].node
    hardware = facts.hardware(sid)
    storages = state.storages()
    # A replica may be older than the disk, and the way home would overwrite the disk with it.
    is_tied_to_home = any(any(obstacles(hardware, home, node, storages, replicas=list)) for node in state.ha.nodes)
    return is_tied_to_home or any(left_behind(facts.volumes(sid), storages, has_replicas=False))
