"""Guest ids, placements and the names of what was seen keep their stored form."""

import pytest

from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.placement import Placement, node_in, on_any_node, seen_name


def test_a_guest_id_is_split_and_joined() -> None:
    vm = GuestId.of("vm:101")
    container = GuestId.of("ct:102")
    assert (vm.is_vm, vm.is_container, vm.number, vm.vmid, vm.api_type) == (True, False, "101", 101, "qemu")
    assert (container.is_vm, container.is_container, container.api_type) == (False, True, "lxc")
    assert [str(GuestId.vm(101)), str(GuestId.from_api("lxc", "102"))] == ["vm:101", "ct:102"]
    assert GuestId.container(102) == container


def test_the_subject_of_a_claim_need_not_be_a_guest() -> None:
    other = GuestId.of("cluster")
    assert (other.is_vm, other.is_container, other.number) == (False, False, "")


@pytest.mark.parametrize(
    ("stored", "parts"), [("started@pve1", ("started", "pve1")), ("absent", ("absent", "")), (None, ("", ""))]
)
def test_a_placement_lacks_what_its_text_lacks(stored: str | None, parts: tuple[str, str]) -> None:
    assert Placement.of(stored) == parts


def test_stored_forms() -> None:
    assert str(Placement("running", "pve1")) == "running@pve1"
    name = seen_name("runs", "vm:101", "pve1")
    assert (name, node_in(name), on_any_node(name)) == ("runs/vm:101@pve1", "pve1", seen_name("runs", "vm:101"))
    assert seen_name("quorate", node="pve1") == "quorate@pve1"
    assert on_any_node("service/vm:101") == node_in("service/vm:101") == ""
