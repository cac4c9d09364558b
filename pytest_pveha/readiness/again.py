"""Readiness checks that must pass again after each destructive test, and when the run ends."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

from pytest_pveha.clock import SECOND
from pytest_pveha.errors import NotMet
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.observe.answer import Answer, cant_tell, no, together, yes
from pytest_pveha.observe.condition import Condition, ask, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.passes import Pass
from pytest_pveha.readiness.check import PARTS, REGISTERED, Ask, Check, CheckResult
from pytest_pveha.terms.finding import Finding, define, in_words
from pytest_pveha.terms.levels import Levels

NOT_AS_READY: Final = define(
    "not-as-ready",
    "the site is no longer as ready as before the first fault",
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
        """Ask the checks. What they warn of or refuse tests for now isn't held against a test later.

        Args:
            gate: answers from a moment ago. These checks aren't asked again.
            since: what happens next, for the findings.
            recorded: each check's findings before the first fault of a crashed run. Then none is asked now.
        """
        self._observer = observer
        self._since = since
        self._levels = levels
        self._checks: list[Check] = []
        self._known: set[tuple[str, str, str]] = set()
        """Code, subject and level of those findings."""
        site = observer.site
        checks = [check for part, there in PARTS.items() if there(site) for check in REGISTERED[part].values()]
        looking, answers = Pass(site.clock), {result.check.ask: result.answer for result in gate}
        for check in (check for check in checks if check.again):
            question = check.ask_again or check.ask
            if recorded is None:
                with looking.open():
                    found = levels.of(_found(check, answers.get(question) or ask(question, observer)))
            elif check.name in recorded:
                found = levels.of(recorded[check.name])
            else:
                continue
            if check.blocks or all(one.level in _TOLERATED for one in found):
                self._checks.append(check)
                if check.ask_last and recorded is None:
                    found += levels.of(_found(check, ask(check.ask_last, observer)))
                # a failure about one guest or node refuses only its own faults, so tests begin with it too
                tolerated = (one for one in found if one.level in _TOLERATED or one.subject)
                self._known |= {(one.code, one.subject, one.level) for one in tolerated}
        self._boots = self._boot_ids()
        self._failed: dict[Check, list[Finding]] = {}
        self._asked: tuple[int, Nodes] | None = None
        """When the last test's checks were over (mono ns), and which nodes had booted in that test."""

    def leave_out(self, name: str) -> None:
        """Stop asking a check that the run is meant to make false."""
        self._checks = [check for check in self._checks if check.name != name]

    def after_test(self) -> Answer:
        """Say whether the checks pass again. Each gets its time for that, counted from now.

        A check that failed after an earlier test counts against this one only if it finds something else.
        """
        site, before, self._boots = self._observer.site, self._boots, self._boot_ids()
        booted = Nodes(node for node in site.nodes if before[node.name] != self._boots[node.name])
        answers = self._ask(
            {check: _question(check, booted) for check in self._checks if booted or not check.ask_nodes}
        )
        self._asked = site.clock.now().mono, booted
        news = {
            check: [one for one in found if one not in self._failed.get(check, ())] for check, found in answers.items()
        }
        for check, found in answers.items():
            if found:
                self._failed[check] = found
            elif check.ask_nodes is None:  # a check of nodes may have failed on another node
                self._failed.pop(check, None)
        return _together(news, self._since)

    def at_the_end(self, *, patient: bool) -> tuple[Answer, Answer]:
        """Say whether all checks pass on all nodes, warnings aside; and what they find that no test has reported.

        What has passed in the last minute isn't asked again.

        Args:
            patient: wait for the checks as after a test.
        """
        site = self._observer.site
        when, booted = self._asked or (None, Nodes(()))
        fresh = when is not None and site.clock.now().mono - when < FRESH
        questions = {}
        for check in self._checks:
            passed = fresh and check not in self._failed
            nodes = site.nodes - booted if passed else site.nodes
            if not passed or check.ask_last or (check.ask_nodes and nodes):
                questions[check] = check.ask_last or _question(check, nodes)
        answers = self._ask(questions, hopeless=self._failed if patient else self._checks)
        failures = {check: [one for one in found if one.counts] for check, found in answers.items()}
        news = {check: self._unreported(check, found) for check, found in answers.items()}
        return _together(failures, self._since), _together(news, self._since)

    def _unreported(self, check: Check, found: list[Finding]) -> list[Finding]:
        reported = {(one.code, one.subject, one.counts) for one in self._failed.get(check, ())}
        return [one for one in found if (one.code, one.subject, one.counts) not in reported]

    def _ask(self, questions: Mapping[Check, Ask], hopeless: Collection[Check] = ()) -> dict[Check, list[Finding]]:
        """Ask each check, and wait for it until its time is over; not if it is hopeless, or fails as it did before."""
        observer = self._observer
        deadlines = {check: observer.site.clock.deadline(check.again) for check in questions}
        for_warnings = observer.site.clock.deadline(WARNS_AFTER)
        answers: dict[Check, list[Finding]] = {}
        first_look = Pass(observer.site.clock)

        def settled(check: Check, observer: Observer, looking: Pass | None = None) -> Answer:
            looking = looking or Pass(observer.site.clock)  # the site is still settling, so each repeat looks anew
            with looking.open():
                found = answers[check] = self._new(_found(check, ask(questions[check], observer)))
            waits = any(one.counts for one in found) or (found and not for_warnings.expired())
            return no(in_words(found)) if waits else yes("")

        for check, deadline in deadlines.items():
            first = settled(check, observer, first_look)
            if first.verdict != "yes" and answers[check] != self._failed.get(check) and check not in hopeless:
                with suppress(NotMet):
                    condition = Condition(check.title, partial(settled, check))
                    wait_until(condition, deadline.remaining(), observer, every=EVERY)
        return answers

    def _new(self, found: list[Finding]) -> list[Finding]:
        """Return what the checks didn't find before the first fault, at the site's levels.

        A site that a test has made unsafe came back broken.
        """
        new = [one for one in self._levels.of(found) if (one.code, one.subject, one.level) not in self._known]
        return self._levels.of(
            replace(one, level="fail", verdict="rejected") if one.level == "unsafe" else one for one in new
        )

    def _boot_ids(self) -> dict[str, str | None]:
        """Return the nodes' boot ids as they were seen last. Every snapshot reads them."""
        return {name: self._observer.last(f"boot_id/{name}") for name in self._observer.site.nodes.names}


def _question(check: Check, nodes: Nodes) -> Ask:
    of_nodes = check.ask_nodes
    return (check.ask_again or check.ask) if of_nodes is None else lambda observer: of_nodes(observer, nodes)


def _found(check: Check, answer: Answer) -> list[Finding]:
    return [] if answer.verdict == "not_there" else list(answer.found(check.code, check.title))


def _together(answers: Mapping[Check, list[Finding]], since: str) -> Answer:
    titled = {}
    for check, found in answers.items():
        if any(one.verdict == "rejected" for one in found):
            titled[f"no longer true: {check.title}"] = no(in_words(found))
        elif found:
            titled[check.title] = cant_tell(in_words(found))
    findings = tuple(one.noting(f"new since {since}") for found in answers.values() for one in found)
    return replace(together(titled, f"{len(answers)} readiness checks pass again"), findings=findings)
