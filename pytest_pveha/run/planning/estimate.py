"""Estimate how long the destructive tests of a run take."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal

from pytest_pveha.observe.offer_comparison import STEADY
from pytest_pveha.run.plan import PlanScene, usual_time
from pytest_pveha.run.planning.pace import MARKED_RESTORE, VM_RESTART, Pace
from pytest_pveha.run.planning.planned_tests import has_work, injecting_tests
from pytest_pveha.run.selection.suite_test import Pin, SuiteTest, event_of
from pytest_pveha.scenario.copy_groups.holds import latest_start
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.estimates import as_range
from pytest_pveha.terms.pytest_ids import plain
from pytest_pveha.terms.run_plan import RunPlan

FURTHER_COPY = MARKED_RESTORE + 30.0
"""The mark's seconds for each further copy of a group: its transfer, its checks and its removal, but no boot."""


@dataclass(frozen=True, slots=True)
class Estimate:
    """How long the destructive tests of a run will take, in the site's time."""

    seconds: float = 0.0
    tests: int = 0
    learned: int = 0
    """The number of tests whose time is known from an earlier run on this site."""
    silent: int = 0
    """The number of tests without an estimate."""
    usual: int = 0
    """The number of tests whose marks name only faults: the time that such faults usually take counts."""
    added: float = 0.0
    """How many of the seconds are for this site's boots and transfers."""
    each: Mapping[str, float] = field(default_factory=dict)
    """Test, or the event that several tests judge → its seconds. The first also has those for test guests."""

    def longest_step(self, tests: Iterable[SuiteTest]) -> float:
        """Return the seconds of the longest of these tests. Copies that boot together count as one test."""
        steps = [sum(self.each.get(event_of(member), 0.0) for member in test.group or [test]) for test in tests]
        return max(steps, default=0.0)

    def __str__(self) -> str:
        """Return the estimated time as a range, with where it comes from and what it leaves out."""
        if not self.tests:
            return ""
        text = as_range(self.seconds)
        if self.learned == self.tests:
            text += ", from earlier runs on this cluster"
        elif self.learned:
            text += ", partly from earlier runs on this cluster"
        if self.seconds > 0 and self.added >= self.seconds / 10:  # less isn't worth a remark
            text += f"; slow boots and transfers take about {length(self.added)} of that"
        if self.silent:
            text += "; tests that declare no time come on top"
        return text


def seconds_of(test: SuiteTest, known: Mapping[str, float], pace: Pace, among: Sequence[str] = ()) -> float:
    """Return how long the test takes, or the event that it judges; 0 if that is unknown.

    A time from an earlier run wins. Otherwise the marker's time counts, plus this site's slower boots and transfers
    (``pace``). Emptying the test's node comes on top of either.

    Args:
        known: test or event → seconds, from earlier runs.
        among: the nodes that the test may hit; by default the slowest node.
    """
    if test.declared is None:
        return 0.0
    nominal = test.declared.expected or usual_time(test.declared)
    if test.group and test is not test.group[0]:
        nominal = FURTHER_COPY
    node_pace = pace.emptied() if test.pin.emptied else pace
    predicted = nominal + node_pace.added(test.footprint, nominal, among)
    return known.get(plain(event_of(test)), predicted) + seconds_of_moves(test.pin, pace)


def seconds_of_moves(pin: Pin, pace: Pace) -> float:
    """Return the seconds in which production leaves the pin's node, and later returns."""
    return pace.evacuation(pin.moves, pin.stops, pin.routes) + VM_RESTART * pin.restarts


def estimate(
    tests: Iterable[SuiteTest],
    known: Mapping[str, float],
    pace: Pace,
    scene: PlanScene,
    document: RunPlan | None = None,
) -> Estimate:
    """Estimate the tests' time from earlier runs on this site, or else from their marks and the site's pace.

    Args:
        known: test → seconds, from earlier runs.
        scene: where the guests are now. Tests that will find nothing to do there take no time.
        document: their plan, which names their nodes. Without it, each test hits the slowest node.
    """
    destructive = [test for test in tests if has_work(test, scene)]
    targets = document.targets_by_test if document else {}
    seconds_by_event = {}
    seconds_at_usual_pace = []
    for test in injecting_tests(destructive, scene):
        nodes = targets.get(test.id, ()) if test.role else ()
        watch = 0.0 if plain(event_of(test)) in known else _watch_for_requests(test, scene)
        seconds_by_event[event_of(test)] = seconds_of(test, known, pace, nodes) + watch
        seconds_at_usual_pace.append(seconds_of(test, known, Pace()) + watch)
    total_at_usual_pace = sum(seconds_at_usual_pace)
    if destructive:  # the first test also creates the test guests
        seconds_by_event[event_of(destructive[0])] += pace.setup
        total_at_usual_pace += pace.setup

    total = sum(seconds_by_event.values())
    sources = Counter(_source_of_time(test, known) for test in destructive)
    return Estimate(
        total,
        tests=len(destructive),
        learned=sources["history"],
        silent=sources["none"],
        usual=sources["faults"],
        added=total - total_at_usual_pace,
        each=seconds_by_event,
    )


def _watch_for_requests(test: SuiteTest, scene: PlanScene) -> float:
    """Return for a group's first test how long its copies run on, because a failover may start one guest late."""
    if len(test.group) < 2 or test is not test.group[0]:
        return 0.0
    outlooks = filter(None, (scene.outlooks.get(member.footprint.guest) for member in test.group))
    return max([STEADY, *map(latest_start, outlooks)]) - STEADY


def _source_of_time(test: SuiteTest, known: Mapping[str, float]) -> Literal["history", "mark", "faults", "none"]:
    """Return where the estimate of a destructive test comes from."""
    assert test.declared is not None
    if plain(event_of(test)) in known:
        return "history"
    if test.declared.expected:
        return "mark"
    return "faults" if usual_time(test.declared) else "none"
