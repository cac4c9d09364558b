"""A fault that only requests something is under way until the latest poll shows its effect."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from pytest_pveha.faults.guest import GuestMoved
from pytest_pveha.faults.maintenance import Maintenance
from pytest_pveha.faults.shutdown import CleanPowerOff, CleanReboot
from pytest_pveha.judge import Measure
from pytest_pveha.scenario.claims import with_downtime_of_vms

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


def test_only_planned_work_that_leaves_vms_running_migrates_them():
    planned = [MOVE, Maintenance("pve1"), CleanReboot("pve1", "old"), CleanPowerOff("pve1", "old")]
    assert all(fault.migrates_vms for fault in planned)
    assert not replace(MOVE, alive=False).migrates_vms


def test_a_container_keeps_its_recovery_time_because_it_restarts_on_each_move():
    vm = SimpleNamespace(sid="vm:101")
    container = SimpleNamespace(sid="ct:102")
    parts = with_downtime_of_vms(Measure("recovery_time", "s", (vm, container)))
    assert [(part.measure, part.guests) for part in parts] == [("downtime", (vm,)), ("recovery_time", (container,))]
