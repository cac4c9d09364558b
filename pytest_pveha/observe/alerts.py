"""Read the site's alerts from a run's first fault to its end. No test waits for them.

Monitoring shared with other systems says much that doesn't belong into the evidence. So the journal gets only an
alert's name, and which parts of the site and which topics it names.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from pytest_pveha.base.clock import SECOND, Clock, Instant, Task
from pytest_pveha.base.errors import EvidenceError, PvehaError
from pytest_pveha.handles.monitoring import Alert, Monitoring
from pytest_pveha.logbook.journal import Write
from pytest_pveha.logbook.kinds import NEVER, AlertEnd, AlertLine, AlertsOpen, AlertsRead
from pytest_pveha.terms.alerts import NameFinder, topics_in

HELD_UP = 10 * SECOND
"""Nanoseconds by which a reading may be late. In a longer gap an alert may have come and gone."""
SYNC = 60 * SECOND
"""Nanoseconds after which the readings so far are written, so that a killed run keeps most of them."""
LONGEST_NAME = 120

_Key = tuple[str, float, tuple[str, ...]]


class AlertListener:
    """Writes when the alerts were read, and when each one appeared and ended.

    Args:
        write: writes a line that belongs to no test.
    """

    def __init__(self, monitoring: Monitoring, clock: Clock, write: Write) -> None:
        self._monitoring = monitoring
        self._clock = clock
        self._write = write
        self._names = NameFinder(monitoring.names)
        self._subjects_by_text: dict[str, tuple[str, ...]] = {}
        """The texts of the last reading, with their subjects."""
        self._lines: dict[_Key, AlertLine] = {}
        """The journal line of each alert that we have seen so far."""
        self._firing: set[_Key] = set()
        self._asked: int | None = None
        """When the last good reading began (mono ns)."""
        self._last_reading_ended = 0
        self._streak: AlertsRead | None = None
        """The present series of readings that all succeed or all fail."""
        self._written_until = 0
        """When the last reading that the journal has began (mono ns)."""
        self._task: Task | None = None
        self._over = False

    def start(self) -> str:
        """Read now, and then in the background. Return why the alerts can't be read; empty if they can."""
        AlertsOpen(str(self._monitoring.source), self._monitoring.within).write_to(self._write)
        trouble = self.read()
        self._task = self._clock.spawn("alerts", self._loop)
        return trouble

    def stop(self) -> None:
        """Read a last time, and end. Idempotent."""
        task = self._task
        self._task = None
        self._over = True
        if task is not None:
            task.wake()
            task.join()

    def _loop(self) -> None:
        """Read the alerts at each interval, and once more after ``stop``. Then write the last streak."""
        with suppress(EvidenceError):  # a journal that can't be written ends the run by itself
            is_last = False
            while not is_last:
                if not self._over:
                    self._clock.sleep(self._monitoring.every)
                is_last = self._over
                self.read()
            self.flush()

    def read(self) -> str:
        """Read the alerts once, and record what has changed. Return why that failed; empty if it didn't.

        The journal also gets the spans in which the alerts were read, because an alert may come and go in a gap.
        """
        asked_at = self._clock.now().mono
        alerts = []
        trouble = ""
        try:
            alerts = self._monitoring.source.read()
        except (PvehaError, OSError) as error:
            trouble = str(error)
        answered = self._clock.now()
        if not trouble:
            self._compare(alerts, answered)
            self._asked = asked_at
        is_after_gap = asked_at - self._last_reading_ended > self._monitoring.every * SECOND + HELD_UP
        # a streak is a series of readings without a gap that all succeed or all fail
        if self._streak is None or is_after_gap or bool(trouble) != bool(self._streak.trouble):
            self.flush()
            self._streak = AlertsRead(answered.mono, asked_at, trouble)
        self._streak = replace(self._streak, last=asked_at)
        if asked_at - self._written_until > SYNC:
            self.flush()
        self._last_reading_ended = self._clock.now().mono
        return trouble

    def flush(self) -> None:
        """Write the present streak of readings, from its beginning."""
        if self._streak is not None:
            self._streak.write_to(self._write)
            self._written_until = self._streak.last

    def _compare(self, alerts: Sequence[Alert], answered: Instant) -> None:
        """Write what is new and what has ended. An alert that returns, as after a restart of the source, isn't new.

        An alert's key is its id, its start and its subjects: the parts of the site that its text names. ``_firing`` has
        the keys of the last reading, and ``_lines`` the journal line of every key ever seen.
        """
        earlier_subjects = self._subjects_by_text
        texts = [alert.text for alert in alerts]
        self._subjects_by_text = {
            text: earlier_subjects[text] if text in earlier_subjects else tuple(self._names.subjects_in(text))
            for text in texts
        }
        now_firing = {(alert.id, alert.started, self._subjects_by_text[alert.text]): alert for alert in alerts}
        for key in sorted(self._firing - now_firing.keys()):
            AlertEnd(self._lines[key].number, answered.mono).write_to(self._write)
        for key, alert in now_firing.items():
            subjects = self._subjects_by_text[alert.text]
            if key not in self._lines:
                # convert the source's epoch seconds to mono ns, within bounds
                started = max(-NEVER, min(NEVER, round(alert.started * SECOND) - answered.utc + answered.mono))
                number = len(self._lines)
                name = alert.name[:LONGEST_NAME]
                topics = topics_in(alert.name, alert.text)
                self._lines[key] = AlertLine(
                    number, name, subjects, topics, self._asked, answered.mono, started, alert.muted
                )
            # at the first reading (no ``_streak`` yet), an alert that names no part of the site is left out
            if key not in self._firing and (subjects or self._streak is not None):
                self._lines[key].write_to(self._write)
        self._firing = set(now_firing)
