"""Memory gets one answer: it suffices for all demands together, and asks no node for more than it must."""

from pytest_pveha.run.repairs.memory import GIB, Arrivals, memory_to_free

NODES = ("pve1", "pve2", "pve3")
MEMORY = dict.fromkeys(NODES, (64 * GIB, 48 * GIB))


def leaving(node: str, *sizes: int) -> Arrivals:
    """Return guests of these GiB that leave the node. Each other node has 10 GiB for them."""
    by_guest = {f"vm:{number}": size * GIB for number, size in enumerate(sizes)}
    return Arrivals(node, by_guest, {}, {other: 10 * GIB for other in NODES if other != node})


def copy(sid: str, size: int) -> Arrivals:
    return Arrivals(sid, {sid: size * GIB}, {}, dict.fromkeys(NODES, 10 * GIB))


def test_nothing_is_freed_if_all_fits() -> None:
    assert memory_to_free([leaving("pve1", 10, 10)], MEMORY) == ({}, [], [])


def test_a_large_guest_needs_room_on_only_one_node() -> None:
    assert memory_to_free([copy("vm:101", 30)], MEMORY).to_free == {"pve3": 21}


def test_what_a_node_frees_need_not_leave_it() -> None:
    """A node's guests use 48 GiB. Once each node has freed 10 GiB, its 38 GiB fit onto the other two."""
    answer = memory_to_free([leaving(node, *[2] * 24) for node in NODES], MEMORY)
    assert (answer.blocked, max(answer.to_free.values())) == (list(NODES), 11)


def test_a_guest_that_fits_on_no_empty_node_does_not_raise_the_figure() -> None:
    answer = memory_to_free([copy("vm:101", 100), copy("vm:102", 12)], MEMORY)
    assert (answer.too_large, sum(answer.to_free.values())) == (["vm:101"], 3)


def test_a_full_node_frees_nothing_if_a_little_on_another_suffices() -> None:
    memory = {"pve1": (64 * GIB, 56 * GIB), "pve2": (64 * GIB, 28 * GIB), "pve3": (64 * GIB, 28 * GIB)}
    guests = Arrivals("pve1", {"vm:101": 36 * GIB, "vm:102": 24 * GIB}, {}, {"pve2": 29 * GIB, "pve3": 29 * GIB})
    assert memory_to_free([guests], memory).to_free == {"pve3": 8}
