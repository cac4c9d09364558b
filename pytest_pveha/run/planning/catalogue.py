"""The tests of the suites and the readiness checks, whatever the site."""

import inspect
import runpy
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from pytest_pveha.readiness.check import PARTS, Check
from pytest_pveha.readiness.checks import checks_about
from pytest_pveha.run.selection.suite_files import SUITES
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.footprint import Risk, footprint_of
from pytest_pveha.scenario.played_events import EVENTS
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.pytest_ids import file_of
from pytest_pveha.terms.signatures import signature


@dataclass(frozen=True, slots=True)
class CatalogueTest:
    """A test of the suites, without its targets."""

    id: str
    """``suites/FILE::NAME``"""
    promise: str
    declared: Declared | None
    """What it breaks; None if it only looks."""
    event: str = ""
    """The fault that it shares with other tests."""
    params: Mapping[str, object] = field(default_factory=dict)
    """The names of its fixtures."""
    scenario: str = ""

    @property
    def file(self) -> str:
        """Its path from the project's folder."""
        return file_of(self.id)

    @property
    def takes(self) -> str:
        """How long it takes for one target, in words."""
        if self.declared is None:
            return "seconds"
        shared = f", for a {self.event.replace('_', ' ')} that several tests share" if self.event else ""
        return length(self.declared.expected) + shared

    @property
    def risk(self) -> Risk:
        """What it takes away, at the least: a test on the CRM master risks more."""
        return footprint_of(self.declared, self.params).risk


def tests() -> list[CatalogueTest]:
    """Return the tests, those that risk least first."""
    return sorted(_tests(), key=lambda test: test.risk)


def checks() -> list[Check]:
    """Return the readiness checks that need nothing but the site."""
    return [check for part in PARTS for check in checks_about(part)]


def _tests() -> Iterator[CatalogueTest]:
    # load all files first, because a test may use the event of a later file
    modules = {file: runpy.run_path(str(file)) for file in sorted(SUITES.glob("*/test_*.py"))}
    for file, module in modules.items():
        for name, function in module.items():
            if name.startswith("test_") and inspect.isfunction(function):
                yield _listed(f"suites/{file.relative_to(SUITES).as_posix()}::{name}", function, module)


def _listed(test: str, function: Callable[..., Any], module: Mapping[str, Any]) -> CatalogueTest:
    """Describe a test function by its marks and fixtures. If it judges an event, the event says what it breaks."""
    fixtures = dict.fromkeys(signature(function).parameters, "")  # name → target, which isn't chosen yet
    of_file = module.get("pytestmark", [])
    marks = [*getattr(function, "pytestmark", []), *(of_file if isinstance(of_file, list) else [of_file])]
    declared = next((Declared.of(mark.kwargs) for mark in marks if mark.name == "destructive"), None)
    event = next((EVENTS[name] for name in fixtures if name in EVENTS), None)
    scenario = next((mark.args[0] for mark in marks if mark.name == "scenario"), "")
    promise = (inspect.getdoc(function) or "").partition("\n")[0]
    if event is None:
        return CatalogueTest(test, promise, declared, params=fixtures, scenario=scenario)
    return CatalogueTest(test, promise, event.declared, event.name, dict.fromkeys(event.fixtures, ""), scenario)
