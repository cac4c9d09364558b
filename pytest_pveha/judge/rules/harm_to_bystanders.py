"""Guests that no fault was aimed at come to no harm.

Such a guest is a *bystander*. ``fault.hung`` names the nodes and guests that a fault may hold up while they run on.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge import guest_history as history
from pytest_pveha.judge import scene
from pytest_pveha.judge.blind_spots import NO_NETWORK, THROUGH_ITS_NODE
from pytest_pveha.judge.claims import UNMEASURED
from pytest_pveha.judge.intervals import Span, touches
from pytest_pveha.judge.measures.slowness import FEW, judge_answer_slowdown
from pytest_pveha.judge.measures.writes import judge_write_slowdown, judge_write_stall, lives_of
from pytest_pveha.judge.outages import always_responded, asked_by, timing_probes
from pytest_pveha.judge.records import SECOND, TestFacts
from pytest_pveha.judge.rules.rule import NoSubject, rule
from pytest_pveha.judge.rules.unsteady_vms import unsteady
from pytest_pveha.logbook.kinds import NEVER
from pytest_pveha.terms.finding import Finding, Premise, define
from pytest_pveha.terms.guest_id import GuestId

BRIEF: Final = 15 * SECOND
"""A guest that is down for less than this in all (ns) may have restarted a service, or have been busy."""

RESTARTED: Final = define(
    "bystander-restarted",
    "{subject} stopped or was restarted on {node}, although no fault was aimed at it",
    "Read the guest's tasks and the journal of {node}: look for lack of memory, and for scripts that restart guests",
)
OUTAGE: Final = define(
    "bystander-outage",
    "{subject} stopped responding, although no fault was aimed at it",
    "Find out what the guest needs from the part that failed: a gateway, DNS, DHCP, a database or a storage",
)
BRIEF_OUTAGE: Final = define(
    "bystander-brief-outage",
    "{subject} didn't respond for a moment, although no fault was aimed at it",
    "If that recurs in this test, find out what the guest needs from the part that failed",
    "warning",
)
UNOBSERVED: Final = define(
    "bystander-unobserved",
    "we can't tell whether {subject} kept responding, because its probe couldn't ask for {seconds:duration}",
    "Repair that on the test machine, and repeat the test",
    "unknown",
)
STALLED: Final = define(
    "bystander-stalled",
    "the writes of {subject} stalled for at least {seconds:duration} (objective: {objective:duration}), although no "
    "fault was aimed at it",
    "Check whether its storage shares a network or a server with the part that failed",
)
RESPONDS_SLOWER: Final = define(
    "bystander-responds-slower",
    "{subject} responded more slowly, although no fault was aimed at it",
    "Check the CPU, memory and network load of its node, and whether it waits for a service on the part that failed",
    disproves=Premise.NOTHING,
)
WRITES_SLOWER: Final = define(
    "bystander-writes-slower",
    "{subject} wrote more slowly, although no fault was aimed at it",
    "Check the load of its storage, and whether that waits for the part that failed",
    disproves=Premise.NOTHING,
)


@rule(
    "we can't tell whether a guest that no fault was aimed at was harmed",
    UNMEASURED,
    since=3,
    level="unknown",
    rank=6,
    echo_of="runs_on_two_nodes",
    watchers=("guest_processes", "vm_counters", "new_addresses"),
)
def harm_to_bystanders(test: TestFacts) -> Iterator[Finding]:
    """No guest outside the faults' reach is restarted, stops responding, slows down or stalls until the test ends.

    A guest without a probe is judged by its process alone. Of a guest that was down only that is reported.
    """
    if not scene.reach_is_known(test):
        raise NoSubject
    hung: set[str] = set()  # the nodes and guests that a fault was meant to hold up
    for fault in test.faults:
        if not fault.trial:
            hung.update(fault.hung)
    for sid, home in scene.bystanders(test).items():
        for finding in _harm_to(test, sid, home, hung):
            if finding is not None:
                # without the list of tasks, somebody's own work on the guest may explain it
                yield _unsure(finding) if test.tasks is None else finding


def _harm_to(test: TestFacts, sid: str, home: str, hung: set[str]) -> Iterator[Finding | None]:
    """Yield the result of each check that applies to the guest. The ``hung`` nodes and guests need not respond."""
    must_respond = sid not in hung and home not in hung
    went_down = _restarted(test, sid)
    if went_down is None and must_respond:
        went_down = unsteady(test, sid) or _outage(test, sid)
    yield went_down
    # a guest that has failed needs no further findings
    if went_down is not None and went_down.counts:
        return
    has_written = bool(lives_of(test, sid))
    if has_written and sid not in hung:  # a node that is cut off from the others still has its disks
        yield _stalled(test, sid)
    if must_respond:
        yield _unobserved(test, sid)
        yield _responds_slower(test, sid)
    if has_written and must_respond:
        yield _writes_slower(test, sid)


def _unsure(found: Finding) -> Finding:
    unsure = found.noting("a task may explain that, but the cluster's tasks weren't read")
    return replace(unsure, verdict="inconclusive").at(found.level)


def _slowdown(test: TestFacts, found: Finding) -> Finding:
    """Return the finding, as a warning if the inventory sets no objective for slowdowns."""
    return found.at("warning") if test.scene.slowdown_is_default else found


def _restarted(test: TestFacts, sid: str) -> Finding | None:
    """Return a finding if the guest's process ended unasked. Each reboot from inside a container explains one end."""
    if not history.ends(test, sid):
        return None
    requests = history.asked_for(test, sid)
    ends = [seen for seen in history.ends(test, sid) if not touches(seen.span, requests)]
    own_reboots = history.reboots(test, sid) if GuestId.of(sid).is_container else 0
    return RESTARTED(sid, node=history.node_of(ends[-1])) if len(ends) > own_reboots else None


def _outage(test: TestFacts, sid: str) -> Finding | None:
    """Return a failure if a probe saw the guest down for long, or a warning if only briefly; else None.

    Each reboot from inside explains one outage.
    """
    if always_responded(test, sid):
        return None
    reboots = history.reboots(test, sid)
    warning = None
    for probe, interruptions in zip(timing_probes(test, sid), history.interruptions(test, sid), strict=True):
        if len(interruptions) <= reboots:
            continue
        last = interruptions[-1]
        saw = f"it didn't respond {last.words}{_meanwhile(test, last.span[0])}"
        if not _was_brief(test, probe, [interruption.span for interruption in interruptions], reboots):
            return OUTAGE(sid, saw)
        warning = warning or BRIEF_OUTAGE(sid, saw)
    return warning


def _unobserved(test: TestFacts, sid: str) -> Finding | None:
    """Return a doubt if a probe failed on the test machine for so long that an outage would have failed the test.

    The loss of the test machine's whole network has its own finding.
    """
    first_fault = scene.begin_of_faults(test) or 0
    for probe, streaks in test.probes(sid).items():
        if asked_by(test, probe) in THROUGH_ITS_NODE:
            continue
        unasked = [streak for streak in streaks if streak.answer == "unknown" and streak.saw != NO_NETWORK]
        length = sum(max(0, streak.last_end - max(streak.first, first_fault)) for streak in unasked)
        if length >= BRIEF:
            return UNOBSERVED(sid, unasked[-1].saw, seconds=length // SECOND)
    return None


def _was_brief(test: TestFacts, probe: str, spans: list[Span], reboots: int) -> bool:
    """Return whether the probe's outages in these spans have ended, and last less than ``BRIEF`` together.

    The longest are left out, one for each of the guest's own ``reboots``.
    """
    is_still_down = test.sampled(probe)[-1].answer == "bad"
    lengths = []
    for silence in history.silences(test, probe):
        if not touches(silence.surely, spans):
            continue
        if is_still_down and silence.end[1] >= NEVER:
            return False
        lengths.append(history.surely_down(test, probe, silence))
    unexplained = sorted(lengths, reverse=True)[reboots:]
    return sum(unexplained) < BRIEF


def _meanwhile(test: TestFacts, moment: int) -> str:
    """Return a remark on the fault that was in force at that moment; empty unless the test has several faults."""
    faults = test.injected_faults()
    if len(faults) < 2:
        return ""
    for fault in reversed(faults):
        if (fault.before or 0) <= moment <= (fault.heal_at or NEVER):
            return f" ({fault.effect_saw})" if fault.effect_saw else ""
    return ""


def _responds_slower(test: TestFacts, sid: str) -> Finding | None:
    """Return a finding if the guest responded more slowly after the heal, or else during the fault.

    Anything that was asked of the guest in that time, such as a move or a backup, explains it.
    """
    objective = test.scene.slowdown
    if objective is None or not any(map(test.lengths, test.probes(sid))):
        return None
    healed = max(fault.healed_at or 0 for fault in test.faults)
    for during in (False, True):
        try:
            slowdown = judge_answer_slowdown(test, sid, {"during": during, "enough": FEW})
        except Inconclusive:
            continue  # it has no TCP probe, or was asked too seldom
        period = (0, healed) if during else (healed, NEVER)
        if slowdown.low > objective and not touches(period, history.asked_for(test, sid)):
            takes = "during the fault it took" if during else "it takes"
            saw = f"{takes} {slowdown} as long ({slowdown.about}; allowed slowdown: {objective:g})"
            return _slowdown(test, RESPONDS_SLOWER(sid, saw, during=during))
    return None


def _stalled(test: TestFacts, sid: str) -> Finding | None:
    """Return a finding if a canary's writes stalled for too long, unless the test claims that itself."""
    objective = test.scene.canary(sid).stall
    if objective is None or sid in scene.claimed(test, "write_stall") or history.held_up_by_others(test, sid):
        return None
    try:
        stall = judge_write_stall(test, sid, {}).low
    except Inconclusive:
        return None  # the audit canaries_write says why
    return STALLED(sid, seconds=int(stall), objective=objective) if stall > objective else None


def _writes_slower(test: TestFacts, sid: str) -> Finding | None:
    """Return a finding if the canary's writes were too slow after the heal, or else during the fault.

    None if other people's tasks may explain it, or if its disks may be on Ceph, which slows down while it recovers.
    """
    objective = test.scene.slowdown
    on_ceph = test.scene.canary(sid).ceph
    if on_ceph is None:
        on_ceph = test.scene.guest(sid).stall is not None  # only a site with Ceph sets that
    if objective is None or on_ceph or history.others_at_work(test):
        return None
    for during, writes_take in ((False, "its writes take"), (True, "during the fault its writes took")):
        try:
            slowdown = judge_write_slowdown(test, sid, {"during": during, "enough": FEW})
        except Inconclusive:
            continue  # it wrote too seldom
        if slowdown.low > objective:
            saw = f"{writes_take} {slowdown} as long ({slowdown.about}; allowed slowdown: {objective:g})"
            return _slowdown(test, WRITES_SLOWER(sid, saw, during=during))
    return None
