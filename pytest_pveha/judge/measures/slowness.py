"""Whether guests answer more slowly after the fault than before, by how long their good answers took.

Method: docs/explanation/method.md, "Answers". A missing answer is an outage, and is judged as one.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from math import ceil, floor, sqrt
from typing import Any, Final, Protocol

from pytest_pveha.errors import Inconclusive
from pytest_pveha.judge.measured import Measured, number
from pytest_pveha.judge.records import SECOND, TestFacts
from pytest_pveha.judge.registry import UNWATCHED, Definition, HasSid, Measure
from pytest_pveha.record.kinds import Took
from pytest_pveha.record.latency import span
from pytest_pveha.terms.finding import Premise

ENOUGH: Final = 30
"""How many answers before the fault, and after it, are enough to compare them."""

FEW: Final = 5
"""How many answers on each side are enough to see that a guest is slower, though not that it isn't."""

QUICK: Final = 10_000_000
"""A shorter time (ns) counts as this one: nobody notices it, and networks and controllers vary by as much."""

NEAR: Final = SECOND
"""By how much (ns) a stretch of answers may exceed its end, since another process ends it."""

DEVIATIONS: Final = 3
"""How many standard deviations the bounds of a median are away from it."""


class HasProbes(HasSid, Protocol):
    """A guest that may have probes."""

    @property
    def probes(self) -> Sequence[object]: ...


def judge_answer_slowdown(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many times as long the median answer took after the last heal as before the first fault; worst probe.

    With the parameter ``during``, the answers from the first fault to the last heal take the place of the later ones.
    The parameter ``enough`` takes the place of ``ENOUGH``.

    Raises:
        Inconclusive: fewer than ``ENOUGH`` answers of a probe on either side.
    """
    fault = test.fault()
    if fault is None or fault.before is None:
        raise Inconclusive("the test broke nothing, so there is no before and after")
    begin = fault.before
    healed = max((item.healed_at or begin for item in test.faults), default=begin)
    end = test.claimed_at
    probes = [
        probe
        for probe in test.probes(subject)
        if (test.watch(probe).subject, test.watch(probe).what) == (subject, "tcp")
    ]
    if not probes:
        raise Inconclusive(f"no probe of {subject} that tells how long its responses take was asked")
    ratios = []
    for probe in probes:
        mine = test.lengths(probe)
        before = [item for item in mine if item.until <= begin + NEAR]
        after = [item for item in mine if item.since >= healed and (end is None or item.until <= end + NEAR)]
        if params.get("during"):
            after = [item for item in mine if item.until > begin + NEAR and item.since < healed]
        was, is_ = (
            _middle(stretches, f"{probe} {when}", params.get("enough", ENOUGH))
            for stretches, when in ((before, "before the fault"), (after, "after the heal"))
        )
        ratios.append(answer_ratio(was, is_))
    worst = max(ratios, key=lambda item: (item.value or 0, item.low))
    # within its bounds another probe may be worse
    return replace(worst, low=max(item.low for item in ratios), high=max(item.high or 0 for item in ratios))


@Definition(
    judge_answer_slowdown,
    "times",
    above="{subject} takes {value} as long to respond as before the fault (objective: {objective})",
    remedy="Check the CPU, memory and network load of the guest's node",
    disproves=Premise.NOTHING,
)
def answer_slowdown(guests: Iterable[HasProbes]) -> Measure:
    """Each guest's response time after the recovery, divided by that before. Times below 10 ms count as 10 ms."""
    chosen = tuple(guest for guest in guests if guest.probes)
    if chosen:
        return Measure(guests=chosen)
    return Measure(params={UNWATCHED: "none of the guests it is about has a tcp probe"})


def _middle(stretches: Iterable[Took], whose: str, enough: int) -> tuple[int, int, int]:
    spread: Counter[int] = Counter()
    for stretch in stretches:
        spread.update(dict(stretch.took))
    if spread.total() < enough:
        raise Inconclusive(f"{spread.total()} responses of {whose}, {enough} are needed")
    return median_of(spread)


def median_of(spread: Counter[int]) -> tuple[int, int, int]:
    """Return the median length of the answers (ns): least, most likely, greatest. ``spread`` counts them by step.

    Within three standard deviations the true median is between the answers with the ranks (n ∓ 3√n)/2, whatever the
    distribution is.
    """
    count = spread.total()
    off = DEVIATIONS * sqrt(count) / 2
    low, middle, high = (
        _at(spread, rank) for rank in (floor(count / 2 - off), ceil(count / 2), min(count, ceil(count / 2 + off) + 1))
    )
    return span(low)[0], sum(span(middle)) // 2, span(high)[1]


def _at(spread: Counter[int], rank: int) -> int:
    """Return the step of the answer with that rank, which counts from 1."""
    left = max(1, rank)
    for steps in sorted(spread):
        left -= spread[steps]
        if left <= 0:
            return steps
    return max(spread)


def answer_ratio(before: tuple[int, int, int], after: tuple[int, int, int]) -> Measured:
    """Return how many times as long answers take, from two results of ``median_of``."""
    medians = f"half of the responses within {_ms(before[1])} before, {_ms(after[1])} after"
    was, is_ = ([max(QUICK, length) for length in lengths] for lengths in (before, after))
    return Measured(is_[1] / was[1], is_[0] / was[2], is_[2] / was[0], "times", about=medians)


def _ms(nanoseconds: int) -> str:
    return f"{number(nanoseconds / 1_000_000)} ms"
