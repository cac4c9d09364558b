"""Ask a person on the terminal from which the run was started, and read the answer, past pytest's capturing."""

import contextlib
import os
import select
import termios
from collections.abc import Callable
from typing import Protocol


class InputLine(Protocol):
    """The last line of the output, in which the cursor waits behind a question."""

    def open_prompt(self, question: str) -> None: ...

    def close_prompt(self, *, entered: bool) -> None:
        """``entered``: whether the person has pressed Enter, which ends the line on their terminal."""


class Prompt:
    """Asks on the terminal. Without a terminal, or in the background, questions are only printed."""

    def __init__(self, line: Callable[[str], None], device: str = "/dev/tty", *, input_line: InputLine) -> None:
        """Open the terminal itself, because pytest has already replaced standard input.

        Args:
            line: prints one line.
            input_line: shows the question behind which the cursor waits.
        """
        self._line = line
        self._input_line = input_line
        self._asks = False
        """Whether a question waits for its answer."""
        self._fd: int | None = None
        """The terminal's descriptor; None without a terminal."""
        with contextlib.suppress(OSError):
            self._fd = os.open(device, os.O_RDONLY | os.O_NOCTTY | os.O_NONBLOCK | os.O_CLOEXEC)

    @property
    def listens(self) -> bool:
        """Whether a person can type an answer here."""
        return self._readable() is not None

    def show(self, text: str) -> None:
        """Print the question, and discard what was typed before it."""
        if (terminal := self._readable()) is not None:
            with contextlib.suppress(termios.error):
                termios.tcflush(terminal, termios.TCIFLUSH)
        for line in text.splitlines():
            self._line(line)

    def ask(self, question: str) -> None:
        """Leave the cursor behind the question, until a line is typed or the question is withdrawn."""
        self._asks = True
        self._input_line.open_prompt(question)

    def withdraw(self) -> None:
        """End the question's line without an answer."""
        self._asks = False
        self._input_line.close_prompt(entered=False)

    def typed(self) -> str | None:
        """Return the line that was typed, or None if there is none yet. This never waits.

        The line closes an open question. A bare Enter is an empty answer to that, and is ignored if none is open.
        """
        terminal = self._readable()
        if terminal is None or not select.select([terminal], [], [], 0)[0]:
            return None
        try:
            line = os.read(terminal, 1000).decode(errors="replace")
        except OSError:
            return None
        if not line or not self._asks:
            return line.strip() or None
        self._asks = False
        self._input_line.close_prompt(entered=line.endswith("\n"))
        return line.strip()

    def close(self) -> None:
        """Close the terminal."""
        if self._fd is not None:
            os.close(self._fd)
            self._fd = None

    def _readable(self) -> int | None:
        """Return the terminal if this process may read it: the kernel would stop a background process that reads."""
        try:
            return self._fd if self._fd is not None and os.tcgetpgrp(self._fd) == os.getpgrp() else None
        except OSError:
            return None
