"""Compares the production guests that a test's faults may restart with what they offered before.

Asking a guest takes seconds, in which nothing would watch an active fault. So we ask before the first fault that
reaches it, and after the site is healed. Its probes time its recovery.
"""

from dataclasses import replace
from typing import Final

from pytest_pveha.base.errors import SiteError
from pytest_pveha.faults.fault import Effect, Fault
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.observe.observer import Observer
from pytest_pveha.staging.moves.restarts import Restarts
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.refusals import PRODUCTION_THERE, refusal

_CRASHES: Final = frozenset({Effect.CRASH, Effect.RESET})
_MAY_RESTART: Final = _CRASHES | {Effect.REBOOT, Effect.POWER_OFF, Effect.MOVE}
_ENABLE: Final = "Make the service start at boot, or stop it if nobody needs it. Then repeat the test"


class RestartedGuests:
    """The production guests that the faults of one test have reached."""

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self._restarts = Restarts(observer, afterwards=True)
        self._reached: dict[str, Guest] = {}

    def before(self, fault: Fault) -> None:
        """Read what the fault's guests offer. An earlier reading stays, since that fault may have cost a service.

        Raises:
            PreflightRefused: the fault would stop a guest whose running service isn't enabled.
        """
        site = self._observer.site
        reach = fault.reach
        production = [guest for guest in (*site.guests, *site.without_ha) if not guest.test_guest]
        unread = {guest.sid: guest for guest in production if guest.sid not in self._reached}
        is_short_cut = bool(reach.act.undone_by)  # it ends before any watchdog expires
        if not unread or fault.effect not in _MAY_RESTART or is_short_cut or not site.cluster.proxmox:
            return
        with self._observer.tolerating("we can't compare the guests' services after the fault", SiteError):
            places = {}
            for sid, row in site.cluster.guests().items():
                is_reached = sid in reach.guests.down or row.node in reach.nodes | reach.guests.emptied
                if sid in unread and is_reached and row.status == "running":
                    places[sid] = row.node
                    self._reached[sid] = unread[sid]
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

    def compare(self) -> None:
        """Wait for each guest's services, and name the lost ones. The run's end compares those that are down now."""
        observer = self._observer
        site = self._observer.site
        if not self._reached:
            return
        with observer.tolerating("we can't compare the guests' services after the fault", SiteError):
            rows = site.cluster.guests()
            for sid in sorted(self._reached.keys() & rows.keys()):
                if rows[sid].status == "running" and not observer.guest_answers.silent(self._reached[sid]):
                    self._restarts.responds(sid, rows[sid].node)
            self._restarts.look(rows)
            self._restarts.forget_unseen()
            self._restarts.await_boots()
