"""Each HA guest is back within its RTO."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from pytest_pveha.errors import Inconclusive
from pytest_pveha.judge import guest_history as history
from pytest_pveha.judge import scene
from pytest_pveha.judge.guest_history import silences, touches
from pytest_pveha.judge.intervals import ValuePeriod
from pytest_pveha.judge.measured import seconds_down, seconds_up
from pytest_pveha.judge.outages import OUTAGE_MEASURES, is_secondary, timing_probes, unasked
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.judge.rules.rule import Breach, NoSubject, rule
from pytest_pveha.record.kinds import NEVER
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
    scene.nodes(test)
    limits = {sid: guest.rto for sid, guest in test.scene.guests.items() if guest.ha and guest.rto}
    if not limits:
        raise NoSubject
    begin, unsure = scene.begin_of_faults(test) or 0, ""
    claimed = scene.claimed(test, *OUTAGE_MEASURES)
    later = max([test.claimed_at or NEVER, *(fault.healed_at or 0 for fault in test.faults)])
    for sid, rto in sorted(limits.items()):
        stopped = [
            (seen.low, seen.high) for seen in test.told(f"service/{sid}") if Placement.of(seen.new).state in STOPPED
        ]
        healed = max((fault.healed_at or NEVER for fault in test.faults if sid in fault.left_down), default=0)
        since = max(healed, later if sid in claimed else 0)
        away = [
            (outage, least)
            for outage, least in _possible_outages(test, sid)
            if outage.end[1] > begin and outage.begin[0] > since and not touches(outage.possibly, stopped)
        ]
        if not away:
            continue
        longest, nanoseconds = max(away, key=lambda one: one[1])
        least = seconds_down(nanoseconds)
        most = seconds_up(max(outage.end[1] - outage.begin[0] for outage, _ in away))
        if least > rto and not touches(longest.surely, history.held_up_by_others(test, sid)):
            yield Breach(sid, 1, f"it didn't respond for at least {least:.0f} s, and its RTO is {rto:g} s")
        elif most > rto:
            unsure = unsure or f"{sid} may have been down for longer than its RTO of {rto:g} s"
    if unsure:
        raise Inconclusive(unsure)


def _possible_outages(test: TestFacts, sid: str) -> Iterator[tuple[ValuePeriod, int]]:
    """Yield the guest's outages and the times in which we couldn't ask it, each with its least downtime (ns)."""
    probes = timing_probes(test, sid)
    for probe, runs in probes.items():
        outages = silences(test, probe)
        yield from ((outage, history.surely_down(test, probe, outage)) for outage in outages)
        if not is_secondary(test, probe, probes):
            known = [outage.possibly for outage in outages]
            yield from ((ValuePeriod(span, span), 0) for span in unasked(runs) if not touches(span, known))
