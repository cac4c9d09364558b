"""Commit numbers to a guest's database until a fault stops that, and see afterwards which are still there.

The site's own two commands run in the guest. Only a write that ends with status 0 is *confirmed*. Any other may have
been committed or not, so it is never looked for.
"""

import re
from collections.abc import Callable
from typing import Final, NamedTuple

from pytest_pveha.base.clock import SECOND, Clock, Task
from pytest_pveha.base.errors import ProtocolError, SiteError
from pytest_pveha.handles.guests.agent import Inside
from pytest_pveha.handles.guests.guest_shell import in_brief, run_line
from pytest_pveha.logbook.kinds import CommitsLine

NUMBER: Final = "{number}"
"""Stands for the number in the command that writes."""

PAUSE: Final = 0.2
"""Seconds between two writes."""


class Commands(NamedTuple):
    """Two shell lines of the site's own."""

    write: str
    """Commits one number."""
    read: str
    """Prints all committed numbers."""


class Commits:
    """The writes of one test into one guest.

    Args:
        inside: returns the way into the guest on its present node.
    """

    def __init__(self, sid: str, commands: Commands, inside: Callable[[], Inside], clock: Clock) -> None:
        self._sid = sid
        self._commands = commands
        self._inside = inside
        self._clock = clock
        self._number = clock.now().utc * 1000 // SECOND
        """The last number that was sent. Milliseconds since 1970 are above the numbers of all earlier runs."""
        self._confirmed: list[int] = []
        self._last_confirmed = 0
        """When the last confirmed write ended (mono ns)."""
        self._unknown = 0
        self._missing: list[int] | None = None
        """The confirmed numbers that the last reading lacked; None if that has failed."""
        self._task: Task | None = None
        self._is_over = False
        self.trouble = ""
        """Why no writes have begun, or why the last reading has failed."""

    @property
    def has_begun(self) -> bool:
        return self._task is not None

    def begin(self, is_broken: Callable[[], bool]) -> None:
        """Try both commands. If they work, write on until ``stop``, or until a write fails while ``is_broken``."""
        try:
            inside = self._inside()
            self._write(inside)
            if self._number not in self._read(inside):
                raise ProtocolError("the command `read` doesn't print the number that `write` has just committed")
        except SiteError as error:
            self.trouble = str(error)
            return
        self._task = self._clock.spawn(f"commits-{self._sid}", lambda: self._keep_writing(inside, is_broken))

    def stop(self) -> None:
        self._is_over = True
        if self._task is not None:
            self._task.wake()
            self._task.join()

    def read_back(self) -> bool:
        """Read the database, and return whether it has all confirmed numbers."""
        self._missing = None
        try:
            present = self._read(self._inside())
        except SiteError as error:
            self.trouble = str(error)
            return False
        self.trouble = ""
        self._missing = [number for number in self._confirmed if number not in present]
        return not self._missing

    @property
    def line(self) -> CommitsLine:
        """The result for the journal."""
        return CommitsLine(
            guest=self._sid,
            confirmed=len(self._confirmed) if self.has_begun else 0,
            unknown=self._unknown,
            last=self._last_confirmed,
            lost=None if self._missing is None else len(self._missing),
            first_lost=self._missing[0] if self._missing else None,
            trouble=self.trouble,
        )

    def _keep_writing(self, inside: Inside, is_broken: Callable[[], bool]) -> None:
        while not self._is_over:
            try:
                self._write(inside)
            except SiteError:
                self._unknown += 1
                if is_broken():
                    return
            self._clock.sleep(PAUSE)

    def _write(self, inside: Inside) -> None:
        self._number += 1
        template = self._commands.write
        line = template.replace(NUMBER, str(self._number))
        status, _, errors = run_line(inside, line, self._clock, logged_as=template)
        if status != 0:
            raise _failed("write", status, errors)
        self._confirmed.append(self._number)
        self._last_confirmed = self._clock.now().mono

    def _read(self, inside: Inside) -> set[int]:
        status, output, errors = run_line(inside, self._commands.read, self._clock)
        numbers = {int(digits) for digits in re.findall(r"\b[0-9]{1,20}\b", output)}
        # a pipe hides the status of its first command
        has_only_complained = errors.strip() and numbers.isdisjoint(self._confirmed)
        if status != 0 or has_only_complained:
            raise _failed("read", status, errors)
        return numbers


def _failed(command: str, status: int, errors: str) -> ProtocolError:
    said = in_brief(errors) or "it said nothing"
    return ProtocolError(f"the command `{command}` ended with status {status}: {said}")
