"""A complete acceptance on three nodes of Proxmox VE 9.2.11 with Ceph 18.2.7 agrees with an independent record.

ceph/a5179f62_truth.txt has each node's power, and the silences and write stalls that another machine saw in the
production VMs. vm:101 has a backup, vm:102 has none, and vm:104 has a USB device and no HA. None of them has systemd.
"""

import re

import pytest

from pytest_pveha.base.clock import SECOND
from tests.real_runs.test_real_ceph import HERE, journal, moment, verdict

pytestmark = pytest.mark.slow

RUN = "a5179f62"
TRUTH = (HERE / f"{RUN}_truth.txt").read_text()
SILENCES = {guest: float(seconds) for guest, seconds in re.findall(r"(\S+) responds .* after (\S+) s", TRUTH)}


def boots():
    return {row["guest"]: row["boot"] for row in verdict(RUN)["come_back"]["guests"]}


def test_every_node_and_every_test_is_accepted():
    tests = [test for test in verdict(RUN)["tests"] if "::" in test["id"] and test["verdict"] != "not applicable"]
    assert [test["verdict"] for test in tests] == ["accepted"] * 15
    assert verdict(RUN)["nodes"] == dict.fromkeys(["pve1", "pve2", "pve3"], "accepted")


def test_the_range_of_each_power_cut_contains_its_true_moment():
    true_cuts = [moment(utc) for utc in re.findall(r"(\S+) \S+ power off", TRUTH)]
    effects = [line for line in journal(RUN) if line.kind == "fault.effect" and "power-cut" in line.data["fault"]]
    assert len(effects) == 3
    for line, true in zip(effects, true_cuts, strict=True):
        assert line.data["low"] <= line.mono + (true - moment(line.utc)) * SECOND <= line.data["high"]


def test_only_the_announced_guests_went_down_and_for_as_long_as_reported():
    outages = {row["guest"]: row for row in verdict(RUN)["downtime"] if row["low"]}
    assert list(outages) == list(SILENCES) == ["vm:102", "vm:104"]
    for guest, seconds in SILENCES.items():
        assert outages[guest]["low"] < seconds < outages[guest]["high"]


def test_each_long_stall_of_production_is_reported_with_at_most_2_s_too_many():
    reported = [row for row in verdict(RUN)["stalls"] if row["observed"] == "writes"]
    true_stalls = re.findall(r"write stall of (\d\d\.\d+) s \(ended at (\S+)\)", TRUTH)
    assert len(true_stalls) == 14
    for seconds, ended in true_stalls:
        began = float(ended) - float(seconds)
        longest = max(row["high"] for row in reported if abs(moment(row["began"]) - began) < 3)
        assert float(seconds) <= longest <= float(seconds) + 2


def test_a_boot_is_timed_by_a_copy_or_else_by_a_restart():
    timed_by = {guest: boot["by"] for guest, boot in boots().items()}
    assert timed_by == {"vm:101": "copy", "vm:102": "restart", "vm:104": "restart"}
    for guest, seconds in SILENCES.items():
        assert boots()[guest]["high"] < seconds


def test_a_ping_never_shows_the_end_of_a_boot():
    assert [guest for guest, boot in boots().items() if boot.get("ended")] == []
