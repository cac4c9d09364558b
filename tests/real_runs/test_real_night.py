"""Nights with ``spare`` on Proxmox VE 9.2.11 with Ceph 18.2.7, against the probe in ceph/RUN_truth.txt."""

import re

import pytest
from test_real_ceph import HERE, moment, verdict

from pytest_pveha.planning.price import STALL

pytestmark = pytest.mark.slow

TRUE_STALLS = {"6ae02348": 97, "aa1236ab": 78}


def truth(night, pattern):
    return re.findall(pattern, (HERE / f"{night}_truth.txt").read_text())


@pytest.mark.parametrize("night", TRUE_STALLS)
def test_only_the_container_restarts_and_its_outages_are_reported(night):
    assert truth(night, r"guest (\d+) \S+ boot_id") == ["105", "105"]
    rows = [row for row in verdict(night)["downtime"] if row["guest"] == "ct:105"]
    for row, seconds in zip(rows, truth(night, r"guest 105 \S+ back after outage of (\S+)"), strict=True):
        assert row["low"] < float(seconds) < row["high"]


@pytest.mark.parametrize("night", TRUE_STALLS)
def test_true_stalls_stay_within_the_plan_and_are_reported(night):
    """A VM may wait twice as long as any canary, which writes to few placement groups."""
    reported = [(moment(row["began"]), row["high"] or row["low"]) for row in verdict(night)["stalls"]]
    true = [(moment(f"{end}Z"), float(took)) for end, took in truth(night, r"(\S+) guest .* write stall of (\S+)")]
    assert len(true) == TRUE_STALLS[night]
    for ended, took in true:
        assert took < STALL
        meanwhile = [seconds for start, seconds in reported if start < ended and ended - took < start + seconds]
        assert any(seconds >= took - 2 for seconds in meanwhile)
