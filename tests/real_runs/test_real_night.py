"""A night with ``spare`` on Proxmox VE 9.2.11 with Ceph 18.2.7, against the probe in ceph/night_truth.txt."""

import re

import pytest
from test_real_ceph import HERE, moment, verdict

from pytest_pveha.planning.price import STALL

pytestmark = pytest.mark.slow

NIGHT = "6ae02348"


def truth(pattern):
    return re.findall(pattern, (HERE / "night_truth.txt").read_text())


def test_only_the_container_restarts_and_its_outages_are_reported():
    assert truth(r"guest (\d+) \S+ boot_id") == ["105", "105"]
    rows = [row for row in verdict(NIGHT)["downtime"] if row["guest"] == "ct:105"]
    for row, seconds in zip(rows, truth(r"guest 105 \S+ back after outage of (\S+)"), strict=True):
        assert row["low"] < float(seconds) < row["high"]


def test_true_stalls_stay_within_the_plan_and_are_reported():
    """A canary writes to few placement groups. Once, two VMs waited twice as long as any canary."""
    reported = [(moment(row["began"]), row["high"]) for row in verdict(NIGHT)["stalls"]]
    true = [(moment(f"{end}Z"), float(took)) for end, took in truth(r"(\S+) guest .* write stall of (\S+)")]
    assert len(true) == 97
    missed = []
    for ended, took in true:
        assert took < STALL
        meanwhile = [seconds for start, seconds in reported if start < ended and ended - took < start + seconds]
        if not meanwhile or max(meanwhile) < took - 2:
            missed.append(took)
    assert missed == []
