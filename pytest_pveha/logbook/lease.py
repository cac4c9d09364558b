"""Lock a site, so that only one process on this machine uses it at a time."""

import contextlib
import fcntl
import os
from collections.abc import Mapping
from urllib.parse import quote

from pytest_pveha.base.errors import SiteBusy, UsageError
from pytest_pveha.logbook.private_files import private_directory, state_home


class Lease:
    """A lock on a file. The kernel releases it when the process that holds it dies."""

    def __init__(self, site: str, environ: Mapping[str, str] = os.environ) -> None:
        self._path = state_home(environ) / "lease" / f"{quote(site, safe='')}.lock"
        self._stop = self._path.with_suffix(".stop")
        self._descriptor: int | None = None

    def take(self, *, wait: bool = False) -> None:
        """Take the lease. If another process holds it, wait for it or else raise SiteBusy at once."""
        try:
            private_directory(self._path.parent)
            descriptor = os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        except OSError as error:
            raise UsageError(
                f"{self._path}: cannot be created ({error.strerror}); set PVEHA_STATE to a writable directory"
            ) from error
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | (0 if wait else fcntl.LOCK_NB))
        except BlockingIOError:
            holder = os.read(descriptor, 100).decode(errors="replace").strip() or "unknown"
            os.close(descriptor)
            raise SiteBusy(f"process {holder} is using this cluster; wait until it has ended, or end it") from None
        with contextlib.suppress(OSError):  # on a full disk the lock still holds, and only its holder isn't named
            os.ftruncate(descriptor, 0)
            os.pwrite(descriptor, f"{os.getpid()}\n".encode(), 0)
        self._stop.unlink(missing_ok=True)  # the request was meant for the previous holder
        self._descriptor = descriptor

    def ask_to_stop(self, why: str) -> None:
        """Ask the holder of the lease to heal, and then to end its campaign."""
        private_directory(self._stop.parent)
        self._stop.write_text(f"{why}\n")

    def stop_asked(self) -> str | None:
        """Return the reason of a request to stop; None if there is no request."""
        try:
            return self._stop.read_text(errors="replace").strip() or "no reason given"
        except FileNotFoundError:
            return None

    def give_back(self) -> None:
        """Release the lease. Idempotent."""
        if self._descriptor is not None:
            os.close(self._descriptor)
            self._descriptor = None

    def holder(self) -> str | None:
        """Return the id of the process that holds the lease; None if none does. It briefly tries to take the lock."""
        try:
            descriptor = os.open(self._path, os.O_RDWR | os.O_CLOEXEC)
        except OSError:
            return None
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return os.read(descriptor, 100).decode(errors="replace").strip() or "unknown"
        finally:
            os.close(descriptor)
        return None
