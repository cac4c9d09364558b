"""Readiness checks that must pass again after each destructive test, and when the run ends."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import NotMet
from pytest_pveha.base.passes import Pass
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.answer import Answer, cant_tell, no, together, yes
from pytest_pveha.observe.condition import Condition, ask, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import PARTS, REGISTERED, Ask, Check, CheckResult, with_guards_counting
from pytest_pveha.terms.finding import Finding, define, in_words
from pytest_pveha.terms.levels import Levels

NOT_AS_READY: Final = define(
    "not-as-ready",
    "the cluster is no longer as ready as before the first fault",
    "Run “pveha run INVENTORY -m readiness”, and fix what it reports",
)
"""Only for an answer without findings: each check has its own code."""

_TOLERATED = ("warning", "unsafe")
"""Levels of findings with which destructive tests begin."""

EVERY = 5.0
"""Seconds between two questions to a check that doesn't pass yet."""

WARNS_AFTER = 15.0
"""Seconds after a test for which a check is asked again that only warns."""

FRESH = 60 * SECOND
"""The end of a run skips checks that passed within this time (ns)."""


class RepeatedChecks:
    """The checks that a fault can affect, and that passed before the first one."""

    def __init__(
        self,
        observer: Observer,
        levels: Levels,
        gate: Iterable[CheckResult] = (),
        since: str = "the first fault",
        recorded: Mapping[str, Sequence[Finding]] | None = None,
    ) -> None:
        """Ask the checks for a baseline. What they warn of or refuse tests for now isn't held against a test later.

        Args:
            gate: answers from a moment ago. These checks aren't asked again.
            since: the event that follows, with which later findings say "new since …".
            recorded: each check's findings before the first fault of a crashed run. Then none is asked now.
        """
        self._observer = observer
        self._since = since
        self._levels = levels
        self._checks: list[Check] = []
        self._baseline: set[tuple[str, str, str]] = set()
        """Code, subject and level of the findings from before the first fault."""
        if recorded is None:
            self._ask_for_baseline(gate)
        else:
            self._read_baseline(recorded)
        self._boots = observer.last_boot_ids()
        """Each node's boot id, by which we notice that it has booted during a test."""
        self._failed: dict[Check, list[Finding]] = {}
        """The checks that have new findings since an earlier test, with these findings."""
        self._asked: tuple[int, Nodes] | None = None
        """When the last test's checks were over (mono ns), and which nodes had booted in that test."""

    def _ask_for_baseline(self, gate: Iterable[CheckResult]) -> None:
        """Ask each repeatable check that the gate hasn't just answered, and keep those that are worth repeating."""
        observer = self._observer
        one_look = Pass(observer.site.clock)
        gate_answers = {result.check.ask: result.answer for result in gate}
        for check in _repeatable(observer.site):
            question = check.ask_again or check.ask
            with one_look.open():
                # ``ask_again`` replaces ``ask`` after tests, and ``ask_last`` replaces it at the end of the run
                answer = gate_answers.get(question) or ask(question, observer)
                findings = self._levels.of(_findings_of(check, answer))
            if not _is_worth_repeating(check, findings):
                continue
            if check.ask_last:
                findings += self._levels.of(_findings_of(check, ask(check.ask_last, observer)))
            self._keep(check, findings)

    def _read_baseline(self, recorded: Mapping[str, Sequence[Finding]]) -> None:
        """Keep the checks that a crashed run had asked, and that are worth repeating."""
        for check in _repeatable(self._observer.site):
            if check.name in recorded:
                findings = self._levels.of(with_guards_counting(recorded[check.name]))
                if _is_worth_repeating(check, findings):
                    self._keep(check, findings)

    def _keep(self, check: Check, findings: Iterable[Finding]) -> None:
        """Repeat the check from now on, and don't hold against a test what it has found before the first one."""
        self._checks.append(check)
        for finding in findings:
            # a failure about one guest or node refuses only its own faults, so tests begin with it too
            if finding.level in _TOLERATED or finding.subject:
                self._baseline.add(_identity(finding))

    def leave_out(self, name: str) -> None:
        """Stop asking a check that the run is meant to make false."""
        self._checks = [check for check in self._checks if check.name != name]

    def after_test(self) -> Answer:
        """Ask the checks again, and wait for each until its time is over. Return what they find, and remember that.

        A check that failed after an earlier test counts against this one only if it finds something else. A check of
        nodes asks only those that have booted since the last call.
        """
        site = self._observer.site
        old_boots = self._boots
        self._boots = self._observer.last_boot_ids()
        booted = Nodes(node for node in site.nodes if old_boots[node.name] != self._boots[node.name])
        questions = {check: _question(check, booted) for check in self._checks if booted or not check.ask_nodes}
        findings_by_check = self._ask_until_settled(questions)
        self._asked = site.clock.now().mono, booted

        new_findings = {}
        for check, findings in findings_by_check.items():
            earlier = self._failed.get(check, ())
            new_findings[check] = [finding for finding in findings if finding not in earlier]
            if findings:
                self._failed[check] = findings
            elif check.ask_nodes is None:  # a check of nodes stays failed, since only the booted ones were asked
                self._failed.pop(check, None)
        return _together(new_findings, self._since)

    def at_the_end(self, *, patient: bool) -> tuple[Answer, Answer]:
        """Ask the checks a last time. Return two answers: all that counts against the site, and all that is unreported.

        Args:
            patient: wait for the checks as after a test.
        """
        # without patience no check is repeated; with it, all are but those that have failed before
        answers = self._ask_until_settled(self._last_questions(), hopeless=self._failed if patient else self._checks)
        failures = {}
        unreported = {}
        for check, findings in answers.items():
            failures[check] = [finding for finding in findings if finding.counts]
            unreported[check] = self._unreported(check, findings)
        return _together(failures, self._since), _together(unreported, self._since)

    def _last_questions(self) -> dict[Check, Ask]:
        """Return what to ask each check when the run ends.

        A check that passed in the last minute is left out. If it is a check of nodes, it asks those that it skipped
        then. A check with a question of its own for the end (``ask_last``) is always asked.
        """
        site = self._observer.site
        asked_at, asked_nodes = self._asked or (None, Nodes(()))
        is_fresh = asked_at is not None and site.clock.now().mono - asked_at < FRESH
        other_nodes = site.nodes - asked_nodes
        questions = {}
        for check in self._checks:
            has_just_passed = is_fresh and check not in self._failed
            if check.ask_last:
                questions[check] = check.ask_last
            elif not has_just_passed:
                questions[check] = _question(check, site.nodes)
            elif check.ask_nodes and other_nodes:
                questions[check] = _question(check, other_nodes)
        return questions

    def _unreported(self, check: Check, found: list[Finding]) -> list[Finding]:
        reported = {(finding.code, finding.subject, finding.counts) for finding in self._failed.get(check, ())}
        return [finding for finding in found if (finding.code, finding.subject, finding.counts) not in reported]

    def _ask_until_settled(
        self, questions: Mapping[Check, Ask], hopeless: Collection[Check] = ()
    ) -> dict[Check, list[Finding]]:
        """Ask each check again and again until it passes or its time is over. Return each one's last new findings.

        A check is asked only once if it is ``hopeless``, or fails exactly as it did after an earlier test. Its time is
        ``check.again`` seconds, but we wait only ``WARNS_AFTER`` for mere warnings. A ``Pass`` caches what we read.
        """
        observer, clock = self._observer, self._observer.site.clock
        deadlines = {check: clock.deadline(check.again) for check in questions}
        deadline_for_warnings = clock.deadline(WARNS_AFTER)
        answers: dict[Check, list[Finding]] = {}
        first_look = Pass(clock)

        def has_settled(check: Check, observer: Observer, looking: Pass | None = None) -> Answer:
            """Ask the check and note its findings. Return yes if there is nothing left to wait for."""
            looking = looking or Pass(clock)  # the site is still settling, so each repeat looks anew
            with looking.open():
                findings = self._not_in_baseline(_findings_of(check, ask(questions[check], observer)))
            answers[check] = findings
            has_failure = any(finding.counts for finding in findings)
            if has_failure or (findings and not deadline_for_warnings.expired()):
                return no(in_words(findings))
            return yes("")

        for check, deadline in deadlines.items():
            if has_settled(check, observer, first_look).verdict == "yes":
                continue
            if check in hopeless or answers[check] == self._failed.get(check):
                continue
            with suppress(NotMet):  # ``has_settled`` has stored the last findings in ``answers``
                condition = Condition(check.title, partial(has_settled, check))
                wait_until(condition, deadline.remaining(), observer, every=EVERY)
        return answers

    def _not_in_baseline(self, findings: list[Finding]) -> list[Finding]:
        """Return the findings that weren't there before the first fault, at the site's levels.

        The level "unsafe" becomes "fail": a site that a test has made unsafe came back broken.
        """
        new = []
        for finding in self._levels.of(findings):
            if _identity(finding) in self._baseline:
                continue
            new.append(replace(finding, level="fail", verdict="rejected") if finding.level == "unsafe" else finding)
        return self._levels.of(new)  # the site may have lowered one that has just become "fail"


def _repeatable(site: Site) -> list[Check]:
    """Return the checks of the site's parts that a fault can affect."""
    checks = []
    for part, site_has_it in PARTS.items():
        if site_has_it(site):
            checks += [check for check in REGISTERED[part].values() if check.again]
    return checks


def _is_worth_repeating(check: Check, findings: Iterable[Finding]) -> bool:
    """Return False for a check that fails already, although it refuses no fault."""
    return check.blocks or all(finding.level in _TOLERATED for finding in findings)


def _identity(finding: Finding) -> tuple[str, str, str]:
    return finding.code, finding.subject, finding.level


def _question(check: Check, nodes: Nodes) -> Ask:
    """Return what the check asks after a test. A check of nodes asks only these."""
    ask_nodes = check.ask_nodes
    if ask_nodes is None:
        return check.ask_again or check.ask
    return lambda observer: ask_nodes(observer, nodes)


def _findings_of(check: Check, answer: Answer) -> list[Finding]:
    return [] if answer.verdict == "not_there" else with_guards_counting(answer.found(check.code, check.title))


def _together(answers: Mapping[Check, list[Finding]], since: str) -> Answer:
    """Return one answer with the findings of all these checks, each marked as new ``since`` that event."""
    by_title = {}
    findings = []
    for check, of_check in answers.items():
        if any(finding.verdict == "rejected" for finding in of_check):
            by_title[f"no longer true: {check.title}"] = no(in_words(of_check))
        elif of_check:
            by_title[check.title] = cant_tell(in_words(of_check))
        findings += [finding.noting(f"new since {since}") for finding in of_check]
    return replace(together(by_title, f"{len(answers)} readiness checks pass again"), findings=tuple(findings))
