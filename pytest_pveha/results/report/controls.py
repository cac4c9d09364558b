"""Which requirements of laws and standards a run's results support; ``controls.toml`` has the requirements."""

import tomllib
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.results.report.badges import badge, for_a_test
from pytest_pveha.results.report.results import word_of_test


@dataclass(frozen=True, slots=True)
class Control:
    """A requirement, and what supports it."""

    id: str
    asks: str
    not_covered: str
    questions: tuple[str, ...] = ()
    """Ids in ``judge.statements``."""
    tests: tuple[str, ...] = ()
    """Paths below ``suites/``: a whole file, or one test in it."""
    recorded: str = ""


@dataclass(frozen=True, slots=True)
class Framework:
    """A law or standard."""

    name: str
    sources: tuple[str, ...]
    basis: str
    """What was compared with the sources."""
    controls: tuple[Control, ...]


@cache
def frameworks() -> dict[str, Framework]:
    """Return the frameworks by name, as ``controls.toml`` has them."""
    tables = tomllib.loads(Path(__file__).with_name("controls.toml").read_text(encoding="utf-8"))
    return {
        key: Framework(
            table["name"],
            tuple(table["sources"]),
            table["basis"],
            tuple(Control(**{name: _frozen(value) for name, value in row.items()}) for row in table["requirements"]),
        )
        for key, table in tables.items()
    }


def _frozen(value: Any) -> Any:
    return tuple(value) if isinstance(value, list) else value


def supported(verdict: Verdict, chosen: str | None) -> list[dict[str, Any]]:
    """Return the chosen framework for the page, with its requirements and the results that support them.

    Args:
        chosen: its name; without one nothing is returned.
    """
    return [
        {
            "name": framework.name,
            "sources": [source.removeprefix("https://") for source in framework.sources],  # the page links to nothing
            "basis": framework.basis,
            "controls": [_control(control, verdict) for control in framework.controls],
        }
        for key, framework in frameworks().items()
        if key == chosen
    ]


class _Support(NamedTuple):
    """A statement or a test that supports a control."""

    text: str
    word: str
    tests: Sequence[JudgedTest] = ()


def _control(control: Control, verdict: Verdict) -> dict[str, Any]:
    """Return the template's variables for one requirement, with the results that support it."""
    supports = list(_supports(control, verdict))
    counts = Counter(support.word for support in supports)
    return {
        "id": control.id,
        "asks": control.asks,
        "not_covered": control.not_covered,
        "recorded": control.recorded,
        "counts": [{"badge": badge(word), "times": times} for word, times in counts.items()],
        "results": [{"text": text, "badge": badge(word), "tests": _tests(tests)} for text, word, tests in supports],
    }


def _supports(control: Control, verdict: Verdict) -> Iterator[_Support]:
    """Yield the run's result for each statement and test that the control names."""
    for path in control.tests:
        for title, word in _counted(test for test in verdict.tests if f"/suites/{path}" in f"/{test.id}"):
            yield _Support(title, word)


def _counted(tests: Iterable[JudgedTest]) -> Counter[tuple[str, str]]:
    """Count the tests by title and result. Those that differ only in their node or guest are one."""
    return Counter((test.heading, word_of_test(test)) for test in tests)


def _tests(tests: Iterable[JudgedTest]) -> list[dict[str, Any]]:
    counts = _counted(tests).items()
    return [{"title": title, "badge": for_a_test(word), "times": times} for (title, word), times in counts]
