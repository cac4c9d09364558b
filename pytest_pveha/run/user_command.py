"""The user's own command, around which a run watches. We never signal it, and never end before it."""

import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

from pytest_pveha.base.errors import UsageError


class UserCommand:
    """Runs as if the user had typed it: in our process group, with our terminal, environment and open files."""

    def __init__(self, words: Sequence[str]) -> None:
        """Raises UsageError if there is no such program."""
        if shutil.which(words[0]) is None:
            raise UsageError(
                f"{words[0]}: no such program, or it isn't executable; nothing was started. For a pipe or a loop, "
                f"type: -- sh -c 'COMMANDS'"
            )
        self._words = words
        self._process: subprocess.Popen[bytes] | None = None
        self.program = Path(words[0]).name
        """All that is recorded of the command: its arguments may hold secrets."""

    def start(self) -> None:
        """Start it. Raises UsageError if the system can't."""
        try:
            # our own files close by themselves; those of `<(…)` must stay open
            self._process = subprocess.Popen(self._words, close_fds=False)
        except OSError as error:
            raise UsageError(f"{self._words[0]}: cannot be started: {error.strerror}") from None

    @property
    def started(self) -> bool:
        return self._process is not None

    @property
    def runs(self) -> bool:
        return self._process is not None and self._process.poll() is None

    def wait(self) -> int | None:
        """Wait for its end, and return its exit code as a shell would; None if it wasn't started."""
        if self._process is None:
            return None
        code = self._process.wait()
        return code if code >= 0 else 128 - code
