"""Notice that our clock has stood still, as on a suspended laptop or in a paused VM.

Our kernel counts a suspend, but knows nothing of a pause. So the nodes are the witnesses: their uptimes go on, and no
time server can step those. Method: contributing/judging.md.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from pytest_pveha.base.clock import SECOND, suspended_seconds
from pytest_pveha.base.errors import PvehaError, Unrecorded
from pytest_pveha.base.passes import one_pass
from pytest_pveha.handles.node import ClockOffset, Node
from pytest_pveha.handles.nodes.clocks import read_clocks
from pytest_pveha.handles.site import Site
from pytest_pveha.logbook.journal import Write
from pytest_pveha.logbook.kinds import Standstill

SHORTEST: Final = 2.0
"""Seconds from which a standstill counts."""
DRIFT: Final = 0.001
"""Share by which a duration may differ between two machines: each clock's rate by 500 ppm (adjtimex(2))."""
PATIENCE: Final = 5.0
"""Seconds for a node's reply."""
FRESH: Final = 30 * SECOND
"""For so long, the last reading also serves the next test. A standstill in between then counts against that test."""


class Reading(NamedTuple):
    """How far a node's uptime and its calendar were ahead of our monotonic clock at the moment ``at`` (mono s)."""

    boot_id: str
    at: float
    uptime: ClockOffset
    calendar: ClockOffset


def lost_between(before: Mapping[str, Reading], after: Mapping[str, Reading]) -> ClockOffset | None:
    """Return the seconds that passed on all nodes between two readings, but not for us; None unless they agree on it.

    A node that has rebooted is no witness. If all have, the calendars of two or more decide.
    """
    by_uptime = []
    by_calendar = []
    for node in sorted(before.keys() & after.keys()):
        old = before[node]
        new = after[node]
        drift = (new.at - old.at) * DRIFT
        by_calendar.append(_gained(old.calendar, new.calendar, drift))
        if old.boot_id == new.boot_id:
            by_uptime.append(_gained(old.uptime, new.uptime, drift))
    if by_uptime:
        return _agreed(by_uptime)
    return _agreed(by_calendar) if len(by_calendar) > 1 else None


def _gained(old: ClockOffset, new: ClockOffset, drift: float) -> ClockOffset:
    return ClockOffset(new.offset - old.offset, old.error + new.error + drift)


def _agreed(gains: Sequence[ClockOffset]) -> ClockOffset | None:
    """Return the most exact gain, if one node surely gained ``SHORTEST`` seconds, and each other one may have.

    A slow reply only widens a node's bounds. A single clock that runs fast is contradicted by the others.
    """
    surely = max(gain.offset - gain.error for gain in gains)
    possibly = min(gain.offset + gain.error for gain in gains)
    if min(surely, possibly) < SHORTEST:
        return None
    return min(gains, key=lambda gain: gain.error)


class Standstills:
    """Compares our clock with others when a measurement begins or ends, and records each standstill."""

    def __init__(self, site: Site, write: Write) -> None:
        self._site = site
        self._write = write
        self._measuring: set[str] = set()
        """The ids of the tests and steps that a standstill would spoil now."""
        self._readings: dict[str, Reading] = {}
        self._suspended = suspended_seconds()
        self._checked_at = site.clock.now().mono

    def begin(self, test: str, *, ask_nodes: bool = True) -> None:
        """Let each standstill from now on count against this test or step."""
        self.check(ask_nodes=ask_nodes)
        self._measuring.add(test)

    def end(self, test: str, *, ask_nodes: bool = True) -> None:
        """Record whether our clock has stood still since the test or step began, if it has begun."""
        if test in self._measuring:
            self._compare(ask_nodes=ask_nodes)
            self._measuring.remove(test)

    def check(self, *, ask_nodes: bool = True) -> None:
        """Look for a standstill before work that compares our calendar with others."""
        is_fresh = bool(self._readings) and self._site.clock.now().mono - self._checked_at < FRESH
        self._compare(ask_nodes=ask_nodes and not is_fresh)

    def _compare(self, *, ask_nodes: bool) -> None:
        """Record a standstill since the last check, and put our calendar right. Otherwise all others would seem ahead.

        Without ``ask_nodes`` this sends nothing, and finds only a suspend.
        """
        clock = self._site.clock
        readings = self._read_nodes() if ask_nodes else {}
        suspended = self._newly_suspended()
        lost = lost_between(self._readings, readings) or suspended
        if lost is not None:
            clock.catch_up(lost.offset)
            seconds = round(lost.offset, 3)
            error = round(lost.error, 3)
            line = Standstill(self._checked_at, clock.now().mono, seconds, error, sorted(self._measuring))
            with suppress(Unrecorded):  # a journal that can't be written ends the run anyway
                line.write_to(self._write)
            self._readings = {}
        if readings or lost is not None:
            self._readings |= readings
            self._checked_at = clock.now().mono

    def _newly_suspended(self) -> ClockOffset | None:
        """Return for how long this machine was suspended since the last call. A simulated site sleeps with it."""
        before = self._suspended
        self._suspended = suspended_seconds()
        seconds = self._suspended - before
        if seconds < SHORTEST or self._site.clock.simulated:
            return None
        return ClockOffset(seconds, 0.0)

    def _read_nodes(self) -> dict[str, Reading]:
        clock = self._site.clock
        with clock.shielded(), one_pass(clock):
            replies = self._site.nodes.each(self._read)
        return {node: reading for node, reading in replies.items() if reading is not None}

    def _read(self, node: Node) -> Reading | None:
        """Return None if the node doesn't reply. The test's own checks report that."""
        try:
            uptime, calendar, asked, answered = read_clocks(node, self._site.clock.deadline(PATIENCE))
        except PvehaError:
            return None
        at = (asked.mono + answered.mono) / 2 / SECOND
        error = (answered.mono - asked.mono) / 2 / SECOND + 0.01  # an uptime is cut off to hundredths (proc(5))
        return Reading(uptime.boot_id, at, ClockOffset(uptime.seconds - at, error), ClockOffset(calendar - at, error))
