"""Run a program of the user's on this machine, for a limited time and without the inventory's secrets."""

from __future__ import annotations

import os
import select
import signal
import subprocess
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from pytest_pveha.clock import Deadline
from pytest_pveha.inventory.secrets import without_secrets

LARGEST_OUTPUT = 256 * 1024
"""The most bytes of its output that are kept."""

_LOOK = 0.01
"""Seconds between two checks whether it has ended. Its output's end doesn't tell: a child may keep that open."""


@dataclass(frozen=True, slots=True)
class Ended:
    """How a program ended."""

    status: int | None
    """Negative for a signal; None if it was still running at the deadline."""
    output: bytes
    """Its standard output and standard error."""


def run_until(words: Sequence[str], folder: Path, deadline: Deadline, *, errors: IO[bytes] | None = None) -> Ended:
    """Run the program in that folder. When this returns, it and its process group have been ended.

    Args:
        errors: a file for its standard error, which is then no part of its output.

    Raises:
        OSError: it can't be started.
    """
    process = subprocess.Popen(
        words,
        cwd=folder,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=errors or subprocess.STDOUT,
        env=without_secrets(),
        start_new_session=True,  # it can't prompt on our terminal, and Ctrl-C doesn't look like an outage
    )
    with process:
        try:
            in_time, output = _read(process, deadline)
        finally:
            with suppress(ProcessLookupError, PermissionError):  # it isn't reaped yet, so the group is still its own
                os.killpg(process.pid, signal.SIGKILL)
    return Ended(process.returncode if in_time else None, output)


def _read(process: subprocess.Popen[bytes], deadline: Deadline) -> tuple[bool, bytes]:
    """Return whether the process ended by the deadline, and its output. Leaves it unreaped."""
    assert process.stdout is not None
    pipe, output = select.poll(), bytearray()
    pipe.register(process.stdout, select.POLLIN)
    while True:
        ended = os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None
        for descriptor, _ in pipe.poll(0 if ended else 1000 * _LOOK):
            if not (block := os.read(descriptor, LARGEST_OUTPUT)):
                pipe.unregister(descriptor)
            output += block[: LARGEST_OUTPUT - len(output)]
        if ended or deadline.expired():
            return ended, bytes(output)
