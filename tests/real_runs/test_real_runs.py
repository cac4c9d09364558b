"""Journals of runs on a real control plane get the results in expected.toml, which also says how to add one."""

import lzma
import tomllib
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest

from pytest_pveha.judge import caveats, classic
from pytest_pveha.judge.caveats import Caveat
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.judge.verdict import judge
from pytest_pveha.logbook.journal import Line, read
from pytest_pveha.results.history.samples import NODE_BOOT, samples
from pytest_pveha.terms.price import STOPS

pytestmark = pytest.mark.slow

HERE = Path(__file__).parent
EXPECTED = tomllib.loads((HERE / "expected.toml").read_text())
TRUTHS = [(name, *truth) for name, run in EXPECTED.items() for truth in run.get("truth", ())]


@dataclass(frozen=True)
class Judged:
    """A run's verdict, its tests by the end of their ids, and the faults that were injected and not healed."""

    verdict: str
    tests: dict[str, dict[str, Any]]
    unhealed: list[str]
    downtime: list[dict[str, Any]]
    stops: dict[str, tuple[Any, ...]]
    """Guest → its crashes, restarts and migrations, and whether that is all."""


def journal(name: str) -> list[Line]:
    with TemporaryDirectory() as folder:
        path = Path(folder) / "journal.jsonl"
        path.write_bytes(lzma.decompress((HERE / "journals" / f"{name}.jsonl.xz").read_bytes()))
        return read(path)


@cache
def judged(name: str) -> Judged:
    lines = journal(name)
    verdict = judge(lines).to_json()
    return Judged(
        verdict["verdict"],
        {test["id"].rpartition("::")[2]: test for test in verdict["tests"]},
        [fault.fault for fault in gather(lines).faults if fault.before is not None and fault.healed != "yes"],
        verdict.get("downtime", []),
        {row["guest"]: tuple(row[key] for key in (*STOPS, "complete")) for row in verdict.get("stops", [])},
    )


def test_every_journal_has_its_expected_results() -> None:
    assert {path.name for path in (HERE / "journals").iterdir()} == {f"{name}.jsonl.xz" for name in EXPECTED}
    assert all(run.keys() <= {"verdict", "tests", "truth", "recorded"} for run in EXPECTED.values())


@pytest.mark.parametrize("name", EXPECTED)
def test_a_real_run_gets_its_verdicts(name: str) -> None:
    run = judged(name)
    expected = EXPECTED[name]
    shown = {
        key: test
        for key, test in run.tests.items()
        if key in expected["tests"] or test["verdict"] in ("rejected", "inconclusive")
    }
    reasons = "\n".join(f"{key}: {test['reason']}" for key, test in shown.items())
    assert {key: test["verdict"] for key, test in shown.items()} == expected["tests"], reasons
    assert (run.verdict, run.unhealed) == (expected["verdict"], [])
    for key, cause in expected.get("recorded", {}).items():
        assert cause in run.tests[key]["reason"]


@pytest.mark.parametrize(("name", "test", "measure", "subject", "truth"), TRUTHS, ids=str)
def test_the_bounds_contain_the_true_time(
    name: str, test: str, measure: str, subject: str, truth: float | list[float]
) -> None:
    """If the truth has bounds itself, a time within them must lie within ours."""
    least, most = truth if isinstance(truth, list) else (truth, truth)
    claims = judged(name).tests[test]["claims"]
    (claim,) = (claim for claim in claims if (claim["measure"], claim["subject"]) == (measure, subject))
    assert claim["low"] <= most
    assert claim["high"] >= least


def test_the_downtime_of_an_isolated_guest_is_a_range() -> None:
    """It was down for at most 101 s. The middle of our bounds would be far more."""
    claims = judged("06d1df67").tests["test_power_loss_of_one_node[other-1]"]["claims"]
    (claim,) = (claim for claim in claims if claim["measure"] == "downtime")
    assert (claim["value"], round(claim["low"]), round(claim["high"])) == (None, 87, 167)


def test_the_verdict_lists_each_outage_that_an_independent_probe_saw() -> None:
    """That probe's gap includes up to half a second between its own connects, and a process lacks its guest's boot."""
    rows = sorted(judged("67db87be").downtime + judged("6b6b3134").downtime, key=lambda row: row["guest"])
    down = set()
    truths = []
    for _, _, sid, event, *gap in map(str.split, (HERE / "night_truth.txt").read_text().splitlines()):
        if event == "DOWN":
            down.add(sid)
        elif sid in down:
            truths.append((sid, float(gap[0].removeprefix("gap="))))
    truths.sort(key=lambda truth: truth[0])
    assert len(truths) == 43
    for row, (sid, seconds) in zip(rows, truths, strict=True):
        assert row["guest"] == sid
        assert row["low"] <= seconds <= row["high"] + (20 if row["observed"] == "process" else 0.5)
    by_healing = [(sid, seconds) for row, (sid, seconds) in zip(rows, truths, strict=True) if row["cause"] == "healing"]
    assert [one for one in by_healing if one[1] > 1] == [("ct:103", 16.85), ("ct:103", 25.44), ("ct:103", 82.3)]
    assert len(by_healing) == 12
    assert {row["cause"] for row in rows} == {"fault", "healing"}


def test_the_verdict_counts_how_each_guest_stopped() -> None:
    """These are 41 of the 43 gaps in night_truth.txt. One migration left two, and one guest only lost its network."""
    assert judged("67db87be").stops == {
        "ct:103": (0, 5, 0, True),
        "ct:104": (0, 1, 0, True),
        "vm:101": (1, 2, 7, True),
        "vm:102": (0, 1, 0, True),
        "vm:105": (0, 1, 0, True),
    }
    assert judged("6b6b3134").stops == {
        "ct:103": (2, 1, 0, True),
        "ct:104": (4, 0, 0, True),
        "vm:101": (4, 0, 1, True),
        "vm:102": (4, 0, 3, True),
        "vm:105": (4, 0, 0, True),
    }


def test_a_run_that_was_killed_during_a_fault_has_no_complete_count() -> None:
    assert {complete for *_, complete in judged("1d4363f9").stops.values()} == {False}


def test_the_rest_of_a_fault_is_no_part_of_a_boot() -> None:
    """The node booted three times, in half a minute each. It was off or cut off for minutes."""
    lines = journal("4c3192e8")
    found = samples(gather(lines), lines, judge(lines).tests)
    assert 20 < max(one.high for one in found if one.of == NODE_BOOT) < 60


@pytest.mark.parametrize(
    ("name", "shown", "note"),
    [("0ab8f284", "accepted", ""), ("f7ff943c", caveats.IN_PART, Caveat.NO_RECOVERY.sentence)],
)
def test_a_power_cut_is_green_only_if_a_guest_recovered(name: str, shown: str, note: str) -> None:
    (cut,) = (
        one for one in classic.results(JudgedTest.each(judged(name).tests.values())) if one.classic.id == "power-cut"
    )
    assert (cut.shown, cut.note) == (shown, note)


def test_spared_guests_only_migrated() -> None:
    moved = {sid: stops for sid, stops in judged("17445738").stops.items() if any(stops[:3])}
    assert moved == dict.fromkeys(("vm:101", "vm:102", "vm:103"), (0, 0, 2, True))


def test_a_stopped_sync_is_named_as_the_cause() -> None:
    findings = judged("63287eae").tests["test_tier_taken_over[gold]"]["findings"]
    assert findings[0]["code"] == "standby-sync-stopped"


def test_what_the_heal_did_counts_in_the_run_that_it_sealed() -> None:
    """It brought a VM home by live migration, and a container by a restart. An independent probe measured 77.5 s."""
    run = judged("205b33c2")
    assert (run.stops["ct:103"], run.stops["vm:101"]) == ((0, 2, 0, False), (0, 0, 2, False))
    (outage,) = (row for row in run.downtime if row["test"] == "heal")
    assert (outage["guest"], outage["cause"]) == ("ct:103", "healing")
    assert 74 < outage["low"] <= 77.5 <= outage["high"] < 80


def test_a_port_that_a_copy_opens_proves_nothing_unless_we_knew_those_of_its_original() -> None:
    (guest,) = (row for row in judge(journal("908d1137")).to_json()["come_back"]["guests"] if row["guest"] == "vm:102")
    assert (guest["in_time"], guest["boot"]["services"]) == ("unknown", {"compared": False, "ports": [80]})


def test_the_boot_of_a_container_ends_when_its_late_port_opens() -> None:
    (guest,) = (row for row in judge(journal("b04f4238")).to_json()["come_back"]["guests"] if row["guest"] == "ct:103")
    assert guest["boot"]["services"] == {"compared": True, "ports": [22, 80]}
    assert 20 < guest["boot"]["low"] <= guest["boot"]["high"] < 35


def test_an_outage_that_ended_unwatched_does_not_last_until_the_next_restart() -> None:
    """An independent probe of port 22 saw two outages of 17.8 s each."""
    rows = [row for row in judged("891f9392").downtime if row["guest"] == "ct:103"]
    assert [row["low"] <= 17.8 <= row["high"] for row in rows] == [True, True]
