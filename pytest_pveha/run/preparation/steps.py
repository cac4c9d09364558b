"""Show the stage's trials and moves in the journal and on the progress line."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from functools import partial
from typing import Any

from pytest_pveha.base.errors import PvehaError, Unrecorded
from pytest_pveha.logbook.journal import Write
from pytest_pveha.logbook.kinds import TestClose, TestOpen
from pytest_pveha.observe.observer import Observer
from pytest_pveha.run.recorded_outcome import Ending
from pytest_pveha.run.run_journal import RunJournal, writing_for


class Steps:
    """Names and records the steps that a run takes between its tests."""

    def __init__(self, observer: Observer, journal: RunJournal) -> None:
        self._observer = observer
        self._journal = journal
        self._repetitions = Counter[str]()
        self._is_beside_a_test = False
        self.doing = ""
        """The current trial or move in words, for the progress line."""

    def unique_id(self, step: str) -> str:
        """Return a new journal id for the step: first ``return[pve1]``, then ``return[pve1-2]``."""
        self._repetitions[step] += 1
        number = self._repetitions[step]
        if number == 1:
            return step
        return f"{step.removesuffix(']')}-{number}]"

    @contextmanager
    def announced(self, description: str) -> Iterator[None]:
        """Print the description, and keep it on the progress line during the block."""
        previous = self.doing
        self.doing = description
        try:
            self._observer.tell("", description)
            yield
        finally:
            self.doing = previous

    @contextmanager
    def beside_a_test(self) -> Iterator[None]:
        """Leave the observations of this block to the test that is under way. Its steps get only their own lines."""
        self._is_beside_a_test = True
        try:
            yield
        finally:
            self._is_beside_a_test = False

    @contextmanager
    def recorded_as_test(self, opening: TestOpen) -> Iterator[Write]:
        """Record the block as a test of its own, and yield what writes a line for that test.

        An exception becomes the test's outcome, and is raised again.
        """
        error = None
        write: Write = partial(self._write_for, opening.id) if self._is_beside_a_test else self._observer.write
        with nullcontext() if self._is_beside_a_test else writing_for(self._journal, opening.id):
            self._observer.standstills.begin(opening.id)
            opening.write_to(write)
            try:
                yield write
            except BaseException as caught:
                error = caught
                raise
            finally:
                self._observer.standstills.end(opening.id)
                ending = Ending.of(error)
                closing = TestClose(ending.outcome, ending.error, ending.reason, ending.findings)
                with suppress(PvehaError):  # a full disk ends the run
                    closing.write_to(write)

    def _write_for(self, step: str, kind: str, data: dict[str, Any]) -> None:
        with suppress(Unrecorded):  # that ends the run, but the step must still remove its guests
            self._journal.write_for(step, kind, data)
