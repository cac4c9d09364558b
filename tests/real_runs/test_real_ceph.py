"""Runs on real Ceph agree with an independent writer in each production VM.

ceph/ has three journals of a6ed539, from Proxmox VE 9.2.11 with Ceph 18.2.7 on one network and six OSDs in memory.
In ceph/truth.txt, a line with ``last=SECONDS`` is the end of a write that took so long.
"""

import lzma
import re
from dataclasses import replace
from datetime import datetime
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.hooks.outages import longest_outage
from pytest_pveha.judge import caveats
from pytest_pveha.judge.caveats import Caveat
from pytest_pveha.judge.stored_verdict import Stall
from pytest_pveha.judge.verdict import judge
from pytest_pveha.logbook.journal import Line, read
from pytest_pveha.results.report import result_texts, stalls
from pytest_pveha.results.report.verdict_values import read_test, read_verdict
from pytest_pveha.run.planning.price import STALL

HERE = Path(__file__).with_name("ceph")
QUICK = "4a487af7"
CUTS = "080b05b7"
LOSSES = "e48e1105"
"""The quick preset with a test guest on each node, and two runs with one only on the victim."""
TRUTH = [
    (float(end) - float(seconds), float(seconds))
    for end, seconds in re.findall(r"(?m)^(\S+) .* last=([1-9]\S+)", (HERE / "truth.txt").read_text())
]
HOST_LOSS = "test_ceph_survives_the_loss_of_a_host"


@cache
def journal(name: str) -> list[Line]:
    with TemporaryDirectory() as folder:
        path = Path(folder) / "journal.jsonl"
        path.write_bytes(lzma.decompress((HERE / f"{name}.jsonl.xz").read_bytes()))
        return read(path)


@cache
def verdict(name: str) -> dict[str, Any]:
    return judge(journal(name)).to_json()


def named(judged: dict[str, Any], part: str) -> dict[str, Any]:
    return next(test for test in judged["tests"] if part in test["id"])


def moment(utc: str) -> float:
    return datetime.fromisoformat(utc).timestamp()


@pytest.mark.slow
@pytest.mark.parametrize(("name", "shortest", "count"), [(QUICK, 1, 20), (CUTS, 1, 6), (LOSSES, stalls.BRIEF, 8)])
def test_every_true_stall_is_announced_and_reported(name: str, shortest: int, count: int) -> None:
    """A canary's gap includes its pause between two writes, and guests differ by up to 3.2 s."""
    judged = verdict(name)
    start = moment(judged["started"])
    end = moment(judged["finished"])
    true = [(began, seconds) for began, seconds in TRUTH if start < began < end and seconds >= shortest]
    assert len(true) == count
    of_all_guests = [row for row in judged["stalls"] if row["observed"] != "groups"]
    for began, seconds in true:
        (row,) = (row for row in of_all_guests if abs(moment(row["began"]) + 0.5 - began) < 2)  # rounded down
        assert row["low"] - 3.2 < seconds < (row["high"] or STALL) <= STALL


def test_the_summary_has_the_three_long_stalls() -> None:
    assert [round(row.low) for row in stalls.notable(Stall.each(verdict(QUICK)["stalls"]))] == [12, 25, 22]
    longest = stalls.in_short(read_verdict(verdict(QUICK)).stalls)
    assert longest == "writes stalled for up to 24.6 s (seen in a test guest)"


def test_without_a_canary_elsewhere_a_stall_has_no_upper_bound() -> None:
    rows = stalls.notable(Stall.each([*verdict(CUTS)["stalls"], *verdict(LOSSES)["stalls"]]))
    assert [(int(row.low), row.high) for row in rows] == [(23, None), (26, None), (0, None), (25, None)]


def test_writes_elsewhere_are_accepted_only_if_they_were_measured() -> None:
    assert result_texts.of_test(read_test(named(verdict(QUICK), HOST_LOSS))).word == result_texts.PROVEN
    for test in (named(verdict(LOSSES), HOST_LOSS), named(verdict(CUTS), "other-1-public")):
        assert (test["verdict"], test["findings"][0]["code"]) == ("not proven", "ceph-writes-not-measured")


def test_writes_to_another_storage_show_nothing_about_ceph() -> None:
    canaries = {sid: {"ceph": False} for sid in ("vm:9100", "vm:9101", "vm:9102")}
    lines = [
        replace(one, data={**one.data, "canaries": canaries}) if one.kind == "scene" else one for one in journal(QUICK)
    ]
    assert caveats.caveats_of(read_test(named(judge(lines).to_json(), HOST_LOSS))) == (Caveat.NO_WRITES,)


def test_a_production_guest_that_is_cut_off_waits_for_the_whole_cut() -> None:
    judged = judge([line for line in journal(CUTS) if line.kind != "production"]).to_json()
    (row,) = (row for row in judged["stalls"] if row["cut_off"])
    assert (row["cut_off"], row["low"]) == (["vm:9100"], pytest.approx(89, abs=1.2))


@pytest.mark.parametrize("name", [QUICK, CUTS, LOSSES])
def test_a_migration_has_one_downtime(name: str) -> None:
    rows = [row for row in verdict(name)["downtime"] if row["guest"] != "vm:102"]  # that one was shut down
    assert rows
    for row in rows:
        (claim,) = (one for one in named(verdict(name), row["test"])["claims"] if one["subject"] == row["guest"])
        assert (row["low"], row["high"]) == (claim["low"], claim["high"])


@pytest.mark.parametrize(
    ("step", "test", "sid"),
    [("power_loss[other-1]", "test_power_loss_of_one_node", "vm:9102"), ("evacuation[pve3]", "evacuation", "vm:103")],
)
def test_the_live_line_has_the_judges_downtime(step: str, test: str, sid: str) -> None:
    """A short outage on the way home doesn't replace that of the failover."""
    lines = [line for line in journal(QUICK) if line.test == step and line.data.get("subject") == sid]
    back = max(line.mono for line in lines if line.data.get("answer") == "bad")
    claims = {(claim["measure"], claim["subject"]): claim for claim in named(verdict(QUICK), test)["claims"]}
    live = longest_outage([line for line in lines if line.mono <= back], sid)
    assert live / SECOND == pytest.approx(claims["downtime", sid]["value"], abs=0.1)
