"""Judges a whole run by its journal. The same journal always gives the same verdict, and no journal raises an error.

The rules are in docs/reference/verdicts.md, "Of a test". What a journal lacks makes the verdict worse, never
better: nothing is accepted that was not seen.
"""

import json
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from pytest_pveha.judge import (
    endings,
    fault_findings,
    production,
    recorded_findings,
    trials,
    updated_versions,
    watched_update,
)
from pytest_pveha.judge.alerts import QUESTION, alert_findings, alerted, unproven_alerts
from pytest_pveha.judge.ceph_stalls import ceph_stalls
from pytest_pveha.judge.come_back import ComingBack
from pytest_pveha.judge.gate import guests_then_and_now, judge_end, judge_gate, why_not_ready
from pytest_pveha.judge.guest_outages import guest_outages
from pytest_pveha.judge.guest_stops import guest_stops
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.one_test import ABSENT, causes_of, judged, left_out, verdict_on
from pytest_pveha.judge.recorded_findings import NOT_THERE
from pytest_pveha.judge.records import RunFacts
from pytest_pveha.judge.restores import restores
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.judge.stored_verdict import (
    Alerts,
    Campaign,
    CampaignStep,
    ChangedLevel,
    Gate,
    SiteAtEnd,
    Unproven,
    Verdict,
)
from pytest_pveha.judge.tested_nodes import NO_TURN, node_verdicts
from pytest_pveha.judge.time_spent import spent
from pytest_pveha.logbook.journal import Line
from pytest_pveha.logbook.kinds import Draw, RecordedApproval, SnapshotLine
from pytest_pveha.logbook.rules_version import UNNUMBERED
from pytest_pveha.terms import scenarios, verdicts
from pytest_pveha.terms.finding import Finding, in_words
from pytest_pveha.terms.found_guests import guest_changes
from pytest_pveha.terms.left_out import RESET_NOT_GRANTED, RULED_OUT
from pytest_pveha.terms.levels import Levels
from pytest_pveha.terms.pytest_ids import without_target
from pytest_pveha.terms.updates import WATCH
from pytest_pveha.terms.verdicts import ALERTS, GATE, RUN, UNCOUNTED

_LEFT_OUT_VERDICTS: Final = {"not_applicable": "not applicable", "waived": "waived", "unprovable": "not proven"}
"""A list of tests in the run's opening line → the verdict of those tests."""


NOT_OPENED: Final = endings.define_unproven(
    "run-not-opened", "the journal does not begin with the opening of a run, so it names no cluster", "Run again"
)
CUT_OFF: Final = endings.define_unproven(
    "run-cut-off",
    "the run was cut off, so its later results are missing",
    "Run “pveha heal”, then run again",
)
UNFINISHED: Final = endings.define_unproven("run-unfinished", "the run did not finish: {why}", "Run again")
EMPTY: Final = endings.define_unproven(
    "run-empty", "no test was judged, and an empty run proves nothing", "Select tests that apply"
)
NOT_RUN: Final = endings.define_unproven("did-not-run", "the test didn't run, because {why}", "Run again")


def dump(verdict: Verdict) -> bytes:
    """Return the bytes of verdict.json, which are always the same for the same journal."""
    content = json.dumps(verdict.to_json(), indent=2, sort_keys=True, ensure_ascii=False, allow_nan=False)
    return content.encode("utf-8", "replace") + b"\n"


def judge(lines: Sequence[Line]) -> Verdict:
    """Judge the journal's lines. Never raises, whatever they contain."""
    return judge_facts(gather(lines))


def judge_facts(facts: RunFacts) -> Verdict:
    """Judge a journal whose lines are gathered already."""
    opened = facts.opened
    levels = Levels.from_json(opened.levels)

    gate = judge_gate(facts, levels)
    tests = [_with_scenario(test, facts) for test in _judge_tests(facts, gate, levels)]
    alerts = alerted(facts, levels)
    if alerts is not None and (findings := alert_findings(alerts)):
        tests.append(verdict_on(ALERTS, QUESTION, findings, f"with a warning: {in_words(findings)}"))
    run_findings = _run_findings(facts, tests, levels)
    come_back = ComingBack(facts, tests)
    tests += come_back.entries(levels)

    unselected = _unselected_tests(facts)
    unproven = _unproven_parts(facts, tests, run_findings, alerts, levels) + unselected
    verdict = _worst_verdict(tests, run_findings)
    if verdict == "accepted":
        verdict = _qualified_acceptance(facts, is_partial=bool(opened.partial or unselected))

    only_watched = opened.scope == WATCH
    return Verdict(
        run=opened.run,
        site=opened.site,
        simulated=opened.simulated,
        started=None if facts.first is None else facts.first.utc,
        finished=facts.finished,
        verdict=verdict,
        scope=opened.scope,
        gate=Gate("not applicable" if gate is None else gate.verdict, (*facts.gates, *facts.other_checks)),
        not_proven=tuple(Unproven.of(name, finding) for name, finding in unproven),
        tests=tuple(tests),
        left=_site_at_end(facts.left),
        time=spent(facts),
        approval=_approval(opened.approval),
        campaign=_campaign(opened.campaign),
        update=watched_update.summary(facts),
        updated_software=facts.updated_software,
        updated_nodes=tuple(facts.updated_nodes.values()),
        alerts=alerts,
        downtime=guest_outages(facts),
        stalls=ceph_stalls(facts),
        stops=guest_stops(facts),
        guest_changes=guest_changes(*guests_then_and_now(facts)),
        production=production.treatment(facts),
        come_back=come_back.answers(),
        nodes=node_verdicts(tests, facts),
        restores=None if only_watched else restores(tests, facts),
        levels=ChangedLevel.each(levels.to_json()),
    )


def judge_one_test(lines: Sequence[Line], test_id: str) -> JudgedTest | None:
    """Return what ``judge`` says about that test, without the work for the whole run; None if no line names it."""
    facts = gather(lines)
    levels = Levels.from_json(facts.opened.levels)
    if test_id in facts.tests:
        test = judged(facts.tests[test_id], facts.opened.rules or UNNUMBERED, levels, production.own(facts))
        return _with_scenario(test, facts)
    tests = _judge_tests(facts, judge_gate(facts, levels), levels)
    return next((_with_scenario(test, facts) for test in tests if test.id == test_id), None)


def _with_scenario(test: JudgedTest, facts: RunFacts) -> JudgedTest:
    """Return the test with what its mark names. One that passed without asking its part's check isn't that part."""
    name = facts.opened.scenarios.get(without_target(test.id), "")
    part = scenarios.PARTS.get(name)
    if part and part.check and test.is_accepted and test.id in facts.tests:
        asked = {audit.audit for audit in facts.tests[test.id].audits}
        if part.check not in asked:
            name = scenarios.scenario_of(name)
    return replace(test, scenario=name)


def _worst_verdict(tests: Sequence[JudgedTest], run_findings: Sequence[Finding]) -> str:
    """Return the worst verdict of the tests that count and of the run's own findings; "not proven" without any."""
    candidates = []
    for test in tests:
        if test.verdict not in UNCOUNTED:
            candidates.append(test.verdict)
    for finding in run_findings:
        candidates.append(finding.verdict)
    return verdicts.worst(candidates, "not proven")


def _unselected_tests(facts: RunFacts) -> list[tuple[str, Finding]]:
    """Return the id of each test that wasn't selected for this run, with the reason."""
    unselected = []
    for test_id, _title, reason in recorded_findings.left_out(facts.opened, "not_selected"):
        unselected.append((test_id, replace(reason, headline=f"not selected: {reason.headline}")))
    return unselected


def _unproven_parts(
    facts: RunFacts,
    tests: Sequence[JudgedTest],
    run_findings: Sequence[Finding],
    alerts: Alerts | None,
    levels: Levels,
) -> list[tuple[str, Finding]]:
    """Return the name of each unproven part, such as the whole run, a test, a measure or a check, with the reason."""
    unproven = [(RUN, finding) for finding in run_findings]
    for test in tests:
        if test.verdict == "not proven":
            first_cause = causes_of(test.verdict, test.findings)[0]
            unproven.append((test.id, first_cause))
    unproven.extend(_unproven_measures(tests).items())
    if alerts is not None:
        unproven.extend(unproven_alerts(alerts))
    for finding in recorded_findings.untold(recorded_findings.of_checks(facts.other_checks, levels)):
        unproven.append((GATE, finding))
    unproven.extend(_absent_parts(facts))
    unproven.extend(trials.ungranted(facts.opened))
    for test_id, _title, reason in recorded_findings.left_out(facts.opened, "not_asked"):
        if reason.code == RESET_NOT_GRANTED.name:
            unproven.append((test_id, reason))
    for finding in facts.opened.without_turn:
        unproven.append((NO_TURN, finding))
    return unproven


def _unproven_measures(tests: Sequence[JudgedTest]) -> dict[str, Finding]:
    """Return each measure that has an unproven claim, with the reason of the last such claim."""
    reasons = {}
    for test in tests:
        for claim in test.claims:
            if claim.verdict == "not proven":
                reasons[claim.measure] = claim.findings[0]
    return reasons


def _absent_parts(facts: RunFacts) -> list[tuple[str, Finding]]:
    """Return checks and expectations about parts that the site doesn't have, each once."""
    absent = []
    for check in facts.gates:
        if check.answer == NOT_THERE:
            absent.append((check.title, check.saw))
    for test in facts.tests.values():
        for expectation in test.expects:
            if expectation.outcome == NOT_THERE:
                absent.append((expectation.condition, expectation.saw))
    return [(name, ABSENT(why=reason)) for name, reason in dict.fromkeys(absent)]


def _approval(approval: RecordedApproval | None) -> RecordedApproval | None:
    """Return the opening line's approval if approver, key and plan are all named; otherwise None."""
    if approval and approval.approved_by and approval.key and approval.plan_digest:
        return approval
    return None


def _campaign(draw: Draw | None) -> Campaign | None:
    """Return the seed and steps of a run whose tests were drawn at random; None for any other run."""
    if draw is None or draw.seed is None or draw.scenarios is None:
        return None
    steps = [CampaignStep(drawn.step, drawn.id) for drawn in draw.steps if drawn.step is not None]
    return Campaign(draw.seed, draw.scenarios, steps)


def _site_at_end(snapshot: SnapshotLine | None) -> SiteAtEnd:
    """Return the differences that the run's final snapshot lists."""
    if snapshot is None or snapshot.differences is None:
        return SiteAtEnd(compared=False)
    return SiteAtEnd(
        compared=True,
        differences=tuple(snapshot.differences),
        surroundings=tuple(snapshot.surroundings or ()),
        by_others=tuple(snapshot.by_others or ()),
    )


def _qualified_acceptance(facts: RunFacts, *, is_partial: bool) -> str:
    """Return "accepted" with the limits of this run's proof, such as "accepted (partial, simulated)"."""
    opened = facts.opened
    qualifiers = []
    if is_partial:
        qualifiers.append("partial")
    elif opened.scope == "covering":
        qualifiers.append("covering")
    if opened.scope == WATCH:
        qualifiers.append("watched")
    if production.on_test_guests(facts):
        qualifiers.append("test guests")
    if opened.simulated:
        qualifiers.append("simulated")
    if not opened.proxmox:
        qualifiers.append("without Proxmox")
    if not qualifiers:
        return "accepted"
    return f"accepted ({', '.join(qualifiers)})"


def _run_findings(facts: RunFacts, tests: Sequence[JudgedTest], levels: Levels) -> list[Finding]:
    """Return the findings against the run as a whole."""
    findings = []
    if facts.open is None:
        findings.append(NOT_OPENED())
    if facts.close is None:
        findings.append(CUT_OFF())
    elif facts.close.exit_reason != "finished":
        findings.append(UNFINISHED(why=facts.close.why or facts.close.exit_reason or "the reason is unknown"))
    if not _has_result(facts, tests):
        findings.append(EMPTY())
    findings += production.findings(facts)
    for fault in facts.faults:
        if fault.test is None:
            findings += fault_findings.of_heal(fault)
    for finding in levels.of(updated_versions.findings(facts)):
        if finding.counts:
            findings.append(finding)
    return findings


def _has_result(facts: RunFacts, tests: Sequence[JudgedTest]) -> bool:
    """Return whether any test's verdict counts. Preparatory migrations, trials and the readiness gate don't.

    The gate does count if a test found that the site isn't designed for its fault, because the readiness checks may
    then be the whole result.
    """
    preparations = set()
    for test_id, test_facts in facts.tests.items():
        if test_facts.moves or test_facts.is_trial:
            preparations.add(test_id)
    if not _site_ruled_out_a_test(facts, tests):
        preparations.add(GATE)
    return any(test.id not in preparations and test.verdict not in UNCOUNTED for test in tests)


def _site_ruled_out_a_test(facts: RunFacts, tests: Sequence[JudgedTest]) -> bool:
    """Return whether a test began, and then found that the site isn't designed for the test's fault."""
    for test in tests:
        if test.id not in facts.tests:
            continue
        for finding in test.findings:
            if finding.code == RULED_OUT.name:
                return True
    return False


def _judge_tests(facts: RunFacts, gate: JudgedTest | None, levels: Levels) -> list[JudgedTest]:
    """Return the verdicts on the gate, the tests that ran, the site at the end, and the tests that didn't run."""
    rules_version = facts.opened.rules or UNNUMBERED
    test_guests = production.own(facts)
    results = []
    if gate is not None:
        results.append(gate)
    tests = list(facts.tests.values())
    for number, test in enumerate(tests, start=1):
        lasting = [result for result in test.trials if not trials.is_made_up_for(result, tests[number:])]
        if len(lasting) == len(test.trials):
            results.append(judged(test, rules_version, levels, test_guests))
            continue
        verdict = judged(replace(test, trials=lasting), rules_version, levels, test_guests)
        is_all_made_up_for = not lasting and not verdict.findings
        results.append(replace(verdict, reason="it was repeated later in this run") if is_all_made_up_for else verdict)
    end = judge_end(facts, results, levels)
    if end is not None:
        results.append(end)
    return results + _tests_not_run(facts, _why_not_run(facts, gate, levels))


def _tests_not_run(facts: RunFacts, why_not_run: Finding) -> list[JudgedTest]:
    """Return one verdict for each test without journal lines: first the selected tests, then those left out."""
    selected = [(test.id, test.title) for test in facts.opened.selected]
    if facts.close is not None:
        selected += [(test_id, "") for test_id in facts.close.not_run]

    results = []
    already_judged = set(facts.tests)
    for test_id, title in selected:
        if test_id and test_id not in already_judged:
            already_judged.add(test_id)
            results.append(verdict_on(test_id, title, [why_not_run]))
    for key, verdict in _LEFT_OUT_VERDICTS.items():
        for test_id, title, reason in recorded_findings.left_out(facts.opened, key):
            if test_id not in already_judged:
                already_judged.add(test_id)
                results.append(left_out(test_id, title, verdict, replace(reason, level="unknown")))
    return results


def _why_not_run(facts: RunFacts, gate: JudgedTest | None, levels: Levels) -> Finding:
    """Return why selected tests didn't run."""
    if gate is not None and _gate_refused_all_faults(facts, gate, levels):
        causes = causes_of(gate.verdict, gate.findings)
        return NOT_RUN("", in_words(causes, len(causes)), why=why_not_ready(gate, facts))
    if facts.close is None:
        return NOT_RUN(why="the run was cut off")
    exit_reason = facts.close.exit_reason
    if exit_reason == "stopped" and facts.close.why:
        return NOT_RUN("", facts.close.why, why="the run ended early")
    if exit_reason in ("interrupted", "stopped"):
        return NOT_RUN(why=f"the run was {exit_reason}")
    return NOT_RUN(why=f"the run ended before it ({exit_reason or 'the reason is unknown'})")


def _gate_refused_all_faults(facts: RunFacts, gate: JudgedTest, levels: Levels) -> bool:
    """Return whether the run has no fault, and a check that can refuse faults didn't pass."""
    if facts.faults or gate.verdict not in ("rejected", "inconclusive"):
        return False
    return any(finding.counts for finding in recorded_findings.of_checks(facts.gates, levels))
