"""Readiness checks that must pass again after each destructive test, and when the run ends."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from contextlib import suppress
from functools import partial

from pytest_pveha.clock import SECOND
from pytest_pveha.errors import CantTell, NotMet, NotThere
from pytest_pveha.handles.guest import Nodes
from pytest_pveha.observe.answer import Answer, together
from pytest_pveha.observe.condition import Condition, ask, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import PARTS, REGISTERED, Ask, Check

_GOOD = ("yes", "not_there")

EVERY = 5.0
"""Seconds between two questions to a check that doesn't pass yet."""

FRESH = 60 * SECOND
"""The end of a run skips checks that passed within this time (ns)."""


class RepeatedChecks:
    """The checks that a fault can affect, and that passed before the first one."""

    def __init__(self, observer: Observer) -> None:
        """Ask the checks, except those that block: the gate has just run them."""
        self._observer = observer
        site = observer.site
        checks = [check for part, there in PARTS.items() if there(site) for check in REGISTERED[part].values()]
        self._checks = [
            check
            for check in checks
            if check.again and (check.blocks or ask(check.ask_again or check.ask, observer).verdict in _GOOD)
        ]
        self._boots = self._boot_ids()
        self._failed: dict[Check, Answer] = {}
        self._asked: tuple[int, Nodes] | None = None
        """When the last test's checks were over (mono ns), and which nodes had booted in that test."""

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
        news = {check: answer for check, answer in answers.items() if answer != self._failed.get(check)}
        for check, answer in answers.items():
            if answer.verdict not in _GOOD:
                self._failed[check] = answer
            elif check.ask_nodes is None:  # a check of nodes may have failed on another node
                self._failed.pop(check, None)
        return _together(news)

    def at_the_end(self, *, patient: bool) -> tuple[Answer, Answer]:
        """Say whether all checks pass on all nodes; and whether those do that no test has failed for.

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
        news = {check: answer for check, answer in answers.items() if check not in self._failed}
        return _together(answers), _together(news)

    def _ask(self, questions: Mapping[Check, Ask], hopeless: Collection[Check] = ()) -> dict[Check, Answer]:
        """Ask each check, and wait for it until its time is over; not if it is hopeless, or fails as it did before."""
        observer = self._observer
        deadlines = {check: observer.site.clock.deadline(check.again) for check in questions}
        answers: dict[Check, Answer] = {}

        def ask_one(check: Check, observer: Observer) -> Answer:
            answers[check] = ask(questions[check], observer)
            return answers[check]

        for check, deadline in deadlines.items():
            first = ask_one(check, observer)
            if first.verdict not in _GOOD and first != self._failed.get(check) and check not in hopeless:
                with suppress(NotMet, CantTell, NotThere):
                    condition = Condition(check.title, partial(ask_one, check))
                    wait_until(condition, deadline.remaining(), observer, every=EVERY)
        return answers

    def _boot_ids(self) -> dict[str, str | None]:
        """Return the nodes' boot ids as they were seen last. Every snapshot reads them."""
        return {name: self._observer.last(f"boot_id/{name}") for name in self._observer.site.nodes.names}


def _question(check: Check, nodes: Nodes) -> Ask:
    of_nodes = check.ask_nodes
    return (check.ask_again or check.ask) if of_nodes is None else lambda observer: of_nodes(observer, nodes)


def _together(answers: Mapping[Check, Answer]) -> Answer:
    titled = {
        f"no longer true: {check.title}" if answer.verdict == "no" else check.title: answer
        for check, answer in answers.items()
    }
    return together(titled, f"{len(answers)} readiness checks pass again")
