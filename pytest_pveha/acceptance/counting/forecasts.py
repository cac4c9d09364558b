"""Each guest's newest forecast, and what has happened to the guest since."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import cached_property
from typing import Final

from pytest_pveha.acceptance.counting import reasons
from pytest_pveha.acceptance.counting.expiry import FreshResults
from pytest_pveha.acceptance.rows import Incident
from pytest_pveha.acceptance.sealed_runs import SourceRun
from pytest_pveha.judge import shown_on_nodes
from pytest_pveha.logbook.kinds import GuestOutlook
from pytest_pveha.results.report.values import Forecast
from pytest_pveha.terms.boot_settings import changed_settings
from pytest_pveha.terms.come_back import may_lack_memory
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.lists import in_order
from pytest_pveha.terms.replaced_guests import is_replaced
from pytest_pveha.terms.verdicts import Outcome

_MEMORY_DRIFT: Final = 2**30
"""The bytes by which a node's free memory may shrink without anybody changing anything."""


@dataclass(frozen=True, slots=True)
class GuestAnswer:
    """A guest's newest forecast, with what earlier runs saw work on the same recovery nodes."""

    forecast: Forecast
    run: SourceRun
    since: SourceRun
    """The oldest of those runs."""

    def completed_by(self, earlier: Forecast, run: SourceRun) -> GuestAnswer:
        """Return a copy in which the guest's unseen needs, such as a network, count if an earlier run saw them work.

        ``earlier`` is the forecast of that ``run``, which must have seen them on all of the guest's recovery nodes, and
        with the same hardware. The answer then also expires with that run (``since``).
        """
        forecast, main_run, since = self.forecast, self.run, self.since
        if not self.run.entry.targets and earlier.ha and earlier.latest is not None:
            # the newest run injected no fault, so the answer rests on the earlier run and its recovery nodes
            main_run = run
            forecast = replace(forecast, nodes=earlier.nodes)
        passed_needs = [need for need in forecast.unseen if earlier.shown.get(need) == shown_on_nodes.PASSED]
        if "hardware" in passed_needs and changed_settings(earlier.settings, forecast.settings):
            passed_needs.remove("hardware")
        if passed_needs and set(forecast.nodes) <= set(earlier.nodes):  # it has no new recovery node
            forecast = replace(forecast, shown={**forecast.shown, **dict.fromkeys(passed_needs, shown_on_nodes.PASSED)})
            since = run
        if forecast.outcome is Outcome.IN_PART and forecast.lacks_nothing:
            forecast = replace(forecast, outcome=Outcome.ACCEPTED)
        return GuestAnswer(forecast, main_run, since)


class GuestForecasts(FreshResults):
    """Adds the answer for each guest. ``proving/guests.py`` decides whether that proves it."""

    @cached_property
    def answers(self) -> dict[str, GuestAnswer]:
        """The answer for each guest of the newest run that has forecasts."""
        runs = [run for run in reversed(self.runs) if run.forecasts]
        answers = {sid: self._answer(sid, runs) for sid in runs[0].forecasts} if runs else {}
        return {sid: self._with_present_memory(self._with_present_starts(answer)) for sid, answer in answers.items()}

    def _answer(self, sid: str, runs: Sequence[SourceRun]) -> GuestAnswer:
        """Return the guest's newest forecast, with the needs that earlier runs saw work. ``runs`` are newest first."""
        newest, *earlier = runs
        is_outdated = not newest.entry.targets and self.is_repaired_since(sid, newest)
        if is_outdated and earlier and sid in earlier[0].forecasts:  # it only saw a defect, and tested nothing
            return self._answer(sid, earlier)
        answer = GuestAnswer(newest.forecasts[sid], run=newest, since=newest)
        for run in _of_the_same_guest(sid, runs)[1:]:
            completed, earlier_forecast = answer.forecast, run.forecasts.get(sid)
            if completed.outcome is Outcome.REJECTED or completed.why or not completed.unseen:  # nothing to add
                break
            if earlier_forecast is None or self.stale_runs[run]:
                continue
            if shown_on_nodes.FAILED in earlier_forecast.shown.values():  # passes before a failure don't count
                break
            # the earlier run counts only if the guest has got no new network, storage or possible node since
            if not _gained(earlier_forecast, completed):
                answer = answer.completed_by(earlier_forecast, run)
        return answer

    def _with_present_starts(self, answer: GuestAnswer) -> GuestAnswer:
        """Return the forecast with today's wait for start tasks, if the guest is still in time with that.

        Otherwise it keeps its old wait, so that ``waits_too_long`` notices the difference and asks for a new run.
        """
        forecast, guest = answer.forecast, (self.present.guests or {}).get(answer.forecast.sid)
        if guest is None or guest.outlook is None:
            return answer
        forecast = replace(forecast, start_unseen=forecast.start_unseen and guest.outlook.start_unseen)
        slower, rto = forecast.waiting(guest.outlook.waits), self.rtos.get(forecast.sid)
        is_in_time = rto is not None and slower.latest is not None and slower.latest <= rto
        return replace(answer, forecast=slower if is_in_time else forecast)

    def _with_present_memory(self, answer: GuestAnswer) -> GuestAnswer:
        """Return the answer with the memory that its recovery node lacks today."""
        forecast, guest = answer.forecast, (self.present.guests or {}).get(answer.forecast.sid)
        now = guest.outlook if guest is not None and guest.outlook is not None else forecast
        return replace(answer, forecast=forecast.lacking(self._missing_bytes(forecast.sid, now)))

    # --- what has happened to a guest since

    def untried(self, forecast: Forecast) -> list[str]:
        """Return the networks, storages and possible nodes that a guest has got since that forecast."""
        now = self._guest_now(forecast.sid)
        return _gained(forecast, now) if now else []

    def changed_hardware(self, sid: str, then: Mapping[str, str] | None) -> list[str]:
        """Return which settings of the guest's virtual hardware are no longer those of a boot or a forecast."""
        now = self._guest_now(sid)
        return changed_settings(then, now.settings) if now else []

    def waits_too_long(self, forecast: Forecast) -> bool:
        """Return whether the forecast was in time, but today's longer wait for start tasks exceeds the RTO."""
        now, rto = self._guest_now(forecast.sid), self.rtos.get(forecast.sid)
        if now is None or now.waits is None or forecast.waits is None or forecast.latest is None or rto is None:
            return False
        return forecast.latest <= rto < forecast.latest + (now.waits - forecast.waits)

    def setback_since(self, sid: str, run: SourceRun) -> Finding | None:
        """Return how the guest has failed to come back after that run; None if it hasn't."""
        guest = (self.present.guests or {}).get(sid)
        failed_starts = guest.failed_starts if guest else {}
        nodes = {node for node, at in failed_starts.items() if datetime.fromtimestamp(at, UTC) > run.finished}
        if nodes:
            return reasons.START_FAILED(sid, nodes=in_order(nodes))
        for outage in self.outages:
            if outage.is_unplanned and datetime.fromisoformat(outage.at) > run.finished:
                if sid in outage.rto_missed:
                    return reasons.RTO_MISSED(sid)
                if sid in outage.late:
                    return reasons.SIGNED_TIME_MISSED(sid)
        return None

    @cached_property
    def outages(self) -> list[Incident]:
        """The sealed outages, each with the guests that started too late to be back as their answers promise."""
        return [replace(outage, late=self._late_in(outage)) for outage in self.incidents]

    def _late_in(self, outage: Incident) -> list[str]:
        late = []
        for guest in outage.restarts:
            is_promised = outage.is_unplanned and guest.is_failover and guest.sid in self.answers
            if not is_promised or guest.sid in outage.rto_missed:
                continue
            forecast = self.answers[guest.sid].forecast
            shortest_boot = forecast.boot.low if forecast.boot else 0.0  # the logs show only its start
            if forecast.latest is not None and guest.at_least + shortest_boot > forecast.latest:
                late.append(guest.sid)
        return late

    def is_repaired_since(self, sid: str, run: SourceRun) -> bool:
        """Return whether that run found that HA might not bring the guest back, and the cause is seen to be gone."""
        then, guest = run.forecasts.get(sid), (self.present.guests or {}).get(sid)
        if then is None or guest is None or guest.outlook is None or guest.outlook.why:
            return False
        return bool(then.why) or not then.ha

    def lack_of_memory(self, sid: str) -> Finding | None:
        """Return why the guest may not fit where HA would start it; None if it fits, or was seen to come back."""
        now = self._guest_now(sid)
        if now is None or not (size := self._missing_bytes(sid, now)):
            return None
        return may_lack_memory(sid, now.nodes, size)

    def _missing_bytes(self, sid: str, now: GuestOutlook | Forecast) -> int:
        """Return the bytes of memory that the guest's recovery node lacks now.

        Returns 0 if a failover has brought the guest back on these nodes despite about the same lack. That run has the
        bytes that were lacking then in ``came_back_lacking``.
        """
        for run in self.fresh_runs:
            then = run.forecasts.get(sid)
            if then is None or not then.came_back_lacking or self.is_another_guest(sid, run):
                continue
            if {*now.nodes} <= {*then.nodes} and now.lacks_memory <= then.came_back_lacking + _MEMORY_DRIFT:
                return 0
        return now.lacks_memory

    def _guest_now(self, sid: str) -> GuestOutlook | Forecast | None:
        guest = (self.present.guests or {}).get(sid)
        if guest is not None and guest.outlook is not None:
            return guest.outlook
        return self.answers[sid].forecast if sid in self.answers else None


def _of_the_same_guest(sid: str, runs: Sequence[SourceRun]) -> Sequence[SourceRun]:
    """Return the runs, which are given newest first, up to the first that saw another guest under that number."""
    newer_identity = ""
    for place, run in enumerate(runs):
        identity = run.entry.identities.get(sid, "")
        if is_replaced(identity, newer_identity):
            return runs[:place]
        newer_identity = identity or newer_identity
    return runs


def _gained(then: Forecast, now: GuestOutlook | Forecast) -> list[str]:
    """Return the networks, storages and possible nodes that are new. What a run didn't record isn't compared."""
    gained = []
    if then.uses:
        gained += [used for used in now.uses if used not in then.uses]
    if then.hosts:
        gained += [f"node {node}" for node in now.hosts if node not in then.hosts]
    return gained
