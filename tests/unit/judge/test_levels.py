"""Warnings change no verdict, and a site can raise or lower a code's level."""

from typing import Any

import pytest

from pytest_pveha.judge.verdict import judge
from pytest_pveha.logbook.rules_version import RULES
from pytest_pveha.terms.finding import Code, Finding
from tests.support.journal_builder import TEST, Entry, accepted_run, chained, changed

ODD = Code("odd", "{subject} looks odd", "Look closer", "warning")


def judged(entries: list[Entry], **levels: str) -> dict[str, Any]:
    rows = [{"code": code, "level": level, "reason": "why"} for code, level in levels.items()]
    verdict = judge(chained(changed(entries, "run.open", levels=rows, rules=max(RULES, 5)))).to_json()
    return next(test for test in verdict["tests"] if test["id"] == TEST)


def audited(answer: str, *findings: Finding) -> list[Entry]:
    entries = accepted_run()
    line = {"audit": "looks", "answer": answer, "saw": "", "findings": [finding.to_json() for finding in findings]}
    entries.insert([entry.kind for entry in entries].index("test.close"), Entry("audit", line, TEST))
    return entries


def result(test: dict[str, Any]) -> tuple[str, list[tuple[str, str]]]:
    return test["verdict"], [(finding["code"], finding["level"]) for finding in test["findings"]]


def test_a_warning_leaves_the_verdict_until_the_site_raises_it() -> None:
    assert result(judged(audited("no", ODD("pve1")))) == ("accepted", [("odd", "warning")])
    assert result(judged(audited("no", ODD("pve1")), odd="fail")) == ("rejected", [("odd", "fail")])


def test_a_raised_warning_that_could_not_be_checked_is_inconclusive() -> None:
    entries = audited("cant_tell", ODD.unknown("we can't tell"))
    assert result(judged(entries)) == ("accepted", [("odd", "warning")])
    assert result(judged(entries, odd="fail")) == ("inconclusive", [("odd", "unknown")])


def test_a_warning_hides_no_failure_of_the_same_audit() -> None:
    assert judged(audited("no", ODD("pve1"), Code("lost", "it is lost", "Find it")()))["verdict"] == "rejected"


def test_a_lowered_measure_keeps_its_figure() -> None:
    entries = [entry for entry in accepted_run() if entry.data.get("measure") in (None, "recovery_time")]
    test = judged(changed(entries, "claim", objective=100), recovery_time="warning")
    assert result(test) == ("accepted", [("recovery_time", "warning")])
    assert (test["claims"][0]["verdict"], test["claims"][0]["low"]) == ("warning", 146.5)


@pytest.mark.parametrize(
    ("entries", "code", "verdict"),
    [
        (changed(accepted_run(), "fault.close", outcome="not_healed"), "not-healed", "dirty"),
        (changed(accepted_run(), "fault.effect", answer="no"), "fault-without-effect", "invalid"),
        (changed(accepted_run(), "expect", outcome="not_met"), "not-met", "rejected"),
        (changed(accepted_run(), "test.close", outcome="failed", error="HarmSeen"), "harm-seen", "rejected"),
    ],
)
def test_what_ends_a_test_cannot_be_lowered(entries: list[Entry], code: str, verdict: str) -> None:
    """The rest of the test didn't run, so accepting it would be a false pass."""
    assert judged(entries, **{code: "warning"})["verdict"] == verdict
