"""Decides the record's row for each scenario that applies to the site. No requirement depends on these rows.

They use the results that count (``what_counts.py``), so a row expires, and an update reopens it, like any other proof.
"""

from collections.abc import Collection, Sequence
from datetime import timedelta
from functools import cached_property
from typing import Final, NamedTuple

from pytest_pveha.acceptance.model import Status, oldest
from pytest_pveha.acceptance.proving import gaps
from pytest_pveha.acceptance.scenario_table import SCENARIOS, Each, Need, Scenario
from pytest_pveha.acceptance.sealed_runs import Result, SourceRun
from pytest_pveha.acceptance.stored_record import ScenarioRow, stamp
from pytest_pveha.inventory.power import nodes_without_bmc
from pytest_pveha.judge import display_names
from pytest_pveha.results.history.present_site import CheckAnswer
from pytest_pveha.results.report.result_texts import EXCEPTED, FAILED, OPEN, PROVEN, UNCLEAR, caveat
from pytest_pveha.terms import words
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.guest_id import is_guest
from pytest_pveha.terms.left_out import RULED_OUT
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.scenarios import PARTS, POWER_LOSS, STANDBY_DRILL
from pytest_pveha.terms.verdicts import Outcome

NOT_TESTED: Final = "not tested"
_QUARTER: Final = timedelta(days=92)


class _Answer(NamedTuple):
    state: str
    why: str = ""
    run: SourceRun | None = None
    """The run that failed, or the oldest one that the proof needs. None for today's answer of a check."""


def scenario_rows(status: Status) -> list[ScenarioRow]:
    """Return a row for each scenario that applies to the site."""
    decider = _Decider(status)
    return [decider.row(scenario) for scenario in SCENARIOS if decider.applies(scenario)]


def shows_its_part(result: Result) -> bool:
    """Return whether the test has passed with all the evidence that its part needs, and left nothing out."""
    part = PARTS[result.scenario]
    if not result.is_accepted or caveat(result.test):
        return False
    if part.faults and result.faults.isdisjoint(part.faults):
        return False
    if part.check:
        return not result.findings
    verdicts = {claim.verdict for claim in result.test.claims_of(*part.measures)}
    return Outcome.ACCEPTED in verdicts and Outcome.WARNING not in verdicts


class _Decider:
    def __init__(self, status: Status) -> None:
        self._status = status
        self._site = status.evidence
        self._is_standby = self._site.inventory.model.standby is not None

    def row(self, scenario: Scenario) -> ScenarioRow:
        answer = self._by_todays_check(scenario) or self._objection(scenario) or self._proof(scenario)
        if answer.state == PROVEN and (lacking := self._beyond_its_tests(scenario, answer.run)):
            answer = _Answer(EXCEPTED if self._lacks_only_excepted_guests(scenario) else OPEN, lacking)
        if answer.state == PROVEN and not scenario.classic and (waived := self._why_waived(scenario)):
            answer = _Answer(OPEN, waived)
        if answer.state != PROVEN:
            return ScenarioRow(scenario.id, scenario.name, answer.state, answer.why, **stamp(answer.run))
        if answer.run is None:
            return ScenarioRow(scenario.id, scenario.name, PROVEN, answer.why, at=self._site.now.isoformat())
        until = str(self._site.last_day(answer.run))
        return ScenarioRow(scenario.id, scenario.name, PROVEN, answer.why, until, **stamp(answer.run))

    # --- does it apply?

    def applies(self, scenario: Scenario) -> bool:
        """Return whether one of its tests fits the site, or would if the site were built for it."""
        if scenario.classic:
            return any(needed.id == scenario.id for needed in self._status.of(Kind.TEST))
        if scenario.id in ("runbook", "repetition"):
            return True
        if scenario.id == "local-storage":
            return not self._is_standby and bool(self._status.of(Kind.GUEST))
        if scenario.id == "even-split" and len(self._site.nodes) == 2 and not self._is_standby:
            return True
        has_failed = self._objection(scenario) is not None
        return has_failed or any(self._fits(need) or self._why_ruled_out(need) for need in scenario.needs)

    @cached_property
    def _fitting_marks(self) -> set[str]:
        tests = self._site.tests
        marks = {result.scenario for result in tests.counted}
        marks.update(map(self._site.scenario_of, tests.never))
        marks.update(result.scenario for result in tests.left_out.values() if result.outcome is Outcome.WAIVED)
        return marks

    def _fits(self, need: Need) -> bool:
        return not self._fitting_marks.isdisjoint(need.parts)

    @cached_property
    def _ruled_out(self) -> set[str]:
        """The ids of the tests for whose fault a run has found that the site isn't built."""
        tests: set[str] = set()
        for run in self._site.runs:
            tests.update(test.id for test in run.not_applicable if test.code == RULED_OUT.name)
            tests.update(result.id for result in run.results if result.has_found(RULED_OUT))
        return tests

    def _why_ruled_out(self, need: Need) -> str:
        for name, excused in self._site.tests.left_out.items():
            if excused.scenario in need.parts and name in self._ruled_out:
                return excused.explanation
        return ""

    # --- does anything speak against it?

    def _objection(self, scenario: Scenario) -> _Answer | None:
        """Return the answer if one of its tests has failed or is unclear."""
        results = [result for result in self._site.fresh if scenario.concerns(result.scenario)]
        for result in results:
            if result.outcome.is_failure and not result.test.without_fault:
                return _Answer(FAILED, _about(result), result.run)
        for result in results:
            if result.outcome.is_failure or result.outcome in (Outcome.INVALID, Outcome.INCONCLUSIVE):
                return _Answer(UNCLEAR, _about(result), result.run)
        return None

    def _why_waived(self, scenario: Scenario) -> str:
        """A waiver ends a rejection and silences a check, but it proves nothing."""
        for excused in self._site.tests.left_out.values():
            if excused.outcome is Outcome.WAIVED and scenario.concerns(excused.scenario):
                return f"It is waived: {words.sentence(excused.explanation)}"
        return ""

    def _by_todays_check(self, scenario: Scenario) -> _Answer | None:
        """Return what its readiness check has answered for this record. A failed test of it counts all the same."""
        if not scenario.check:
            return None
        if self._site.present.is_live:
            answer = self._of_check(scenario, self._site.present.checks, None)
        else:  # the last look can't prove anything for today, but what it found stays
            answer = self._of_check(scenario, self._site.checks, None)
            answer = answer if answer and answer.state != PROVEN else None
        return answer and (self._objection(scenario) or answer)

    def _of_check(self, scenario: Scenario, checks: Sequence[CheckAnswer], run: SourceRun | None) -> _Answer | None:
        """Return the answer of the scenario's check; None if it isn't among these, or wasn't asked."""
        for check in checks:
            if check.id != scenario.check:
                continue
            if findings := self._site.inventory.levels.of(check.findings):
                state = FAILED if any(finding.level == "fail" for finding in findings) else OPEN
                return _Answer(state, words.as_sentence(findings[0].headline), run)
            if check.is_answered:
                return _Answer(PROVEN, "A readiness check has seen it.", run)
        return None

    # --- is it proven?

    def _proof(self, scenario: Scenario) -> _Answer:
        if scenario.classic:
            return self._of_classic(scenario)
        if scenario.needs:
            return self._of_needs(scenario.needs)
        if scenario.check:
            return self._of_gate(scenario)
        return self._of_repetition()

    def _beyond_its_tests(self, scenario: Scenario, run: SourceRun | None) -> str:
        """Return what the row's words say, and its passed tests don't show."""
        if scenario.id == "power-cut" or (scenario.id == "second-site" and self._is_standby):
            unproven = [guest.name for guest in self._status.of(Kind.GUEST) if guest.state is not State.PROVEN]
            if unproven:
                return f"The test passed, but we haven't proven that {listed(unproven)} would be back in time."
        is_about_a_failure = run is not None and not scenario.check and scenario.id != "restore"
        if is_about_a_failure and self._is_unready:
            return "The test passed, but the cluster isn't ready for a failure today."
        if scenario.id == "local-storage" and (stuck := self._without_failover()):
            return f"The check passed, but {listed(stuck)} wouldn't fail over."
        if scenario.id == "restore" and not self._has_timed_a_real_restore():
            return "The test passed, but it restored only a test guest."
        without_bmc = nodes_without_bmc(self._site.inventory.model)
        if scenario.id == "fence-command" and without_bmc:
            return f"The test passed, but there is no BMC for {listed(without_bmc)}."
        if scenario.id == "fence-command" and run and run.opened.without_bmc:
            return f"The test passed before {listed(run.opened.without_bmc)} had a BMC."
        return ""

    @cached_property
    def _is_unready(self) -> bool:
        blocking = [objection for objection in self._site.objections if objection.blocks and not objection.restore]
        return any(not is_guest(objection.finding.subject) for objection in blocking)

    def _lacks_only_excepted_guests(self, scenario: Scenario) -> bool:
        states = {guest.state for guest in self._status.of(Kind.GUEST)}
        return scenario.id == "power-cut" and states <= {State.PROVEN, State.EXCEPTED}

    def _without_failover(self) -> list[str]:
        """Return the HA guests that would stay down. The check of disks looks only at the nodes that HA may choose."""
        guests = self._status.of(Kind.GUEST)
        return [guest.name for guest in guests if guest.has_gap(gaps.STAYS_DOWN, gaps.NOT_PROMISED)]

    def _has_timed_a_real_restore(self) -> bool:
        (restore,) = (needed for needed in self._status.of(Kind.TEST) if needed.id == "restore")
        return any(proof.figure and not proof.figure.test_guest for proof in restore.proofs)

    def _of_classic(self, scenario: Scenario) -> _Answer:
        (needed,) = (needed for needed in self._status.of(Kind.TEST) if needed.id == scenario.id)
        (result,) = (result for result in self._site.classics if result.taken.classic.id == scenario.id)
        if needed.state is State.PROVEN and needed.since:
            return _Answer(PROVEN, run=needed.since)
        why = words.first_sentences(needed.why, 160)
        if needed.state is State.FAILED:
            return _Answer(FAILED, why)
        if needed.state is State.EXCEPTED:
            return _Answer(EXCEPTED, why)
        return _Answer(NOT_TESTED if result.outcome is Outcome.NOT_TESTED else OPEN, why)

    def _of_gate(self, scenario: Scenario) -> _Answer:
        """Return what its check has answered before the faults of the newest run that asked it."""
        for run in reversed(self._site.runs):
            answer = self._of_check(scenario, run.checks, run)
            if answer and answer.state == PROVEN and (stale := self._site.stale_runs[run]):
                return _Answer(OPEN, words.as_sentence(stale.text))
            if answer:
                return answer
        return _Answer(NOT_TESTED)

    def _of_repetition(self) -> _Answer:
        """Return whether the acceptance is complete by runs of the last quarter, and a test was repeated."""
        runs = [needed.since for needed in self._status.requirements if needed.since]
        if not self._has_repeated():
            return _Answer(NOT_TESTED, "No run has repeated an earlier one's test yet.")
        if not self._status.is_complete or not runs:
            return _Answer(OPEN, "The acceptance is incomplete or out of date.")
        if self._site.now - oldest(runs).began > _QUARTER:
            return _Answer(OPEN, "One of the proofs is older than a quarter.")
        return _Answer(PROVEN, run=oldest(runs))

    def _has_repeated(self) -> bool:
        """Return whether two runs have passed the same node's power loss, or the same guest's drill on a standby."""
        part = STANDBY_DRILL if self._is_standby else POWER_LOSS
        earlier: set[str] = set()
        for run in self._site.runs:
            targets: set[str] = set()
            for result in run.results:
                if result.scenario == part and result.is_pass:
                    targets |= result.targets
            if targets & earlier:
                return True
            earlier |= targets
        return False

    def _of_needs(self, needs: Sequence[Need]) -> _Answer:
        """Return the answer by all needs together. It expires with the first of them."""
        answers = [self._of_need(need) for need in needs if self._fits(need) or not need.optional]
        if all(answer.state == NOT_TESTED for answer in answers):
            return _Answer(NOT_TESTED)
        if lacking := [answer for answer in answers if answer.state != PROVEN]:
            first = min(lacking, key=lambda answer: answer.state == NOT_TESTED)
            return _Answer(OPEN, first.why)
        return _Answer(PROVEN, run=oldest([answer.run for answer in answers if answer.run]))

    def _of_need(self, need: Need) -> _Answer:
        candidates = {result for result in (*self._site.fresh, *self._site.passes) if result.scenario in need.parts}
        shown = sorted(filter(shows_its_part, candidates), key=lambda result: result.run.folder)
        if not shown:
            return self._why_not_shown(need)
        if need.each is Each.ANY:
            return _Answer(PROVEN, run=shown[-1].run)
        newest_runs: dict[str, SourceRun] = {}
        for result in shown:
            targets = [target for target in result.targets if not self._site.is_another_guest(target, result.run)]
            newest_runs |= dict.fromkeys(targets, result.run)
        subjects = self._subjects(need.each)
        if not subjects:
            return _Answer(NOT_TESTED, f"Not tested: {PARTS[need.parts[0]].title}.")
        if untested := sorted(set(subjects) - newest_runs.keys()):
            return _Answer(OPEN, f"Not proven for {listed(untested)}: {PARTS[need.parts[0]].title}.")
        return _Answer(PROVEN, run=oldest([newest_runs[subject] for subject in subjects]))

    def _subjects(self, each: Each) -> Collection[str]:
        if each is Each.NODE:
            return self._site.nodes
        if each is Each.GUEST:
            return [guest.id for guest in self._status.of(Kind.GUEST)]
        return list(self._site.inventory.model.served)

    def _why_not_shown(self, need: Need) -> _Answer:
        """Return the answer for a need without a pass that counts."""
        title = PARTS[need.parts[0]].title
        for result in self._site.tests.counted:
            if result.scenario not in need.parts:
                continue
            if result in self._site.stale:
                return _Answer(OPEN, words.as_sentence(self._site.stale[result].text))
            if result.findings:
                return _Answer(OPEN, words.as_sentence((result.cause or result.findings[0]).headline))
            return _Answer(OPEN, caveat(result.test) or f"A test passed, but it didn't show {title}.")
        for excused in self._site.tests.left_out.values():
            if excused.scenario in need.parts and excused.outcome is Outcome.WAIVED:
                return _Answer(OPEN, f"It is waived: {words.sentence(excused.explanation)}")
        if not self._fits(need) and (why := self._why_ruled_out(need)):
            return _Answer(OPEN, words.as_sentence(why))
        return _Answer(NOT_TESTED, f"Not tested: {title}.")


def _about(result: Result) -> str:
    """Return the sentence that names a test, and why it wasn't accepted."""
    return words.first_sentences(words.as_sentence(f"{display_names.with_target(result.id)}: {result.reason}"), 200)
