"""Each HA guest is back within its RTO."""

from collections.abc import Iterator
from typing import Final, NamedTuple

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge import guest_history as history
from pytest_pveha.judge import own_silences, scene
from pytest_pveha.judge.crashed_guests import until_services
from pytest_pveha.judge.guest_history import silences
from pytest_pveha.judge.intervals import ValuePeriod, touches
from pytest_pveha.judge.measured import seconds_down, seconds_up
from pytest_pveha.judge.outages import OUTAGE_MEASURES, always_responded, is_secondary, timing_probes, unasked
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.judge.rules.rule import Breach, NoSubject, rule
from pytest_pveha.logbook.kinds import NEVER
from pytest_pveha.terms.finding import Premise
from pytest_pveha.terms.placement import Placement

STOPPED: Final = ("request_stop", "stopped")
"""States in which somebody asked HA to stop a service."""


@rule(
    "{subject} recovered too late",
    "Find the outage in the test's timeline, and read the guest's tasks and its node's journal for that time",
    since=3,
    rank=3,
    watchers=("new_addresses",),
    disproves=Premise.NOTHING,
)
def late_recoveries(test: TestFacts) -> Iterator[Breach]:
    """No outage of a guest under HA lasts longer than its RTO, unless the test claims another time for it.

    A claim doesn't cover outages that begin after it and after the last heal, such as on the way home. The consent
    may let a guest stay down during a fault.
    """
    scene.nodes(test)  # raises Inconclusive if the site before the fault isn't on record
    rtos = {sid: guest.rto for sid, guest in test.scene.guests.items() if guest.ha and guest.rto}
    if not rtos:
        raise NoSubject
    claimed = scene.claimed(test, *OUTAGE_MEASURES)
    doubts = []
    for sid, rto in sorted(rtos.items()):
        if always_responded(test, sid):
            continue
        outages = _counted_outages(test, sid, has_claim=sid in claimed)
        if not outages:
            continue
        longest = max(outages, key=lambda outage: outage.surely_down)
        least = seconds_down(longest.surely_down)
        most = seconds_up(max(outage.period.longest for outage in outages))
        was_surely_late = least > rto
        if was_surely_late and (doubt := own_silences.doubt_about(test, sid)):
            doubts.append(doubt)  # the silence may be the guest's own doing
        # if other people's tasks held it up meanwhile, its lateness is only a doubt
        elif was_surely_late and not touches(longest.period.surely, history.held_up_by_others(test, sid)):
            yield Breach(sid, 1, f"it didn't respond for at least {least:.0f} s, and its RTO is {rto:g} s")
        elif most > rto:
            doubts.append(f"{sid} may have been down for longer than its RTO of {rto:g} s")
    if doubts:
        raise Inconclusive(doubts[0])


class _PossibleOutage(NamedTuple):
    """A time in which a guest may have been down, and for how long it surely was (ns)."""

    period: ValuePeriod
    surely_down: int


def _counted_outages(test: TestFacts, sid: str, *, has_claim: bool) -> list[_PossibleOutage]:
    """Return the guest's possible outages since the fault, without those that something else covers.

    The test's own claim or the consent's ``stay_down`` cover outages up to the heal. A request to stop the guest covers
    those during it.
    """
    first_fault = scene.begin_of_faults(test) or 0
    covered_until = _covered_until(test, sid, has_claim=has_claim)
    stop_requests = [seen.span for seen in test.told(f"service/{sid}") if Placement.of(seen.new).state in STOPPED]

    counted = []
    for outage in _possible_outages(test, sid):
        since, until = outage.period.possibly
        if until > first_fault and since > covered_until and not touches((since, until), stop_requests):
            counted.append(outage)
    return counted


def _covered_until(test: TestFacts, sid: str, *, has_claim: bool) -> int:
    """Return until when (mono ns) the consent lets the guest stay down, or the test's own claim judges its outages."""
    may_stay_down_until = max((fault.healed_at or NEVER for fault in test.faults if sid in fault.left_down), default=0)
    if not has_claim:
        return may_stay_down_until
    heals = [fault.healed_at or 0 for fault in test.faults]
    return max(may_stay_down_until, test.claimed_at or NEVER, *heals)


def _possible_outages(test: TestFacts, sid: str) -> Iterator[_PossibleOutage]:
    """Yield the guest's outages, and the times in which we couldn't ask it."""
    probes = timing_probes(test, sid)
    for probe, streaks in probes.items():
        outages = silences(test, probe)
        for outage, extended in zip(outages, until_services(test, sid, outages), strict=True):
            without_services = extended.shortest - outage.shortest
            yield _PossibleOutage(extended, history.surely_down(test, probe, outage) + without_services)
        if is_secondary(test, probe, probes):
            continue
        seen_outages = [outage.possibly for outage in outages]
        for span in unasked(streaks):
            if not touches(span, seen_outages):
                yield _PossibleOutage(ValuePeriod(span, span), 0)
