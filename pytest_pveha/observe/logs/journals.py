"""The nodes' journals during one test, each read from a line that we wrote there before the first fault."""

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import ProtocolError, SiteError
from pytest_pveha.handles.node import ClockOffset, JournalLine, Node
from pytest_pveha.handles.nodes.logs import Marker, journal_begins, read_and_mark, whole_journal
from pytest_pveha.observe.observer import Observer

JOURNAL_TIMEOUT = 60.0
"""Seconds for one node's journal, which may be of hours."""

BEFORE_FAULT = "a fault follows"
"""How our line before a test's first fault begins."""
AFTER_FAULTS = "the faults are over"
"""How our line after its last heal begins."""

EARLIER = 5
"""Seconds before the test that are read, too: how far the node's clock is ahead is known only afterwards."""


class Journals:
    """What the nodes log from the beginning of a test on."""

    def __init__(self, observer: Observer) -> None:
        """The test begins now."""
        self._observer = observer
        self.since = self._now()
        """When the test began (epoch seconds)."""
        self._begun: dict[str, tuple[list[JournalLine], Marker] | str] = {}
        """Node → the lines until our own, and that one; or why there is none."""

    def _now(self) -> float:
        return self._observer.site.clock.now().utc / SECOND

    def mark(self) -> None:
        """Write a line of ours to every node's journal, and sync it there. Later calls do nothing.

        Call it before the first fault. If a journal doesn't have that line afterwards, nobody can tell what it said.
        """
        if self._begun:
            return
        for node in self._observer.site.nodes:
            try:
                self._begun[node.name] = self._read(node, BEFORE_FAULT, self._now() - self.since + EARLIER)
            except SiteError as error:
                self._begun[node.name] = f"no line could be written to it before the fault: {error}"

    def _read(self, node: Node, text: str, begin: float | Marker) -> tuple[list[JournalLine], Marker]:
        deadline = self._observer.site.clock.deadline(JOURNAL_TIMEOUT)
        return read_and_mark(node, f"{text} (test of {self.since:.3f})", deadline, begin)

    def lines(self, node: Node) -> list[JournalLine]:
        """Return what the node logged during the test, oldest first. The times are those of our clock.

        Raises:
            SiteError: the journal can't be read, or it isn't whole.
        """
        # ``mark`` wasn't called, because the test broke nothing
        if not self._begun:
            return self._unmarked(node)
        # what ``mark`` read before the first fault, with the line that it wrote; or a text that says why it failed
        first_reading = self._begun[node.name]
        if isinstance(first_reading, str):
            raise ProtocolError(f"the journal of {node.name}: {first_reading}")
        lines_before, marker = first_reading
        lines_after, end_marker = self._read(node, AFTER_FAULTS, marker)
        clock_ahead = marker.ahead.offset
        since = self.since + clock_ahead - marker.ahead.error  # by the node's clock
        before_marker = [
            JournalLine(line.at - clock_ahead, line.unit, line.text) for line in lines_before if line.at >= since
        ]
        return before_marker + _dated(lines_after, end_marker.ahead, marker.at - clock_ahead, self._now())

    def _unmarked(self, node: Node) -> list[JournalLine]:
        """Return the node's lines since the test began, by their times. A test that only reads writes no marker."""
        clock = self._observer.site.clock
        offset = node.clock_offset()
        since = self.since + offset.offset - offset.error
        lines = whole_journal(node, since, clock.deadline(JOURNAL_TIMEOUT))
        # ``since`` is the earliest possible beginning, and this is the latest
        if journal_begins(node, clock.deadline(JOURNAL_TIMEOUT)) > since + 2 * offset.error:
            raise ProtocolError(f"the journal of {node.name} no longer has the lines from when the test began")
        return [JournalLine(line.at - offset.offset, line.unit, line.text) for line in lines]


def _dated(lines: list[JournalLine], ahead: ClockOffset, begin: float, end: float) -> list[JournalLine]:
    """Convert the lines' times to our clock. They were written between ``begin`` and ``end`` (epoch s of our clock).

    A node that boots may have a wrong clock for a while. What it logs meanwhile gets the time of the line before.
    """
    last_plausible = begin
    dated = []
    for line in lines:
        at = line.at - ahead.offset
        if begin <= at <= end + ahead.error:
            last_plausible = at
        dated.append(JournalLine(last_plausible, line.unit, line.text))
    return dated
