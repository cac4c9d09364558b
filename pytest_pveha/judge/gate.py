"""Judge the checks around a run's tests: the gate before its first fault, and the site at its end."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from pytest_pveha.judge import recorded_findings
from pytest_pveha.judge.endings import DIRTY
from pytest_pveha.judge.one_test import causes_of, verdict_on
from pytest_pveha.judge.recorded_findings import NOT_THERE
from pytest_pveha.judge.records import RunFacts
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.logbook.kinds import GateCheck
from pytest_pveha.terms.finding import Finding, define, in_words, some
from pytest_pveha.terms.found_guests import Found, found_from_json, left_ha
from pytest_pveha.terms.levels import Levels
from pytest_pveha.terms.updates import WATCH
from pytest_pveha.terms.verdicts import END, GATE, UNCOUNTED

UNCHECKED: Final = define(
    "site-not-checked",
    "faults were planned before anybody had checked that the cluster was healthy",
    "Run again",
    "unknown",
    verdict="not proven",
)
UNCOMPARED: Final = define(
    "site-not-compared",
    "we can't tell whether the cluster is as it was found, because it couldn't be read at the end of the run",
    "Run “pveha check”, and run again",
    "unknown",
)

_GATE_TITLE: Final = "The cluster is healthy before anything is broken"
_END_TITLE: Final = "The cluster is as ready as before when the run ends"


def judge_gate(facts: RunFacts, levels: Levels) -> JudgedTest | None:
    """Judge the readiness checks before the first fault; None if the run needed none.

    ``facts.other_checks`` refuse no fault. If one of those checks can't tell, the gate still passes, and only the
    statement about the configuration stays open.
    """
    if not facts.gates:
        return verdict_on(GATE, _GATE_TITLE, [UNCHECKED()]) if facts.faults else None
    applicable = [check for check in facts.gates if check.answer != NOT_THERE]
    if not applicable:  # a gate that has checked nothing must not pass
        applicable = facts.gates

    findings = recorded_findings.of_checks(applicable, levels)
    other_findings = recorded_findings.of_checks(facts.other_checks, levels)
    undecided = recorded_findings.untold(other_findings)
    for finding in other_findings:
        if finding not in undecided:
            findings.append(finding)
    removed_from_ha = left_ha(*guests_then_and_now(facts))
    findings += levels.of(removed_from_ha)

    summary = _summary_of_pass(facts, len(applicable), has_undecided=bool(undecided))
    gate = verdict_on(GATE, _GATE_TITLE, findings, summary)
    if gate.verdict == "accepted":
        return gate
    causes = causes_of(gate.verdict, findings)
    return replace(gate, reason=f"{why_not_ready(gate, facts)}: {in_words(causes, len(causes))}")


def _summary_of_pass(facts: RunFacts, applicable_count: int, *, has_undecided: bool) -> str:
    """Return the sentence for a gate that passes, with the number of checks."""
    count = applicable_count + len(facts.other_checks)
    if has_undecided:
        summary = f"none of {count} checks failed"
    else:
        summary = f"all {count} readiness checks found the cluster ready"
    inapplicable_count = len(facts.gates) - applicable_count
    if inapplicable_count:
        summary += f"; {inapplicable_count} are about parts that it does not have"
    return summary


def why_not_ready(gate: JudgedTest, facts: RunFacts) -> str:
    """Return the headline for a gate that didn't pass."""
    is_rejected = gate.verdict == "rejected"
    if facts.faults:  # the gate refused only the faults that concern some guests or nodes
        return "part of the cluster is not ready" if is_rejected else "part of the cluster may not be ready"
    return "the cluster is not ready" if is_rejected else "we can't tell whether the cluster is ready"


def guests_then_and_now(facts: RunFacts) -> tuple[Found | None, Found | None]:
    """Return the guests that were found at the site's last test, and those found by this run; None where unknown."""
    return found_from_json(facts.opened.guests_before), found_from_json(facts.opened.guests)


def judge_end(facts: RunFacts, earlier: Sequence[JudgedTest], levels: Levels) -> JudgedTest | None:
    """Judge the site at the end of the run; None if nothing is wrong that the ``earlier`` entries haven't reported."""
    findings: list[Finding] = []
    if facts.left is not None:
        ready = facts.left.ready
        if ready is not None:
            check = GateCheck("ready", _END_TITLE, ready.answer, ready.saw, findings=ready.findings)
            findings += recorded_findings.of_check(check)
        findings = levels.of([*findings, *facts.left.findings])
    findings += levels.of(facts.left_down)

    verdicts = {test.verdict for test in earlier if test.verdict not in UNCOUNTED}
    if "dirty" not in verdicts:  # otherwise a test has already reported that
        findings += [DIRTY(message=message) for message in facts.unhealed]
    # only a run that would otherwise be accepted must prove that it left the site as found
    if verdicts == {"accepted"} and not any(finding.counts for finding in findings):
        findings += _unless_left_as_found(facts, findings)
    if not findings:
        return None
    return verdict_on(END, _END_TITLE, findings, f"with a warning: {in_words(findings)}")


def _unless_left_as_found(facts: RunFacts, warnings: Sequence[Finding]) -> list[Finding]:
    """Return a finding if a finished run with faults didn't compare the site at its end, or found it changed.

    A difference that one of the ``warnings`` names doesn't count.
    """
    has_finished = facts.close is not None and facts.close.exit_reason == "finished"
    if not has_finished or not facts.faults or facts.changes or facts.opened.scope == WATCH:
        return []  # open changes and an early end have their own findings
    if facts.left is None:
        return [UNCOMPARED()]
    warned_of = {warning.details for warning in warnings}
    differences = [row for row in facts.left.differences or () if row not in warned_of]
    return [DIRTY(message=f"the cluster isn't as it was found: {some(differences)}")] if differences else []
