"""Whether a node, a mon or the API was itself asked during a fault: what nobody asked about can't be told."""

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.measured import seconds_up
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.judge.tested_fault import begin_of, effect_of
from pytest_pveha.logbook.kinds import Samples
from pytest_pveha.terms.poll_intervals import BLIND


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
    begin = begin_of(test)
    if not names:
        raise Inconclusive("the claim names no nodes")
    for name in names:
        _require_answers(test, name, begin, fault.heal_at)
    return begin


def _require_answers(test: TestFacts, name: str, begin: int, heal: int | None) -> None:
    """Raise Inconclusive if the node or API never answered, or had a gap above ``BLIND`` between fault and heal.

    ``begin`` is the fault's time. Without a ``heal``, one good answer is enough. A gap may lie between two streaks of
    good answers, or within one (``worst_gap``).
    """
    good_streaks = [streak for streak in inside(test, name) if streak.answer == "good"]
    if not good_streaks:
        raise Inconclusive(f"{name} was not asked")
    if heal is None:
        return
    good_streaks.sort(key=lambda streak: streak.first)
    # the first gap counts from the fault, or from the end of answers that stopped before it
    answered_until = begin
    if good_streaks[0].first <= begin:
        answered_until = min(begin, good_streaks[0].last_end)
    for streak in good_streaks:
        gap = max(min(streak.first, heal) - answered_until, streak.worst_gap)
        is_during_fault = streak.last_end > begin and answered_until < heal
        if gap > BLIND and is_during_fault:
            raise Inconclusive(f"{name} was not asked for {seconds_up(gap):.1f} s while the fault was in force")
        answered_until = max(answered_until, streak.last_end)
    last_gap = heal - answered_until
    if last_gap > BLIND:
        raise Inconclusive(f"{name} was not asked for {seconds_up(last_gap):.1f} s before the fault was healed")
