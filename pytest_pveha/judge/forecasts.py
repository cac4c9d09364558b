"""Compare the forecast that the run wrote before a node's loss with what it then saw.

Method: contributing/judging.md.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.measures.durations import response
from pytest_pveha.judge.phases import first_start
from pytest_pveha.judge.records import SECOND, FaultRecord, TestFacts
from pytest_pveha.judge.stored_tests import FaultForecast, ForecastResult, GuestForecast
from pytest_pveha.logbook.kinds import ForecastGuest, ForecastLine, Seen
from pytest_pveha.terms.durations import duration, span
from pytest_pveha.terms.finding import Finding, define
from pytest_pveha.terms.placement import Placement

Bounds = tuple[float, float | None]
"""Seconds since the fault between which something happened; the second is None if it wasn't seen to happen."""

MISSED: Final = define(
    "forecast-missed",
    "the recovery of {subject} differed from the forecast, so the cluster did something that its configuration and "
    "earlier runs don't explain",
    "Read “journalctl -u pve-ha-crm” on the CRM master, and the guest's start task on its new node",
    "warning",
    verdict="rejected",  # so that no site can raise its level
)


def missed(forecast: FaultForecast) -> list[Finding]:
    """Return a warning for each guest whose forecast didn't hold."""
    return [MISSED(guest.guest, "; ".join(_misses(guest))) for guest in forecast.guests if guest.result == "missed"]


def _misses(guest: GuestForecast) -> list[str]:
    return [words for words, result in _results(guest).items() if result == "missed"]


def _results(guest: GuestForecast) -> dict[str, ForecastResult]:
    """Return whether the forecast of node, start and response held. Each key is the sentence to print on a miss."""
    results: dict[str, ForecastResult] = {}
    if guest.node:
        expected = " or ".join(guest.nodes) or "no node"
        results[f"HA chose {guest.node}, not {expected}"] = "held" if guest.node in guest.nodes else "missed"
    for verb, forecast, seen in (("start", guest.starts, guest.started), ("respond", guest.responds, guest.responded)):
        if forecast is None or seen is None:  # each is a pair of bounds, in seconds since the fault
            continue
        low, high = seen
        what = f"didn't {verb} for {duration(low)}" if high is None else f"{verb}ed after {duration(high)}"
        results[f"it {what}, not within {span(*forecast)}"] = _compared(forecast, seen)
    return results


def result_of_guest(guest: GuestForecast) -> ForecastResult:
    """Return "held" only if the node and at least one time were seen, and all that was seen fits."""
    results = list(_results(guest).values())
    if "missed" in results:
        return "missed"
    return "held" if guest.node and results.count("held") > 1 else "not checked"


def _result_of_fault(guests: Sequence[GuestForecast]) -> ForecastResult:
    results = {guest.result for guest in guests}
    if "missed" in results:
        return "missed"
    return "held" if "held" in results else "not checked"


def _compared(forecast: tuple[float, float], seen: Bounds) -> ForecastResult:
    """Return whether the forecast held. A measurement that reaches over its end holds if most of it lies inside."""
    earliest, latest = forecast
    low, high = seen
    if low > latest:
        return "missed"
    if high is None:
        return "not checked"
    if high < earliest:
        return "missed"
    inside = min(high, latest) - max(low, earliest)
    is_mostly_inside = 2 * inside >= high - low
    return "held" if is_mostly_inside else "not checked"


def checked(test: TestFacts) -> list[FaultForecast]:
    """Return each forecast of the test whose fault took effect."""
    faults = {fault.fault: fault for fault in test.faults}
    checks = []
    for line in test.forecasts:
        fault = faults.get(line.fault)
        if fault is not None and fault.bounds is not None:
            loss = _Loss(test, line, fault, fault.bounds)
            guests = [loss.check(sid, forecast) for sid, forecast in line.guests.items()]
            guests = [replace(guest, result=result_of_guest(guest)) for guest in guests]
            checks.append(FaultForecast(line.fault, line.lost, guests, _result_of_fault(guests)))
    return checks


class _Loss:
    """Compares the forecast for one fault with what was seen after that fault."""

    def __init__(self, test: TestFacts, line: ForecastLine, fault: FaultRecord, bounds: tuple[int, int]) -> None:
        """Note when the fault began and took effect (``bounds``), and until when its forecast is valid (mono ns)."""
        self._test = test
        self._lost = line.lost
        self._fault = fault
        self._effect_low, self._effect_high = bounds
        self._begin = self._effect_low if fault.before is None else fault.before
        # the first event that voids the forecast, and its reason; without one, the forecast holds for ever
        self._valid_until, self._why_invalid = min(self._invalidating_events(), default=(1 << 63, ""))

    def _invalidating_events(self) -> Iterable[tuple[int, str]]:
        """Yield each moment, with a reason, from which on the forecast no longer applies.

        A node that is back may keep or take guests, or delay the expiry of a lock.
        """
        for node in {*self._lost, *self._test.scene.nodes}:
            for seen in self._since(f"membership/{node}"):
                if (seen.old, seen.new) == ("offline", "online"):
                    yield seen.low, f"{node} was back first"
        for other in self._test.faults:
            if other.before is not None and other.before > self._begin:
                yield other.before, "another fault came first"
            elif other is not self._fault and other.heal_at is not None and other.heal_at > self._begin:
                yield other.heal_at, "another fault ended first"

    def _since(self, what: str) -> list[Seen]:
        return [seen for seen in self._test.told(what) if seen.high >= self._begin]

    def check(self, sid: str, forecast: ForecastGuest) -> GuestForecast:
        """Return the guest's forecast beside what was seen. Without a recovery, only an overdue start is a miss."""
        expected = GuestForecast(sid, tuple(forecast.nodes), forecast.starts, forecast.responds)
        changes = self._since(f"service/{sid}")
        new_placement = next((seen for seen in changes if Placement.of(seen.new).node not in ("", *self._lost)), None)
        if new_placement is not None and new_placement.high <= self._valid_until:
            node = Placement.of(new_placement.new).node
            return replace(expected, node=node, started=self._started(sid), responded=self._responded(sid))

        waited_until = self._still_on_lost_node(new_placement)
        if waited_until is not None and changes:
            overdue = replace(expected, started=self._seconds(min(waited_until, self._valid_until), None))
            if _misses(overdue):
                return overdue
        return replace(expected, why_unchecked=self._why_invalid or "HA wasn't seen to recover it")

    def _still_on_lost_node(self, placed: Seen | None) -> int | None:
        """Return the last moment at which HA surely hadn't given the guest another node; None if that is unknown.

        ``placed`` is the change in which HA did so; None if there was none.
        """
        if placed is not None:
            return None if placed.old is None else placed.low  # a first reading has no ``old``
        # the run heals the fault right after it has watched HA in vain
        waited_in_vain = any(expectation.outcome == "not_met" for expectation in self._test.expects)
        return self._fault.heal_at if waited_in_vain else None

    def _started(self, sid: str) -> Bounds | None:
        start = first_start(self._test, sid, self._begin, *self._lost)
        if start is None or start.low is None or start.high > self._valid_until:
            return None
        return self._seconds(start.low, start.high)

    def _responded(self, sid: str) -> Bounds | None:
        """Return when the guest responded again; None if that wasn't seen while the forecast was valid."""
        if self._fault is not self._test.fault():  # recoveries are only measured from the main fault
            return None
        try:
            recovered = response(self._test, sid)
        except Inconclusive:
            return None
        last_look = recovered.low if recovered.high is None else recovered.high
        if last_look > self._valid_until:
            return None
        return self._seconds(recovered.low, recovered.high)

    def _seconds(self, low: int, high: int | None) -> Bounds:
        """Return the bounds of a moment (mono ns) as seconds since the fault took effect."""
        least = round((low - self._effect_high) / SECOND, 3)
        if high is None:
            return least, None
        return least, round((high - self._effect_low) / SECOND, 3)
