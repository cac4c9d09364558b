"""A fault that only requests something is under way until the latest poll shows its effect."""

from types import SimpleNamespace

import pytest

from pytest_pveha.faults.guest import GuestMoved
from pytest_pveha.faults.maintenance import Maintenance
from pytest_pveha.faults.shutdown import CleanPowerOff, CleanReboot

MOVE = GuestMoved("vm:101", "pve1", "pve2", alive=True)


@pytest.mark.parametrize(
    ("fault", "seen", "is_under_way"),
    [
        (MOVE, {"service/vm:101": "migrate@pve1"}, True),
        (MOVE, {"service/vm:101": "started@pve2"}, False),
        (MOVE, {"service/vm:101": "started@pve1"}, False),  # it has failed
        (Maintenance("pve1"), {"service/vm:101": "started@pve1"}, True),
        (Maintenance("pve1"), {"service/vm:101": "stopped@pve1"}, False),
        (CleanPowerOff("pve1", "old"), {"membership/pve1": "online"}, True),
        (CleanReboot("pve1", "old"), {"membership/pve1": "online"}, True),
        (CleanReboot("pve1", "old"), {"membership/pve1": "offline"}, False),
        (CleanReboot("pve1", "old"), {"membership/pve1": "online", "boot_id/pve1": "new"}, False),
    ],
)
def test_what_is_under_way(fault, seen, is_under_way):
    site = SimpleNamespace(guests=SimpleNamespace(sids=["vm:101"]), nodes={"pve1": None})
    observer = SimpleNamespace(site=site, last=seen.get, boot_id=lambda node: "old")
    assert fault.is_under_way(observer) is is_under_way
