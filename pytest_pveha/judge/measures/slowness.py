"""Whether guests answer more slowly after the fault than before, by how long their good answers took.

Method: contributing/judging.md, "Answers". A missing answer is an outage, and is judged as one.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from math import ceil, floor, sqrt
from typing import Any, Final, NamedTuple, Protocol

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.measured import Measured, number
from pytest_pveha.judge.records import SECOND, TestFacts
from pytest_pveha.judge.registry import UNWATCHED, Definition, HasSid, Measure
from pytest_pveha.logbook.kinds import NEVER, Took
from pytest_pveha.logbook.latency import span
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


class Median(NamedTuple):
    """The median time of a probe's answers (ns), between its bounds."""

    low: int
    value: int
    high: int


def judge_answer_slowdown(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many times as long the guest's worst TCP probe takes after the last heal as before the fault.

    It compares medians. With the parameter ``during``, it compares the time of the faults instead of that after them.
    The parameter ``enough`` takes the place of ``ENOUGH``.

    Raises:
        Inconclusive: fewer than ``ENOUGH`` answers of a probe on either side.
    """
    fault = test.fault()
    if fault is None or fault.before is None:
        raise Inconclusive("the test broke nothing, so there is no before and after")
    ratios = []
    for probe in test.probes(subject):
        watch = test.watch(probe)
        if watch.subject == subject and watch.what == "tcp":
            ratios.append(_slowdown_of(test, probe, fault.before, params))
    if not ratios:
        raise Inconclusive(f"no probe of {subject} that tells how long its responses take was asked")
    worst = max(ratios, key=lambda ratio: (ratio.value or 0, ratio.low))
    # within its bounds another probe may be worse
    return replace(worst, low=max(ratio.low for ratio in ratios), high=max(ratio.high or 0 for ratio in ratios))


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


def _slowdown_of(test: TestFacts, probe: str, begin: int, params: Mapping[str, Any]) -> Measured:
    """Return how many times as long one probe's median answer took later as before the fault at ``begin``."""
    healed = max((fault.healed_at or begin for fault in test.faults), default=begin)
    claimed = NEVER if test.claimed_at is None else test.claimed_at
    stretches = test.lengths(probe)  # each has the response times of one stretch of time
    # another process ends the stretches, so one may reach ``NEAR`` beyond the fault or the claim
    before = [stretch for stretch in stretches if stretch.until <= begin + NEAR]
    if params.get("during"):
        later = [stretch for stretch in stretches if stretch.until > begin + NEAR and stretch.since < healed]
    else:
        later = [stretch for stretch in stretches if stretch.since >= healed and stretch.until <= claimed + NEAR]
    enough = params.get("enough", ENOUGH)
    median_before = _median(before, f"{probe} before the fault", enough)
    when = "during the fault" if params.get("during") else "after the heal"
    return answer_ratio(median_before, _median(later, f"{probe} {when}", enough))


def _median(stretches: Iterable[Took], whose: str, enough: int) -> Median:
    """Return the median of these stretches of answers. Raises Inconclusive if they have fewer than ``enough``."""
    spread: Counter[int] = Counter()
    for stretch in stretches:
        spread.update(dict(stretch.took))
    if spread.total() < enough:
        raise Inconclusive(f"{spread.total()} responses of {whose}, {enough} are needed")
    return median_of(spread)


def median_of(spread: Counter[int]) -> Median:
    """Return the median length of the answers. ``spread`` counts them by the steps of ``logbook.latency``.

    Within three standard deviations the true median is between the answers with the ranks (n ∓ 3√n)/2, whatever the
    distribution is.
    A step is a bucket of response times. ``_at`` returns the step of a rank, and ``span`` that step's bounds (ns).
    """
    count = spread.total()
    margin = DEVIATIONS * sqrt(count) / 2
    low, _ = span(_at(spread, floor(count / 2 - margin)))
    middle = sum(span(_at(spread, ceil(count / 2)))) // 2
    _, high = span(_at(spread, min(count, ceil(count / 2 + margin) + 1)))
    return Median(low, middle, high)


def _at(spread: Counter[int], rank: int) -> int:
    """Return the bucket of response times that has the answer with that rank. ``spread`` counts answers by bucket."""
    left = max(1, rank)
    for steps in sorted(spread):
        left -= spread[steps]
        if left <= 0:
            return steps
    return max(spread)


def answer_ratio(before: tuple[int, int, int], after: tuple[int, int, int]) -> Measured:
    """Return how many times as long answers take, from two results of ``median_of``.

    A time below ``QUICK`` (10 ms) counts as that, because nobody notices a difference there.
    """
    old = Median(*before)
    new = Median(*after)
    medians = f"half of the responses within {_ms(old.value)} before, {_ms(new.value)} after"

    def ratio(new_time: int, old_time: int) -> float:
        return max(QUICK, new_time) / max(QUICK, old_time)

    low = ratio(new.low, old.high)
    high = ratio(new.high, old.low)
    return Measured(ratio(new.value, old.value), low, high, "times", about=medians)


def _ms(nanoseconds: int) -> str:
    return f"{number(nanoseconds / 1_000_000)} ms"
