"""What a session tells its user about the tests before the first one: mistakes, and why tests are left out."""

import os
import re
from collections.abc import Collection, Iterator, Sequence, Set
from pathlib import Path
from typing import Final

from pytest_pveha.run.selection.own_files import files_with_tests, is_for_us
from pytest_pveha.run.selection.result import Heading, Selection
from pytest_pveha.run.selection.selection_inputs import Request
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.terms.lists import listed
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


def files_left_out(files: Sequence[Path], here: Path) -> Iterator[str]:
    """Yield why pytest doesn't collect these files. They may belong to another project, so each reason has one line."""
    nearby = set(files_with_tests(here))
    foreign = {file for file in files if file in nearby and not is_for_us(file, here)}
    if names := [os.path.relpath(file, here) for file in files if file in foreign]:
        yield (
            f"the tests in {listed(names)} are left out, because they don't clearly use an import, a mark or a fixture "
            "of ours. If a file is meant for this cluster, add the line `import pytest_pveha` to it"
        )
    if names := [os.path.relpath(file, here) for file in files if file not in foreign]:
        yield (
            f"the tests in {listed(names)} are left out, because they are outside pytest's `testpaths`. If a file is "
            "meant for this cluster, add it there, or start in its folder if you have no pytest configuration"
        )


def why_no_test_is_left(selection: Selection, request: Request, nodes: Collection[str], *, is_brief: bool) -> list[str]:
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
    if named := [node for node in nodes if node.lower() in _words(request.keyword)]:
        lines.append(
            f"-k can't select a node, because most tests get theirs only when they run. Write `--node {named[0]}` "
            f"for `pveha run`, or `--pveha-node {named[0]}` for pytest."
        )
    return lines


def _may_be_meant(test_id: str, keyword: str) -> bool:
    """Return whether ``-k`` may have selected the test, if it applied to the site."""
    words = _words(keyword)
    return not words or "not" in words or any(word in test_id.lower() for word in words)


def _words(keyword: str) -> set[str]:
    return set(re.findall(r"[^\s()]+", keyword.lower())) - {"and", "or"}
