"""Whether guests fit into the memory of other nodes."""

from itertools import product

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pytest_pveha.observe.failover.memory import Unplaced, free_memory, never_placed, unplaced

NODES = ("n1", "n2", "n3")
GUESTS = st.sampled_from("abcde")


def test_a_tenth_of_the_memory_is_the_hypervisors() -> None:
    assert free_memory({"n1": (100, 30), "n2": (100, 95)}) == {"n1": 60, "n2": 0}


def test_the_largest_guest_goes_first_to_the_most_room() -> None:
    assert unplaced({"a": 3, "b": 6, "c": 4}, {"n1": 7, "n2": 5}) == [Unplaced("a", 3, {"n1": 1, "n2": 1})]
    assert unplaced({"a": 6}, {"n1": 7, "n2": 5}, {"a": {"n2"}}) == [Unplaced("a", 6, {"n2": 5})]


def test_a_poor_placement_is_no_certain_shortage() -> None:
    sizes = {"a": 3, "b": 3, "c": 2, "d": 2, "e": 2}
    room = {"n1": 6, "n2": 6}
    assert unplaced(sizes, room)
    assert not never_placed(sizes, room)


def test_guests_that_are_bound_to_one_node_share_its_room() -> None:
    bound = {"a": {"n1"}, "b": {"n1"}}
    assert [one.sid for one in never_placed({"a": 4, "b": 3}, {"n1": 5, "n2": 99}, bound)] == ["b"]


@pytest.mark.slow
@given(
    st.dictionaries(GUESTS, st.integers(0, 9)),
    st.fixed_dictionaries(dict.fromkeys(NODES, st.integers(0, 12))),
    st.dictionaries(GUESTS, st.frozensets(st.sampled_from(NODES))),
)
def test_a_certain_shortage_has_no_placement(
    sizes: dict[str, int], room: dict[str, int], allowed: dict[str, frozenset[str]]
) -> None:
    possible = any(
        all(sum(size for size, at in zip(sizes.values(), places, strict=True) if at == n) <= room[n] for n in NODES)
        for places in product(*(allowed.get(sid, NODES) for sid in sizes))
    )
    assert not (possible and never_placed(sizes, room, allowed))
    assert possible or unplaced(sizes, room, allowed)
