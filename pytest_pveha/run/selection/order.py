"""Order a run's tests so that small faults come before large ones; see contributing/planning.md."""

from collections.abc import Callable, Collection, Iterable, Mapping
from typing import NamedTuple

from pytest_pveha.run.selection.suite_test import SuiteTest, event_of
from pytest_pveha.scenario.footprint import Risk, StorageLoss
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.pytest_ids import plain


class _Turn(NamedTuple):
    """When a test runs. The lowest is first."""

    risk: Risk
    storage_loss: StorageLoss
    relies_on_all_it_tries: bool
    """False for a test that can find a defect without doing harm. Such a test runs first."""
    last_accepted: str
    place: int


def in_order(tests: Iterable[SuiteTest], accepted: Mapping[str, str]) -> list[SuiteTest]:
    """Return the tests in the order in which they run. Those that judge the same event follow each other.

    Args:
        accepted: test → when an earlier run accepted it last (UTC).
    """
    given = list(tests)
    last_accepted: dict[str, str] = {}
    first_place: dict[str, int] = {}
    risks: dict[str, Risk] = {}
    for place, test in enumerate(given):
        event = event_of(test)
        when = accepted.get(plain(test.id), "")
        last_accepted[event] = min(when, last_accepted.get(event, when))
        first_place.setdefault(event, place)
        risks[event] = max(test.footprint.risk, risks.get(event, Risk.NOTHING))

    def turn(test: SuiteTest) -> _Turn:
        event = event_of(test)
        footprint = test.footprint
        return _Turn(
            risk=risks[event],
            storage_loss=footprint.storage_loss,
            relies_on_all_it_tries=footprint.tries in footprint.relies_on,
            last_accepted=last_accepted[event],
            place=first_place[event],
        )

    return sorted(given, key=turn)


def nights(
    tests: Iterable[SuiteTest],
    accepted: Mapping[str, str],
    takes: Callable[[SuiteTest], float],
    within: float,
    repeated: Collection[SuiteTest] = (),
) -> list[list[SuiteTest]]:
    """Distribute the tests over nights: first what was never proven, or the longest ago.

    Args:
        accepted: as for ``in_order``.
        takes: returns the seconds that a test takes, with its event.
        within: the seconds of one night. A test that takes longer has a night of its own.
        repeated: tests that come before all others, because their result may cancel those.
    """
    # a repeated test counts as never accepted
    accepted = {**accepted, **{plain(test.id): "" for test in repeated}}

    def turn(event: list[SuiteTest]) -> tuple[bool, str]:
        is_repeated = any(test in repeated for test in event)
        last_accepted = min(accepted.get(plain(test.id), "") for test in event)
        return not is_repeated, last_accepted

    events = grouped(in_order(tests, accepted), event_of)
    all_nights: list[list[SuiteTest]] = []
    seconds_left = 0.0
    for event in sorted(events.values(), key=turn):
        needed = takes(event[0])
        if not all_nights or needed > seconds_left:
            all_nights.append([])
            seconds_left = within
        all_nights[-1] += event
        seconds_left -= needed
    return [in_order(night, accepted) for night in all_nights]
