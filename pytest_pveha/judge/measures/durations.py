"""How long guests took to recover, and how long they were away, from samples and the bounds of the fault's effect.

Method: docs/explanation/method.md.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import Any, Final

from pytest_pveha.errors import Inconclusive
from pytest_pveha.judge.blind_spots import THROUGH_ITS_NODE
from pytest_pveha.judge.guest_history import causes, ways_home
from pytest_pveha.judge.incident import begin_of, effect_of
from pytest_pveha.judge.intervals import touches
from pytest_pveha.judge.measured import Measured, at_least, outage_between, seconds_down, seconds_up
from pytest_pveha.judge.outages import (
    LASTING,
    OBSERVES,
    Outage,
    asked_by,
    covered_time,
    downtime_probes,
    hidden,
    is_secondary,
    kept_asking,
    longest_gap,
    outages,
    readdressed,
    timing_probes,
)
from pytest_pveha.judge.records import SECOND, TestFacts, known
from pytest_pveha.judge.registry import Definition, HasSid, Measure
from pytest_pveha.record.kinds import SWITCHED_POWER, Samples
from pytest_pveha.terms.changes import OTHERS
from pytest_pveha.terms.finding import Premise
from pytest_pveha.terms.placement import Placement, seen_name
from pytest_pveha.terms.tasks import ASK_TO_MOVE, ChangeKind

STOPS: Final = 90 * SECOND
"""Time (ns) in which HA stops a guest on request: two rounds, and a minute for its shutdown."""


@dataclass(frozen=True, slots=True)
class RecoveryBounds:
    """The first lasting good answer came between these moments (mono ns); ``high`` is None if there was none."""

    low: int
    high: int | None


def judge_recovery_time(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the seconds from the fault taking effect to the first lasting good answer of all timing probes.

    Raises:
        Inconclusive: not watched before the fault, no outage seen, or a gap of two periods at an end of it.
    """
    del params
    _, low, high = effect_of(test)
    recovered = recovery(test, subject)
    if recovered.high is None:
        return at_least(max(0, recovered.low - high))
    return outage_between(max(0, recovered.low - high), max(0, recovered.high - _earliest_effect(test, subject, low)))


def _earliest_effect(test: TestFacts, subject: str, low: int) -> int:
    """Return the effect's lower bound (mono ns); an earlier one if the subject or its node was surely down by then.

    Older journals have that bound from the BMC, which may say "on" for a while after its machine has stopped.
    """
    begin = begin_of(test)
    probes = dict(_probes(test, subject))
    fault, _, _ = effect_of(test)
    if fault.means in SWITCHED_POWER:
        for node in fault.of:
            if samples := test.sampled(f"node:{node}"):
                probes[f"node:{node}"] = list(samples)
    starts = []
    for name, runs in probes.items():
        for outage in outages(runs, test.limit(name)):
            if outage.start_high < low <= outage.end_low:
                starts.append(max(begin, outage.start_low or begin))
    return min([low, *starts])


@Definition(
    judge_recovery_time,
    "s",
    above="{subject} responded again only after {value} (objective: {objective})",
    remedy="Look up the longest phase in the test's details: fencing, the guest's start, or its boot",
    disproves=Premise.NOTHING,
)
def recovery_time(guests: Iterable[HasSid]) -> Measure:
    """From the fault taking effect to each guest's first lasting good answer, in seconds."""
    return Measure(guests=tuple(guests))


def recovery(test: TestFacts, subject: str) -> RecoveryBounds:
    """Return when all probes that time the subject gave lasting good answers again."""
    fault, low, high = effect_of(test)
    begin = begin_of(test)
    probes = _probes(test, subject)
    shown = max(high, fault.effect_high or high, _fenced(test, subject, begin))
    recoveries = [_probe_recovery(test, name, runs, (begin, low, shown)) for name, runs in probes.items()]
    ends = [recovered.high for recovered in recoveries]
    return RecoveryBounds(
        low=max(recovered.low for recovered in recoveries),
        high=None if any(end is None for end in ends) else max(end for end in ends if end is not None),
    )


def _fenced(test: TestFacts, subject: str, begin: int) -> int:
    """Return when the HA manager first waited for the guest's node to be fenced (mono ns); 0 if nobody saw that.

    A node that is cut off may run its guests for another minute. A guest that misses a question meanwhile, and answers
    the next one, has not recovered.
    """
    waits = [
        seen.high
        for seen in test.told(f"service/{subject}")
        if seen.high >= begin and seen.old is not None and Placement.of(seen.new).state in ("fence", "recovery")
    ]
    return min(waits, default=0)


def _probes(test: TestFacts, subject: str) -> dict[str, list[Samples]]:
    probes = timing_probes(test, subject)
    if not probes:
        raise Inconclusive(f"{subject} was not watched")
    for name, runs in probes.items():
        if not known(runs):
            raise Inconclusive(f"probe {name} gave no usable response")
    return probes


def _probe_recovery(
    test: TestFacts, probe: str, runs: Sequence[Samples], effect: tuple[int, int, int]
) -> RecoveryBounds:
    begin, low, high = effect
    answers, limit = known(runs), test.limit(probe)
    _good_before(probe, answers, begin, limit)
    first_bad = next((at for at, run in enumerate(answers) if run.answer == "bad" and run.last >= begin), None)
    if first_bad is None:
        return _between_two_questions(test, probe, answers)
    bad, stretch = _lasting_stretch(answers, first_bad, high)
    if not stretch:
        return RecoveryBounds(bad.last, None)
    if not kept_asking(runs, bad, stretch[0], limit):
        gap = stretch[0].first - bad.last_end
        raise Inconclusive(f"probe {probe} was not asked for {seconds_up(gap):.1f} s just when it recovered")
    start = _surely_good(probe, stretch, limit)
    if start.first_end < low:
        raise Inconclusive(f"probe {probe} saw no outage after the fault took effect, only before")
    lost = stretch[-1] is not answers[-1] or _unseen(test, answers[-1], limit)
    if lost and stretch[-1].last - start.first < LASTING:  # it was away again, or out of sight, before it had lasted
        return RecoveryBounds(bad.last, None)
    return RecoveryBounds(bad.last, start.first_end)


def _between_two_questions(test: TestFacts, probe: str, answers: Sequence[Samples]) -> RecoveryBounds:
    """Return when a killed guest recovered, if HA restarted it before its probe noticed the outage.

    Only a probe through the guest's node certainly asks that guest. Another machine may answer at an address.
    """
    subject = answers[0].subject
    fault, effect_low, _ = effect_of(test)
    was_killed = fault.proves == "guest-killed" and subject in fault.of  # a live migration starts a process too
    starts = [seen for seen in test.told(seen_name("process_start", subject)) if seen.high >= effect_low]
    if not was_killed or not starts or asked_by(test, probe) not in THROUGH_ITS_NODE:
        raise Inconclusive(f"probe {probe} saw no outage after the fault: it does not watch what was broken")
    started = max(starts, key=lambda seen: seen.high)
    since = [run for run in answers if run.last >= started.high]
    if not since:
        raise Inconclusive(f"probe {probe} was not asked after the guest's restart")
    good = _surely_good(probe, since, test.limit(probe))
    # The probe asked again at most one gap after the start, and the guest responded at most one gap later.
    answered = min(good.last_end, started.high + 2 * good.worst_gap)
    return RecoveryBounds(min(seen.low for seen in starts), max(good.first_end, answered))


def _good_before(probe: str, answers: Sequence[Samples], begin: int, limit: int) -> None:
    """Return if the probe gave good answers until the fault, else raise Inconclusive.

    A question that was still open at the fault isn't a bad answer before it: the fault may have cut it short.
    After the fault nobody can ask an agent for some seconds: the API waits for the node until the cluster misses it.
    """
    asked = [run for run in answers if run.first < begin]
    cut_short = [run for run in asked if run.answer == "bad" and run.first_end >= begin]
    before = [run for run in asked if run not in cut_short]
    if not before:
        raise Inconclusive(f"probe {probe} was not asked before the fault")
    last = before[-1]
    if last.answer != "good":
        raise Inconclusive(f"probe {probe} did not respond before the fault already ({last.saw})")
    if (silent := min([begin, *(run.first for run in cut_short)]) - last.last_end) > limit:
        raise Inconclusive(f"probe {probe} was not asked in the last {seconds_up(silent):.1f} s before the fault")


def _lasting_stretch(answers: Sequence[Samples], first_bad: int, effect_high: int) -> tuple[Samples, list[Samples]]:
    """Return the last bad streak before the lasting recovery, and the good streaks of that; none if it never came.

    Good answers that began before the fault surely took effect, and didn't last to the end, don't count: they may be
    from before the fault.
    """
    bad = answers[first_bad]
    stretch: list[Samples] = []
    for run in answers[first_bad + 1 :]:
        if run.answer == "good":
            stretch.append(run)
            continue
        if stretch and stretch[0].first > effect_high and stretch[-1].last - stretch[0].first >= LASTING:
            return bad, stretch
        bad, stretch = run, []
    return bad, stretch


def _surely_good(probe: str, stretch: Sequence[Samples], limit: int) -> Samples:
    """Return the first good streak that no gap follows for ten seconds, or until the answers end."""
    start = stretch[0]
    for left, right in pairwise(stretch):
        if left.last - start.first < LASTING and right.first - left.last_end > limit:
            start = right
    for run in stretch:
        if start.first <= run.first < start.first + LASTING and run.worst_gap > limit:
            raise Inconclusive(
                f"probe {probe} was not asked for {seconds_up(run.worst_gap):.1f} s at a time after it recovered"
            )
    return start


def judge_downtime(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return for how many seconds any timing probe had no good answer, from the fault to the last claim.

    Beside a ping, an agent adds only its outages of five seconds or more.
    While a fault holds up the guest's disks, its application may wait for them, so its port times it if it has one.
    Later outages don't count: the run moves guests back after the heal, and a container is away meanwhile.
    If HA's failback does that before the claim, the longer of the two counts: the failover, or the way home.
    During an update every outage counts, because all of it is people's work.

    Raises:
        Inconclusive: not watched, or a gap of two periods at an end of an outage; or the guest was away, and has also
            rebooted from inside meanwhile.
    """
    del params
    if test.update or test.moves or not (home := ways_home(test, subject)):
        return _downtime(test, subject, lambda outage: True)

    def homewards(outage: Outage) -> bool:
        return outage.start_low is not None and touches((outage.start_low, outage.start_high), home)

    parts = _downtime(test, subject, homewards), _downtime(test, subject, lambda outage: not homewards(outage))
    low, highs = max(part.low for part in parts), [part.high for part in parts if part.high is not None]
    worse = max(parts, key=lambda part: (part.censored, part.high is None, part.low))
    return replace(worse, low=low, high=max(highs) if len(highs) == len(parts) else None)


def _downtime(test: TestFacts, subject: str, counts: Callable[[Outage], bool]) -> Measured:
    fault = test.fault()
    begin = None if fault is None else test.tried_since() or fault.before
    low = high = 0
    spans: list[tuple[int, int]] = []
    worst_gap = 0
    blind = ""
    claimed = test.claimed_until
    until = None if begin is None or claimed is None or claimed < begin else claimed
    if until is not None:
        until = max(until, *(fault.healed_at or until for fault in test.faults))
    probes = _probes(test, subject)
    ports = {name: runs for name, runs in probes.items() if OBSERVES.get(asked_by(test, name)) == "port"}
    if ports and any(subject in fault.hung for fault in test.faults):
        probes = {name: runs for name, runs in probes.items() if OBSERVES.get(asked_by(test, name)) != "application"}
    counted = downtime_probes(test, probes)
    for name, runs in probes.items():
        limit = test.limit(name)
        answers = known(runs)
        if begin is not None and answers[0].first >= begin:
            raise Inconclusive(f"probe {name} was not asked before the fault")
        away = [outage for outage in counted.get(name, ()) if begin is None or outage.end_low >= begin]
        away = [outage for outage in away if until is None or outage.start_low is None or outage.start_low < until]
        if test.update and answers[0].answer == "bad":
            raise Inconclusive(f"probe {name} did not respond before the update already ({answers[0].saw})")
        away = [outage for outage in away if test.update or test.moves or not _by_people(test, subject, outage)]
        away = list(filter(counts, away))
        if asked_by(test, name) not in THROUGH_ITS_NODE:
            away = [outage for outage in away if not readdressed(test, subject, (outage.start_high, outage.end_low))]
        elif is_secondary(test, name, probes) and not away:
            continue
        if away and test.told(f"reboots/{subject}") and not test.update:
            raise Inconclusive("the guest rebooted from inside meanwhile, so nobody knows which outage was its own")
        if any(outage.end_high is None for outage in away):
            return at_least(sum(outage.low for outage in away))
        if silent := _unseen(test, answers[-1], limit):
            blind = f"probe {name} was not asked for the last {seconds_up(silent):.1f} s before the claim"
        low = max(low, sum(_covered(name, outage).low for outage in away))
        spans += [
            (outage.start_low, outage.end_high) for outage in away if outage.start_low is not None and outage.end_high
        ]
        unseen = [span for span in hidden(runs, limit) if begin is None or span[1] >= begin]
        spans += [span for span in unseen if until is None or span[0] < until]
        worst_gap = max(worst_gap, longest_gap(runs))
    if blind:
        return Measured(None, seconds_down(low), None, "s", about=blind)
    high = covered_time(spans)
    if not spans:  # an outage shorter than the gap between two answers would not have been seen
        return Measured(0, 0, seconds_up(worst_gap), "s")
    return outage_between(low, high)


def _by_people(test: TestFacts, sid: str, outage: Outage) -> bool:
    """Return whether the outage lies within people's task for the guest, or began when they shut it down.

    Not if it may have begun with a fault, or before the task. A container that people move must return within its RTO.
    A backup job for a whole node explains nothing: it may run for hours.
    """
    if outage.start_low is None:
        return False
    if any(fault.before is not None and abs(fault.before - outage.start_high) < LASTING for fault in test.faults):
        return False
    stops = [seen for seen in test.told(f"service/{sid}") if Placement.of(seen.new).state == "request_stop"]
    stays = test.tasks is not None and outage.end_high is None
    if stays and any(seen.low <= outage.start_high <= seen.high + STOPS for seen in stops):
        return True  # the audit `configuration` asks who changed its HA state
    rto = test.scene.guest(sid).rto or 0
    in_time = outage.end_high is not None and outage.end_high - outage.start_low <= rto * SECOND
    for cause, task in causes(test, sid, ChangeKind.INTERRUPTED):
        if cause.by not in OTHERS or not task.id or outage.start_high < task.begin:
            continue
        if cause.asked_ha:
            explained = outage.start_low <= task.end + STOPS and (in_time or task.type != ASK_TO_MOVE)
        elif cause.by == "guest":
            explained = outage.start_low <= task.end
        else:
            explained = outage.end_high is not None and outage.end_low <= task.end
        if explained:
            return True
    return False


@Definition(
    judge_downtime,
    "s",
    above="{subject} was down for {value} (objective: {objective})",
    below="{subject} was down for only {value}, so the fault didn't reach it, or something undid it (expected: "
    "{objective})",
    without_proxmox=True,
    remedy="Find the outage in the test's timeline, and read the guest's tasks and its node's journal for that time",
    disproves=Premise.NOTHING,
)
def downtime(guests: Iterable[HasSid]) -> Measure:
    """How long each guest was away in all since the fault, in seconds."""
    chosen = tuple(guests)
    return Measure(guests=chosen, applies=bool(chosen))


def _unseen(test: TestFacts, last: Samples, limit: int) -> int:
    """Return for how long (ns) the subject had no answer before the last claim; 0 if that is within the limit."""
    silent = 0 if test.claimed_until is None else test.claimed_until - last.last_end
    return silent if silent > limit else 0


def _covered(probe: str, outage: Outage) -> Outage:
    if not (outage.covered_start and outage.covered_end):
        end = "start" if not outage.covered_start else "end"
        raise Inconclusive(f"probe {probe} was not asked for more than two periods at the {end} of an outage")
    return outage
