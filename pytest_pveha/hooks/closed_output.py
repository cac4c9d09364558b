"""Survive the loss of standard output during a run: a closed terminal, or a pipe whose reader has ended."""

import contextlib
import errno
import os
import select
import signal
from collections.abc import Callable, Mapping
from typing import Any, TextIO

NO_ROOM = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EROFS})
"""The errors of a full or read-only disk."""

_KEEP_SESSIONS = ("TMUX", "STY", "ZELLIJ")
"""Variables of tmux, screen and Zellij, whose shells survive the end of an SSH connection."""


class Outlet:
    """A text stream that discards its input once nobody can read it, instead of raising errors."""

    def __init__(self, stream: TextIO, lost: Callable[[OSError], None]) -> None:
        """Wrap ``stream``, and call ``lost`` with the first error."""
        self._stream = stream
        self._lost = lost
        self.gone = False

    def write(self, text: str) -> int:
        """Print the text if somebody can read it."""
        self._try(lambda: self._stream.write(text))
        return len(text)

    def flush(self) -> None:
        """Flush the stream."""
        self._try(self._stream.flush)

    def check(self) -> None:
        """Call ``lost`` if the stream is a pipe whose reader has ended. This writes nothing."""
        with contextlib.suppress(OSError, ValueError):  # the stream is no file
            poll = select.poll()
            poll.register(self._stream.fileno(), 0)  # poll reports errors even with an empty mask
            if not self.gone and any(event & select.POLLERR for _, event in poll.poll(0)):
                self.gone = True
                self._lost(BrokenPipeError(errno.EPIPE, os.strerror(errno.EPIPE)))

    def _try(self, act: Callable[[], Any]) -> None:
        """Write to or flush the output. Report its first error instead of raising it, and drop all later output."""
        if self.gone:
            return
        try:
            act()
        except OSError as error:
            self.gone = True
            self._lost(error)

    def discard(self) -> None:
        """Discard buffered text, so that Python raises no error about it at exit."""
        if self.gone:
            nowhere = os.open(os.devnull, os.O_WRONLY)
            os.dup2(nowhere, self._stream.fileno())
            os.close(nowhere)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)


def ends_with_ssh(environ: Mapping[str, str]) -> bool:
    """Return whether this process ends with its SSH connection: it runs in one, but not in tmux, screen or nohup."""
    return (
        bool(environ.get("SSH_CONNECTION"))
        and not any(environ.get(name) for name in _KEEP_SESSIONS)
        and signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN
    )
