"""Whether a node, a mon or the API was itself asked during a fault: what nobody asked about can't be told."""

from __future__ import annotations

from pytest_pveha.errors import Inconclusive
from pytest_pveha.judge.incident import begin_of, effect_of
from pytest_pveha.judge.measured import seconds_up
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.record.kinds import Samples
from pytest_pveha.terms.watching import BLIND


def inside(test: TestFacts, node: str) -> list[Samples]:
    """Return the answers that the node itself gave over SSH, or failed to give."""
    return [streak for streaks in test.probes(f"node:{node}:inside").values() for streak in streaks]


def answered_since(test: TestFacts, node: str, moment: int) -> bool:
    """Return whether the node itself answered at that moment (mono ns) or later."""
    return any(streak.answer == "good" and streak.last_end >= moment for streak in inside(test, node))


def watched_since(test: TestFacts, *names: str) -> int:
    """Return when the fault was injected (mono ns), if each of these answered often enough from then until the heal.

    Raises:
        Inconclusive: one of them gave no answer for longer than ``BLIND``.
    """
    fault, _, _ = effect_of(test)
    begin, end = begin_of(test), fault.heal_at
    if not names:
        raise Inconclusive("the claim names no nodes")
    for name in names:
        good = sorted((streak for streak in inside(test, name) if streak.answer == "good"), key=lambda run: run.first)
        if not good:
            raise Inconclusive(f"{name} was not asked")
        seen = min(begin, good[0].last_end) if good[0].first <= begin else begin
        for streak in good:
            unheard = (streak.first if end is None else min(streak.first, end)) - seen
            gap = max(unheard, streak.worst_gap) if streak.last_end > begin else 0
            if gap > BLIND and seen < (end or seen):
                raise Inconclusive(f"{name} was not asked for {seconds_up(gap):.1f} s while the fault was in force")
            seen = max(seen, streak.last_end)
        if end is not None and end - seen > BLIND:
            raise Inconclusive(f"{name} was not asked for {seconds_up(end - seen):.1f} s before the fault was healed")
    return begin
