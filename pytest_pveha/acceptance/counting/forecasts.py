"""Each guest's newest forecast, and what has happened to the guest since."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import cached_property
from typing import Final

from pytest_pveha.acceptance.counting import reasons
from pytest_pveha.acceptance.counting.expiry import FreshResults
from pytest_pveha.acceptance.sealed_runs import SourceRun
from pytest_pveha.acceptance.stored_record import Incident
from pytest_pveha.judge.recovery import GuestRecovery, with_needs, with_neighbours
from pytest_pveha.judge.shown_on_nodes import FAILED, PASSED
from pytest_pveha.judge.stored_come_back import InTime
from pytest_pveha.logbook.kinds import GuestOutlook, Timed
from pytest_pveha.terms.boot_settings import changed_settings
from pytest_pveha.terms.come_back import may_lack_memory
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.lists import in_order
from pytest_pveha.terms.replaced_guests import is_replaced
from pytest_pveha.terms.verdicts import Outcome

_READS_NODE_IDS: Final = 13
"""The first rules whose runs record ``lowest_id`` and ``fails_back_to``."""
_MEMORY_DRIFT: Final = 2**30
"""The bytes by which a node's free memory may shrink without anybody changing anything."""


@dataclass(frozen=True, slots=True)
class GuestAnswer:
    """A guest, judged by the facts that still count, with the runs that they come from."""

    forecast: GuestRecovery
    run: SourceRun
    since: SourceRun
    """The oldest of those runs."""


@dataclass(slots=True)
class _Trials:
    """What runs saw work on a guest's recovery nodes."""

    nodes: Sequence[str]
    shown: dict[str, str]
    run: SourceRun
    """The run that chose those nodes."""
    since: SourceRun

    def add(self, earlier: GuestRecovery, run: SourceRun, hardware: Mapping[str, str] | None) -> None:
        """Add the needs that an earlier run saw work on all these nodes, with that hardware."""
        if not self.run.entry.targets and earlier.outlook.ha and earlier.outlook.restarts:
            # the newer run injected no fault, so the answer rests on this one and its recovery nodes
            self.run, self.nodes = run, earlier.outlook.nodes
        passed = [need for need, seen in self.shown.items() if seen != PASSED and earlier.shown.get(need) == PASSED]
        if "hardware" in passed and changed_settings(earlier.outlook.settings, hardware):
            passed.remove("hardware")
        if passed and set(self.nodes) <= set(earlier.outlook.nodes):
            self.shown |= dict.fromkeys(passed, PASSED)
            self.since = run


class GuestForecasts(FreshResults):
    """Adds the answer for each guest. ``proving/guests.py`` decides whether that proves it."""

    @cached_property
    def answers(self) -> dict[str, GuestAnswer]:
        """The answer for each guest of the newest run that has forecasts."""
        runs = [run for run in reversed(self.runs) if run.forecasts]
        answers = {sid: self._answer(sid, runs) for sid in runs[0].forecasts} if runs else {}
        linked = with_needs(with_neighbours(answer.forecast for answer in answers.values()))
        return {sid: replace(answer, forecast=linked[sid]) for sid, answer in answers.items()}

    def _answer(self, sid: str, runs: Sequence[SourceRun]) -> GuestAnswer:
        """Collect the guest's facts from its newest run, earlier trials and today's look. ``runs`` are newest first."""
        newest, *earlier = runs
        is_outdated = not newest.entry.targets and self.is_repaired_since(sid, newest)
        if is_outdated and earlier and sid in earlier[0].forecasts:  # it only saw a defect, and tested nothing
            return self._answer(sid, earlier)
        then = newest.forecasts[sid]
        trials = self._trials(then, _of_the_same_guest(sid, runs))
        outlook = replace(then.outlook, nodes=trials.nodes)
        now = self._outlook_today(sid) or outlook
        if now.lowest_id is None:  # an earlier version has looked
            assumed = _with_unrecorded_waits(sid, outlook, newest)
            now = replace(now, lowest_id=assumed.lowest_id, fails_back_to=assumed.fails_back_to)
        outlook = replace(
            outlook,
            start_unseen=outlook.start_unseen and now.start_unseen,
            lacks_memory=now.lacks_memory,
            starts_together=now.starts_together,
            kept_from=now.kept_from,
            confined_to=now.confined_to,
            home=now.home,
            lowest_id=now.lowest_id,
            rejoins_after=outlook.rejoins_after if now.lowest_id == outlook.lowest_id else 0.0,
            fails_back_to=now.fails_back_to,
            outside_needs=self._outside_needs(sid),
            starts_alone=any(entry.id == sid and entry.starts_alone for entry in self.inventory.model.guests),
            has_own_node=now.has_own_node,
            loses=now.loses,
        )
        boot = then.boot and self._without_expired_copies(sid, then.boot)
        # if today's wait makes it late, the old one stays, and ``waits_too_long`` asks for a new run
        rto = self.rtos.get(sid)
        today = GuestRecovery(sid, outlook, then.failovers, boot)
        if now.waits > then.waits and rto is not None and _latest_with(today, now) <= rto:
            outlook = replace(outlook, waits=now.waits, rto=outlook.rto and max(outlook.rto, rto))
        if rto is not None and _has_new_waits(then, now):  # a longer RTO makes up for them without another run
            outlook = replace(outlook, rto=outlook.rto and max(outlook.rto, rto))
        came_back = self._came_back_despite_lack(sid, now)
        recovery = GuestRecovery(sid, outlook, then.failovers, boot, trials.shown, then.doubt, came_back)
        return GuestAnswer(recovery, trials.run, trials.since)

    def _outside_needs(self, sid: str) -> Sequence[str]:
        backup = self.inventory.model.backup
        return backup.restore.of(sid).needs if backup and backup.restore else ()

    def copied_in(self, sid: str) -> SourceRun | None:
        """Return the newest run that booted the guest's copy in a group, even of one. Runs before 0.8 had none."""
        for run in reversed(self.runs):
            if (boot := run.entry.times.boots.get(sid)) and boot.group:
                return None if self.is_another_guest(sid, run) else run
        return None

    def _without_expired_copies(self, sid: str, boot: Timed) -> Timed:
        """Return the boot without what expired copies have shown in the guest's favour. Its time and needs stay."""
        copied_in = self.copied_in(sid)
        if copied_in is None or boot.group is None:
            return boot
        if self.why_old(copied_in):
            return replace(boot, shared=None, lacked_alone=boot.lacked_alone or None)
        if boot.shared and any(run.id == boot.shared.run and self.why_old(run) for run in self.runs):
            return replace(boot, shared=replace(boot.shared, copies=boot.group.copies))
        return boot

    def _trials(self, then: GuestRecovery, runs: Sequence[SourceRun]) -> _Trials:
        """Return what these runs saw work for the guest. The first is the newest, and has the forecast ``then``."""
        newest, *older = runs
        trials = _Trials(then.outlook.nodes, dict(then.shown), run=newest, since=newest)
        if then.outcome is Outcome.REJECTED or then.outlook.why:
            return trials
        for run in older:
            if all(seen == PASSED for seen in trials.shown.values()):
                break
            earlier = run.forecasts.get(then.sid)
            if earlier is None or self.stale_runs[run]:
                continue
            if FAILED in earlier.shown.values():  # passes before a failure don't count
                break
            if not _gained(earlier.outlook, then.outlook):
                trials.add(earlier, run, then.outlook.settings)
        return trials

    # --- what has happened to a guest since

    def untried(self, forecast: GuestRecovery) -> list[str]:
        """Return the networks, storages and possible nodes that a guest has got since that forecast."""
        now = self._guest_now(forecast.sid)
        return _gained(forecast.outlook, now) if now else []

    def changed_hardware(self, sid: str, then: Mapping[str, str] | None) -> list[str]:
        """Return which settings of the guest's virtual hardware are no longer those of a boot or a forecast."""
        now = self._guest_now(sid)
        return changed_settings(then, now.settings) if now else []

    def waits_too_long(self, forecast: GuestRecovery) -> bool:
        """Return whether the forecast was in time, but today's longer wait for start tasks exceeds the RTO."""
        now = self._guest_now(forecast.sid)
        rto = self.rtos.get(forecast.sid)
        if now is None or rto is None or not forecast.outlook.restarts:
            return False
        return forecast.latest <= rto < _latest_with(forecast, now)

    def is_under_ha(self, sid: str) -> bool:
        """Return whether HA kept the guest running when the site was seen last."""
        if self.present.guests is not None:
            return sid in self.present.guests
        return sid in self.answers and self.answers[sid].forecast.outlook.ha

    def new_needs_since(self, sid: str, run: SourceRun) -> list[str]:
        """Return the guests that its copy asked for, and that have come under HA or been replaced since that run."""
        if sid not in self.answers:
            return []
        needs = self.answers[sid].forecast.needs
        asked = [other for other in (*needs.guests, *needs.absent_guests) if self.is_under_ha(other)]
        return [other for other in asked if other not in run.forecasts or self.was_different(other, run)]

    def is_backed_up_since(self, sid: str, run: SourceRun) -> bool:
        """Return whether the guest, or one that its copy asked for in vain, has a backup that this run didn't."""
        absent = self.answers[sid].forecast.needs.absent_guests if sid in self.answers else ()
        guests = self.present.guests or {}
        return any(guests[one].backed_up > run.began.timestamp() for one in (sid, *absent) if one in guests)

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
            back_after = guest.at_least + forecast.shortest_boot  # the logs show only its start
            if forecast.outlook.restarts and back_after > forecast.latest:
                late.append(guest.sid)
        return late

    def is_repaired_since(self, sid: str, run: SourceRun) -> bool:
        """Return whether that run found that HA might not bring the guest back, and the cause is seen to be gone."""
        then = run.forecasts.get(sid)
        now = self._outlook_today(sid)
        if then is None or now is None or now.why:
            return False
        return bool(then.outlook.why) or not then.outlook.ha

    def lack_of_memory(self, sid: str) -> Finding | None:
        """Return why the guest may not fit where HA would start it; None if it fits, or was seen to come back."""
        now = self._guest_now(sid)
        if now is None or not now.lacks_memory or self._came_back_despite_lack(sid, now):
            return None
        return may_lack_memory(sid, now.nodes, now.lacks_memory)

    def late_before_its_boot(self, sid: str) -> Finding | None:
        """Return that HA's waits alone may exceed the RTO of a guest whose boot was never timed; None if they don't."""
        now = self._outlook_today(sid)
        answer = self.answers.get(sid)
        if now is None or (answer and answer.forecast.boot):
            return None
        return next(GuestRecovery(sid, replace(now, rto=self.rtos.get(sid))).findings(), None)

    def _came_back_despite_lack(self, sid: str, now: GuestOutlook) -> bool:
        """Return whether a failover has brought the guest back on these nodes, although they lacked as much memory."""
        for run in self.fresh_runs:
            then = run.forecasts.get(sid)
            if then is None or not then.came_back or self.is_another_guest(sid, run):
                continue
            is_same_lack = now.lacks_memory <= then.outlook.lacks_memory + _MEMORY_DRIFT
            if is_same_lack and set(now.nodes) <= set(then.outlook.nodes):
                return True
        return False

    def _outlook_today(self, sid: str) -> GuestOutlook | None:
        guest = (self.present.guests or {}).get(sid)
        return guest.outlook if guest else None

    def _guest_now(self, sid: str) -> GuestOutlook | None:
        """Return today's outlook, or else the newest."""
        answer = self.answers.get(sid)
        return self._outlook_today(sid) or (answer.forecast.outlook if answer else None)


def _with_unrecorded_waits(sid: str, outlook: GuestOutlook, run: SourceRun) -> GuestOutlook:
    """Return the outlook with the longest waits, if the run is too old to have read node ids and failback."""
    if (run.opened.rules or 0) >= _READS_NODE_IDS or not outlook.restarts:
        return outlook
    home = outlook.home or run.homes.get(sid) or "its node"
    return replace(outlook, lowest_id=home, fails_back_to=home if GuestId.of(sid).is_container else "")


def _has_new_waits(then: GuestRecovery, now: GuestOutlook) -> bool:
    """Return whether a forecast that wasn't late lacks today's wait for a lock, or today's failback."""
    is_same = (now.lowest_id, now.fails_back_to) == (then.outlook.lowest_id, then.outlook.fails_back_to)
    return not is_same and then.in_time not in (InTime.NO, InTime.MAYBE)


def _latest_with(then: GuestRecovery, now: GuestOutlook) -> float:
    """Return the guest's longest recovery with today's wait for start tasks."""
    return replace(then, outlook=replace(then.outlook, waits=now.waits)).latest


def _of_the_same_guest(sid: str, runs: Sequence[SourceRun]) -> Sequence[SourceRun]:
    """Return the runs, which are given newest first, up to the first that saw another guest under that number."""
    newer_identity = ""
    for place, run in enumerate(runs):
        identity = run.entry.identities.get(sid, "")
        if is_replaced(identity, newer_identity):
            return runs[:place]
        newer_identity = identity or newer_identity
    return runs


def _gained(then: GuestOutlook, now: GuestOutlook) -> list[str]:
    """Return the networks, storages and possible nodes that are new. What a run didn't record isn't compared."""
    gained = []
    if then.uses:
        gained += [used for used in now.uses if used not in then.uses]
    if then.hosts:
        gained += [f"node {node}" for node in now.hosts if node not in then.hosts]
    return gained
