"""The supervisor's program: wait for the run's end, and heal and seal it if it was killed.

``staging/healing/supervisor.py`` starts it, and describes its socket.
"""

import contextlib
import os
import select
import signal
import sys
from collections.abc import Callable
from pathlib import Path

from pytest_pveha.acceptance.overview import list_site
from pytest_pveha.base import linux
from pytest_pveha.base.errors import PvehaError
from pytest_pveha.base.sealed_folders import is_sealed
from pytest_pveha.run.after_crash import CrashedRuns
from pytest_pveha.staging.healing.heal_all import heal_site

LINGERS = 10.0
"""Real seconds to wait for the end of a run that has closed its socket. Until it ends, it still holds the site."""


def main() -> int:
    """Wait on stdin for the run's "done". If it dies instead, heal it. Arguments: run folder, inventory, run's pid."""
    signal.signal(signal.SIGTERM, lambda number, frame: None)  # not SIG_IGN, which its own children would inherit
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGTERM})
    run_dir = Path(sys.argv[1])
    inventory = Path(sys.argv[2])
    pidfd = _pidfd_of(int(sys.argv[3]))
    _avoid_oom_killer()
    inventory_text = _text(inventory)
    with contextlib.suppress(ConnectionError):  # the run was killed before it heard us
        os.write(0, b"ready\n")
        if sys.stdin.readline().strip() == "done":
            return 0
    if pidfd is not None:  # a killed process closes its files one by one, and its lock on the site may be the last
        select.select([pidfd], [], [], LINGERS)
    return heal(run_dir, inventory, inventory_text, _say)


def heal(run_dir: Path, inventory: Path, raw: bytes | None, tell: Callable[[str], None]) -> int:
    """Heal what the dead run left, seal it, and return the exit code. ``raw`` is the inventory when the run began."""

    def log(text: str) -> None:
        if not is_sealed(run_dir):  # the log is in that folder
            tell(text)

    try:
        evidence = CrashedRuns("supervisor", log, list_site=list_site, only=run_dir)
        heal_site(inventory, by="supervisor", tell=log, only=run_dir, raw=raw, evidence=evidence)
    except PvehaError as error:
        log(str(error))
        return 7
    return 0


def _text(inventory: Path) -> bytes | None:
    """Return the inventory's text, since a user may edit or move the file during the run. None if unreadable."""
    try:
        return inventory.read_bytes()
    except OSError:
        return None


def _pidfd_of(run: int) -> int | None:
    """Return a descriptor that becomes readable when the run ends (pidfd_open(2)); None if it has ended."""
    try:
        descriptor = linux.pidfd_open(run)
    except ProcessLookupError:
        return None
    if os.getppid() == run:  # otherwise another process has that number by now
        return descriptor
    os.close(descriptor)
    return None


def _avoid_oom_killer() -> None:
    """Ask the out-of-memory killer to choose other processes first, if this user may (proc(5), oom_score_adj)."""
    with contextlib.suppress(OSError):
        Path("/proc/self/oom_score_adj").write_text("-900")


def _say(text: str) -> None:
    with contextlib.suppress(OSError):  # a full disk mustn't stop healing
        sys.stdout.write(text + "\n")
        sys.stdout.flush()


if __name__ == "__main__":
    sys.exit(main())
