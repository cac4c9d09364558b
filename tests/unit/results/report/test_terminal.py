"""The run's summary on the terminal, and its messages in JUnit."""

import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_pveha.hooks.progress import Progress
from pytest_pveha.judge.stored_tests import Claim
from pytest_pveha.results.report import junit
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.summary import summarise
from pytest_pveha.results.report.terminal import by_hand, ending, summary_lines
from pytest_pveha.results.report.verbose import detail_lines
from pytest_pveha.results.report.verdict_values import read_test, read_verdict, worst_claims
from pytest_pveha.results.report.warnings import WarningGroup, main_warnings
from pytest_pveha.terms import durations, left_out, words
from tests.support import report_samples as samples
from tests.unit.hooks.test_progress import Screen


def test_the_summary_is_short_and_ends_with_the_verdict() -> None:
    """It names the run, the open points and the repairs, and ends with the verdict and its explanation."""
    verdict, _, environment = samples.run(rejected=True)
    verdict["tests"][1]["repaired"] = [*(f"vm:10{n} was moved" for n in range(4)), "pve3 was switched on"]
    verdict["tests"][2] |= samples.ended(samples.found("vm:105 is lost", remedy="find it"))
    environment |= {"ticket": "CHG-7", "next": [{"text": "Repeat it:", "commands": ["pveha run lab.yml"]}]}
    assert summary_lines(StoredRun.read(verdict, environment)) == [
        "sim-3node (SIMULATED): run 7f3a90c2d1, 2 January 2026, 08:00:00 UTC (virtual time), 41 min 12 s, "
        "change ticket CHG-7",
        "not covered by this run:",
        "  1 further test wasn't part of this run: the run keeps to the scope one-per-role. "
        "Run with --pveha-scope all.",
        "repaired by the run: pve3 was switched on; vm:100 was moved (and 3 like it)",
        "",
        "Tests                    1 passed, 1 failed",
        "",
        "what went wrong, and what to do:",
        "  Power loss: mail is lost. Find it.",
        "next:    Repeat it:",
        "  pveha run lab.yml",
        "mail is lost. mail stayed down for more than 10 min in the test “power loss”. You allow 4 min.",
        "1 other guest missed the limit too. Until that is corrected, we can't promise how soon your guests are back.",
        "verdict: REJECTED (SIMULATED). The test “power loss” failed. mail is lost.",
    ]


def test_the_summary_says_what_colleagues_changed() -> None:
    """Other differences of the surroundings stay in the report."""
    verdict, _, environment = samples.run()
    verdict["left"] = {"compared": True, "differences": [], "surroundings": ["nft: a → b"], "by_others": ["x (eve)"]}
    assert "changed by others, and left so: x (eve)" in summary_lines(StoredRun.read(verdict, environment))


@pytest.mark.slow
def test_a_summary_never_fills_the_screen() -> None:
    """Hundreds of failures, warnings and gaps fit in 30 lines."""
    verdict, _, _ = samples.run(rejected=True)
    failing = {**verdict["tests"][2], "claims": []}
    verdict["tests"] += [
        {**failing, "id": f"t{n}", **samples.ended(samples.found(f"cause {chr(97 + n % 26)}"))} for n in range(300)
    ]
    verdict["not_proven"] += [samples.not_selected(f"n{n}", left_out.OUTSIDE_SCOPE(scope=n)) for n in range(300)]
    verdict["tests"][1]["findings"] = [samples.found("hm", code=f"c{n}").at("warning").to_json() for n in range(300)]
    assert len(summary_lines(StoredRun.read(verdict))) <= 30


def test_the_progress_line_uses_the_whole_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    """The terminal's width is only known while pytest's capturing is suspended."""
    monkeypatch.setenv("TERM", "xterm")
    screen = Screen(isatty=True)

    @contextmanager
    def suspended() -> Iterator[None]:
        monkeypatch.setenv("COLUMNS", "160")
        yield
        monkeypatch.setenv("COLUMNS", "80")

    plugins = {"terminalreporter": screen, "capturemanager": SimpleNamespace(global_and_fixture_disabled=suspended)}
    config = SimpleNamespace(pluginmanager=SimpleNamespace(get_plugin=plugins.get), get_verbosity=lambda: 0)
    Progress(cast("pytest.Config", config)).begin(0, 1200, "x " * 100)
    assert 150 < len(screen.lines[0]) < 160


def test_details_have_a_line_for_each_test() -> None:
    """With -v, each test has a line, followed by its worst figures."""
    lines = detail_lines(read_verdict(samples.run()[0]))
    assert lines[0].split(maxsplit=1) == ["PASSED", f"{samples.TITLE} [crm-master]"]
    assert lines[1].strip().endswith("3 min 12 s (± 1.2 s), objective at most 4 min; the worst of 6")
    assert "  not applicable: A lost OSD costs no acknowledged write.: the inventory has no ceph block" in lines
    assert not any("The cluster is healthy" in line for line in lines)


def test_a_test_that_does_not_apply_is_listed_once() -> None:
    """A test that doesn't apply has one line, however many roles it has."""
    verdict, _, _ = samples.run()
    (outside,) = (test for test in verdict["tests"] if test["verdict"] == "not applicable")
    verdict["tests"].append({**outside, "id": f"{outside['id']}[other-1]"})
    assert sum("A lost OSD costs no" in line for line in detail_lines(read_verdict(verdict))) == 1


def test_the_summary_of_a_rejected_run_shows_each_miss() -> None:
    """A rejected test shows its reason and every claim that missed, before those that met."""
    verdict, _, _ = samples.run(rejected=True)
    text = "\n".join(detail_lines(read_verdict(verdict)))
    assert "FAILED" in text
    assert "not met: recovery time of vm:105 more than 10 min, objective at most 4 min" in text


def test_details_say_how_the_tests_were_drawn() -> None:
    verdict, _, _ = samples.run(rejected=True)
    lines = detail_lines(read_verdict(verdict))
    assert any(line.startswith("drawn by --pveha-campaign 2 --pveha-seed 7; ") for line in lines)


def test_a_gate_that_is_not_accepted_is_shown_with_its_advice() -> None:
    """When the gate blocks, the summary says which check, what was seen and what to do."""
    verdict, _, _ = samples.run()
    verdict["gate"]["verdict"] = "inconclusive"
    text = "\n".join(detail_lines(read_verdict(verdict)))
    assert "Every node has an armed watchdog: no answer from pve3. Look at systemctl" in text


def test_what_did_not_run_is_said_once() -> None:
    """A skipped test has one line with its reason, and so has a run that was cut off."""
    verdict, _, _ = samples.run()
    verdict["tests"][1] |= {"verdict": "not proven", "reason": "skipped: no BMC", "claims": []}
    verdict["not_proven"] += [
        {"id": verdict["tests"][1]["id"], "reason": "skipped: no BMC"},
        {"id": "run", "reason": "the run was cut off"},
    ]
    lines = detail_lines(read_verdict(verdict))
    assert sum("no BMC" in line for line in lines) == 1
    assert "  the run as a whole: the run was cut off" in lines


def test_many_misses_are_counted_not_listed() -> None:
    """Five misses are shown, the others counted."""
    verdict, _, _ = samples.run()
    verdict["tests"][1]["claims"] = [samples.claim(f"vm:{n}", 300, 299, 301, "rejected") for n in range(9)]
    assert any("and 4 more, see the report" in line for line in detail_lines(read_verdict(verdict)))


def test_no_line_can_move_the_cursor() -> None:
    """Escape sequences and line breaks in reasons don't reach the terminal."""
    verdict, _, _ = samples.run()
    verdict["tests"][1] |= {"verdict": "rejected", "reason": "first\nsecond\x1b[2J"}
    assert all(
        line.isprintable() for line in [*detail_lines(read_verdict(verdict)), *summary_lines(StoredRun.read(verdict))]
    )


def test_a_dirty_site_without_an_active_fault_has_a_first_step() -> None:
    """The instructions don't begin with "then"."""
    assert by_hand([], "site.yml")[1:] == [
        "  no fault is active; repair by hand what is not as it was found",
        "  then, before any other run: pveha heal --inventory site.yml",
    ]


def test_junit_messages_begin_with_the_verdict() -> None:
    """A JUnit message is one line that begins with the verdict's word; the property carries it for machines."""
    test, _ = samples.one_test("other-1", slow="rejected")
    test |= samples.ended(samples.found("too slow\nby far\x00", remedy="hurry"))
    assert junit.message(read_test(test)) == "rejected: too slow by far\\x00. Hurry."
    found = dict(junit.properties(read_test(test), simulated=True))
    assert found["pveha.verdict"] == "rejected"
    assert found["pveha.simulated"] == "true"
    assert found["pveha.recovery_time.vm:105"] == "more than 600.0 s, objective at most 240 s: rejected"
    assert junit.message(read_test(test | {"reason": None, "findings": []})) == "rejected"


@pytest.mark.parametrize(
    ("value", "low", "high", "more", "said"),
    [
        (137.24, 136.1, 138.2, {}, "137.2 s (136.1 to 138.2 s), objective at most 240 s"),
        (None, 600.0, None, {"verdict": "rejected"}, "more than 600.0 s, objective at most 240 s"),
        (None, 600.0, None, {"censored": False}, "at least 600.0 s, objective at least 240 s"),
        (None, 200.0, None, {"verdict": "inconclusive"}, "more than 200.0 s, objective 240 s"),
        (230.0, 220.0, 250.0, {"verdict": "inconclusive"}, "230.0 s (220.0 to 250.0 s), objective 240 s"),
        (90.0, 80.0, 99.0, {"verdict": "rejected"}, "90.0 s (80.0 to 99.0 s), objective at least 240 s"),
        (None, 0, 2, {"censored": False, "unit": "count", "op": "none"}, "0 to 2, none allowed"),
        (0, 0, 0, {"unit": "count", "objective": 0}, "0, objective 0"),
        (None, None, None, {"objective": None}, "unknown, objective not set"),
        (12.0, 12.0, 12.0, {"op": "at_least"}, "12.0 s, objective at least 240 s"),
    ],
)
def test_a_claim_in_words(value: float | None, low: float, high: float | None, more: dict[str, Any], said: str) -> None:
    """JUnit gets a claim in seconds, with only the bounds that are known."""
    assert (
        Claim.from_json(samples.claim("x", value, low, high, **{"verdict": "accepted", **more})).statement(exact=True)
        == said
    )


def test_the_worst_claim_failed_or_is_nearest_to_its_limit() -> None:
    """Among claims of one measure, one not accepted comes first, then the one nearest to its own limit."""
    near = samples.claim("near", 200, 199, 201, "accepted")
    wide = samples.claim("wide", 300, 299, 301, "accepted", objective=900.0)
    lost = samples.claim("lost", None, 10, None, "rejected")
    near, lost, wide = Claim.each([near, lost, wide])
    assert worst_claims([near, wide]) == [(near, 2)]
    assert worst_claims([near, lost, wide]) == [(lost, 3)]


@pytest.mark.parametrize(
    ("text", "said"),
    [("2026-01-02T08:00:00.5Z", "2 January 2026, 08:00:00 UTC"), (None, "an unknown day"), ("soon", "soon")],
)
def test_moments_in_words(text: str | None, said: str) -> None:
    """Dates read the same in every locale. Text that isn't a date stays unchanged."""
    assert words.moment(text) == said


def test_lengths_in_words() -> None:
    """Long durations are written in hours, minutes and seconds."""
    assert [durations.length(value) for value in (0, 59.6, 61, 7200)] == ["0 s", "1 min", "1 min 1 s", "2 h"]


def test_what_was_not_left_as_found_is_shown() -> None:
    """Each difference has a row of its own; a verdict without the comparison has none."""
    verdict, _, _ = samples.run()
    assert any(line.split()[0] == "CHANGED" and "HA rule pin" in line for line in detail_lines(read_verdict(verdict)))
    assert not any(
        "CHANGED" in line
        for line in detail_lines(read_verdict({key: verdict[key] for key in verdict if key != "left"}))
    )


def test_a_path_with_spaces_can_be_pasted() -> None:
    assert shlex.split(by_hand([], "HA test/site.yml")[-1])[-2:] == ["--inventory", "HA test/site.yml"]


def test_advice_never_displaces_a_warning_about_what_happened() -> None:
    advice = [WarningGroup(f"advice-{number}", ("",), "", ("gate",)) for number in range(5)]
    harm = [WarningGroup(f"harm-{number}", ("",), "", ("gate", "return[pve1]")) for number in range(4)]
    assert main_warnings([*advice, harm[0]]) == [harm[0], *advice[:2]]
    assert main_warnings([*advice, *harm]) == harm


def test_a_step_is_not_counted_as_a_test_but_its_failure_is_told() -> None:
    verdict, _, environment = samples.run()
    verdict["tests"][2]["id"] = "evacuation[pve1]"
    assert ending(summarise(StoredRun.read(verdict, environment)))[-1][:2] == (
        "verdict: ACCEPTED (SIMULATED). The only test passed.",
        "green",
    )
    verdict["verdict"] = "rejected"
    verdict["tests"][2] |= samples.ended(samples.found("vm:105 is lost", remedy="find it"))
    summary = summarise(StoredRun.read(verdict, environment))
    assert summary.sentence == "The step “moving production off pve1” failed. mail is lost."
    assert (summary.scope[0].value, ending(summary)[-1].style) == ("1 passed", "red")


def test_every_difference_of_a_dirty_site_is_named() -> None:
    verdict, _, _ = samples.run()
    differences = [f"guest vm:{number}: running → stopped" for number in range(100, 130)]
    verdict |= {"verdict": "dirty", "left": {"compared": True, "differences": differences, "surroundings": []}}
    text = "\n".join(summary_lines(StoredRun.read(verdict)))
    assert [one for one in differences[1:] if one not in text] == []
