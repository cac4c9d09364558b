"""Judges one test: every part of its record gives findings, and the worst that counts is the verdict."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from pytest_pveha.judge import (
    ceph_writes,
    endings,
    fault_findings,
    lost_network,
    recorded,
    rules,
    slow_phase,
    stand_ins,
    trials,
    watched_update,
)
from pytest_pveha.judge.caveats import content_checked, content_checks
from pytest_pveha.judge.claims import NOT_WATCHED, ClaimVerdict, evaluate
from pytest_pveha.judge.forecasts import ForecastCheck, checked
from pytest_pveha.judge.measures.harm import violations
from pytest_pveha.judge.phases import Phase, phases
from pytest_pveha.judge.recorded import NOT_THERE
from pytest_pveha.judge.records import TestFacts, text
from pytest_pveha.judge.rules.harm_found_by_audits import harm_found_by_audits
from pytest_pveha.record.kinds import AuditLine, ClaimLine, TakeoverTurn
from pytest_pveha.terms.durations import VAGUE
from pytest_pveha.terms.finding import Finding, define, in_words, some
from pytest_pveha.terms.left_out import RULED_OUT
from pytest_pveha.terms.levels import Levels
from pytest_pveha.terms.verdicts import worst

WITH_LEVELS: Final = 5
"""The first version of the rules for judging in which a finding can be a warning."""

SPOILT: Final = define(
    "journal-damaged",
    "the journal's {line}, so something that the test observed is unknown",
    "Repeat the test, and report this if it happens again",
    "unknown",
)
NO_CLAIM: Final = define(
    "no-claim",
    "it makes no claim, so it proves nothing",
    "End the test with run.claim or run.confirm; in a readiness test, an assert in its own file will do",
    "unknown",
    verdict="not proven",
)
ABSENT: Final = define(
    "not-there", "{why}", "Nothing, if the site isn't meant to have it", "unknown", verdict="not proven"
)


@dataclass(frozen=True, slots=True)
class TestVerdict:
    """One test's verdict, and its cause in one sentence."""

    __test__ = False

    id: str
    title: str
    verdict: str
    reason: str
    claims: tuple[ClaimVerdict, ...] = ()
    phases: tuple[Phase, ...] = ()
    repaired: tuple[str, ...] = ()
    """What the run put right after the test, since the cluster didn't."""
    findings: tuple[Finding, ...] = ()
    """All that it found, causes first. ``reason`` tells the first of those that have its verdict."""

    means: tuple[str, ...] = ()
    """How its nodes were lost, if by a power cut or its stand-in: ``bmc``, ``pdu``, ``operator`` or ``isolation``."""
    forecasts: tuple[ForecastCheck, ...] = ()
    content_checked: bool = False
    """Whether it checked the data of each guest that it restored."""
    content_checks: tuple[str, ...] = ()
    """What those checks saw."""
    takeovers: tuple[TakeoverTurn, ...] = ()
    stand_in: bool = False
    """Whether it is a site's own test that measured a test guest instead of an application."""

    @classmethod
    def of(cls, test: str, title: str, findings: Sequence[Finding], accepted: str = "") -> TestVerdict:
        """Return the verdict that these findings give; ``accepted`` is the reason if none of them counts."""
        counting = [finding for finding in findings if finding.counts]
        verdict = worst(finding.verdict for finding in counting)
        reason = in_words(finding for finding in counting if finding.verdict == verdict)
        if verdict == "dirty" and (also := [finding for finding in counting if finding.verdict == "rejected"]):
            reason += f" (also found: {in_words(also)})"
        return cls(test, title, verdict, reason or accepted, findings=tuple(findings))

    @classmethod
    def left_out(cls, test: str, title: str, verdict: str, why: Finding) -> TestVerdict:
        """Return the verdict on a test that didn't run."""
        return cls(test, title, verdict, why.text, findings=(replace(why, verdict=verdict),))

    def to_json(self) -> dict[str, Any]:
        """Return the test's object in verdict.json."""
        return {
            "id": self.id,
            "title": self.title,
            "verdict": self.verdict,
            "reason": self.reason,
            "findings": [finding.to_json() for finding in self.findings],
            "claims": [claim.to_json() for claim in self.claims],
            "phases": [
                {"name": phase.name, "start": phase.start, "low": phase.low, "high": phase.high, "source": phase.source}
                for phase in self.phases
            ],
            "repaired": list(self.repaired),
            **({"means": list(self.means)} if self.means else {}),
            **({"stand_in": True} if self.stand_in else {}),
            **({"content_checked": True} if self.content_checked else {}),
            **({"content_checks": list(self.content_checks)} if self.content_checks else {}),
            **({"takeovers": [turn.to_json() for turn in self.takeovers]} if self.takeovers else {}),
            **({"forecasts": [forecast.to_json() for forecast in self.forecasts]} if self.forecasts else {}),
        }


def judged(test: TestFacts, version: int, levels: Levels, test_guests: Collection[str] = ()) -> TestVerdict:
    """Judge the test by its claims, and by the rules for every test that its journal's version has."""
    if (why := endings.out_of_scope(test)) is not None:
        return _not_applicable(test, why)
    if test.is_trial:
        return _of_trial(test, levels)
    audited = [levels.of(recorded.of_audit(row)) for row in test.audits]
    test = replace(test, audits=[_as_counted(row, found) for row, found in zip(test.audits, audited, strict=True)])
    claims = tuple(_at_level(_evaluated(test, claim), version, levels) for claim in test.claims)
    always_claimed = tuple(_at_level(claim, version, levels) for claim in rules.judged(test, version))
    findings = _each_once(_findings(test, claims, always_claimed, [finding for found in audited for finding in found]))
    findings += ceph_writes.findings(test, test_guests)
    findings += levels.of(fault_findings.of_long_absence(test))
    if all(claim.verdict == "not proven" for claim in claims) and not any(finding.counts for finding in findings):
        absent = [row.saw for row in test.expects if row.outcome == NOT_THERE and not test.faults]
        findings += [ABSENT(why=saw) for saw in dict.fromkeys(absent) if saw] or [NO_CLAIM()]
    findings = [slow_phase.explained(test, finding) for finding in findings]
    forecasts = checked(test)
    findings += [finding for forecast in forecasts for finding in forecast.findings]
    met = some([claim.statement for claim in claims if claim.verdict == "accepted"])
    warnings = in_words(finding for finding in findings if not finding.counts)
    accepted = f"with a warning: {warnings}" if warnings else f"every claim holds: {met}"
    verdict = replace(
        TestVerdict.of(test.id, test.title, _with_failed_tasks(test, findings), accepted),
        claims=(*claims, *always_claimed),
        phases=tuple(phases(test)),
        repaired=tuple(dict.fromkeys(test.repairs)),
        means=tuple(sorted({fault.means for fault in test.faults if fault.means and fault.effect == "yes"})),
        forecasts=tuple(forecasts),
        content_checked=content_checked(test),
        content_checks=content_checks(test),
        takeovers=tuple(test.turns),
    )
    return _with_test_guests_marked(verdict, test, test_guests)


def _with_test_guests_marked(verdict: TestVerdict, test: TestFacts, test_guests: Collection[str]) -> TestVerdict:
    """Return the verdict with "test guest" in each claim, headline and reason that is about a test guest."""
    claims = [replace(claim, test_guest=claim.subject in test_guests) for claim in verdict.claims]
    findings = []
    for finding in verdict.findings:
        headline = stand_ins.labelled(finding.headline, test_guests)
        findings.append(replace(finding, headline=headline))
    reason = stand_ins.labelled(verdict.reason, test_guests)
    verdict = replace(verdict, claims=tuple(claims), findings=tuple(findings), reason=reason)
    if stand_ins.needs_note(test, test_guests):
        verdict = replace(verdict, title=f"{verdict.title} ({stand_ins.NOTE})", stand_in=True)
    return verdict


def _not_applicable(test: TestFacts, why: Finding) -> TestVerdict:
    """Return the verdict on a test that doesn't apply. One that the site's design rules out keeps its warnings."""
    verdict = TestVerdict.left_out(test.id, test.title, "not applicable", why)
    warnings: list[Finding] = []
    if why.code == RULED_OUT.name:
        for audit in test.audits:
            warnings += [finding for finding in recorded.of_audit(audit) if not finding.counts]
    return replace(verdict, findings=(*verdict.findings, *warnings))


def _of_trial(test: TestFacts, levels: Levels) -> TestVerdict:
    """Judge a trial. One that could show nothing isn't accepted, and doesn't count against the site either."""
    spoilt = [SPOILT(line=line) for line in test.spoilt]
    findings = _each_once([*levels.of(trials.findings(test.trials)), *endings.findings(test), *spoilt])
    shown, warnings = trials.shown(test.trials), in_words(findings)
    verdict = TestVerdict.of(test.id, test.title, findings, f"with a warning: {warnings}" if warnings else shown)
    if verdict.verdict == "accepted" and not shown:
        return replace(verdict, verdict="not applicable", reason=warnings or "there was nothing to try")
    return verdict


def _as_counted(audit: AuditLine, findings: Sequence[Finding]) -> AuditLine:
    """Return the audit with the answer that measures and rules count: warnings are no harm."""
    verdict = worst(finding.verdict for finding in findings if finding.counts)
    return replace(audit, answer={"accepted": "yes", "rejected": "no"}.get(verdict, "cant_tell"))


def _evaluated(test: TestFacts, claim: ClaimLine) -> ClaimVerdict:
    """Judge the claim. A default is no objective of the site, so a claim against one can only warn.

    An update's downtime is what it is watched for, so one without a known end counts.
    """
    result = ceph_writes.as_proof(test, evaluate(test, claim))
    if not claim.default or (test.update and (result.measured is None or result.measured.high is None)):
        return result
    if test.moves and _was_never_seen_down(result):
        why = f"{claim.subject} wasn't seen to be down during its move, but its probes are too rare to time the pause"
        return replace(
            result, verdict="not proven", findings=(NOT_WATCHED(claim.subject, measure=claim.measure, why=why),)
        )
    return replace(result, findings=tuple(finding.at("warning") for finding in result.findings))


def _was_never_seen_down(claim: ClaimVerdict) -> bool:
    """Return whether a downtime is inconclusive only because of the time between a few probes."""
    measured = claim.measured
    if claim.verdict != "inconclusive" or measured is None or measured.high is None:
        return False
    return measured.low == 0 and measured.high <= VAGUE


def _at_level(claim: ClaimVerdict, version: int, levels: Levels) -> ClaimVerdict:
    """Return the claim at the site's levels. Under the rules before there were levels, everything counts."""
    if version < WITH_LEVELS:
        return replace(claim, findings=tuple(finding.at("fail") for finding in claim.findings))
    findings = tuple(levels.of(claim.findings))
    only_warns = findings and not any(finding.counts for finding in findings)
    return replace(claim, findings=findings, verdict="warning" if only_warns else claim.verdict)


def _findings(
    test: TestFacts, claims: Sequence[ClaimVerdict], always_claimed: Sequence[ClaimVerdict], audited: Sequence[Finding]
) -> list[Finding]:
    """Return what the test found, causes first."""
    broken = [claim for claim in always_claimed if claim.verdict != "accepted"]
    missed = [claim for claim in claims if claim.verdict not in ("accepted", "not proven")]
    if said := {finding.verdict for finding in audited if finding.counts}:  # these say the same, and more
        broken = [claim for claim in broken if claim.measure != harm_found_by_audits.__name__]
        missed = [claim for claim in missed if claim.measure != violations.__name__ or claim.verdict not in said]
    broken = rules.without_echoes(broken)
    first_of_rule = {claim.measure: claim for claim in reversed(broken) if rules.is_cause(claim)}
    causes = [claim for claim in broken if claim in first_of_rule.values()]  # more would crowd out what led to them
    findings = [
        *_of(causes),
        *lost_network.findings(test),
        *endings.findings(test),
        *watched_update.findings(test),
        *(finding for fault in (*test.faults, *test.background) for finding in fault_findings.of_heal(fault)),
        *(finding for fault in test.faults for finding in fault_findings.of_effect(test, fault)),
        # an expectation about a topic counts only for tests that claim it
        *(finding for row in test.expects if not row.topic for finding in recorded.of_expectation(row)),
        *audited,
        *_of(missed),
        *(SPOILT(line=line) for line in test.spoilt),
        *_of(claim for claim in broken if claim not in causes),
    ]
    if fired := fault_findings.of_dead_men(test):  # the fault ended too early, so what it missed proves nothing
        dirty = [finding for finding in findings if finding.verdict == "dirty"]
        why_it_stopped = endings.findings(test) if endings.was_cut_short(test) else []
        findings = [*dirty, *why_it_stopped, *audited, *fired]
    if endings.was_cut_short(test):
        findings = [finding for finding in findings if finding.verdict not in ("inconclusive", "invalid")]
    return _without_moot(findings, claims)


def _without_moot(findings: Sequence[Finding], claims: Sequence[ClaimVerdict]) -> list[Finding]:
    """Leave out the warning that something couldn't be measured of a guest about which there is worse news."""
    troubled = {finding.subject for finding in findings if finding.counts}
    moot = _of(claim for claim in claims if claim.measured is None and claim.subject in troubled)
    return [finding for finding in findings if finding.counts or finding not in moot]


def _of(claims: Iterable[ClaimVerdict]) -> list[Finding]:
    return [finding for claim in claims for finding in claim.findings]


def _each_once(findings: Iterable[Finding]) -> list[Finding]:
    """Return the findings without repetitions: an event may look twice, and a test's error repeats its expectation."""
    first: dict[tuple[str, ...], Finding] = {}
    for finding in findings:
        condition = text(finding.fields.get("condition"))
        first.setdefault((finding.code, finding.level, finding.verdict, condition or finding.text), finding)
    return list(first.values())


def _with_failed_tasks(test: TestFacts, findings: Sequence[Finding]) -> list[Finding]:
    """Add to the first failure how the cluster's tasks failed, which often names the cause."""
    verdict = worst(finding.verdict for finding in findings if finding.level == "fail")
    first = next((finding for finding in findings if (finding.level, finding.verdict) == ("fail", verdict)), None)
    tasks = f"these tasks failed meanwhile: {some(test.failed_tasks)}"
    if first is None or not test.failed_tasks:
        return list(findings)
    noted = first.noting(tasks) if first.details else replace(first, details=tasks)  # page one has the headline
    return [noted if finding is first else finding for finding in findings]
