"""How long a service that several guests provide was down at its address.

Method: contributing/judging.md, "Services".

``fault.before`` is when a fault's injection began.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import Any, Final

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge import guest_history as history
from pytest_pveha.judge import scene
from pytest_pveha.judge.intervals import Span, touches
from pytest_pveha.judge.measured import Measured, at_least, outage_between, seconds_down, seconds_up
from pytest_pveha.judge.outages import covered_time, hidden, outages, outages_of
from pytest_pveha.judge.records import SECOND, TestFacts, known
from pytest_pveha.judge.registry import Definition, Measure
from pytest_pveha.logbook.kinds import NEVER, Samples
from pytest_pveha.terms.finding import Premise

OVERWHELMED: Final = "overwhelmed"
"""A claim's parameter. True: measure only while faults took more members than the service is built to lose; False: only
at other times. Without it, all times count."""


APART: Final = 60 * SECOND
"""During an update, an outage that begins this long (ns) after the last one has ended counts by itself."""


def judge_service_downtime(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the service's worst downtime in seconds. Each period between faults and heals is measured by itself.

    Raises:
        Inconclusive: it wasn't watched, or didn't respond before the first period.
    """
    all_periods = _between_outages(test, subject) if test.update else periods(test)
    probes = test.probes(subject)
    if not probes:
        raise Inconclusive(f"{subject} was not watched")
    first_begin, _ = all_periods[0]
    for name, streaks in probes.items():
        _require_response_at(test, name, streaks, first_begin)

    # True selects the periods in which the faults left the service too few members, False the others, and None all
    with_too_few = params.get(OVERWHELMED)
    downtimes = []
    for since, until in all_periods:
        if with_too_few in (None, overwhelmed(test, subject, since)):
            downtimes.append(_downtime(test, subject, since, until))
    if not downtimes:
        raise Inconclusive("the test has no such period")
    return _worst_of(downtimes)


@Definition(
    judge_service_downtime,
    "s",
    above="{subject} was down for {value} (objective: {objective})",
    without_proxmox=True,
    remedy="Read the logs of the service's members for that time: find out why none took over, or why so late",
    disproves=Premise.NOTHING,
)
def service_downtime(name: str) -> Measure:
    """How long that service of the inventory was down after a fault or a heal, in seconds; the worst time counts."""
    return Measure(subject=f"service:{name}")


def _worst_of(downtimes: Sequence[Measured]) -> Measured:
    """Return the worst downtime, with the greatest bounds of all. One whose end wasn't seen is the worst."""
    longest = max(downtimes, key=lambda downtime: (downtime.low, downtime.high or 0))
    unbounded = [downtime for downtime in downtimes if downtime.high is None]
    if unbounded:
        return replace(max(unbounded, key=lambda downtime: downtime.censored), low=longest.low)
    return replace(longest, high=max(downtime.high or 0 for downtime in downtimes))


def periods(test: TestFacts) -> list[Span]:
    """Split the test at each injection and each heal, and return the parts (mono ns). Without a fault there is one."""
    moments = set()
    for fault in test.faults:
        # A run makes another node CRM master before it watches anything. That touches no guest.
        only_moves_master = fault.trial and fault.proves == "service-stopped"
        if fault.before is not None and not only_moves_master:
            moments.add(fault.before)
            moments.add(max(fault.before, fault.heal_at or 0))
    begins = sorted(moments) or [0]
    return list(pairwise([*begins, NEVER]))


def _between_outages(test: TestFacts, subject: str) -> list[Span]:
    """Split the time of an update so that each outage has a period of its own; those within a minute share one.

    So the takeovers at each node's reboot don't add up to one long outage.
    """
    all_outages = []
    for probe in test.probes(subject):
        all_outages += outages_of(test, probe)
    begins = [0]
    last_end = None
    for outage in sorted(all_outages, key=lambda outage: outage.start_high):
        if last_end is not None and outage.start_high - last_end >= APART:
            begins.append(outage.start_high)
        last_end = max(last_end or 0, outage.end_high or NEVER)
    return list(pairwise([*begins, NEVER]))


def overwhelmed(test: TestFacts, subject: str, moment: int) -> bool:
    """Return whether the faults in force then left the service too few members, and not by one node's loss."""
    service = (test.scene.services or {}).get(subject)
    return service is not None and len(_lost(test, moment)) > 1 and len(_spared(test, subject, moment)) < service.needs


def _lost(test: TestFacts, moment: int) -> set[str]:
    """Return the nodes and guests that the faults in force then take down or hold up, and nodes reset unplanned."""
    in_force = [fault for fault in test.faults if (fault.before or NEVER) <= moment < (fault.healed_at or NEVER)]
    if not in_force:
        return set()
    rebooted = scene.reset(test)
    lost = rebooted.difference(*(fault.down for fault in test.faults))  # no fault was meant to reset these
    for fault in in_force:
        if fault.params.get("halves") is True and rebooted:  # in an even split only the resets tell which half lost
            lost |= rebooted
        else:
            lost.update(fault.down, fault.hung)
    return lost


def _spared(test: TestFacts, subject: str, moment: int) -> list[str]:
    """Return the service's members that the faults in force at that moment don't reach."""
    service = (test.scene.services or {}).get(subject)
    if service is None:
        return []
    lost = _lost(test, moment)
    homes = scene.running(test)
    spared = []
    for sid in service.members:
        guest_and_its_nodes = {sid, homes.get(sid), *history.places(test, sid, moment)}
        if lost.isdisjoint(guest_and_its_nodes):
            spared.append(sid)
    return spared


def _require_response_at(test: TestFacts, probe: str, streaks: Sequence[Samples], begin: int) -> None:
    """Raise Inconclusive unless the probe had good answers at ``begin``; if that is 0, at its own start."""
    answers = known(streaks)
    if not answers:
        raise Inconclusive(f"probe {probe} gave no usable response")
    if begin and answers[0].first >= begin:
        raise Inconclusive(f"probe {probe} was not asked before the fault")
    for outage in outages(streaks, test.limit(probe)):
        began_before = outage.start_low is None or outage.noticed < begin
        if began_before and outage.end_low >= begin:
            raise Inconclusive(f"probe {probe} did not respond {'before the fault' if begin else 'at first'} already")


def _downtime(test: TestFacts, subject: str, since: int, until: int) -> Measured:
    """Return the length of the outages that began in that period. One that people may have caused isn't certain.

    The lower bound is the longest certain downtime of any one probe. The upper bound covers every moment at which any
    probe may have been down.
    ``hidden`` returns the gaps between a probe's answers in which an outage could hide. They raise only the upper
    bound.
    """
    peoples_work = _work_on_members(test, subject, since)
    certainly_down = worst_gap = 0
    possibly_down: list[Span] = []
    is_still_down = False
    why_unbounded = ""
    for probe, streaks in test.probes(subject).items():
        probe_downtime = 0
        for outage in outages_of(test, probe):
            if not since <= outage.noticed < until:
                continue
            if not touches(outage.period.begin, peoples_work):
                probe_downtime += outage.low
            is_still_down = is_still_down or outage.end_high is None
            possibly_down.append(outage.period.possibly)
        certainly_down = max(certainly_down, probe_downtime)
        for begin, end in hidden(streaks, test.limit(probe)):
            if begin < until and end > since:
                possibly_down.append((max(begin, since), end))
        worst_gap = max(worst_gap, _longest_gap(streaks, since, until))
        why_unbounded = _why_stopped_early(test, probe, until) or why_unbounded

    if is_still_down:
        return at_least(certainly_down)
    if why_unbounded:
        return Measured(None, seconds_down(certainly_down), None, "s", about=why_unbounded)
    if not possibly_down:  # an outage shorter than the gap between two answers would not have been seen
        return Measured(0, 0, seconds_up(worst_gap), "s")
    return outage_between(certainly_down, max(covered_time(possibly_down), worst_gap))


def _work_on_members(test: TestFacts, subject: str, moment: int) -> list[Span]:
    """Return when people stopped, held up or moved those members of the service that the faults have spared."""
    if not test.faults:  # during an update, a node's shutdown stops its own guests by tasks
        return []
    spans = []
    for sid in _spared(test, subject, moment):
        spans += history.held_up_by_others(test, sid)
        spans += history.requested_moves(test, sid)
    return spans


def _longest_gap(streaks: Sequence[Samples], since: int, until: int) -> int:
    """Return the longest time (ns) between two good answers in that period."""
    answers = known(streaks)
    longest = 0
    for streak in answers:
        if streak.answer == "good" and streak.first < until and streak.last_end > since:
            longest = max(longest, streak.worst_gap)
    for earlier, later in pairwise(answers):
        if earlier.answer == later.answer == "good" and earlier.last < until and later.first > since:
            longest = max(longest, later.first - earlier.last)
    return longest


def _why_stopped_early(test: TestFacts, probe: str, until: int) -> str:
    """Return a sentence if the probe's answers end before the period and the test do; otherwise nothing."""
    streaks = test.sampled(probe)
    heals = [fault.healed_at or 0 for fault in test.faults]
    test_end = max(streaks[-1].last_end, test.claimed_until or 0, *heals)
    unasked_ns = min(test_end, until) - known(streaks)[-1].last_end
    if unasked_ns > test.limit(probe):
        return f"probe {probe} was not asked for the last {seconds_up(unasked_ns):.1f} s"
    return ""
