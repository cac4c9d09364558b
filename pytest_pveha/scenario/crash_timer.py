"""Follows the boot of a production guest that a fault has crashed, until it offers again what it offered before.

A look into a guest takes seconds, in which the test must go on watching its fault. So each guest has a task of its own.
"""

from typing import Final

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.observe.observer import Observer
from pytest_pveha.staging.moves.restarts import Restarts

EVERY: Final = 1.0
"""Seconds between two turns. Most of them send no request."""
LOCATES_EVERY: Final = 10.0
"""Seconds after which we ask again on which node a booting guest is."""


class CrashTimer:
    """Times one guest's next boot. It asks nothing until the guest's probes respond again.

    Args:
        since: a moment before the fault (mono ns).
        patience: seconds from the guest's first response for which we wait for its services.
    """

    def __init__(self, observer: Observer, guest: Guest, since: int, patience: float) -> None:
        self._observer = observer
        self._clock = observer.site.clock
        self._since = since
        self._patience = patience
        self._restarts = Restarts(observer, crashed={guest.sid})
        self._asked_until = since
        """Probes that have responded ever since that moment show no new boot (mono ns)."""
        self._must_ask = False
        self._is_following = False
        self._is_over = False
        self.guest = guest
        self._task = self._clock.spawn(f"boot-{guest.sid.replace(':', '-')}", self._loop)

    @property
    def is_busy(self) -> bool:
        """Whether it follows a boot, or is about to ask whether there is one."""
        return (self._is_following or self._must_ask) and not self._is_over

    def ask_now(self) -> None:
        """Look for a boot even if no probe has failed, because a container may restart between two of them."""
        self._must_ask = True

    def stop(self) -> None:
        """End the task. A boot that isn't over stays untimed."""
        self._is_over = True
        self._task.wake()
        self._task.join()

    def _loop(self) -> None:
        try:
            while not self._is_over:
                must_ask = self._must_ask
                with self._observer.tolerating(f"we can't follow the boot of {self.guest.sid} yet", SiteError):
                    if row := self._restarted(must_ask=must_ask):
                        self._follow(row)
                if self.guest.sid in self._restarts.concluded:
                    return
                self._is_following = False
                if must_ask:
                    self._must_ask = False
                self._clock.sleep(EVERY)
        finally:
            self._is_over = True
            self._restarts.forget(self.guest.sid)

    def _restarted(self, *, must_ask: bool) -> GuestRow | None:
        """Return the guest's row if it responds, and its process is younger than the fault."""
        good_since = self._observer.guest_answers.good_since(self.guest)
        if good_since is None or (good_since <= self._asked_until and not must_ask):
            return None
        cluster = self._observer.site.cluster
        asked_at = self._clock.now().mono
        row = cluster.guests().get(self.guest.sid)
        state = cluster.guest_state(row.sid, row.node) if row else None
        self._asked_until = asked_at
        if state is None or state.status != "running":
            return None
        return row if state.uptime * SECOND < self._clock.now().mono - self._since else None

    def _follow(self, row: GuestRow) -> None:
        """Look into the guest until its boot is over, or until it has stopped again."""
        self._is_following = True
        rows = {row.sid: row}
        located = self._clock.deadline(LOCATES_EVERY)
        self._restarts.follow(row.sid, row.node, self._patience)
        while not self._is_over:
            self._restarts.look(rows)
            if not self._restarts.is_following:
                return
            self._clock.sleep(EVERY)
            if located.expired():
                located = self._clock.deadline(LOCATES_EVERY)
                with self._observer.tolerating(f"we go on asking {row.sid} on its last node", SiteError):
                    rows = dict(self._observer.site.cluster.guests())
