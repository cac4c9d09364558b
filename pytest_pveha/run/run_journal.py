"""The run's folder, and the journal in it."""

import contextlib
import shutil
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import chain
from pathlib import Path
from typing import Any

from pytest_pveha.base.clock import Clock, LiveClock
from pytest_pveha.base.errors import Unrecorded, UsageError
from pytest_pveha.base.sealed_folders import sealed_around
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.judge.verdict import judge, judge_one_test
from pytest_pveha.logbook.journal import Journal, Line, of_kind, read
from pytest_pveha.logbook.kinds import (
    ChangeLine,
    EventLine,
    FaultArm,
    FaultPlan,
    LedgerLine,
    ProductionLine,
    RunOpen,
    Samples,
    Seen,
    Standstill,
    WatchLine,
)

_OF_THE_RUN = (RunOpen.KIND, ProductionLine.KIND, ChangeLine.KIND, Standstill.KIND)
"""The kinds of lines that the verdict on any test depends on."""

_READINGS = (WatchLine.KIND, Samples.KIND, Seen.KIND, LedgerLine.KIND)
"""The kinds that make up most of a journal."""


class RunJournal:
    """Writes each line for the test that is under way.

    Once a line could not be written, no later one is: a record may end early, but it has no gaps.
    """

    def __init__(self, site_reports: Path, run: str, clock: Clock) -> None:
        """Make the run's folder. Unrecorded if it cannot be made, and UsageError if it would be in a sealed one."""
        if (sealed := sealed_around(site_reports)) is not None:
            raise UsageError(
                f"{site_reports} is inside the sealed folder {sealed}, which must not change. Start the command in "
                "another directory, or name another folder for the reports"
            )
        stamp = LiveClock().now().iso()[:19].replace("-", "").replace(":", "")
        self.folder = site_reports / f"{stamp}Z-{run}"
        try:
            self.folder.parent.mkdir(parents=True, exist_ok=True)
            self.folder.mkdir(mode=0o700)
            (self.folder / "raw").mkdir(mode=0o700)
        except OSError as error:
            _remove(self.folder)
            raise Unrecorded(f"{self.folder}: cannot make the run folder: {error.strerror}") from error
        try:
            self._journal = Journal(self._path, clock)
        except Unrecorded:
            _remove(self.folder)
            raise
        self.test: str | None = None
        """The id of the test that is under way."""
        self.unrecorded = ""
        """Why no more lines are written; empty while they are."""
        self._lines: list[Line] = []
        self._of_the_run: list[Line] = []
        """The lines on which the verdict of every test depends."""
        self._by_test: defaultdict[str | None, list[Line]] = defaultdict(list)
        self._early: list[tuple[str, dict[str, Any]]] | None = []
        """Kind and data of the lines that wait for the journal's opening line; None once that is written."""

    def open(self, opening: RunOpen) -> None:
        """Write the line that opens the run, and then what was written before it."""
        early = self._early or ()
        self._early = None
        opening.write_to(self.write)
        for kind, earlier in early:
            self.write(kind, earlier)

    def write(self, kind: str, data: dict[str, Any]) -> None:
        """Write a line. The lines of the first look at the site are kept until the run is opened.

        Raises:
            Unrecorded: the line could not be written; later, only for a fault that would be injected without a record.
        """
        if self._early is not None:
            self._early.append((kind, data))
            return
        self.write_for(self.test, kind, data)

    def write_for(self, test: str | None, kind: str, data: dict[str, Any]) -> None:
        """Write a line for that test, or for none. After a failed write, drop it, but raise before a new fault."""
        if self.unrecorded:
            if kind in (FaultPlan.KIND, FaultArm.KIND):
                raise Unrecorded(self.unrecorded)
            return
        try:
            line = self._journal.write(kind, data, test)
        except Unrecorded as error:
            self.unrecorded = str(error)
            raise
        self._lines.append(line)
        self._by_test[test].append(line)
        if kind in _OF_THE_RUN:
            self._of_the_run.append(line)

    def name_event(self, event: str, guest: str = "") -> None:
        """Write that the test under way judges this event, or that guest's part of it."""
        EventLine(event, guest).write_to(self.write)

    @property
    def lines(self) -> Sequence[Line]:
        """The lines written so far."""
        return self._lines

    def lines_of(self, test: str) -> list[Line]:
        """Return the lines of that test, and those of its event, in their order."""
        parts = {test, *(judges.event for _, judges in of_kind(self._by_test[test], EventLine))}
        return _in_order(*(self._by_test[part] for part in parts))

    def verdict_of(self, test: str) -> dict[str, Any] | None:
        """Judge that test by its own lines, and those of its event."""
        verdict = judge_one_test(_in_order(self._of_the_run, self.lines_of(test)), test)
        return None if verdict is None else verdict.to_json()

    def judged(self) -> Verdict:
        """Judge the closed run by what is in the file. From now on, only that has the watchers' readings."""
        for lines in (self._lines, *self._by_test.values()):  # otherwise they would be in memory twice
            lines[:] = [line for line in lines if line.kind not in _READINGS]
        return judge(read(self._path, tolerant_tail=True))

    def close(self) -> None:
        """Close the file."""
        self._journal.close()

    def withdraw(self) -> None:
        """Remove the folder of a run that was never opened: no verdict can come of it."""
        self.close()
        _remove(self.folder)

    @property
    def _path(self) -> Path:
        return self.folder / "journal.jsonl"


@contextlib.contextmanager
def writing_for(journal: RunJournal, test: str | None) -> Iterator[None]:
    """Write the block's journal lines for this test; with None, for the run as a whole."""
    previous = journal.test
    journal.test = test
    try:
        yield
    finally:
        journal.test = previous


def _in_order(*parts: Sequence[Line]) -> list[Line]:
    """Return the lines of these parts of one journal, each once."""
    by_number = {line.seq: line for line in chain(*parts)}
    return [by_number[seq] for seq in sorted(by_number)]


def _remove(folder: Path) -> None:
    shutil.rmtree(folder, ignore_errors=True)
    with contextlib.suppress(OSError):  # the site's folder has other runs in it
        folder.parent.rmdir()
