"""An HA guest is proven if a measured failover plus its measured boot is within its RTO.

Each run forecasts that sum for each guest. ``Guest.gap`` has the conditions, numbered as in
contributing/record.md, and the first that the guest doesn't meet is its gap. ``guest_obstacles.py`` then tells
whether any run can close that gap.
"""

from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace
from functools import cached_property

from pytest_pveha.acceptance.counting.expiry import OF_A_FORECAST
from pytest_pveha.acceptance.counting.forecasts import GuestAnswer
from pytest_pveha.acceptance.known_boots import timed_in
from pytest_pveha.acceptance.model import Proof, Requirement
from pytest_pveha.acceptance.new_services import new_services
from pytest_pveha.acceptance.proving import gaps
from pytest_pveha.acceptance.proving.gaps import Lack, ProofGap
from pytest_pveha.acceptance.proving.guest_needs import crowded, lacks_something, starts_too_early
from pytest_pveha.acceptance.proving.restores import why_not_restored
from pytest_pveha.acceptance.proving.shared_software import shared_software
from pytest_pveha.acceptance.proving.unseen_services import has_seen_all_it_could, unseen_services
from pytest_pveha.acceptance.sealed_runs import SourceRun
from pytest_pveha.acceptance.stored_ids_and_settings import Setting
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.inventory.selected_guests import by_rules
from pytest_pveha.judge.display_names import stayed_down
from pytest_pveha.judge.recovery import GuestRecovery
from pytest_pveha.judge.stored_come_back import InTime
from pytest_pveha.logbook.kinds import Timed
from pytest_pveha.results.history.present_site import HaGuest
from pytest_pveha.terms.boot_settings import BOOT_STORAGE, boot_storage
from pytest_pveha.terms.come_back import WOULD_MISS_RTO
from pytest_pveha.terms.completeness import Kind
from pytest_pveha.terms.fault_kinds import OF_A_FAILOVER
from pytest_pveha.terms.found_guests import WITHOUT_HA
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.verdicts import Outcome
from pytest_pveha.terms.words import as_sentence


@dataclass(frozen=True)
class Guest:
    """One guest that the acceptance needs, with what the runs have measured of it."""

    site: Evidence
    sid: str
    present: HaGuest
    """The guest as it was seen last. Its ``outlook`` says what would become of it if its node failed now."""
    has_left_ha: bool = False

    @property
    def is_container(self) -> bool:
        return not GuestId.of(self.sid).is_vm

    def requirement(self) -> Requirement:
        """Return the guest with its gap, or as proven until its forecast, its boot time or the failover expires."""
        guest = Requirement(Kind.GUEST, self.sid, self.present.name or self.sid)
        if gap := self.gap():
            return guest.lacking(gap)
        answer = self.answer
        failover = self.failover_measured_in
        assert answer is not None
        assert failover is not None
        forecast = answer.forecast
        boots = [run for run in (self.boot_timed_in, self.renewable_copy) if run]
        runs = dict.fromkeys([answer.run, answer.since, *boots, failover])
        settings = (
            *map(str, OF_A_FORECAST),
            *forecast.outlook.uses,
            *(f"its {name}" for name in forecast.outlook.settings or ()),
        )
        guest = replace(guest, proofs=tuple(Proof(run, settings=settings) for run in runs))
        return guest.proven(*runs)

    def gap(self) -> ProofGap | None:
        """Return the first condition that the guest doesn't meet; None if it is proven."""
        if gap := self._cannot_keep_a_promise():
            return gap
        answer = self.answer
        if answer is None or not answer.forecast.outlook.ha:
            return gaps.NO_FORECAST()
        return (
            self._forecast_does_not_count(answer)
            or self._forecast_is_not_in_time(answer)
            or self._changed_since(answer.forecast)
            or self._boot_does_not_count(answer)
            or self._failover_does_not_count(answer.forecast)
            or self._does_not_work_elsewhere(answer)
            or self._would_lose_a_service(answer.forecast)
            or self._start_was_never_seen(answer.forecast)
            or (gaps.ONLY_RESTARTED() if answer.forecast.may_need_neighbours else None)
            or self._may_lose_too_much(answer.forecast)
        )

    # --- 1. HA would restart it, it has an RTO, and it wasn't late in a test

    def _cannot_keep_a_promise(self) -> ProofGap | None:
        if self.has_left_ha:
            return gaps.OUT_OF_HA()
        outlook = self.present.outlook
        if outlook is not None and outlook.why:
            return self._stays_down(outlook.why, is_certain=not outlook.restarts)
        for result in self.site.fresh:
            if not result.outcome.is_failure or self.site.is_another_guest(self.sid, result.run):
                continue
            for claim in result.claims:
                if (claim.subject, claim.measure, claim.verdict) == (self.sid, "recovery_time", Outcome.REJECTED):
                    return gaps.WAS_LATE(stayed_down("It", claim, result.id), result=result)
        if self.sid not in self.site.rtos and not self.site.inventory.lacks_guests:
            return gaps.NO_RTO()
        return None

    def _stays_down(self, cause: str, *, is_certain: bool) -> ProofGap:
        if not is_certain:
            return gaps.MAY_STAY_DOWN(cause=cause)
        return gaps.STAYS_DOWN(cause=cause) if self._is_promised else gaps.NOT_PROMISED(cause=cause)

    @property
    def _is_promised(self) -> bool:
        """Whether the inventory wants it back: neither its entry nor a rule of ``find_guests`` says ``ha: false``."""
        inventory = self.site.inventory
        if entry := inventory.model.guest(self.sid):
            return entry.ha
        found = (inventory.found or {}).get(self.sid)
        block = inventory.written.find_guests
        return found is None or block is None or by_rules(self.sid, found, block, ha=True).ha

    # --- 2. its newest forecast wasn't rejected, hasn't gone stale, and no failed test casts doubt on it

    def _forecast_does_not_count(self, answer: GuestAnswer) -> ProofGap | None:
        forecast = answer.forecast
        site = self.site
        if forecast.in_time in (InTime.NO, InTime.MAYBE) and self._meets_new_rto(forecast):
            return gaps.RTO_RAISED()
        if forecast.outcome is Outcome.REJECTED:
            return self._rejection(forecast)
        if stale := site.stale_runs[answer.run] or site.why_reconfigured(answer.run, map(Setting, OF_A_FORECAST)):
            return gaps.FORECAST_STALE(stale.text)
        if doubt := forecast.doubt or self._earlier_doubt():
            return gaps.DOUBTED(doubt)
        if forecast.outlook.why and self.present.outlook is not None:  # today's outlook has no such cause
            return gaps.REPAIRED()
        return None

    def _meets_new_rto(self, forecast: GuestRecovery) -> bool:
        """Return whether the RTO has changed since the forecast, and the forecast meets the new one."""
        rto = self.site.rtos.get(self.sid)
        return (
            rto is not None
            and rto != forecast.outlook.rto
            and forecast.latest <= rto
            and not forecast.was_still_booting
        )

    def _rejection(self, forecast: GuestRecovery) -> ProofGap:
        """Return why the forecast was rejected. That fails the guest, unless the inventory only warns of it."""
        if forecast.in_time is InTime.NO and forecast.outlook.rto is not None:
            return self._at_level_of_site(gaps.MISSES_RTO(rto=forecast.outlook.rto))
        gap = gaps.TRIAL_FAILED(nodes=list(forecast.outlook.nodes))
        # a failed trial fails a result, unless the inventory has lowered its level
        return gap if any(result.outcome.is_failure for result in self.site.fresh) else _only_warned(gap)

    def _at_level_of_site(self, missed_rto: ProofGap) -> ProofGap:
        return missed_rto if self.site.inventory.levels.of([WOULD_MISS_RTO()])[0].counts else _only_warned(missed_rto)

    def _earlier_doubt(self) -> str:
        """Return the doubt that a failed test has cast on its forecast, for as long as that failure counts."""
        for result in self.site.fresh:
            forecast = result.run.forecasts.get(self.sid)
            if result.outcome.is_failure and forecast is not None and forecast.doubt:
                return forecast.doubt
        return ""

    # --- 3. the forecast's longest recovery (``latest``) is within its present RTO

    def _forecast_is_not_in_time(self, answer: GuestAnswer) -> ProofGap | None:
        forecast = answer.forecast
        if forecast.outlook.why or not forecast.outlook.restarts:
            return self._stays_down(forecast.outlook.why, is_certain=not forecast.outlook.restarts)
        if forecast.boot is not None and forecast.boot.unfinished:
            return gaps.BOOT_UNFINISHED(seconds=forecast.boot.high)
        if gap := lacks_something(self.site, forecast) or self._was_seen_in_part(answer):
            return gap
        rto = self.site.rtos.get(self.sid, forecast.outlook.rto)
        misses_new_rto = rto is not None and rto != forecast.outlook.rto and forecast.latest_as_timed > rto
        # an outdated boot says nothing about a new RTO
        if rto is not None and (forecast.in_time is InTime.MAYBE or (misses_new_rto and not self.is_boot_outdated)):
            if self._is_surely_later_than(rto, answer):
                return self._at_level_of_site(gaps.MISSES_NEW_RTO(rto=rto))
            return gaps.MAY_MISS_RTO(remedy=as_sentence(forecast.remedy(rto)), latest=forecast.latest, rto=rto)
        if forecast.outlook.rto is None:
            return gaps.RTO_ADDED()
        if rto is not None and forecast.latest_as_timed <= rto < forecast.latest:
            return crowded(self.site, forecast, rto)
        return starts_too_early(self.site, forecast)

    def _was_seen_in_part(self, answer: GuestAnswer) -> ProofGap | None:
        """Return the gap of a boot that hasn't shown all its services. An outdated one is timed again anyway."""
        boot = answer.forecast.boot
        if boot is None or boot.can_prove or self.is_boot_outdated:
            return None
        saw_all = has_seen_all_it_could(self.boot_timed_in or answer.run)
        return unseen_services(self.sid, boot, has_agent=self.present.has_agent, saw_all_it_could=saw_all)

    def _is_surely_later_than(self, rto: float, answer: GuestAnswer) -> bool:
        """Return whether even the measured lower bounds exceed that RTO, as a run would judge."""
        is_measured = self.failover_measured_in is not None and not self.is_boot_outdated
        return is_measured and answer.forecast.at_least > rto

    # --- 4. it is still the guest that was measured

    def _changed_since(self, forecast: GuestRecovery) -> ProofGap | None:
        if self.boot_timed_in and self.changed_since_boot == [BOOT_STORAGE]:
            return gaps.BOOT_ELSEWHERE(storage=boot_storage(self.boot_timed_in.entry.times.boots[self.sid].settings))
        if self.changed_since_boot:
            return gaps.BOOT_CHANGED(settings=self.changed_since_boot)
        if self.new_services:
            return gaps.NEW_SERVICES(services=self.new_services)
        if untried := self.site.untried(forecast):
            return gaps.NEW_NEEDS(needs=untried)
        if changed := self.site.changed_hardware(self.sid, forecast.outlook.settings):
            return gaps.NEW_HARDWARE(settings=changed)
        return gaps.LONGER_WAIT() if self.site.waits_too_long(forecast) else None

    # --- 5 and 6. its boot and a failover were measured, and it has had no failed start or missed RTO since

    def _boot_does_not_count(self, answer: GuestAnswer) -> ProofGap | None:
        if answer.forecast.boot is None:
            return gaps.BOOT_UNTIMED()
        if self.boot_timed_in and (old := self.site.why_old(self.boot_timed_in)):
            return gaps.BOOT_EXPIRED(old.text)
        if self.renewable_copy and (old := self.site.why_old(self.renewable_copy)):
            return gaps.COPY_EXPIRED(old.text)
        if setback := self.site.setback_since(self.sid, self.boot_timed_in or answer.run):
            return gaps.SETBACK_SINCE_BOOT(setback.text)
        return None

    def _failover_does_not_count(self, forecast: GuestRecovery) -> ProofGap | None:
        if not forecast.failovers or self.failover_measured_in is None:
            return gaps.NO_FAILOVER()
        if setback := self.site.setback_since(self.sid, self.failover_measured_in):
            return gaps.SETBACK_SINCE_FAILOVER(setback.text)
        return None

    # --- 7. its hardware, networks and storages were seen to work where HA would start it, and it fits there

    def _does_not_work_elsewhere(self, answer: GuestAnswer) -> ProofGap | None:
        if unseen := answer.forecast.unseen:
            gap = gaps.NEEDS_UNSEEN(needs=unseen, nodes=list(answer.forecast.outlook.nodes))
            # a run that took no node down hasn't tried to see them
            return gap if answer.run.tested_nodes else replace(gap, lacks=Lack.FAILOVER)
        # memory is checked last, so that runs measure everything else meanwhile
        lack = self.site.lack_of_memory(self.sid)
        return gaps.LACKS_MEMORY.because_of(lack) if lack else None

    def _would_lose_a_service(self, forecast: GuestRecovery) -> ProofGap | None:
        """Return the gap of a service that isn't enabled today, unless it wasn't then either, and its copy had it."""
        services = forecast.boot.services if forecast.boot else None
        shown = services.started_anyway if services else ()
        missing = [name for name in self.present.not_enabled if name not in shown]
        return gaps.NOT_ENABLED(missing=missing) if missing else None

    def _start_was_never_seen(self, forecast: GuestRecovery) -> ProofGap | None:
        """Return the gap of a guest whose hook script or devices may delay its start by any time."""
        is_timed_by_copy = forecast.boot is not None and forecast.boot.by != Timed.RESTART
        return gaps.START_UNSEEN() if is_timed_by_copy and forecast.outlook.start_unseen else None

    def _may_lose_too_much(self, forecast: GuestRecovery) -> ProofGap | None:
        """Return the gap of a guest whose replica may be older than its RPO, because it waits for its node's jobs."""
        seconds = forecast.outlook.loses
        rpo = self.site.rpos.get(self.sid)
        return gaps.MAY_MISS_RPO(seconds=seconds, rpo=rpo) if seconds and rpo and seconds > rpo else None

    def awaits_its_node(self, testable_nodes: Collection[str]) -> bool:
        """Return whether its own move may show what no trial has, because another node has stood for its node."""
        home = self.present.node
        software = shared_software(self.site, home) if home in testable_nodes else None
        if software is None or self.answer is None or not self.answer.forecast.unseen:
            return False
        then = software.own_run.forecasts.get(self.sid)
        if then is None or software.own_run.homes.get(self.sid, "") != home:
            return True
        return not set(self.answer.forecast.unseen) <= set(then.unseen)  # otherwise its last move didn't show it either

    # --- what the runs have measured

    @cached_property
    def answer(self) -> GuestAnswer | None:
        """The newest answer, even from before the guest came under HA. None if another guest has its number now."""
        answer = self.site.answers.get(self.sid)
        return None if answer is None or self.site.is_another_guest(self.sid, answer.run) else answer

    @cached_property
    def boot_timed_in(self) -> SourceRun | None:
        return timed_in(self.site, self.sid)

    @cached_property
    def obstacle_of_restore(self) -> ProofGap | None:
        return why_not_restored(self.site, self.sid, self.present)

    @property
    def renewable_copy(self) -> SourceRun | None:
        """The run of its newest copy, if another restore is possible. Its proof then expires with that run."""
        copied_in = self.site.copied_in(self.sid)
        return copied_in if copied_in and self.obstacle_of_restore is None else None

    @cached_property
    def changed_since_boot(self) -> list[str]:
        if self.boot_timed_in is None:
            return []
        return self.site.changed_hardware(self.sid, self.boot_timed_in.entry.times.boots[self.sid].settings)

    @cached_property
    def new_services(self) -> list[str]:
        return new_services(self.site, self.sid)

    @property
    def is_boot_outdated(self) -> bool:
        """Whether its boot was timed with other hardware, with fewer services, or too long ago."""
        if self.new_services:
            return True
        return bool(self.changed_since_boot or (self.boot_timed_in and self.site.why_old(self.boot_timed_in)))

    @cached_property
    def failover_measured_in(self) -> SourceRun | None:
        """The newest fresh run that measured a failover with the present settings."""
        for run in reversed(self.site.fresh_runs):
            if run.entry.times.failovers and not self.site.why_reconfigured(run, map(Setting, OF_A_FAILOVER)):
                return run
        return None


def _only_warned(failure: ProofGap) -> ProofGap:
    return gaps.ONLY_WARNED(failure.why, failure.remedy, failure=failure.code.name, **failure.fields)


# --- which guests the acceptance needs


def guests_of(site: Evidence) -> Iterator[Guest]:
    """Yield each HA guest, and each that was taken out of HA despite its RTO, by VMID."""
    if not site.inventory.model.cluster.proxmox:
        return
    guests = _as_last_seen(site)
    names_without_ha = _taken_out_of_ha(site)
    # Add today's HA guests, and keep a former one only if it has an RTO: the readiness checks then object to it.
    if site.present.guests is not None:
        guests = {sid: guest for sid, guest in guests.items() if sid in site.rtos} | dict(site.present.guests)
    guests |= {sid: HaGuest(name, node="") for sid, name in names_without_ha.items()}
    for sid in sorted(guests, key=lambda sid: GuestId.of(sid).vmid):
        yield Guest(site, sid, guests[sid], has_left_ha=sid in names_without_ha)


def _taken_out_of_ha(site: Evidence) -> dict[str, str]:
    """Return id → name of the unlisted guests that had an RTO in a recent run, and run without HA now."""
    inventory = site.inventory
    names = {}
    for sid, guest in (inventory.found or {}).items():
        if guest.state != WITHOUT_HA or inventory.model.guest(sid) is not None:
            continue
        forecasts = [run.forecasts[sid] for run in site.runs if sid in run.forecasts and not site.why_old(run)]
        if any(forecast.outlook.rto is not None and forecast.outlook.name == guest.name for forecast in forecasts):
            names[sid] = guest.name
    return names


def _as_last_seen(site: Evidence) -> dict[str, HaGuest]:
    """Return the HA guests that the last run found, and those that the inventory promises."""
    inventory = site.inventory
    names = {guest.id: guest.name or "" for guest in inventory.model.ha_guests if guest.id not in inventory.own_ids}
    for sid, answer in site.answers.items():
        if answer.forecast.outlook.ha:
            names[sid] = answer.forecast.outlook.name
    without_agent = _seen_without_agent(site)
    guests = {}
    for sid, name in names.items():
        node = site.runs[-1].homes.get(sid, "") if site.runs else ""
        guests[sid] = HaGuest(name, node, has_agent=sid not in without_agent)
    return guests


def _seen_without_agent(site: Evidence) -> set[str]:
    """Return the guests that were found without an agent. A run asks only if the inventory leaves the probes to it."""
    inventory = site.inventory
    if not inventory.written.find_guests or not inventory.found:
        return set()
    probed = {guest.id for guest in inventory.listed if guest.probes}
    return {sid for sid, guest in inventory.found.items() if not guest.agent} - probed
