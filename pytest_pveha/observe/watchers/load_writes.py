"""Copy the log of the load on a scratch image into the journal: one line for five seconds of writes."""

from collections import Counter
from contextlib import suppress
from typing import Self

from pytest_pveha.base.clock import READ, SECOND
from pytest_pveha.base.errors import EvidenceError, SiteError
from pytest_pveha.handles.ceph.scratch_image import ScratchImage
from pytest_pveha.handles.node import Node
from pytest_pveha.logbook import latency
from pytest_pveha.logbook.kinds import LoadWindow, Note
from pytest_pveha.observe.observer import Observer, View

EVERY = 30 * SECOND
"""Nanoseconds between two readings. The node keeps the log, so a reading that fails loses nothing."""


class LoadWrites:
    """While open, reads the log when the run looks at the site, and once more at the end."""

    def __init__(self, observer: Observer, node: Node, scratch: ScratchImage) -> None:
        self._observer = observer
        self._clock = observer.site.clock
        self._node = node
        self._scratch = scratch
        self._lines = 0
        """How many lines of the writer's log on the node were read."""
        self._due = self._clock.now().mono + EVERY
        self._ahead: int | None = None
        """Our monotonic clock minus the node's (ns); None before the first reading."""
        self.seconds = 0.0
        """How many seconds of the load's writes were copied into the journal."""
        self.error = ""
        """Why the writer has ended; empty while it writes."""

    def __enter__(self) -> Self:
        self._observer.add_listener(self)
        return self

    def __exit__(self, *_: object) -> None:
        self._observer.remove_listener(self)
        with suppress(EvidenceError):  # the heal, which follows, reports that
            self.read()

    def __call__(self, view: View) -> None:
        del view
        if self._clock.now().mono >= self._due:
            self.read()

    def read(self) -> float:
        """Copy the new write latencies from the log of the load on Ceph into the journal.

        Return how many seconds of writes were copied in total.
        """
        self._due = self._clock.now().mono + EVERY
        try:
            logged = self._scratch.read(self._node, self._lines, self._clock.deadline(READ))
        except SiteError:
            return self.seconds
        self._lines += len(logged.windows) + len(logged.errors)
        # each reading's offset includes its delay, so the least one is the best
        clock_offset = self._ahead = logged.ahead if self._ahead is None else min(self._ahead, logged.ahead)
        for window in logged.windows:
            # merge the log's fine histogram into the journal's coarser one
            count_by_step: Counter[int] = Counter()
            for steps, count in window.took:
                count_by_step[latency.step(steps * latency.STEP)] += count
            line = LoadWindow(
                window.since + clock_offset, window.until + clock_offset, latency.counts(count_by_step), window.hung
            )
            line.write_to(self._observer.write)
            self.seconds += (window.until - window.since) / SECOND
        if logged.errors and not self.error:
            self.error = logged.errors[0]
            Note(f"the load on Ceph has ended with an error: {self.error}").write_to(self._observer.write)
        return self.seconds
