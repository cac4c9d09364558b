"""The user's command that updates a node. Nothing ends it, not even our own death: dpkg must not be interrupted."""

import fcntl
import json
import os
import re
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from pytest_pveha.base.site_commands import without_secrets
from pytest_pveha.handles.node import Node
from pytest_pveha.logbook.private_files import private_directory
from pytest_pveha.terms.updates import COMMAND, PLACEHOLDER

_KEEPER = 'trap : HUP INT TERM; (exec "$@" </dev/null); echo $? >"$0"'
"""Runs its arguments without parsing them, and writes their exit code. Its standard input is the locked file, which
the command doesn't inherit: a child that stays, such as SSH's control master, would hold the lock for ever."""


def typed() -> list[str]:
    """Return the command that follows ``pveha update … --``; nothing in any other run."""
    return list(json.loads(os.environ.get(COMMAND, "[]")))


def filled(words: Sequence[str], node: str, address: str) -> list[str]:
    """Return the words with ``{node}`` and ``{address}`` replaced. Other braces stay."""
    values = {"node": node, "address": address}
    return [re.sub(PLACEHOLDER, lambda found: values[found[1]], word) for word in words]


def for_node(node: Node) -> list[str]:
    """Return the typed command as it runs for that node."""
    host, _ = node.addresses[-1]
    return filled(typed(), node.name, host)


def environment() -> dict[str, str]:
    """Return the variables that the command gets."""
    return {name: value for name, value in without_secrets().items() if name != COMMAND}


@dataclass(frozen=True, slots=True)
class UpdateCommand:
    """One call of the command. Any process on this machine can tell its state from its folder."""

    folder: Path

    @property
    def log(self) -> Path:
        """What it prints. That may contain secrets, so it isn't part of the evidence."""
        return self.folder / "output.log"

    def start(self, words: Sequence[str]) -> None:
        """Start the command in a session of its own, which Ctrl-C doesn't reach. Raises OSError.

        A shell runs it and writes its exit code. That shell has the locked file as its input, so the lock ends with it.
        """
        private_directory(self.folder)
        with (self.folder / "lock").open("w") as lock, self.log.open("a") as log:
            fcntl.flock(lock, fcntl.LOCK_EX)
            keeper = ["/bin/sh", "-c", _KEEPER, str(self.folder / "exit-code"), *words]
            shell = subprocess.Popen(
                keeper, stdin=lock, stdout=log, stderr=log, env=environment(), start_new_session=True
            )
        shell.returncode = 0  # Python would warn that nobody waits for it, but it may outlive us

    @property
    def started(self) -> bool:
        return self.log.exists()

    @property
    def runs(self) -> bool:
        """Whether the command runs. Its shell holds the lock file until it ends."""
        try:
            with (self.folder / "lock").open() as lock:
                fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
        except FileNotFoundError:
            return False
        return False

    @property
    def exit_code(self) -> int | None:
        """None while it runs, and if this machine went down meanwhile."""
        try:
            return int((self.folder / "exit-code").read_text())
        except OSError, ValueError:
            return None
