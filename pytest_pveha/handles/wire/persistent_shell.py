"""A shell that stays open on a node and runs commands that only read, one after the other.

A session for each command takes twice as long: channel, start and end each need a round trip. A command that changes
something gets its own session all the same: its channel proves that the connection works before anything is sent.
"""

import re
import secrets
import select

lazy import paramiko

from pytest_pveha.handles.wire.login_greeting import MARKED, own
from pytest_pveha.handles.wire.streams import CHUNK, Stream

_MARK = secrets.token_hex(8)
"""Marks the end of a command's output. No command can print it by chance."""
_END = re.compile(rf"{_MARK} ([0-9]{{1,3}})\n\Z".encode())
_END_OF_ERRORS = f"{_MARK}\n".encode()


class KeptShell:
    """A POSIX shell at the other end of this channel that has run nothing yet.

    Args:
        before: runs first, and holds for all commands.
    """

    def __init__(self, channel: paramiko.Channel, before: str) -> None:
        self.channel = channel
        self._before = before

    def run(self, program: str) -> tuple[int, bytes, bytes]:
        """Return exit status, stdout and stderr of one program with quoted words. Raises EOFError if the shell ended.

        If a signal ended the command, the status is 128 plus the signal's number, as in any shell.
        """
        # the shell stays open, so marks on both streams show where the output begins and ends; the last one on stdout
        # has the exit status
        line = f"{MARKED}{self._before}{program} </dev/null; echo {_MARK} $?; echo {_MARK} >&2\n"
        self.channel.sendall(line.encode())
        waiting = select.poll()
        waiting.register(self.channel.fileno(), select.POLLIN)
        out = Stream("stdout")
        err = Stream("stderr")
        while (end := _END.search(out.data[-30:])) is None or not err.data.endswith(_END_OF_ERRORS):
            if self.channel.recv_ready():
                out.add(self.channel.recv(CHUNK))
            elif self.channel.recv_stderr_ready():
                err.add(self.channel.recv_stderr(CHUNK))
            elif self.channel.closed or self.channel.eof_received:
                raise EOFError("its shell has ended")
            else:
                waiting.poll()
        del out.data[-len(end[0]) :], err.data[-len(_END_OF_ERRORS) :]
        return int(end[1]), own(out.data) or b"", own(err.data) or b""  # ``own`` drops all before the first mark
