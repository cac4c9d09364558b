"""Guests that no fault was aimed at come to no harm."""

from __future__ import annotations

import re
from collections.abc import Iterator

from pytest_pveha.errors import Inconclusive
from pytest_pveha.judge import guest_history as history
from pytest_pveha.judge import scene
from pytest_pveha.judge.guest_history import BY_PEOPLE, touches
from pytest_pveha.judge.measures.slowness import FEW, judge_answer_slowdown
from pytest_pveha.judge.measures.writes import judge_write_slowdown, judge_write_stall
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.judge.rules.rule import Breach, NoSubject, rule
from pytest_pveha.record.kinds import NEVER
from pytest_pveha.terms.finding import Finding, define

REBOOTED = define(
    "rebooted-from-inside",
    "{subject} rebooted from inside during {test}, which counts as its owners' doing",
    "Ask its owners, or read its log",
    "unknown",
    verdict="not proven",
)


def _unknown_causes(test: TestFacts) -> Iterator[tuple[str, Finding]]:
    """Yield each reboot from inside a bystander, as something that is not proven. A guest that crashes looks alike."""
    if scene.begin_of_faults(test) is None or not test.scene.nodes:
        return
    for sid in scene.bystanders(test):
        if history.reboots(test, sid):
            yield f"why {sid} rebooted", REBOOTED(sid, test=test.id)


@rule(
    "{subject} was harmed as a bystander",
    "Find out what the guest shares with the node or storage that failed: read its tasks and its node's journal",
    since=3,
    rank=6,
    echo_of="runs_on_two_nodes",
    watchers=("guest_processes", "vm_counters", "new_addresses"),
    unproven=_unknown_causes,
)
def harm_to_bystanders(test: TestFacts) -> Iterator[Breach]:
    """No guest outside the faults' reach is restarted, silent, slower or stalled, until the test ends.

    A guest without a probe is judged by its process alone.
    """
    if not scene.reach_is_known(test):
        raise NoSubject
    hung = {name for fault in test.faults if not fault.trial for name in fault.hung}
    for sid, home in scene.bystanders(test).items():
        why = _restarted(test, sid)
        if hung.isdisjoint({sid, home}):
            why = why or history.unsteady(test, sid) or _silent(test, sid) or _slower(test, sid)
            why = why or _stalled(test, sid) or _crawls(test, sid)
        elif sid not in hung:  # a node that is cut off from the others still has its disks
            why = why or _stalled(test, sid)
        if why and test.tasks is None:
            raise Inconclusive(f"{sid}: {why}, and whether a task did that was not asked")
        if why:
            yield Breach(sid, 1, f"{why}, though no fault was aimed at it")


def _restarted(test: TestFacts, sid: str) -> str:
    wanted = history.asked_for(test, sid)
    ends = [seen for seen in history.ends(test, sid) if not touches((seen.low, seen.high), wanted)]
    own = history.reboots(test, sid) if sid.startswith("ct:") else 0
    return f"its process ended on {history.node_of(ends[-1])}" if len(ends) > own else ""


def _silent(test: TestFacts, sid: str) -> str:
    for away in history.interruptions(test, sid):
        if len(away) > history.reboots(test, sid):
            return f"it did not answer {away[-1].words}{_meanwhile(test, away[-1].span[0])}"
    return ""


def _meanwhile(test: TestFacts, moment: int) -> str:
    """Return which of a test's several faults was in force at that moment, by its effect; empty if none was."""
    faults = [fault for fault in test.faults if fault.before is not None and not fault.trial]
    saw = [fault.effect_saw for fault in faults if (fault.before or 0) <= moment <= (fault.heal_at or NEVER)]
    return f" ({saw[-1]})" if len(faults) > 1 and saw and saw[-1] else ""


def _slower(test: TestFacts, sid: str) -> str:
    objective, wanted = test.scene.slowdown, history.asked_for(test, sid)
    healed = max(fault.healed_at or 0 for fault in test.faults)
    for during, span, takes in ((False, (healed, NEVER), "it takes"), (True, (0, healed), "during the fault it took")):
        try:
            times = judge_answer_slowdown(test, sid, {"during": during, "enough": FEW})
        except Inconclusive:
            continue  # it has no probe, or was asked too seldom
        if objective is not None and times.low > objective and not touches(span, wanted):
            return f"{takes} {times} as long to answer ({times.about}; allowed slowdown: {objective:g})"
    return ""


def _stalled(test: TestFacts, sid: str) -> str:
    objective = test.scene.canary(sid).stall
    if objective is None or sid in scene.claimed(test, "write_stall") or history.tasks(test, sid, BY_PEOPLE):
        return ""
    try:
        stall = judge_write_stall(test, sid, {}).low
    except Inconclusive:
        return ""  # the audit canaries_write says why
    return f"its writes stalled for at least {stall:.0f} s (objective: {objective:g} s)" if stall > objective else ""


def _crawls(test: TestFacts, sid: str) -> str:
    """Return how much slower a canary writes since the fault. People's tasks explain that.

    So does Ceph's recovery, unless the canary's disks are known to lie elsewhere.
    """
    objective = test.scene.slowdown
    has_ceph = test.scene.guest(sid).stall is not None
    on_ceph = has_ceph if (known := test.scene.canary(sid).ceph) is None else known
    if objective is None or on_ceph or any(re.fullmatch(BY_PEOPLE, task.type) for task in test.tasks or ()):
        return ""
    for during, take in ((False, "its writes take"), (True, "during the fault its writes took")):
        try:
            times = judge_write_slowdown(test, sid, {"during": during, "enough": FEW})
        except Inconclusive:
            continue  # it is no canary, or wrote too seldom
        if times.low > objective:
            return f"{take} {times} as long ({times.about}; allowed slowdown: {objective:g})"
    return ""
