"""What a session tells its user about the tests before the first one: mistakes, and why tests are left out."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence, Set
from typing import Final

from pytest_pveha.run.selection.given import Request
from pytest_pveha.run.selection.result import Heading, Selection
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.terms.pytest_ids import without_target

_MOST_LISTED = 5
"""If no test is left, a terminal names at most so many that can't run."""

_CANNOT_RUN: Final[tuple[Heading, ...]] = ("not applicable", "waived", "not granted")


def all_mistakes(tests: Sequence[SuiteTest]) -> Iterator[str]:
    """Yield all mistakes in the tests' marks and code, so that the author can correct them at once."""
    seen = set()
    for test in tests:
        name = without_target(test.id)
        if name in seen:
            continue
        seen.add(name)
        if test.wrong_mark:
            yield test.wrong_mark
        for typo in (*test.typos, *test.mistakes.likely):
            yield f"{name}: {typo}"


def mistakes_of_own_tests(tests: Sequence[SuiteTest]) -> list[str]:
    """Return a sentence for each mistake in the code of the site's own test functions."""
    lines = []
    for test in tests:
        name = without_target(test.id)
        lines += [f"your test {name} will be refused: {typo}" for typo in test.typos]
        lines += [f"your test {name} may go wrong: {doubt}" for doubt in test.mistakes.likely]
    return list(dict.fromkeys(lines))


def own_tests_left_out(own_tests: Set[str], selection: Selection) -> Iterator[str]:
    """Yield a sentence for each of these test functions that won't run, although no option has deselected it.

    Plan and run name those that lack a consent elsewhere, with the remedy.
    """
    missing = set(own_tests) - {without_target(test.id) for test in selection.tests}
    missing -= {without_target(row["id"]) for row in selection.rows("not granted")}
    for _, row in selection.left_out:
        name = without_target(row["id"])
        if name in missing:
            missing.remove(name)
            yield f"your test {name} is left out: {row['reason']}"


def why_no_test_is_left(selection: Selection, request: Request, *, is_brief: bool) -> list[str]:
    """Return the lines that stand in for a report: a run that ends with pytest's exit code 5 has none."""
    lines = []
    for heading in _CANNOT_RUN:
        meant = [row for row in selection.rows(heading) if _may_be_meant(row["id"], request.keyword)]
        lines += [f"{heading}: {row['id']}: {row['reason']}" for row in meant]
    if is_brief and len(lines) > _MOST_LISTED:
        lines = [f"Add -v to see why {len(lines)} tests can't run on this cluster."]
    if request.continued is not None and not request.continued:
        lines = ["The earlier run has no test to repeat."]
    counts: dict[str, int] = {heading: len(selection.rows(heading)) for heading in _CANNOT_RUN}
    counts["left out"] = len(selection.deselected)
    if reasons := ", ".join(f"{count} {word}" for word, count in counts.items() if count):
        lines.append(f"no test is left to run ({reasons}): nothing was broken, and nothing is proven")
    return lines


def _may_be_meant(test_id: str, keyword: str) -> bool:
    """Return whether ``-k`` may have selected the test, if it applied to the site."""
    words = set(re.findall(r"[^\s()]+", keyword.lower())) - {"and", "or"}
    return not words or "not" in words or any(word in test_id.lower() for word in words)
