"""Judges one test: every part of its record gives findings, and the worst that counts is the verdict."""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from typing import Final

from pytest_pveha.judge import (
    ceph_writes,
    endings,
    fault_findings,
    lost_network,
    own_silences,
    recorded_findings,
    rules,
    slow_phase,
    stand_ins,
    standstills,
    trials,
    watched_update,
)
from pytest_pveha.judge.cause_and_effect import causes_first, code_of_failure
from pytest_pveha.judge.caveats import content_checked, content_checks, is_without_agent
from pytest_pveha.judge.claims import NOT_WATCHED, ClaimVerdict, evaluate
from pytest_pveha.judge.forecasts import checked, missed
from pytest_pveha.judge.measures.harm import violations
from pytest_pveha.judge.phases import phases
from pytest_pveha.judge.recorded_findings import NOT_THERE
from pytest_pveha.judge.records import TestFacts, text
from pytest_pveha.judge.rules.harm_found_by_audits import harm_found_by_audits
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.logbook.kinds import ClaimLine
from pytest_pveha.terms.durations import VAGUE
from pytest_pveha.terms.finding import Finding, define, in_words, some
from pytest_pveha.terms.left_out import RULED_OUT
from pytest_pveha.terms.levels import Levels
from pytest_pveha.terms.verdicts import is_test, worst

WITH_LEVELS: Final = 5
"""The first version of the rules for judging in which a finding can be a warning."""
WITH_NOTES: Final = 9
"""The first version in which a site's own test says what it didn't show of a production guest."""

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
    "not-there", "{why}", "Nothing, if the cluster isn't meant to have it", "unknown", verdict="not proven"
)


def verdict_on(test: str, title: str, findings: Sequence[Finding], accepted: str = "") -> JudgedTest:
    """Return the verdict that these findings give; ``accepted`` is the reason if none of them counts.

    A site that was left broken ("dirty") outranks a rejection, so the reason then names both.
    """
    verdict = _verdict_of(findings)
    reason = in_words(causes_of(verdict, findings))
    rejections = causes_of("rejected", findings)
    if verdict == "dirty" and rejections:
        reason += f" (also found: {in_words(rejections)})"
    return JudgedTest(test, title, verdict, reason or accepted, tuple(findings))


def left_out(test: str, title: str, verdict: str, why: Finding) -> JudgedTest:
    """Return the verdict on a test that didn't run."""
    return JudgedTest(test, title, verdict, why.text, (replace(why, verdict=verdict),))


def judged(test: TestFacts, version: int, levels: Levels, test_guests: Collection[str] = ()) -> JudgedTest:
    """Judge the test by its own claims, and by the rules that every test must meet.

    Args:
        version: the version of the rules under which the journal was written.
    """
    why_inapplicable = endings.out_of_scope(test)
    if why_inapplicable is not None:
        return _not_applicable(test, why_inapplicable)
    if test.stood_still:
        return _judge_after_standstill(test, levels)
    if test.is_trial:
        return _judge_trial(test, levels)

    # from here on, the test's audits have their answers at the site's levels
    test, audit_findings = _judge_audits(test, levels)
    claims = [_at_level(_judge_claim(test, claim), version, levels) for claim in test.claims]
    notes = []
    if version >= WITH_NOTES:
        claims = [stand_ins.explained(test, claim, test_guests) for claim in claims]
        notes = stand_ins.notes_on_production(test, claims, test_guests)
    rule_results = [_at_level(result, version, levels) for result in rules.judged(test, version)]

    findings = _without_duplicates(_collect_findings(test, claims, rule_results, audit_findings))
    findings += ceph_writes.findings(test, test_guests)
    findings += levels.of(fault_findings.of_long_absence(test))
    proves_nothing = all(claim.verdict == "not proven" for claim in claims)
    if proves_nothing and not _counting(findings):
        findings += _why_nothing_is_proven(test)
    # these two steps reword findings, and change no verdict
    findings = [slow_phase.explained(test, finding) for finding in findings]
    findings = [fault_findings.explained(test, finding) for finding in findings]
    forecasts = checked(test)
    for forecast in forecasts:
        findings += missed(forecast)

    verdict = replace(
        verdict_on(test.id, test.title, _with_failed_tasks(test, findings), _reason_if_accepted(claims, findings)),
        claims=tuple(claim.as_claim() for claim in (*claims, *rule_results)),
        phases=tuple(phases(test)),
        repaired=tuple(dict.fromkeys(test.repairs)),
        means=_means_of_power_loss(test),
        forecasts=tuple(forecasts),
        content_checked=content_checked(test),
        content_checks=content_checks(test),
        without_agent=is_without_agent(test),
        takeovers=tuple(test.turns),
        without_fault=_is_dirty_without_fault(test, findings),
    )
    if notes:
        verdict = replace(verdict, title=f"{verdict.title} ({' '.join(notes)})", notes=tuple(notes))
    return _with_test_guests_marked(verdict, test, test_guests)


def _is_dirty_without_fault(test: TestFacts, findings: Sequence[Finding]) -> bool:
    """Return whether the site needed a repair before the test's fault, as when guests couldn't return from a node."""
    if not is_test(test.id) or any(fault.was_injected for fault in test.faults):
        return False
    return _verdict_of(findings) == "dirty" and not causes_of("rejected", findings)


def _why_nothing_is_proven(test: TestFacts) -> list[Finding]:
    """Explain why the test proves nothing: the site lacks the parts that it checks, or the test makes no claim.

    Only a test without faults can have the first reason.
    """
    if test.faults:
        return [NO_CLAIM()]
    absent = {}
    for expectation in test.expects:
        if expectation.outcome == NOT_THERE and expectation.saw:
            absent[expectation.saw] = ABSENT(why=expectation.saw)
    return list(absent.values()) or [NO_CLAIM()]


def _reason_if_accepted(claims: Sequence[ClaimVerdict], findings: Sequence[Finding]) -> str:
    """Return the sentence for an accepted test: the warnings if there are any, and otherwise the claims that hold."""
    warnings = in_words(finding for finding in findings if not finding.counts)
    if warnings:
        return f"with a warning: {warnings}"
    statements = [claim.statement for claim in claims if claim.verdict == "accepted"]
    return f"every claim holds: {some(statements)}"


def _means_of_power_loss(test: TestFacts) -> tuple[str, ...]:
    """Return how the test's effective faults cut the power, such as ``bmc`` or ``pdu``, sorted and each once."""
    means = set()
    for fault in test.faults:
        if fault.means and fault.effect == "yes":
            means.add(fault.means)
    return tuple(sorted(means))


def _with_test_guests_marked(verdict: JudgedTest, test: TestFacts, test_guests: Collection[str]) -> JudgedTest:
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


def _not_applicable(test: TestFacts, why: Finding) -> JudgedTest:
    """Return the verdict on a test that doesn't apply. One that the site's design rules out keeps its warnings."""
    verdict = left_out(test.id, test.title, "not applicable", why)
    warnings: list[Finding] = []
    if why.code == RULED_OUT.name:
        for audit in test.audits:
            warnings += [finding for finding in recorded_findings.of_audit(audit) if not finding.counts]
    return replace(verdict, findings=(*verdict.findings, *warnings))


def _judge_trial(test: TestFacts, levels: Levels) -> JudgedTest:
    """Judge a trial, such as of a node's hardware with test guests, by its recorded results.

    If nothing passed and nothing counts against the site, the verdict is "not applicable".
    """
    findings = levels.of(trials.findings(test.trials))
    findings += endings.findings(test)
    findings += _journal_damage(test)
    findings = _without_duplicates(findings)

    what_passed = trials.shown(test.trials)
    warnings = in_words(findings)
    reason_if_accepted = f"with a warning: {warnings}" if warnings else what_passed
    verdict = verdict_on(test.id, test.title, findings, reason_if_accepted)
    if verdict.verdict == "accepted" and not what_passed:
        return replace(verdict, verdict="not applicable", reason=warnings or "there was nothing to try")
    return verdict


def _judge_after_standstill(test: TestFacts, levels: Levels) -> JudgedTest:
    """Judge a test during which our clock stood still. It has no claims, phases or other times."""
    test, audit_findings = _judge_audits(test, levels)
    findings = standstills.instead_of(_without_duplicates(_collect_findings(test, (), (), audit_findings)), test)
    return replace(
        verdict_on(test.id, test.title, findings),
        repaired=tuple(dict.fromkeys(test.repairs)),
        means=_means_of_power_loss(test),
        without_fault=_is_dirty_without_fault(test, findings),
    )


def _journal_damage(test: TestFacts) -> list[Finding]:
    """Return a finding for each of the test's damaged journal lines."""
    return [SPOILT(line=line) for line in test.spoilt]


def _judge_audits(test: TestFacts, levels: Levels) -> tuple[TestFacts, list[Finding]]:
    """Apply the site's levels to the audits. Return the test with the resulting answers, and the audits' findings.

    An audit that only warns gets the answer "yes", so that measures and rules don't count a warning as harm.
    """
    answer_by_verdict = {"accepted": "yes", "rejected": "no"}
    audits = []
    all_findings = []
    for audit in test.audits:
        findings = levels.of(recorded_findings.of_audit(audit))
        answer = answer_by_verdict.get(_verdict_of(findings), "cant_tell")
        audits.append(replace(audit, answer=answer))
        all_findings += findings
    return replace(test, audits=audits), all_findings


def _judge_claim(test: TestFacts, claim: ClaimLine) -> ClaimVerdict:
    """Judge the claim. A claim against a default limit can only warn, because the site never set that objective.

    There are two exceptions. During an update, an outage without a known end still counts. During a planned migration,
    a pause that the probes were too rare to see is "not proven".
    ``test.update`` marks a watched update, and ``test.moves`` the step that empties a node or brings its guests back.
    """
    result = ceph_writes.as_proof(test, evaluate(test, claim))
    if not claim.default:
        return result
    has_no_known_end = result.measured is None or result.measured.high is None
    if test.update and has_no_known_end:  # an update is watched for exactly such an outage, so the claim counts
        return result
    if test.moves and _was_never_seen_down(result):
        why = f"{claim.subject} wasn't seen to be down during its move, but its probes are too rare to time the pause"
        not_watched = NOT_WATCHED(claim.subject, measure=claim.measure, why=why)
        return replace(result, verdict="not proven", findings=(not_watched,))
    return replace(result, findings=tuple(finding.at("warning") for finding in result.findings))


def _was_never_seen_down(claim: ClaimVerdict) -> bool:
    """Return whether a downtime is inconclusive although it may be zero, and is at most ``VAGUE`` seconds."""
    measured = claim.measured
    if claim.verdict != "inconclusive" or measured is None or measured.high is None:
        return False
    return measured.low == 0 and measured.high <= VAGUE


def _at_level(claim: ClaimVerdict, version: int, levels: Levels) -> ClaimVerdict:
    """Apply the site's choice of "fail" or "warning" to the claim's findings. In old journals every finding fails."""
    if version < WITH_LEVELS:
        return replace(claim, findings=tuple(finding.at("fail") for finding in claim.findings))
    findings = tuple(levels.of(claim.findings))
    only_warns = findings and not _counting(findings)
    return replace(claim, findings=findings, verdict="warning" if only_warns else claim.verdict)


def _collect_findings(
    test: TestFacts,
    claims: Sequence[ClaimVerdict],
    rule_results: Sequence[ClaimVerdict],
    audit_findings: Sequence[Finding],
) -> list[Finding]:
    """Return the findings from all parts of the test's record, causes first."""
    broken_rules = _broken_rules(rule_results, audit_findings)
    root_causes, other_broken_rules = _split_off_root_causes(broken_rules)

    findings = _findings_of(root_causes)
    findings += lost_network.findings(test)
    findings += endings.findings(test)
    findings += watched_update.findings(test)
    for fault in (*test.faults, *test.background):
        findings += fault_findings.of_heal(fault)
    for fault in test.faults:
        findings += fault_findings.of_effect(test, fault)
    for expectation in test.expects:
        if not expectation.topic:  # an expectation with a topic counts only for the tests that claim the topic
            findings += [
                own_silences.doubted(test, finding) for finding in recorded_findings.of_expectation(expectation)
            ]
    findings += audit_findings
    findings += _findings_of(_missed_claims(claims, audit_findings))
    findings += _journal_damage(test)
    findings += _findings_of(other_broken_rules)

    findings = _discount_early_end(test, findings, audit_findings)
    return causes_first(_without_moot(findings, claims), code_of_failure)


def _broken_rules(rule_results: Sequence[ClaimVerdict], audit_findings: Sequence[Finding]) -> list[ClaimVerdict]:
    """Return the rules' results that aren't accepted, except those that only repeat an audit or another rule."""
    audits_found_harm = bool(_counting(audit_findings))
    broken = []
    for result in rule_results:
        repeats_audit = audits_found_harm and result.measure == harm_found_by_audits.__name__
        if result.verdict != "accepted" and not repeats_audit:
            broken.append(result)
    return rules.without_echoes(broken)


def _missed_claims(claims: Sequence[ClaimVerdict], audit_findings: Sequence[Finding]) -> list[ClaimVerdict]:
    """Return the claims that were judged and aren't accepted, except those that only repeat an audit's finding."""
    audit_verdicts = {finding.verdict for finding in _counting(audit_findings)}
    misses = []
    for claim in claims:
        repeats_audit = claim.measure == violations.__name__ and claim.verdict in audit_verdicts
        if claim.verdict not in ("accepted", "not proven") and not repeats_audit:
            misses.append(claim)
    return misses


def _split_off_root_causes(broken_rules: Sequence[ClaimVerdict]) -> tuple[list[ClaimVerdict], list[ClaimVerdict]]:
    """Return the first result of each rule that names a cause, and then all other results.

    The causes lead the test's findings, where several results of one rule would crowd out everything else.
    """
    first_by_rule: dict[str, ClaimVerdict] = {}
    others = []
    for result in broken_rules:
        if rules.is_cause(result) and result.measure not in first_by_rule:
            first_by_rule[result.measure] = result
        else:
            others.append(result)
    return list(first_by_rule.values()), others


def _discount_early_end(test: TestFacts, findings: list[Finding], audit_findings: Sequence[Finding]) -> list[Finding]:
    """Drop the findings that prove nothing because the fault or the test ended early.

    If a node's undo timer (dead-man) ended the fault, keep only that fact, a site left broken, the reason for a stop,
    and the audits. If the test was cut short, drop all inconclusive and invalid findings.
    """
    was_cut_short = endings.was_cut_short(test)
    fired_dead_men = fault_findings.of_dead_men(test)
    if fired_dead_men:
        dirty = [finding for finding in findings if finding.verdict == "dirty"]
        stop_reasons = endings.findings(test) if was_cut_short else []
        findings = [*dirty, *stop_reasons, *audit_findings, *fired_dead_men]
    if was_cut_short:
        findings = [finding for finding in findings if finding.verdict not in ("inconclusive", "invalid")]
    return findings


def _without_moot(findings: Sequence[Finding], claims: Sequence[ClaimVerdict]) -> list[Finding]:
    """Drop the warning that a claim couldn't be measured if its guest has another finding that counts."""
    failed_subjects = {finding.subject for finding in _counting(findings)}
    moot: list[Finding] = []
    for claim in claims:
        if claim.measured is None and claim.subject in failed_subjects:
            moot.extend(claim.findings)
    return [finding for finding in findings if finding.counts or finding not in moot]


def _findings_of(claims: Iterable[ClaimVerdict]) -> list[Finding]:
    findings: list[Finding] = []
    for claim in claims:
        findings.extend(claim.findings)
    return findings


def _without_duplicates(findings: Iterable[Finding]) -> list[Finding]:
    """Return the findings without repetitions: an event may look twice, and a test's error repeats its expectation."""
    first: dict[tuple[str, ...], Finding] = {}
    for finding in findings:
        condition = text(finding.fields.get("condition"))
        first.setdefault((finding.code, finding.level, finding.verdict, condition or finding.text), finding)
    return list(first.values())


def _with_failed_tasks(test: TestFacts, findings: Sequence[Finding]) -> list[Finding]:
    """Add the errors of the cluster's failed tasks to the first of the worst failures. They often name the cause."""
    failures = [finding for finding in findings if finding.level == "fail"]
    worst_failures = causes_of(_verdict_of(failures), failures)
    if not worst_failures or not test.failed_tasks:
        return list(findings)

    first = worst_failures[0]
    note = f"these tasks failed meanwhile: {some(test.failed_tasks)}"
    # the note goes into the details, because the report's first page prints the headline
    annotated = first.noting(note) if first.details else replace(first, details=note)
    return [annotated if finding is first else finding for finding in findings]


def _counting(findings: Iterable[Finding]) -> list[Finding]:
    """Return the findings that count for the verdict, which warnings don't."""
    return [finding for finding in findings if finding.counts]


def _verdict_of(findings: Iterable[Finding]) -> str:
    """Return the worst verdict of the findings that count; "accepted" if none counts."""
    return worst(finding.verdict for finding in _counting(findings))


def causes_of(verdict: str, findings: Sequence[Finding]) -> list[Finding]:
    """Return the findings that lead to this verdict. Warnings never do."""
    return [finding for finding in findings if finding.counts and finding.verdict == verdict]
