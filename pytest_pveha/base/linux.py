"""Processes, their descriptors, and files in memory.

Python has these system calls only if it was compiled against recent kernel headers, and conda-forge's was not. So they
go through the C library. They need Linux 5.3; their errors are those of ``os``.
"""

import ctypes
import os
from pathlib import Path
from typing import Final

_LIBC: Final = ctypes.CDLL(None, use_errno=True)
# Linux, include/uapi/asm-generic/unistd.h; x86 has the same numbers. glibc before 2.36 has no functions for them.
_PIDFD_SEND_SIGNAL: Final = 424
_PIDFD_OPEN: Final = 434
_MFD_CLOEXEC: Final = 1


def is_running(pid: int) -> bool:
    """Return whether that process runs, whoever owns it. A zombie doesn't, and in a container it may stay for good."""
    try:
        os.kill(pid, 0)  # signal 0 only checks that the process exists
        return process_status(pid)[0] != "Z"
    except ProcessLookupError:
        return False
    except OSError:  # it is another user's, or /proc is hidden
        return True


def process_status(pid: int) -> list[str]:
    """Return the fields of /proc/PID/stat from the third on, which is the state (proc(5)). Raises OSError."""
    return Path(f"/proc/{pid}/stat").read_text(errors="replace").rpartition(")")[2].split()


def pidfd_open(pid: int) -> int:
    """Return a descriptor that becomes readable when the process ends. Raises ProcessLookupError if there is none."""
    return _syscall(_PIDFD_OPEN, pid, 0)


def pidfd_send_signal(pidfd: int, number: int) -> None:
    """Signal that process, and never a later one with its id. Raises ProcessLookupError if it is gone."""
    _syscall(_PIDFD_SEND_SIGNAL, pidfd, number, 0, 0)


def memfd_create() -> int:
    """Return the descriptor of an empty file that has no path and lies on no disk."""
    return _checked(_LIBC.memfd_create(b"pveha", _MFD_CLOEXEC))


def _syscall(*words: int) -> int:
    return _checked(_LIBC.syscall(*map(ctypes.c_long, words)))


def _checked(result: int) -> int:
    if result < 0:
        raise OSError(number := ctypes.get_errno(), os.strerror(number))
    return result
