"""A VM starts on a node only if a device of its mapping is free there."""

from dataclasses import replace

import pytest

from pytest_pveha.handles.guests.guest_devices import hardware
from pytest_pveha.observe.failover.model import FailoverState, failover, start_trouble
from tests.unit.observe.failover.test_model import APART, N1, RING, cluster

GPU = {"hostpci0": "mapping=gpu,pcie=1"}
VGPU = {"hostpci0": "mapping=gpu,mdev=nvidia-660"}
KEY = {"usb0": "mapping=key"}
ONE = ("0000:3b:00",)
TWO = ("0000:3b:00", "0000:5e:00")
STRICT = RING | {"strict": "1", "resources": "vm:101,vm:102"}


def with_devices(own: dict[str, str], other: dict[str, str] | None, home: str, gpus: tuple[str, ...]) -> FailoverState:
    """Return a cluster in which vm:101 fails over to n2, and vm:102 runs on that home."""
    known = {"pci": {"gpu": {"n2": gpus}, "render": {"n2": ONE}}, "usb": {"key": {"n2": ("1-4",)}}}
    configs = {"vm:101": hardware(own), "vm:102": None if other is None else hardware(other)}
    return cluster({"vm:101": "n1", "vm:102": home}, STRICT, hardware=configs.get, mappings=known.__getitem__)


@pytest.mark.parametrize(
    ("own", "other", "home", "gpus", "is_free"),
    [
        pytest.param(GPU, {}, "n2", ONE, True, id="unused"),
        pytest.param(GPU, GPU, "n3", ONE, True, id="used on another node"),
        pytest.param(GPU, GPU, "n2", TWO, True, id="a spare one"),
        pytest.param(GPU, GPU, "n2", ONE, False, id="taken"),
        pytest.param(GPU, GPU, "n1", ONE, False, id="both arrive"),
        pytest.param(GPU, GPU, "n1", TWO, True, id="both arrive, and both fit"),
        pytest.param(GPU | {"hostpci1": "mapping=gpu"}, {}, "n2", ONE, False, id="it needs two"),
        pytest.param(GPU, {"hostpci0": "mapping=render"}, "n2", ONE, False, id="by another mapping"),
        pytest.param(GPU, {"hostpci0": "3B:00.1"}, "n2", ONE, False, id="by address"),
        pytest.param(GPU, {"hostpci0": "3b:00.5"}, "n2", ("0000:3b:00.4",), True, id="another function"),
        pytest.param(GPU, None, "n2", TWO, False, id="unread"),
        pytest.param(VGPU, {}, "n2", ONE, True, id="mediated, alone"),
        pytest.param(VGPU, VGPU, "n2", TWO, False, id="mediated, shared"),
        pytest.param(KEY, KEY, "n2", ONE, False, id="USB"),
        pytest.param(KEY, {"usb0": "host=1-4.2"}, "n2", ONE, True, id="another USB port"),
    ],
)
def test_mapped_devices_are_counted_against_their_users(
    own: dict[str, str], other: dict[str, str] | None, home: str, gpus: tuple[str, ...], is_free: bool
) -> None:
    outcome = failover(with_devices(own, other, home, gpus), N1)["vm:101"]
    expected = ("restarts", True, False) if is_free else ("cannot-start", False, True)
    assert (outcome.fate, outcome.certain, bool(outcome.taken_device)) == expected


def test_no_test_moves_a_vm_to_a_taken_device() -> None:
    trouble = start_trouble(with_devices(GPU, GPU, "n2", ONE), "vm:101", "n1", "n2")
    assert trouble is not None
    assert "vm:102" in trouble.why


def test_vms_that_are_kept_apart_dont_compete() -> None:
    state = cluster({"vm:101": "n1", "vm:102": "n1"}, APART | {"resources": "vm:101,vm:102"})
    everywhere = {"gpu": {"n2": ONE, "n3": ONE}}
    state = replace(state, hardware=lambda sid: hardware(GPU), mappings=lambda kind: everywhere)
    assert [outcome.taken_device for outcome in failover(state, N1).values()] == ["", ""]
