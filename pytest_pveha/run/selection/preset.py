"""What a preset decides, and the preset ``quick``: the six classic tests, once each."""

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import KW_ONLY, dataclass
from enum import Enum, auto
from typing import Final

from pytest_pveha.judge.classic import CLASSICS
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.scenario.footprint import Risk
from pytest_pveha.terms import purposes

RESTORE_ALL = "--pveha-restore-all"


class Restores(Enum):
    """Which guests a restore test gets."""

    ONE_GUEST = auto()
    EACH_TIER = auto()
    """One VM and one container of each tier, or as many guests as a budget allows."""
    EVERY_GUEST = auto()
    """All whose boot no restart times, as far as a budget allows."""


@dataclass(frozen=True, slots=True)
class Preset:
    """A choice of tests with a name, and what it means for the run. The defaults are those of a run without one."""

    name: str
    outside: Callable[[Sequence[SuiteTest]], Sequence[SuiteTest]]
    """Returns the destructive tests that it leaves out."""
    _: KW_ONLY
    scope: str | None = None
    """Its scope, unless the command line names one."""
    needs_readiness_test: Callable[[SuiteTest], bool] | None = None
    """Says which readiness tests run too, although ``-m destructive`` doesn't select them."""
    restores: Restores = Restores.EACH_TIER
    restores_last: bool = False
    loses_every_node: bool = False
    """Whether each node gets the event ``power_loss``, even if another test cuts its power, and the CRM master last."""
    follows_record: bool = False
    """Whether the run is to complete the record: it makes the trials that the record needs, and reuses its results."""
    ends_with_record: bool = False
    """Whether the run answers for the whole record, and writes it. It doesn't if the command line narrows its tests."""


def outside(tests: Sequence[SuiteTest], *, restore_all: bool = False) -> list[SuiteTest]:
    """Return the destructive tests that the preset leaves out. Tests that judge the same event cost no time, and stay.

    Args:
        tests: the selected ones that apply to the site, each with its targets in the order of the scope.
    """
    taken = _inside(tests, restore_all=restore_all)
    events = {test.event for test in taken if test.event}
    return [test for test in tests if test.declared is not None and test not in taken and test.event not in events]


NONE: Final = Preset("", lambda tests: ())
QUICK: Final = Preset(purposes.QUICK, outside, restores=Restores.ONE_GUEST)


def _inside(tests: Sequence[SuiteTest], *, restore_all: bool) -> set[SuiteTest]:
    """Return the tests that the preset takes: each with its first target, or with ``restore_all`` every restore.

    For each of the six classic tests, it takes the first part that applies, and its ``companions``. A
    ``place`` is a test's file and function, without its target.
    """
    first_target: dict[str, SuiteTest] = {}
    for test in tests:
        first_target.setdefault(test.place, test)
    classics: set[SuiteTest] = set()
    extras: set[SuiteTest] = set()
    marked = {test.scenario for test in tests}
    for classic in CLASSICS:
        applicable = [part for part in classic.parts if part in marked]
        classics.update(test for test in first_target.values() if test.scenario in applicable[:1])
        companions = [test for test in first_target.values() if test.scenario in classic.companions]
        extras.update(test for test in companions if not test.event)  # the others stay with their event
    for test in tests:
        if restore_all and test.footprint.risk is Risk.RESTORE and first_target[test.place] in classics:
            extras.add(test)
        if "standby_tier" in test.params or "standby_drill" in test.params:  # a standby has no classic test
            extras.add(test)
    return classics | extras


def covers(asked: Sequence[SuiteTest], every: Sequence[SuiteTest]) -> bool:
    """Return whether the preset has each of the asked destructive tests, in that role and at least as often.

    Their nodes and guests don't matter, because those take turns from run to run.

    Args:
        every: the tests that apply to the site, whatever the command line selects, in the order of ``outside``.
    """

    def counted(tests: Sequence[SuiteTest]) -> Counter[tuple[str, str]]:
        return Counter((test.place, test.role) for test in tests if test.declared is not None)

    # on the right is what the preset takes
    return counted(asked) <= counted(every) - counted(outside(every))
