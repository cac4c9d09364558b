"""Reports lead with what a run showed, are green only for what happened, and tell one cause once."""

import lzma
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.hooks.html_page import seconds_of
from pytest_pveha.judge.verdict import judge
from pytest_pveha.logbook.journal import Line, read
from pytest_pveha.results.report import junit, markdown, result_texts
from pytest_pveha.results.report.badges import of_test
from pytest_pveha.results.report.findings import findings
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.summary import summarise
from pytest_pveha.results.report.terminal import summary_lines
from pytest_pveha.results.report.verbose import detail_lines
from pytest_pveha.results.report.verdict_values import read_test, read_verdict
from pytest_pveha.terms.completeness import State
from tests.corpus.journals import journal
from tests.support.report_samples import report_html, with_record

QUICK = "released/db7284c-aa6f5da1"
AFTER_QUICK = with_record(
    {"reboot": State.MISSING, "power-cut": State.MISSING, "network-loss": State.PROVEN, "failback": State.MISSING}
)


@cache
def stored(name: str) -> dict[str, Any]:
    return judge(journal(name)).to_json()


@pytest.fixture(scope="module")
def slow_boot(tmp_path_factory: pytest.TempPathFactory) -> list[Line]:
    """Four tests of one power loss on sim-hyperconverged, where vm:101 has ``boot_seconds: 200``."""
    path = tmp_path_factory.mktemp("slow") / "journal.jsonl"
    path.write_bytes(lzma.decompress(Path(__file__).with_name("slow-boot.jsonl.xz").read_bytes()))
    return read(path)


def slow_phases(verdict: dict[str, Any]) -> set[str]:
    return {one["fields"].get("slow_phase") for test in verdict["tests"] for one in test["findings"]} - {None}


def test_a_quick_run_leads_with_the_records_classic_tests() -> None:
    run = StoredRun.read(stored(QUICK), AFTER_QUICK)
    short = summarise(run)
    assert short.left_out == "Not applicable to this cluster: Ceph OSD failure; Restore from backup."
    first_screen = report_html(stored(QUICK), [], AFTER_QUICK).partition("</header>")[0]
    for text in (first_screen, markdown.page(short), "\n".join(summary_lines(run))):
        assert "Failover and failback" in text


def test_a_run_alone_says_nothing_about_the_classic_tests() -> None:
    short = summarise(StoredRun.read(stored(QUICK)))
    assert (short.results, short.left_out) == ((), "")
    assert "classic" not in short.sentence


@pytest.mark.slow
@pytest.mark.parametrize(("state", "word"), [(State.PROVEN, result_texts.PROVEN), (State.MISSING, result_texts.OPEN)])
def test_the_record_decides_whether_a_restore_without_a_look_at_the_content_counts(state: State, word: str) -> None:
    (row,) = summarise(StoredRun.read(stored("real/057dd527"), with_record({"restore": state}))).results
    assert (row.name, row.word) == ("Restore from backup", word)


def test_guests_that_did_not_move_have_one_result_in_every_place() -> None:
    verdict = stored(QUICK)
    (test,) = (test for test in verdict["tests"] if "test_guests_move_before" in test["id"])
    (line,) = (line for line in detail_lines(read_verdict(verdict)) if test["title"] in line)
    in_junit = dict(junit.properties(read_test(test), simulated=True))
    summary = summarise(StoredRun.read(verdict, AFTER_QUICK))
    said = {
        in_junit[junit.RESULT],
        summary.results[0].word,
    }
    assert (test["verdict"], in_junit[junit.PROPERTY], said) == ("accepted", "accepted", {result_texts.OPEN})
    assert line.startswith("  NOT PASSED YET")
    assert of_test(read_test(test)).text == "not passed yet"
    assert summary.sentence == "Nothing failed, and one of the four applicable classic tests passed on pve2."


def test_a_reboot_shows_how_long_its_guests_were_down() -> None:
    """The objective is about the time after the node's return, so the whole outage isn't drawn against it."""
    reboot = summarise(StoredRun.read(stored(QUICK), AFTER_QUICK)).results[0]
    assert (reboot.measured, reboot.objective, reboot.claim) == ("down for 4 min 24 s", "", None)
    assert "after their node was back (objective: at most" in reboot.note


def test_the_reports_row_of_a_reboot_has_that_time_too() -> None:
    assert "Guests were down for 4 min 24 s." in report_html(stored(QUICK), [], {}).partition('class="scenarios"')[2]


@pytest.mark.slow
def test_the_end_of_an_update_is_no_cause_beside_its_reason() -> None:
    first, *others = summarise(StoredRun.read(stored("real/06d1df67"))).causes
    assert first.sentence.startswith("A test guest with the hardware of dns ")
    assert [cause.sentence for cause in others if "hardware" in cause.sentence] == []


@pytest.mark.slow
def test_a_slow_boot_is_one_finding(slow_boot: list[Line]) -> None:
    verdict = judge(slow_boot).to_json()
    (finding,) = (one for one in findings(StoredRun.read(verdict)) if one.severity == "high")
    assert (len(finding.tests), len(summarise(StoredRun.read(verdict)).causes)) == (4, 1)
    assert "guest's boot: vm:101 took 3 min" in finding.remedy
    assert verdict["verdict"] == "rejected"
    assert ". guests boot</th>" in report_html(verdict, [], {})


def with_objective(lines: list[Line], measure: str, seconds: float) -> dict[str, Any]:
    """Return the verdict if that measure had this objective."""
    changed = [
        replace(line, data={**line.data, "objective": seconds}) if line.data.get("measure") == measure else line
        for line in lines
    ]
    return judge(changed).to_json()


@pytest.mark.parametrize(
    ("defect", "phases"),
    [
        ("fences-late", {"fencing"}),
        ("database-recovers-slowly", {"boot"}),
        ("guest-relapses", set()),
        ("guest-does-not-restart", set()),
    ],
)
def test_a_phase_is_named_only_if_it_explains_the_delay(defect: str, phases: set[str]) -> None:
    assert slow_phases(stored(f"defects/{defect}")) == phases


def test_the_boot_is_not_blamed_if_the_guest_responded_only_after_another_move(slow_boot: list[Line]) -> None:
    placed = next(
        one for one in slow_boot if (one.data.get("what"), one.data.get("old")) == ("service/vm:101", "fence@pve1")
    )
    later = placed.mono + 100 * SECOND
    moved = replace(
        placed, data={**placed.data, "old": "started@pve2", "new": "started@pve3", "low": later, "high": later}
    )
    at = slow_boot.index(placed) + 1
    assert slow_phases(judge([*slow_boot[:at], moved, *slow_boot[at:]]).to_json()) == set()


def test_fencing_of_the_usual_length_is_not_blamed() -> None:
    assert slow_phases(with_objective(journal(QUICK), "recovery_time", 60)) == {"none"}


def test_each_test_of_an_event_has_its_duration(slow_boot: list[Line]) -> None:
    tests = [test for test in judge(slow_boot).to_json()["tests"] if test["phases"]]
    (seconds,) = {seconds_of(test["id"], slow_boot) for test in tests}
    assert seconds > max(phase["high"] for phase in tests[0]["phases"])
    assert seconds_of("no test of the site", slow_boot) == 0
