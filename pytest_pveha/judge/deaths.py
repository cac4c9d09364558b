"""When a node died, by its silence and by the boot id that it came back with.

Method: contributing/judging.md, "Deaths".
"""

import sys
from itertools import groupby, zip_longest
from typing import NamedTuple

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.intervals import changes
from pytest_pveha.judge.measured import seconds_up
from pytest_pveha.judge.outages import away_by
from pytest_pveha.judge.records import TestFacts, known
from pytest_pveha.judge.tested_fault import begin_of
from pytest_pveha.logbook.kinds import Samples


class Death(NamedTuple):
    """A node lived until ``low`` at least and was dead by ``high`` (mono ns)."""

    low: int
    high: int


class _Silence(NamedTuple):
    """A node answered until ``low`` at least, was silent by ``high``, and stayed silent until ``end`` (mono ns)."""

    low: int
    high: int
    end: int
    unasked: int = 0
    """Nanoseconds between the last answered question and the first unanswered one, if that is too long to tell."""


def death_of(test: TestFacts, node: str, *, by_api: bool = True) -> Death:
    """Return when the node died for the first time since the fault.

    Only a new boot id proves a death. The node died when its longest silence between the last sight of the old boot id
    and the first sight of the new one began: a lost packet is a shorter silence, before the death or while the node
    boots. If no silence was seen, the two boot ids alone bound the death.

    Args:
        by_api: whether silences of the node's API count as well as those at all its addresses. Pass False where the
            fault may silence the API of a node that lives on.

    Raises:
        Inconclusive: no new boot id was seen, or nobody asked the node around its death.
    """
    begin = begin_of(test)
    boots = [seen for seen in test.told(f"boot_id/{node}") if seen.is_change and seen.high >= begin]
    if not boots:
        raise Inconclusive(f"{node} was not seen to be reset: no new boot id was read there")
    boot = min(boots, key=lambda seen: seen.high)
    lived_until = max(begin, boot.low)
    booted_by = boot.high

    silences = _silences(test, node)
    if by_api:
        silences += _api_silences(test, f"node:{node}", begin)
    silences = [silence for silence in silences if lived_until <= silence.high <= booted_by]
    if not silences:
        return Death(lived_until, booted_by)
    # a silence counts only until the boot, and of equally long ones the last wins
    longest = max(silences, key=lambda silence: (min(silence.end, booted_by) - silence.high, silence.high))
    if longest.unasked:
        raise Inconclusive(f"{node} was not asked for {seconds_up(longest.unasked):.1f} s around its death")
    return Death(max(longest.low, lived_until), longest.high)


def death_if_seen(test: TestFacts, node: str, *, by_api: bool = True) -> Death | None:
    """Return ``death_of`` the node; None if no death was seen, which doesn't prove that the node lived."""

    def seen() -> Death | None:
        try:
            return death_of(test, node, by_api=by_api)
        except Inconclusive:
            return None

    return test.once(("death", node, by_api), seen)  # cached


def _silences(test: TestFacts, node: str) -> list[_Silence]:
    """Return each time in which the node, after it had answered, fell silent at all its addresses."""
    silences = []
    answering = changes(test, f"answering/{node}")
    for seen, following in zip_longest(answering, answering[1:]):
        if (seen.old, seen.new) == ("yes", "no"):
            end = sys.maxsize if following is None else following.high
            silences.append(_Silence(seen.low, seen.high, end))
    return silences


def _api_silences(test: TestFacts, probe: str, begin: int) -> list[_Silence]:
    """Return each time in which the probe of a node's API got only bad answers.

    A silence has the last good question (``low``), the moment by which the node was silent (``high``), and its end.
    """
    silences = []
    previous_streak: Samples | None = None
    for answer, group in groupby(known(test.sampled(probe)), key=lambda streak: streak.answer):
        streaks = list(group)
        first = streaks[0]
        last = streaks[-1]
        if answer == "bad":
            low = begin if previous_streak is None else previous_streak.last
            # by when the node was surely silent
            high = away_by(previous_streak, first)
            # a gap above the probe's limit leaves the moment of the death unknown
            gap = first.first - low
            silences.append(_Silence(low, high, last.last_end, unasked=gap if gap > test.limit(probe) else 0))
        previous_streak = last
    return silences
