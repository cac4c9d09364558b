"""Play several continuations of one run, each in a fork with its own copy of the place."""

import gc
import os
import shutil
import signal
from pathlib import Path

from pytest_pveha.base import linux
from tests.support.in_process import descriptors
from tests.support.in_process.host import HOST


def fork(folder: Path, seconds: float) -> int | None:
    """Return None in the branch. In the trunk, wait for the branch, discard its files, and return its exit code.

    Both find their files at ``folder``, because the trunk's are moved aside meanwhile. A branch that takes longer
    than so many real seconds is killed.
    """
    aside = folder.rename(folder.with_name(f"{folder.name}-trunk"))
    gc.freeze()  # otherwise the branch's collector would copy all shared memory
    if (branch := os.fork()) == 0:
        continue_in_copy(aside, folder)
        for site in HOST.sites.values():
            site.announce()
        return None
    with os.fdopen(linux.pidfd_open(branch)) as ends:
        if not descriptors.readable([ends.fileno()], seconds):
            os.kill(branch, signal.SIGKILL)
    _, status = os.waitpid(branch, 0)
    shutil.rmtree(folder)
    aside.rename(folder)
    return os.waitstatus_to_exitcode(status)


def continue_in_copy(original: Path, copy: Path) -> None:
    """Copy the folder without its sockets, and let this process write its open files there."""
    shutil.copytree(original, copy, symlinks=True, ignore=shutil.ignore_patterns("baton", "resident"))
    descriptors.move_over(original, copy)


def forget_trunk() -> None:
    """Let the trunk's process count as dead. The run has written that id into its lease and its questions."""
    trunk = os.getppid()
    kill = os.kill

    def without_trunk(pid: int, number: int) -> None:
        if pid == trunk:
            raise ProcessLookupError
        kill(pid, number)

    os.kill = without_trunk
