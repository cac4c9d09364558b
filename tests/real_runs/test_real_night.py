"""Nights with ``spare`` on Proxmox VE 9.2.11 with Ceph 18.2.7, against the probe in ceph/RUN_truth.txt."""

import re

import pytest

from pytest_pveha.run.planning.price import STALL
from tests.real_runs.test_real_ceph import HERE, moment, verdict

pytestmark = pytest.mark.slow

TRUE_STALLS = {"6ae02348": 97, "aa1236ab": 78, "cbb4f718": 29, "f96ad19e": 9, "18fb7978": 26}
"""The runs cbb4f718 and f96ad19e continue aa1236ab, and 18fb7978 is the quick preset."""
UNREPORTED = {"cbb4f718": [1.2, 1.1]}
"""Seconds of the stalls that neither a canary nor Ceph's status showed."""


def truth(night, pattern):
    return re.findall(pattern, (HERE / f"{night}_truth.txt").read_text())


@pytest.mark.parametrize("night", ["6ae02348", "aa1236ab"])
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
    unreported = []
    for ended, took in true:
        assert took < STALL
        meanwhile = [seconds for start, seconds in reported if start < ended and ended - took < start + seconds]
        if not any(seconds >= took - 2 for seconds in meanwhile):
            unreported.append(took)
    assert unreported == UNREPORTED.get(night, [])


def test_a_night_and_its_continuations_accept_all_of_its_tests():
    tests = [test for run in ("aa1236ab", "cbb4f718", "f96ad19e") for test in verdict(run)["tests"]]
    newest = {test["id"]: test["verdict"] for test in tests if "::" in test["id"]}
    assert [result for result in newest.values() if result != "not applicable"] == ["accepted"] * 42
