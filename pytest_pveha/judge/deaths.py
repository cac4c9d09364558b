"""When a node died, by its silence and by the boot id that it came back with.

Method: docs/explanation/method.md, "Deaths".
"""

from __future__ import annotations

import sys
from itertools import groupby
from typing import NamedTuple

from pytest_pveha.errors import Inconclusive
from pytest_pveha.judge.incident import begin_of
from pytest_pveha.judge.intervals import changes
from pytest_pveha.judge.measured import seconds_up
from pytest_pveha.judge.outages import away_by
from pytest_pveha.judge.records import TestFacts, known
from pytest_pveha.record.kinds import Samples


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
    boots = [seen for seen in test.told(f"boot_id/{node}") if seen.old not in (None, seen.new) and seen.high >= begin]
    if not boots:
        raise Inconclusive(f"{node} was not seen to be reset: no new boot id was read there")
    boot = min(boots, key=lambda seen: seen.high)
    lived = max(begin, boot.low)
    silences = [*_silences(test, node), *(_api_silences(test, f"node:{node}", begin) if by_api else ())]
    silences = [silence for silence in silences if lived <= silence.high <= boot.high]
    if not silences:
        return Death(lived, boot.high)
    longest = max(silences, key=lambda silence: (min(silence.end, boot.high) - silence.high, silence.high))
    if longest.unasked:
        raise Inconclusive(f"{node} was not asked for {seconds_up(longest.unasked):.1f} s around its death")
    return Death(max(longest.low, lived), longest.high)


def death_if_seen(test: TestFacts, node: str, *, by_api: bool = True) -> Death | None:
    """Return ``death_of`` the node; None if no death was seen, which doesn't prove that the node lived."""

    def seen() -> Death | None:
        try:
            return death_of(test, node, by_api=by_api)
        except Inconclusive:
            return None

    return test.once(("death", node, by_api), seen)


def _silences(test: TestFacts, node: str) -> list[_Silence]:
    """Return when the node fell silent at all its addresses, as far as somebody asked there while it still answered."""
    answering = changes(test, f"answering/{node}")
    ends = [*(seen.high for seen in answering[1:]), sys.maxsize]
    return [
        _Silence(seen.low, seen.high, end)
        for seen, end in zip(answering, ends, strict=False)
        if (seen.old, seen.new) == ("yes", "no")
    ]


def _api_silences(test: TestFacts, probe: str, begin: int) -> list[_Silence]:
    silences = []
    before: Samples | None = None
    for answer, group in groupby(known(test.sampled(probe)), key=lambda streak: streak.answer):
        streaks = list(group)
        if answer == "bad":
            first = streaks[0]
            low = begin if before is None else before.last
            # journals that name no patience keep the verdict that they had
            high = away_by(before, first) if test.watch(probe).patience_ms is not None else first.first_end
            unasked = first.first - low
            silences.append(_Silence(low, high, streaks[-1].last_end, unasked if unasked > test.limit(probe) else 0))
        before = streaks[-1]
    return silences
