"""The result of choosing tests: those that run, in their order, and why each other one doesn't."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any, Literal, NamedTuple

from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.terms.finding import Finding

Heading = Literal["not applicable", "waived", "unprovable", "covered", "not granted", "not selected", "not collected"]
"""Under which heading a plan lists a test that is left out."""

Reasons = Mapping[SuiteTest, Finding]
"""Tests to leave out, each with why."""


class LeftOut(NamedTuple):
    heading: Heading
    row: dict[str, Any]
    """The test's id and the reason, as plans and journals list them."""


@dataclass(frozen=True, slots=True)
class Selection:
    """Each step of choosing takes such a value, and returns a new one."""

    tests: tuple[SuiteTest, ...] = ()
    left_out: tuple[LeftOut, ...] = ()
    deselected: tuple[SuiteTest, ...] = ()
    """The tests that options such as ``-k`` have deselected."""
    notes: tuple[str, ...] = ()
    """Sentences for the user about a choice that may surprise."""

    def with_tests(self, tests: Iterable[SuiteTest]) -> Selection:
        return replace(self, tests=tuple(tests))

    def without(self, heading: Heading, reasons: Reasons) -> Selection:
        """Return the selection in which these tests are left out."""
        left_out = [LeftOut(heading, test.row(reason)) for test, reason in reasons.items()]
        kept = tuple(test for test in self.tests if test not in reasons)
        return replace(self, tests=kept, left_out=(*self.left_out, *left_out))

    def with_note(self, note: str) -> Selection:
        return replace(self, notes=(*self.notes, note))

    def rows(self, heading: Heading) -> list[dict[str, Any]]:
        """Return the plan's rows under that heading."""
        return [left_out.row for left_out in self.left_out if left_out.heading == heading]
