"""The measure ``recovery_time``: from a fault's effect to a guest's first lasting good answer.

A *streak* (``Samples``) is a series of equal answers of one probe. Method: contributing/judging.md.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.blind_spots import THROUGH_ITS_NODE
from pytest_pveha.judge.crashed_guests import services_back
from pytest_pveha.judge.measured import Measured, at_least, outage_between, seconds_up
from pytest_pveha.judge.outages import (
    LASTING,
    asked_by,
    kept_asking,
    outages,
    timing_probes,
)
from pytest_pveha.judge.records import FaultRecord, TestFacts, known
from pytest_pveha.judge.registry import Definition, HasSid, Measure
from pytest_pveha.judge.tested_fault import begin_of, effect_of
from pytest_pveha.logbook.kinds import NEVER, SWITCHED_POWER, Samples
from pytest_pveha.terms.finding import Premise
from pytest_pveha.terms.placement import Placement, seen_name


@dataclass(frozen=True, slots=True)
class RecoveryBounds:
    """The first lasting good answer came between these moments (mono ns); ``high`` is None if there was none."""

    low: int
    high: int | None


def judge_recovery_time(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the seconds from the fault taking effect to the first lasting good answer of all timing probes.

    A production guest that has crashed also needs the services that it had before.

    Raises:
        Inconclusive: the guest wasn't watched before the fault, no outage was seen, or a probe has a gap of two
            periods at either end of the outage.
    """
    fault, effect_low, effect_high = effect_of(test)
    recovered = recovery(test, subject)
    shortest = max(0, recovered.low - effect_high)
    if recovered.high is None:
        return at_least(shortest)
    longest = max(0, recovered.high - _earliest_effect(test, subject, fault, effect_low))
    return outage_between(shortest, longest)


def _earliest_effect(test: TestFacts, subject: str, fault: FaultRecord, effect_low: int) -> int:
    """Return the earliest time (mono ns) at which the fault may have hit the guest.

    That is ``effect_low``, the recorded bound, unless the guest or its node was already down then. In that case it is
    the start of that outage. A bound from the BMC may be late, because a BMC may say "on" for a while after its
    machine has stopped.
    """
    injected_at = begin_of(test)
    probes = dict(usable_probes(test, subject))
    # after a power cut, the node's own silence shows the effect too
    if fault.means in SWITCHED_POWER:
        for node in fault.of:
            node_streaks = test.sampled(f"node:{node}")
            if node_streaks:
                probes[f"node:{node}"] = list(node_streaks)

    earliest = effect_low
    for probe, streaks in probes.items():
        for outage in outages(streaks, test.limit(probe)):
            was_already_down = outage.start_high < effect_low <= outage.end_low
            if was_already_down:
                outage_start = max(injected_at, outage.start_low or injected_at)
                earliest = min(earliest, outage_start)
    return earliest


@Definition(
    judge_recovery_time,
    "s",
    above="{subject} responded again only after {value} (objective: {objective})",
    remedy="Look up the longest phase in the test's details: fencing, the guest's start, or its boot",
    disproves=Premise.NOTHING,
)
def recovery_time(guests: Iterable[HasSid]) -> Measure:
    """From the fault taking effect until each guest responds for good, after a crash with its services, in seconds."""
    return Measure(guests=tuple(guests))


def recovery(test: TestFacts, subject: str) -> RecoveryBounds:
    """Return the bounds of ``response``, or of the return of a crashed guest's services if that was later."""
    responded = response(test, subject)
    crashes = services_back(test, subject)
    if not crashes or responded.high is None:
        return responded
    earliest, latest = crashes[0].bounds
    return RecoveryBounds(max(responded.low, earliest), max(responded.high, latest) if latest < NEVER else None)


def response(test: TestFacts, subject: str) -> RecoveryBounds:
    """Return the bounds of the moment at which the last of the guest's probes gave lasting good answers again.

    There is no upper bound if a probe never recovered. Raises Inconclusive if the probes can't time the recovery.
    """
    fault, _, effect_high = effect_of(test)
    probes = usable_probes(test, subject)
    confirmed_at = fault.effect_high or effect_high
    # good answers before this moment may come from the guest's old process
    surely_down_at = max(effect_high, confirmed_at, _fencing_began(test, subject))

    lower_bounds = []
    upper_bounds = []
    for probe, streaks in probes.items():
        recovered = _probe_recovery(test, probe, streaks, surely_down_at)
        lower_bounds.append(recovered.low)
        if recovered.high is not None:
            upper_bounds.append(recovered.high)
    have_all_recovered = len(upper_bounds) == len(probes)
    return RecoveryBounds(low=max(lower_bounds), high=max(upper_bounds) if have_all_recovered else None)


def _fencing_began(test: TestFacts, subject: str) -> int:
    """Return when the HA manager first waited for the guest's node to be fenced (mono ns); 0 if that wasn't seen.

    A node that is cut off may run its guests for another minute. A guest that misses one probe meanwhile, and answers
    the next probe, has not recovered.
    """
    injected_at = begin_of(test)
    times = []
    for change in test.told(f"service/{subject}"):
        is_first_reading = change.old is None
        if is_first_reading or change.high < injected_at:
            continue
        if Placement.of(change.new).state in ("fence", "recovery"):
            times.append(change.high)
    return min(times, default=0)


def usable_probes(test: TestFacts, subject: str) -> dict[str, list[Samples]]:
    """Return the guest's timing probes with their streaks. Raises Inconclusive without any, or if one has no answer."""
    probes = timing_probes(test, subject)
    if not probes:
        raise Inconclusive(f"{subject} was not watched")
    for probe, streaks in probes.items():
        if not known(streaks):
            raise Inconclusive(f"probe {probe} gave no usable response")
    return probes


def _probe_recovery(test: TestFacts, probe: str, streaks: Sequence[Samples], surely_down_at: int) -> RecoveryBounds:
    """Return when one probe recovered: between the last bad answer and the first lasting good answer.

    A streak is a series of equal answers. The result has no upper bound if good answers never came, or didn't last.
    Raises Inconclusive if the probe didn't work before the fault, missed the outage, or has a gap at the recovery.

    Args:
        surely_down_at: by when the fault had certainly hit the guest (mono ns).
    """
    injected_at = begin_of(test)
    _, effect_low, _ = effect_of(test)
    answers = known(streaks)
    max_gap = test.limit(probe)
    _require_good_before_fault(probe, answers, injected_at, max_gap)

    since_outage = _from_first_failure(answers, injected_at)
    if not since_outage:
        return _recovery_between_probes(test, probe, answers)
    last_bad, good_streaks = _find_lasting_recovery(since_outage, surely_down_at)
    not_recovered = RecoveryBounds(last_bad.last, None)
    if not good_streaks:
        return not_recovered
    # a pause of the probe between the last bad and the first good answer hides the moment of the recovery
    if not kept_asking(streaks, last_bad, good_streaks[0], max_gap):
        gap = good_streaks[0].first - last_bad.last_end
        raise Inconclusive(f"probe {probe} was not asked for {seconds_up(gap):.1f} s just when it recovered")

    first_good = _first_without_gap(probe, good_streaks, max_gap)
    if first_good.first_end < effect_low:
        raise Inconclusive(f"probe {probe} saw no outage after the fault took effect, only before")
    has_lasted = good_streaks[-1].last - first_good.first >= LASTING
    failed_again = good_streaks[-1] is not answers[-1]
    if not has_lasted and (failed_again or gap_before_claim(test, answers[-1], max_gap)):
        return not_recovered
    return RecoveryBounds(last_bad.last, first_good.first_end)


def _from_first_failure(streaks: Sequence[Samples], injected_at: int) -> Sequence[Samples]:
    """Return the first streak with a bad answer after the injection, and all later streaks; none without a failure."""
    for index, streak in enumerate(streaks):
        if streak.answer == "bad" and streak.last >= injected_at:
            return streaks[index:]
    return ()


def _recovery_between_probes(test: TestFacts, probe: str, answers: Sequence[Samples]) -> RecoveryBounds:
    """Return when a killed guest recovered, if HA restarted it before its probe noticed the outage.

    The bounds come from the start of the guest's new process. Raises Inconclusive in any other case without an outage.

    Only a probe through the guest's node certainly asks that guest. Another machine may answer at an address.
    """
    subject = answers[0].subject
    fault, effect_low, _ = effect_of(test)
    was_killed = fault.proves == "guest-killed" and subject in fault.of  # a live migration starts a process too
    restarts = []
    for process_start in test.told(seen_name("process_start", subject)):
        if process_start.high >= effect_low:
            restarts.append(process_start)
    if not was_killed or not restarts or asked_by(test, probe) not in THROUGH_ITS_NODE:
        raise Inconclusive(f"probe {probe} saw no outage after the fault: it does not watch what was broken")

    earliest_restart = min(restart.low for restart in restarts)
    latest_restart = max(restart.high for restart in restarts)
    after_restart = [streak for streak in answers if streak.last >= latest_restart]
    if not after_restart:
        raise Inconclusive(f"probe {probe} was not asked after the guest's restart")
    first_good = _first_without_gap(probe, after_restart, test.limit(probe))
    # The probe asked again at most one gap after the start, and the guest responded at most one gap later.
    responded_by = min(first_good.last_end, latest_restart + 2 * first_good.worst_gap)
    return RecoveryBounds(earliest_restart, max(first_good.first_end, responded_by))


def _require_good_before_fault(probe: str, streaks: Sequence[Samples], injected_at: int, max_gap: int) -> None:
    """Raise Inconclusive unless the probe gave good answers until at most ``max_gap`` (ns) before the fault.

    A failed request that was still open at the injection doesn't count, because the fault may have cut it short.
    After the fault nobody can ask an agent for some seconds: the API waits until the cluster misses the node.
    """
    last_before = None
    needed_until = injected_at
    for streak in streaks:
        if streak.first >= injected_at:
            continue
        was_cut_short = streak.answer == "bad" and streak.first_end >= injected_at
        if was_cut_short:
            needed_until = min(needed_until, streak.first)
        else:
            last_before = streak

    if last_before is None:
        raise Inconclusive(f"probe {probe} was not asked before the fault")
    if last_before.answer != "good":
        raise Inconclusive(f"probe {probe} did not respond before the fault already ({last_before.saw})")
    gap = needed_until - last_before.last_end
    if gap > max_gap:
        raise Inconclusive(f"probe {probe} was not asked in the last {seconds_up(gap):.1f} s before the fault")


def _find_lasting_recovery(streaks: Sequence[Samples], surely_down_at: int) -> tuple[Samples, list[Samples]]:
    """Return the last bad streak before the recovery, and the recovery's good streaks; none without a recovery.

    ``streaks`` begins with a bad streak. Good answers that another failure follows are a recovery only if they lasted
    ten seconds and began after ``surely_down_at``. Earlier good answers may come from before the fault's effect.
    """
    last_bad = streaks[0]
    good_streaks: list[Samples] = []
    for streak in streaks[1:]:
        if streak.answer == "good":
            good_streaks.append(streak)
            continue
        if good_streaks:
            good_since = good_streaks[0].first
            has_lasted = good_streaks[-1].last - good_since >= LASTING
            if has_lasted and good_since > surely_down_at:
                break
        last_bad = streak
        good_streaks = []
    return last_bad, good_streaks


def _first_without_gap(probe: str, good_streaks: Sequence[Samples], max_gap: int) -> Samples:
    """Return the first good streak from which the probe ran without a gap for ten seconds, or to the last answer.

    A streak is a series of equal answers. A gap is more than ``max_gap`` (ns) without one, and could hide an outage.

    Raises:
        Inconclusive: a streak in those ten seconds has a gap inside.
    """
    candidate = good_streaks[0]
    for earlier, later in pairwise(good_streaks):
        has_lasted = earlier.last - candidate.first >= LASTING
        gap = later.first - earlier.last_end
        if gap > max_gap and not has_lasted:
            candidate = later

    for streak in good_streaks:
        is_in_first_seconds = candidate.first <= streak.first < candidate.first + LASTING
        if is_in_first_seconds and streak.worst_gap > max_gap:
            raise Inconclusive(
                f"probe {probe} was not asked for {seconds_up(streak.worst_gap):.1f} s at a time after it recovered"
            )
    return candidate


def gap_before_claim(test: TestFacts, last_streak: Samples, max_gap: int) -> int:
    """Return the nanoseconds from a probe's last answer to the test's last claim; 0 if that is within ``max_gap``."""
    if test.claimed_until is None:
        return 0
    gap = test.claimed_until - last_streak.last_end
    return gap if gap > max_gap else 0
