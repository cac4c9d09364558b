"""Follow watchdog-mux's log on a node without quorum. The node may lose these lines in its reset.

watchdog-mux gives a client up after 60 s without a feed. Since pve-ha-manager 5.0.1 it warns after 50 s, and since
5.1.2 it names the client (watchdog-mux.c).
"""

import re
from contextlib import suppress

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.node import ClockOffset, JournalLine, Node
from pytest_pveha.logbook.kinds import Seen
from pytest_pveha.observe.observer import Observer

_PAUSE = 2.0
_TIMEOUT = 3.0
"""Seconds between two reads, and for each. A node lives for nine seconds after its watchdog has expired."""

_WORDS = {"is about to expire": "starving", "was updated before expiring": "fed", "expired": "expired"}
_LINE = re.compile(rf"client (?:\(PID (?P<pid>\d+)\) )?watchdog (?P<what>{'|'.join(_WORDS)})")


class WatchdogLog:
    """Reads until the watchdog has expired, or ``stop``. It has a task of its own, so no dead node delays it."""

    def __init__(self, observer: Observer, node: Node) -> None:
        self._observer = observer
        self._node = node
        self._clock = observer.site.clock
        self._since = observer.incident.since
        self._offset: ClockOffset | None = None
        """How far the node's clock is ahead. We measure it only once, because a reset may change the node's clock."""
        self._noted: set[JournalLine] = set()
        self._over = False
        self._task = self._clock.spawn(f"watchdog-log-{node.name}", self._follow)

    def stop(self) -> None:
        """Read no more."""
        self._over = True
        self._task.wake()
        self._task.join()

    def _follow(self) -> None:
        while not self._over:
            with suppress(SiteError):
                self._read()
            if not self._over:
                self._clock.sleep(_PAUSE)

    def _read(self) -> None:
        """Write each new line of watchdog-mux into our journal, with the bounds of its time on our clock."""
        offset = self._offset = self._offset or self._node.clock_offset(self._clock.deadline(_TIMEOUT))
        lines = self._node.journal(self._since + offset.offset, ("watchdog-mux",), self._clock.deadline(_TIMEOUT))
        now = self._clock.now()
        name = self._node.name
        for line in lines:
            if line in self._noted or (match := _LINE.search(line.text)) is None:
                continue
            self._noted.add(line)
            logged_at = now.mono + round((line.at - offset.offset) * SECOND) - now.utc
            error = round((offset.error + 0.001) * SECOND)
            word = _WORDS[match["what"]]
            low = max(0, logged_at - error)
            high = max(0, logged_at + error)
            seen = Seen(f"{word}/{name}", None, match["pid"] or "unnamed", low, high, f"journal {name}")
            seen.write_to(self._observer.write)
            if word == "expired":
                self._over = True
