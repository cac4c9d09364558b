"""Only volumes on shared LVM are deactivated, and a node that fails doesn't keep the others from it."""

from pytest_pveha.base.errors import Unreachable
from pytest_pveha.handles.storage.shared_lvm import deactivate
from pytest_pveha.handles.storage.storages import Defined
from tests.support.fake_site import ManualClock, fake_node

DEFINED = {
    "san": Defined("san", "lvm", True, frozenset(), nodes=frozenset({"n1", "n2"}), group="vg"),
    "local": Defined("local", "lvm", False, frozenset(), group="pve"),
    "nas": Defined("nas", "nfs", True, frozenset()),
}


def test_each_node_of_a_shared_lvm_deactivates_its_volumes() -> None:
    commands: list[tuple[str, ...]] = []

    def act(words: tuple[str, ...]) -> str:
        commands.append(words)
        return ""

    nodes = [fake_node("n1", act=Unreachable("no route")), fake_node("n2", act=act), fake_node("n3", act=act)]
    (failure,) = deactivate(ManualClock(), nodes, DEFINED, [f"{name}:vm-9100-disk-0" for name in DEFINED])
    assert commands == [("lvchange", "-an", "vg/vm-9100-disk-0")]
    assert "n1" in failure
