"""A rebuild's duration, its estimates and the load's figures; what wasn't measured is not proven."""

from collections import Counter
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pytest_pveha.judge.claims import ClaimVerdict, evaluate
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.measures.rebuilds import BEFORE, REBUILDING, Writes
from pytest_pveha.judge.one_test import judged
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.logbook import latency
from pytest_pveha.logbook.kinds import ClaimLine, ExpectLine, LoadLine, LoadWindow
from pytest_pveha.terms.levels import Levels
from tests.support.journal_builder import TEST, Entry, accepted_run, chained, fault, ns, seen

GIB = 2**30
LOAD = LoadLine("pve1", "rbd", GIB, 2**14, 100, 8)
ONE_OSD = {"bytes": 10 * GIB, "receivers": 1, "work_bytes": 10 * GIB, "work_receivers": 1}


def noted(what: str, *changes: tuple[float, str]) -> list[Entry]:
    olds = [None, *(new for _, new in changes)]
    return [seen(what, old, new, at - 2, at, "ceph") for old, (at, new) in zip(olds, changes, strict=False)]


def rebuild(clean: float | None = 705, *more: Entry, load_until: int = 720) -> TestFacts:
    """An OSD is lost at 0 s, out at 600 s, and back at 720 s. Writes take 5 ms, and 20 ms once it is out."""
    entries = [
        *(entry for entry in accepted_run() if entry.kind in ("run.open", "test.open")),
        fault("plan", type="OsdLost", params={"node": "pve1"}, undo={}),
        fault("inject", before=ns(0), after=ns(0.1)),
        *noted("ceph/in", (-10, "6"), (600, "5")),
        *noted("ceph/unclean", (-10, "0"), (5, "60"), *([(clean, "0")] if clean else [])),
        *more,
    ]
    test = gather(chained(entries)).tests[TEST]
    test.faults[0].heal_at = ns(720)
    test.load = LOAD
    test.load_windows = [
        LoadWindow(ns(at), ns(at + 5), [(50, 500)] if at < 595 else [(200, 245), (3000, 5)])
        for at in range(-20, load_until, 5)
    ]
    return test


def claimed(
    test: TestFacts, measure: str, subject: str = "", limit: float | None = None, **params: Any
) -> ClaimVerdict:
    return evaluate(test, ClaimLine(measure, subject, params, "at_most", limit, reported=limit is None))


def value(test: TestFacts, measure: str, subject: str = "", **params: Any) -> float | None:
    claim = claimed(test, measure, subject, **params)
    assert claim.measured is not None, claim.findings
    assert claim.verdict == "accepted"
    return claim.measured.value


def test_the_load_is_measured_before_and_during_the_rebuild() -> None:
    test = rebuild()
    assert value(test, "load_throughput", BEFORE) == 100 / 64
    assert value(test, "load_throughput", REBUILDING) == pytest.approx(50 / 64)
    assert value(test, "load_latency", BEFORE) == 5.05
    assert value(test, "load_latency", REBUILDING) == 305
    assert value(test, "load_slowdown") == pytest.approx((98 * 20.5 + 305) / 99 / 5.05, rel=0.01)
    assert claimed(test, "load_latency", REBUILDING, 100).verdict == "rejected"


@given(st.lists(st.integers(1, 3 * 10**9), min_size=1, max_size=300), st.sampled_from([50, 99, 100]))
def test_the_true_percentile_lies_within_the_bounds(times: list[int], percent: int) -> None:
    measured = Writes(5, 4096, Counter(map(latency.step, times)), 0).percentile(percent)
    true = next(time for rank, time in enumerate(sorted(times), 1) if 100 * rank >= percent * len(times))
    assert measured.high is not None
    assert measured.low <= true / 1e6 <= measured.high


def test_writes_that_never_return_are_not_fast() -> None:
    test = rebuild()
    test.load_windows = [replace(row, took=[], hung=8) if row.since >= ns(595) else row for row in test.load_windows]
    assert value(test, "load_throughput", REBUILDING) == 0
    assert claimed(test, "load_latency", REBUILDING, 100).verdict == "rejected"
    assert claimed(test, "load_slowdown", "", 3).verdict == "inconclusive"


def test_a_load_that_ended_early_proves_nothing() -> None:
    test = rebuild(load_until=640)
    assert claimed(test, "load_latency", REBUILDING, 1000).verdict == "inconclusive"
    assert claimed(test, "load_latency", REBUILDING).verdict == "not proven"


@pytest.mark.parametrize("test", [rebuild(615), replace(rebuild(), load=LoadLine(why_not="no consent"))])
def test_no_load_or_a_short_rebuild_is_not_proven_even_with_an_objective(test: TestFacts) -> None:
    assert claimed(test, "load_latency", REBUILDING, 1).verdict == "not proven"


def test_the_duration_allows_for_a_late_status() -> None:
    measured = claimed(rebuild(), "rebuild_time").measured
    assert measured is not None
    assert (measured.low, measured.high) == (95, 107)
    assert [claimed(rebuild(), "rebuild_time", "", limit).verdict for limit in (90, 100, 110)] == [
        "rejected",
        "inconclusive",
        "accepted",
    ]
    assert claimed(rebuild(None), "rebuild_time", "", 3600).verdict == "inconclusive"


def test_the_end_may_be_seen_by_the_test_alone() -> None:
    test = rebuild(None)
    test.expects.append(ExpectLine("clean", outcome="met", low=ns(703), high=ns(705), code="ceph-not-clean"))
    assert value(test, "rebuild_time") == 101


def test_a_host_takes_longer_by_its_data_and_shorter_by_its_receivers() -> None:
    host = ONE_OSD | {"work_bytes": 60 * GIB, "work_receivers": 2}
    assert value(rebuild(), "host_rebuild_time", **host) == 310
    missed = claimed(rebuild(), "host_rebuild_time", "host pve1", 60, waits=True, **host)
    assert [(finding.code, finding.counts) for finding in missed.findings] == [("host_rebuild_time", False)]
    assert "replaced" in missed.findings[0].text


def test_a_long_rebuild_is_estimated_from_its_beginning() -> None:
    """1,000 copies in 100 s, and 9,000 to go at 110 s."""
    counts = noted("ceph/lacking", (604, "9900"), (610, "10000"), (660, "9600"), (710, "9000"), (730, "10"))
    assert value(rebuild(None, *counts), "estimated_rebuild_time", **ONE_OSD) == 1020


@pytest.mark.parametrize(
    ("test", "size"),
    [
        (rebuild(), GIB - 1),
        (rebuild(620), 10 * GIB),
        (rebuild(None, *noted("ceph/lacking", (610, "9"), (620, "8"))), GIB),
    ],
)
def test_a_tiny_or_short_rebuild_gives_no_estimate(test: TestFacts, size: int) -> None:
    claim = claimed(test, "host_rebuild_time", "", 1, **ONE_OSD | {"bytes": size})
    assert claim.verdict == "not proven"
    assert "no usable rate" in claim.findings[0].text


def test_a_claim_that_lost_its_objective_is_not_taken_for_a_reported_one() -> None:
    assert evaluate(rebuild(), ClaimLine("rebuild_time", "", {}, "at_most", None)).verdict == "inconclusive"


def test_a_load_is_no_incident_but_must_be_healed() -> None:
    plan = fault("plan", fault="ceph-load-1", type="CephLoad", params={}, undo={})
    plan.data["about"] = {"proves": "ceph-load", "of": ["pve1"], "hung": [], "background": True}
    plan.data["about"] |= {"bites_when_seen": False, "ends_feeding": False, "restores": None}
    opening, test_open, *rest = accepted_run()
    test = gather(chained([opening, test_open, *rest[:-1], plan, rest[-1]])).tests[TEST]
    assert [row.fault for row in test.background] == ["ceph-load-1"]
    assert "ceph-load-1" not in [row.fault for row in test.faults]
    assert judged(test, 5, Levels()).verdict == "dirty"
