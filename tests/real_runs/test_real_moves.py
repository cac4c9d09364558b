"""Guarded moves on Proxmox VE 9.2.11 with Ceph 18.2.7 agree with the independent probe in ceph/moves_truth.txt."""

import re

import pytest

from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.recovery_times import measured
from pytest_pveha.judge.verdict import judge
from tests.real_runs.test_real_ceph import HERE, journal, moment, verdict

QUICK = "6d8ed2d0"
MISHAPS = "9d62fa42"
"""In the second run the runner was cut off for five minutes, and vm:103 was killed just after its way home."""


def true_outages(number: int, judged) -> list[float]:
    ends = re.findall(rf"(?m)^(\S+) {number} UP after (\S+) s", (HERE / "moves_truth.txt").read_text())
    return [
        float(took) for at, took in ends if moment(judged["started"]) < moment(f"{at}Z") < moment(judged["finished"])
    ]


@pytest.mark.slow
def test_the_quick_preset_is_accepted_and_has_the_outages_of_an_unlisted_container() -> None:
    judged = verdict(QUICK)
    assert (judged["verdict"], judged["left"]["differences"]) == ("accepted (partial, test guests)", [])
    rows = [row for row in judged["downtime"] if row["guest"] == "ct:105"]
    assert [row["low"] < true < row["high"] for row, true in zip(rows, true_outages(105, judged), strict=True)] == [
        True,
        True,
    ]


@pytest.mark.slow
def test_a_run_that_ends_while_a_guest_is_off_lists_it_as_ours_with_its_whole_downtime() -> None:
    lines = journal(QUICK)
    until = next(at for at, line in enumerate(lines) if line.test == "return[pve1]")
    judged = judge(lines[:until]).to_json()
    assert (judged["verdict"], "vm:104 is down because of us" in str(judged["not_proven"])) == ("dirty", True)
    (off,) = (row for row in judged["downtime"] if row["guest"] == "vm:104")
    assert 1200 < off["low"] < true_outages(104, verdict(QUICK))[0]


def test_a_vm_that_dies_after_its_migration_is_counted_with_its_downtime() -> None:
    judged = verdict(MISHAPS)
    assert {row["guest"]: row["crashes"] for row in judged["stops"] if row["crashes"]} == {"vm:103": 1}
    longest = max((row for row in judged["downtime"] if row["guest"] == "vm:103"), key=lambda row: row["low"])
    assert 30 < longest["low"] < max(true_outages(103, judged)) < longest["high"]


def test_a_clean_restart_shows_a_boot_and_live_migrations_show_none() -> None:
    times = measured(gather(journal(QUICK)))
    found = {name: (round(one.low), round(one.high)) for name, one in {**times.failovers, **times.boots}.items()}
    assert found == {"other": (127, 136), "vm:104": (19, 22)}
