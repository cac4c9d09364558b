"""What a forked process does with the files that it shares with its parent."""

import fcntl
import os
import select
import stat
from collections.abc import Collection, Iterator
from pathlib import Path

from pytest_pveha.base import linux


def _open_files() -> Iterator[tuple[int, Path, os.stat_result]]:
    """Yield the regular files and pipes."""
    for descriptor in [int(entry.name) for entry in os.scandir("/proc/self/fd")]:
        try:
            status = os.fstat(descriptor)
        except OSError:  # the listing's own descriptor
            continue
        if stat.S_ISREG(status.st_mode) or stat.S_ISFIFO(status.st_mode):
            yield descriptor, Path(f"/proc/self/fd/{descriptor}").readlink(), status


def _replace(descriptor: int, by: int) -> None:
    os.dup2(by, descriptor, inheritable=os.get_inheritable(descriptor))


def let_go(kept: Collection[Path]) -> None:
    """Release locks, files and pipes as a dead process does, except the files in the folders ``kept``.

    The numbers stay taken, because the dead command's objects may still close them.
    """
    with Path(os.devnull).open("r+b") as nowhere:
        for descriptor, path, _ in _open_files():
            if path.parent not in kept:
                _replace(descriptor, nowhere.fileno())


def readable(descriptors: Collection[int], seconds: float | None = None) -> list[int]:
    """Wait until some can be read, and return those. ``select`` can't, once the taken numbers have reached 1024."""
    watched = select.poll()
    for descriptor in descriptors:
        watched.register(descriptor, select.POLLIN)
    return [descriptor for descriptor, _ in watched.poll(None if seconds is None else seconds * 1000)]


def move_over(original: Path, copy: Path) -> None:
    """Continue each open file of the folder ``original`` in its copy, with its offset and lock.

    A file without a name, such as the captured output, is continued in an empty one.
    """
    unnamed: dict[int, int] = {}
    for descriptor, path, status in list(_open_files()):
        if not stat.S_ISREG(status.st_mode):
            continue
        if status.st_nlink == 0:
            if status.st_ino not in unnamed:
                unnamed[status.st_ino] = linux.memfd_create()
            _replace(descriptor, unnamed[status.st_ino])
        elif path.is_relative_to(original):
            flags = fcntl.fcntl(descriptor, fcntl.F_GETFL)
            own = os.open(copy / path.relative_to(original), flags)
            os.lseek(own, os.lseek(descriptor, 0, os.SEEK_CUR), os.SEEK_SET)
            if "FLOCK" in Path(f"/proc/self/fdinfo/{descriptor}").read_text():
                fcntl.flock(own, fcntl.LOCK_EX | fcntl.LOCK_NB)
            _replace(descriptor, own)
            os.close(own)
