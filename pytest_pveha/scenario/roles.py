"""Choose the nodes for a test's roles. Pure, so that a plan and a run choose the same."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from itertools import chain, islice
from types import MappingProxyType
from typing import NamedTuple

from pytest_pveha.inventory.rooms import third_room

ROOM_ROLES = ("room-with-master", "other-room")

LED = ("crm-master", "other-1")
"""Roles for which another node can be made CRM master, so that a node that suits the test plays them."""


class Fit(IntEnum):
    """How well a node suits a test, from the best to the worst."""

    GOOD = 0
    PARTLY = 1
    """It lacks what some of the tests need that judge the same event."""
    UNSAFE = 2
    """The fault would be refused there, as the site is now."""
    UNGRANTED = 3
    """The consent doesn't grant it."""
    LACKING = 4
    """It lacks what the test needs."""
    BARRED = 5
    """It lacks the power control for the fault, or the run is for another node."""

    @property
    def suits(self) -> bool:
        """Whether the node has its turn in this test, even if that ends with a refusal."""
        return self <= Fit.UNSAFE


Fits = Callable[[str], Fit]
"""Says how well a node suits a test. It may ask the site, so it is called for no more nodes than necessary."""


def any_node(_: str) -> Fit:
    """Say that every node suits."""
    return Fit.GOOD


Turns = Mapping[str, int]
"""Node → how many nodes come before it, by the proofs of earlier runs."""

NO_TURNS: Turns = MappingProxyType({})


@dataclass(frozen=True, slots=True)
class Hits:
    """How often each node was chosen already in this run, and whose turn it is."""

    here: Mapping[str, int] = field(default_factory=dict)
    """For this test, or the event that it judges."""
    alike: Mapping[str, int] = field(default_factory=dict)
    """For any fault of the same families."""
    turns: Turns = field(default_factory=dict)


NO_HITS = Hits()


class NodeChooser:
    """Counts which node was chosen for what, so that each is hit before one is hit again."""

    def __init__(self) -> None:
        self._counts: dict[str, Counter[str]] = {}
        self._tried_watchdogs: set[str] = set()
        self.of_test: dict[str, tuple[str, ...]] = {}
        """A test's id → the nodes that played its role in the run."""

    def hits(
        self, test: str, families: Iterable[str], turns: Turns = NO_TURNS, *, waits_for_watchdog: bool = False
    ) -> Hits:
        """Return how often each node was chosen for that test, and for these families of faults.

        If the test relies on a watchdog, nodes whose watchdog this run has tried get -1, so that they are chosen first.
        """
        if waits_for_watchdog and self._tried_watchdogs:
            return Hits(self._counts.get(test, {}), dict.fromkeys(self._tried_watchdogs, -1), turns)
        alike = Counter[str]()
        for family in families:
            alike.update(self._counts.get(family, {}))
        return Hits(self._counts.get(test, {}), alike, turns)

    def note(self, test: str, families: Iterable[str], nodes: Iterable[str], *, tries_watchdog: bool = False) -> None:
        """Count these nodes as chosen."""
        chosen = tuple(nodes)
        if tries_watchdog:
            self._tried_watchdogs.update(chosen)
        for name in (test, *families):
            self._counts.setdefault(name, Counter()).update(chosen)


def place_of(role: str) -> int:
    """Return the number of a role such as ``other-2``; 0 for any other role."""
    number = role.removeprefix("other-")
    return int(number) if number.isdigit() else 0


def is_single(role: str) -> bool:
    """Return whether one node plays the role."""
    return role in ("crm-master", "fullest") or place_of(role) > 0


def side_size(role: str) -> int:
    """Return how many nodes play a role that is no room, such as 3 for ``crm-master+2``."""
    master, _, others = role.removeprefix("others-").rpartition("+")
    if not others.isdigit():
        return 1
    return 1 + int(others) if master else int(others)


def cast(
    role: str, nodes: Sequence[str], master: str, busy: Mapping[str, int], hits: Hits = NO_HITS, fit: Fits = any_node
) -> str | None:
    """Return the node that plays ``role`` now; None if no node of the inventory does. It may not suit the test.

    Args:
        role: ``crm-master``; ``fullest``, the node that runs most HA services; or ``other-1``, ``other-2``, …: the
            other nodes, those that suit best first, and then those that run HA services. In a run, ``other-N`` is a
            node that the test has not had yet, and among these one that few faults have hit.
        nodes: the inventory's nodes, in its order.
        busy: how many HA services each node runs.
        hits: which nodes were chosen already.
    """
    if role == "fullest":
        fullest_first = sorted(nodes, key=lambda name: -busy.get(name, 0))
        return next(chain((name for name in fullest_first if fit(name).suits), fullest_first), None)
    if role == "crm-master":
        return master if master in nodes else None
    others = _others(nodes, master, busy, hits)
    place = place_of(role)
    if not 0 < place <= len(others):
        return None
    if place > 1:
        return _node_in_place(place, others, hits, fit)
    best = next(_best_first(others, fit))
    # if the test may hit only the master, return that node, so that the skip names what it lacks
    if fit(best) is Fit.BARRED and master in nodes and fit(master) is Fit.LACKING:
        return master
    return best


def _node_in_place(place: int, others: Sequence[str], hits: Hits, fit: Fits) -> str:
    """Return the node for ``other-N``. Nodes that the test has hit come last, and each hit has used up one place."""
    already_hit = [name for name in others if hits.here.get(name)]
    not_hit = [name for name in others if name not in already_hit]
    places_used = sum(hits.here[name] for name in already_hit)
    in_turn = chain(_best_first(not_hit, fit), already_hit)
    return next(islice(in_turn, max(0, place - 1 - places_used), None))


class _Rank(NamedTuple):
    """What speaks against a node for a role, with the weightiest reason first."""

    hits_by_this_test: int
    is_idle: bool
    hits_by_similar_faults: int
    nodes_before_it: int


def _others(nodes: Sequence[str], master: str, busy: Mapping[str, int], hits: Hits) -> list[str]:
    """Return the nodes beside the master, the next one to be chosen first."""

    def rank(name: str) -> _Rank:
        return _Rank(hits.here.get(name, 0), name not in busy, hits.alike.get(name, 0), hits.turns.get(name, 0))

    return sorted((name for name in nodes if name != master), key=rank)


def _best_first(nodes: Sequence[str], fit: Fits) -> Iterator[str]:
    yield from (name for name in nodes if fit(name) is Fit.GOOD)
    yield from sorted((name for name in nodes if fit(name) is not Fit.GOOD), key=fit)


def possible(role: str, nodes: Sequence[str], fit: Fits, *, hands_over: bool) -> list[str]:
    """Return the nodes that may come to play the role, while nobody knows which one will be CRM master.

    These are the nodes that suit the test best. If too few suit it, they are the unsuitable ones.

    Args:
        hands_over: whether the run can make another node CRM master.
    """
    if not is_single(role) or (role == "crm-master" and not hands_over):
        return list(nodes)
    sorted_fits = sorted(fit(name) for name in nodes if fit(name).suits)
    place = place_of(role)
    if len(sorted_fits) < max(place, 1):
        unsuitable = [name for name in nodes if not fit(name).suits]
        return [name for name in unsuitable if fit(name) is not Fit.BARRED] or unsuitable
    # a lower fit is a better one; find the worst with which a node may still get the role
    if role in LED and hands_over:  # crm-master and other-1, which a hand-over can give to the best node
        worst_fit = sorted_fits[0]
    elif 0 < place < len(sorted_fits):
        worst_fit = sorted_fits[place]  # one more than the role's place, because the master may be one of the best
    else:
        worst_fit = sorted_fits[-1]
    return [name for name in nodes if fit(name) <= worst_fit]


def cast_side(
    role: str,
    nodes: Sequence[str],
    master: str,
    busy: Mapping[str, int],
    rooms: Mapping[str, Sequence[str]] = MappingProxyType({}),
    hits: Hits = NO_HITS,
    fit: Fits = any_node,
) -> tuple[str, ...] | None:
    """Return the nodes that play a side of a cut; None if no nodes do.

    Args:
        role: one of ``cast``'s; ``crm-master+2``, the master and so many others; ``others-2``, so many without it;
            ``room-with-master`` or ``other-room``: all nodes of that room; the room of a single node that is the
            tiebreaker of two others is neither.
        rooms: the nodes of each room.
        hits: as in ``cast``.
    """
    if role in ROOM_ROLES:
        return _room_for(role, master, rooms) if master in nodes else None
    # “crm-master+2” gives “crm-master” and “2”; “others-2” gives nothing and “2”
    with_master, _, other_count = role.removeprefix("others-").rpartition("+")
    if role.startswith("others-") or with_master:
        side = [master] if with_master else []
        side += islice(_best_first(_others(nodes, master, busy, hits), fit), int(other_count))
        if len(side) != side_size(role) or (with_master and master not in nodes):
            return None
        return tuple(side)
    node = cast(role, nodes, master, busy, hits, fit)
    return None if node is None else (node,)


def _room_for(role: str, master: str, rooms: Mapping[str, Sequence[str]]) -> tuple[str, ...] | None:
    """Return the nodes of the master's room, or of the first other room, as the role asks; None if there is none."""
    tiebreakers_room = third_room(rooms)
    wants_master = role == "room-with-master"
    for room, members in rooms.items():
        if room != tiebreakers_room and (master in members) == wants_master:
            return tuple(members)
    return None


def leaders(
    role: str,
    nodes: Sequence[str],
    master: str,
    busy: Mapping[str, int],
    rooms: Mapping[str, Sequence[str]] = MappingProxyType({}),
    fit: Fits = any_node,
    turns: Turns = NO_TURNS,
) -> tuple[str, ...]:
    """Return the nodes of which one should become CRM master, so that the role falls to better nodes.

    The result is empty if the present master will do.

    Args:
        busy: how many HA services each node runs; empty if a room need not run any.
    """
    # the tiebreaker's room is neither of the two, so its node must not stay master
    if role == "room-with-master":
        tiebreaker = rooms.get(third_room(rooms), ())
        return tuple(name for name in nodes if name not in tiebreaker) if master in tiebreaker else ()
    if master not in nodes:
        return ()
    if role == "other-room" and busy:  # an idle room proves nothing, so the rooms then swap their roles
        other_room = cast_side(role, nodes, master, busy, rooms) or ()
        return () if busy.keys() & {*other_room} else other_room
    others = tuple(name for name in nodes if name != master)
    if role == "crm-master" and fit(master) is not Fit.GOOD:
        best_fit = min(map(fit, nodes))
        if best_fit.suits and best_fit < fit(master):  # lower is better
            return tuple(name for name in others if fit(name) is best_fit)
    if role == "other-1" and others and _is_best_victim(master, others, fit, turns):
        return others
    return ()


def _is_best_victim(master: str, others: Sequence[str], fit: Fits, turns: Turns) -> bool:
    """Return whether the master suits the test better than all others, or suits as well and has its turn first.

    The master must then hand its role over, so that it can play ``other-1``. A lower ``Fit`` is a better one, and a
    lower number in ``turns`` comes first.
    """
    best_other_fit = fit(next(_best_first(others, fit)))
    if best_other_fit is not Fit.GOOD:
        return fit(master).suits and fit(master) < best_other_fit
    if not turns or fit(master) is not Fit.GOOD:
        return False
    due_no_later = (name for name in others if turns[name] <= turns[master])
    return not any(fit(name) is Fit.GOOD for name in due_no_later)
