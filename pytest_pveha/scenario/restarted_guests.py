"""Compares the production guests that a test's faults may restart with what they offered before.

Asking a guest takes seconds, in which nothing would watch an active fault. So we ask before the first fault that
reaches it, and after the site is healed. In between, a ``CrashTimer`` follows each guest that crashes.
"""

from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from dataclasses import replace
from typing import Final

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import CantTell, NotMet, SiteError
from pytest_pveha.faults.fault import Effect, Fault
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.logbook.kinds import CrashLine
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.scenario.crash_timer import CrashTimer
from pytest_pveha.scenario.objectives import Objective
from pytest_pveha.staging.moves.restarts import PATIENCE, Restarts
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.refusals import PRODUCTION_THERE, refusal

_CRASHES: Final = frozenset({Effect.CRASH, Effect.RESET})
_MAY_RESTART: Final = _CRASHES | {Effect.REBOOT, Effect.POWER_OFF, Effect.MOVE}
_ENABLE: Final = "Make sure that each running service starts at boot, or stop it. Then repeat the test"
_SURELY_LATE: Final = 15.0
"""Seconds after a guest's RTO by which a look has shown that it was missed."""

GiveUp = Callable[[Condition], Answer | None]


class RestartedGuests:
    """The production guests that the faults of one test have reached."""

    def __init__(self, observer: Observer, rto: Objective) -> None:
        self._observer = observer
        self._clock = observer.site.clock
        self._rto = rto
        self._crashed: set[str] = set()
        self._restarts = Restarts(observer, afterwards=True, crashed=self._crashed)
        self._reached: dict[str, Guest] = {}
        self._to_crash: list[Guest] = []
        """The guests that the coming fault may crash."""
        self._timers: list[CrashTimer] = []

    def before(self, fault: Fault) -> None:
        """Read what the fault's guests offer. An earlier reading stays, since that fault may have cost a service.

        Raises:
            PreflightRefused: the fault would stop a guest whose running service isn't enabled.
        """
        site = self._observer.site
        reach = fault.reach
        production = {guest.sid: guest for guest in (*site.guests, *site.without_ha) if not guest.test_guest}
        is_short_cut = bool(reach.act.undone_by)  # it ends before any watchdog expires
        self._to_crash = []
        if not production or fault.effect not in _MAY_RESTART or is_short_cut or not site.cluster.proxmox:
            return
        with self._observer.tolerating("we can't compare the guests' services after the fault", SiteError):
            places = {}
            for sid, row in site.cluster.guests().items():
                is_reached = sid in reach.guests.down or row.node in reach.nodes | reach.guests.emptied
                if sid not in production or not is_reached or row.status != "running":
                    continue
                if fault.effect in _CRASHES:
                    self._to_crash.append(production[sid])
                if sid not in self._reached:
                    places[sid] = row.node
                    self._reached[sid] = production[sid]
            may_keep_running = [sid for sid in places if self._may_keep_running(sid, fault.effect)]
            if refused := self._restarts.before_stop(places, may_keep_running=may_keep_running):
                for sid in places:
                    del self._reached[sid]
                raise refusal(replace(PRODUCTION_THERE, remedy=_ENABLE), "; ".join(refused.values()))

    def _may_keep_running(self, sid: str, effect: Effect) -> bool:
        """Return whether HA may migrate the guest live, or leave it alone."""
        if effect in _CRASHES:
            return False
        if sid in self._observer.site.guests.sids:
            return GuestId.of(sid).is_vm
        return effect is Effect.MOVE

    def begin_timing(self) -> None:
        """Time the return of the guests that the fault of ``before`` may crash. Call it right before that fault."""
        guests, self._to_crash = self._to_crash, []
        self._stop([timer for timer in self._timers if timer.guest in guests])
        since = self._clock.now().mono
        for guest in guests:
            offer = self._observer.open_offers.get(guest.sid)
            is_compared = offer is not None and offer.offered is not None
            CrashLine(guest.sid, since, is_compared).write_to(self._observer.write)
            self._crashed.add(guest.sid)
            if is_compared:  # a service isn't lost before its RTO is over
                self._timers.append(CrashTimer(self._observer, guest, since, max(PATIENCE, self._rto_of(guest))))

    def _rto_of(self, guest: Guest) -> float:
        """Return 0 for a guest without HA."""
        return self._rto.of(guest) if guest.sid in self._observer.site.guests.sids else 0.0

    def await_services_during_fault(self, give_up: GiveUp) -> None:
        """Wait for the services of the guests that respond again, but not beyond their RTO.

        A node that returns earlier could take a container back during its boot, or bring what a service lacks.
        """
        booting = [timer for timer in self._timers if timer.is_busy]
        longest_rto = max((self._rto_of(timer.guest) for timer in booting), default=0.0)
        lasted = (self._clock.now().mono - self._observer.incident.broken_at) / SECOND
        self._await(booting, longest_rto + _SURELY_LATE - lasted, give_up)

    def await_services(self, give_up: GiveUp) -> None:
        """Once the faults are healed, wait until each crashed guest that responds has its services, or has lost one."""
        for timer in self._timers:
            timer.ask_now()
        longest = max((self._rto_of(timer.guest) for timer in self._timers), default=0.0)
        self._await(self._timers, PATIENCE + longest, give_up)

    def _await(self, timers: Sequence[CrashTimer], seconds: float, give_up: GiveUp) -> None:
        def ask(_: Observer) -> Answer:
            booting = [timer.guest.sid for timer in timers if timer.is_busy]
            return no(f"we still look into {listed(booting)}") if booting else yes("their boots are over")

        if guests := [timer.guest for timer in timers if timer.is_busy]:
            condition = Condition("the crashed guests have their services again", ask, guests=guests)
            with suppress(NotMet, CantTell):  # the judge reads how far each boot has come
                wait_until(condition, max(seconds, 0.0), self._observer, give_up=give_up)

    def stop(self) -> None:
        """Stop timing the crashed guests."""
        self._stop(list(self._timers))

    def _stop(self, timers: Sequence[CrashTimer]) -> None:
        with ExitStack() as stopping:
            for timer in timers:
                self._timers.remove(timer)
                stopping.callback(timer.stop)

    def compare(self) -> None:
        """Wait for each guest's services, and name the lost ones. The run's end compares those that are down now."""
        observer = self._observer
        site = self._observer.site
        if not self._reached:
            return
        self._await(self._timers, PATIENCE, lambda condition: None)
        self.stop()
        with observer.tolerating("we can't compare the guests' services after the fault", SiteError):
            rows = site.cluster.guests()
            for sid in sorted(self._reached.keys() & rows.keys()):
                if rows[sid].status == "running" and not observer.guest_answers.silent(self._reached[sid]):
                    self._restarts.responds(sid, rows[sid].node)
            self._restarts.look(rows)
            self._restarts.forget_unseen()
            self._restarts.await_boots()
