"""The audits that need what the run remembers from before its first fault, or what the test watched."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from pytest_pveha.observe.answer import Answer, unless, yes
from pytest_pveha.observe.audits import AUDITS, Scene, invariant
from pytest_pveha.observe.state.same_guest import AGENT_OR_PAGE_SILENT
from pytest_pveha.observe.watchers.canary_writes import CANNOT_WRITE
from pytest_pveha.readiness.after_each_test import NOT_AS_READY
from pytest_pveha.scenario.objectives import Objectives
from pytest_pveha.scenario.returned_nodes import SMALLER
from pytest_pveha.scenario.speed import SLOWER, as_fast
from pytest_pveha.scenario.unchanged_after_test import Baseline
from pytest_pveha.scenario.watch import Watch
from pytest_pveha.terms.finding import Finding, define

LEFT_IN_GUEST: Final = define(
    "canary-not-removed",
    "our test writer could not be removed from {subject}",
    "Check that the guest's agent runs; then stop the writer and delete its files in the guest's `canary` folder",
    "unknown",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class FinishedScene(Scene):
    """A test that is over, with what watched it."""

    watch: Watch
    objectives: Objectives
    remembered: Baseline | None
    """None if no test has begun to break anything."""
    meanwhile: Sequence[Finding]
    """What was wrong with guests on the nodes that had taken them over."""

    @property
    def baseline(self) -> Baseline:
        """What held before the run's first fault."""
        assert self.remembered is not None
        return self.remembered


def _has_baseline(test: FinishedScene) -> bool:
    return test.remembered is not None


def _has_canaries(test: FinishedScene) -> bool:
    return any(guest.canary for guest in test.observer.site.guests)


# These two wait for the site to settle, so they come before the audits that look only once.
@invariant("ready", "The cluster is as ready as before the first fault", NOT_AS_READY, rank=-2, only_if=_has_baseline)
def _ready(test: FinishedScene) -> Answer:
    return test.baseline.checks.after_test()


@invariant("canaries_write", "Every canary can write to its disk", CANNOT_WRITE, rank=-1, only_if=_has_canaries)
def _canaries_write(test: FinishedScene) -> Answer:
    return test.watch.ledger.write_again()


@invariant("same_guests", "Each guest is the same as before", AGENT_OR_PAGE_SILENT, rank=201, only_if=_has_baseline)
def _same_guests(test: FinishedScene) -> Answer:
    return test.baseline.guests(test, [*test.meanwhile, *test.watch.failed_requests()])


@invariant("same_nodes", "Each node is the same as before", SMALLER, rank=202, only_if=_has_baseline)
def _same_nodes(test: FinishedScene) -> Answer:
    return test.baseline.nodes.after_test()


@invariant("as_fast", "Each guest is as fast as before", SLOWER, rank=203)
def _as_fast(test: FinishedScene) -> Answer:
    test.watch.catch_up()
    return as_fast(test, test.watch, test.objectives.slowdown)


@invariant("canaries", "Our test writer is gone from every canary", LEFT_IN_GUEST, always=False)
def _canaries(test: FinishedScene) -> Answer:
    left = test.watch.ledger.clear()
    return unless([LEFT_IN_GUEST(sid, why) for sid, why in left.items()], yes("it is gone"))


CANARIES_CLEARED: Final = AUDITS["canaries"]
"""Removes the writer. Every test ends with it, also one that broke nothing or couldn't be healed."""
