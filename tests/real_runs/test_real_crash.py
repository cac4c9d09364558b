"""The times that an acceptance on three nodes of Proxmox VE 9.2.11 promised held when their CRM master lost power."""

import re

import pytest

from pytest_pveha.judge.verdict import judge
from pytest_pveha.terms.crashed_disks import LONGEST_MOUNT
from tests.real_runs.test_real_runs import HERE, journal

pytestmark = pytest.mark.slow


def test_each_guest_was_back_in_time_and_the_container_needed_its_mount() -> None:
    rows = judge(journal("2a4e6e35")).to_json()["come_back"]["guests"]
    promised = {row["guest"]: row["expected"] for row in rows if row["ha"]}
    after_the_cut = (HERE / "crash_truth.txt").read_text().rpartition("pve2 power off")[2]
    outages = {guest: float(seconds) for guest, seconds in re.findall(r"(\S+) responds after (\S+) s", after_the_cut)}
    assert outages.keys() == promised.keys() == {"vm:101", "vm:102", "ct:103"}
    for guest, (earliest, latest) in promised.items():
        assert earliest < outages[guest] < latest
    assert outages["ct:103"] > promised["ct:103"][1] - LONGEST_MOUNT
