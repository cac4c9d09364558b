"""The one way to run a command that the inventory names: on this machine, without a shell, for a limited time."""

import os
import select
import signal
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from types import MappingProxyType
from typing import Literal

from pytest_pveha.base.clock import Deadline

LARGEST_OUTPUT = 256 * 1024
"""The most bytes that are kept of standard output, and of standard error."""

SECRET_VARIABLES = {"PVEHA_TOKEN_SECRET", "PVEHA_BMC_PASSWORD"}
"""Environment variables with secrets: the usual two, and each one that an inventory has named in this process."""

_POLL_SECONDS = 0.01
"""Seconds between two checks whether a command has ended. Its output's end doesn't tell: a child may keep that open."""

_KILLER = 'read group && { read nothing; kill -s KILL -- "-$group"; }'
"""Reads the id of a process group, and kills that group when its input ends."""

Children = Literal["kill", "wait", "leave"]
"""What becomes of a command's children when it has ended. ``kill``: they are killed at once. ``wait``: they are killed
when they have closed its output. ``leave``: those that have closed its output run on, as a mailer does."""


@dataclass(frozen=True, slots=True)
class CommandEnd:
    """How a command ended."""

    status: int | None
    """Negative for a signal; None if we had to kill it."""
    output: bytes
    errors: bytes


def without_secrets() -> dict[str, str]:
    """Return our environment without the inventory's secrets."""
    return {name: value for name, value in os.environ.items() if name not in SECRET_VARIABLES}


def run_command(
    words: Sequence[str],
    deadline: Deadline,
    *,
    folder: Path | None = None,
    text: str = "",
    environment: Mapping[str, str] = MappingProxyType({}),
    children: Children = "wait",
    at_most: int | None = None,
) -> CommandEnd:
    """Run the command. Its whole process group is killed at the deadline, by any exception, and if we are killed.

    Args:
        folder: where it runs; default: where we do.
        text: its standard input.
        environment: what it gets besides our environment without secrets.
        at_most: kill it when it has printed more bytes than that.

    Raises:
        OSError: it can't be started.
    """
    pipe = subprocess.PIPE
    with (
        _killer() as send_own_pid,
        subprocess.Popen(
            words,
            cwd=folder,
            stdin=pipe,
            stdout=pipe,
            stderr=pipe,
            bufsize=0,
            env={**without_secrets(), **environment},
            start_new_session=True,  # it can't prompt, and Ctrl-C neither looks like an outage nor ends a power-on
            preexec_fn=send_own_pid,  # runs in the child, and takes no lock; we may die before we learn its pid
        ) as process,
    ):
        in_time = False
        try:
            in_time, output, errors = _follow(process, text.encode(errors="replace"), deadline, children, at_most)
        finally:
            if not (in_time and children == "leave"):
                with suppress(ProcessLookupError, PermissionError):  # it isn't reaped yet, so the group is its own
                    os.killpg(process.pid, signal.SIGKILL)
    return CommandEnd(process.returncode if in_time else None, output, errors)


@contextmanager
def _killer() -> Iterator[Callable[[], object]]:
    """Start a shell that kills a process group if we die or are interrupted. Yield a function for ``preexec_fn``.

    That function sends the shell the id of the new group. Without this shell, the late power-off of a killed run could
    follow the supervisor's power-on.
    """
    with subprocess.Popen(
        ["/bin/sh", "-c", _KILLER],
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        bufsize=0,
        env={},
        start_new_session=True,
    ) as killer:
        assert killer.stdin is not None
        descriptor = killer.stdin.fileno()
        try:
            yield lambda: os.write(descriptor, b"%d\n" % os.getpid())
        except OSError:  # the command didn't start, and its id is free for others
            killer.kill()
            raise
        killer.kill()  # only after a normal end; otherwise its input closes, and it kills the group


def _follow(
    process: subprocess.Popen[bytes], text: bytes, deadline: Deadline, children: Children, at_most: int | None
) -> tuple[bool, bytes, bytes]:
    """Send ``text`` to the process, and read its output until it ends, the deadline passes or it has printed too much.

    Returns whether it ended by itself, its standard output and its standard error. The process isn't reaped.
    """
    assert process.stdin is not None
    assert process.stdout is not None
    assert process.stderr is not None
    output = bytearray()
    errors = bytearray()
    pipes = select.poll()
    open_outputs = {process.stdout.fileno(): output, process.stderr.fileno(): errors}
    for descriptor in open_outputs:
        pipes.register(descriptor, select.POLLIN)
    os.set_blocking(process.stdin.fileno(), False)
    pipes.register(process.stdin, select.POLLOUT)
    while True:
        ended = os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None
        is_last_read = ended and (children == "kill" or not open_outputs)
        for descriptor, _ in pipes.poll(0 if is_last_read else 1000 * _POLL_SECONDS):
            if descriptor not in open_outputs:  # its standard input
                if not (text := _write_some(descriptor, text)):
                    pipes.unregister(descriptor)
                    process.stdin.close()
            elif block := os.read(descriptor, LARGEST_OUTPUT):
                open_outputs[descriptor] += block[: LARGEST_OUTPUT - len(open_outputs[descriptor])]
            else:
                pipes.unregister(descriptor)
                del open_outputs[descriptor]
        is_finished = is_last_read or (ended and not open_outputs)
        if is_finished or deadline.expired() or (at_most is not None and len(output) > at_most):
            return is_finished, bytes(output), bytes(errors)


def _write_some(descriptor: int, text: bytes) -> bytes:
    """Write what fits into the pipe, and return the rest; nothing if nobody reads it."""
    try:
        return text[os.write(descriptor, text) :]
    except BrokenPipeError:
        return b""
