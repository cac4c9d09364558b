"""The supervisor: a process in a session of its own that outlives a run and heals what a dead run left broken.

Its standard input is a socket to the run. It says ``ready`` there when it could heal. The run's ``done`` means that
nothing needs healing. End of file without ``done`` means that the run was killed (kill -9, the out-of-memory killer),
so the supervisor heals.

It survives SIGTERM: Jenkins sends that to all descendants of an aborted step, whatever their environment and session
(jenkinsci/jenkins 0108b593, hudson/util/ProcessTree.java, UnixProcess.killRecursively).
"""

from __future__ import annotations

import contextlib
import os
import re
import select
import signal
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from importlib import import_module
from pathlib import Path

from pytest_pveha import linux
from pytest_pveha.errors import PreflightRefused, PvehaError
from pytest_pveha.record.healer import LOG
from pytest_pveha.record.open_runs import state_home
from pytest_pveha.record.private import private_file
from pytest_pveha.terms.refusals import NO_SUPERVISOR, refusal

_MODULE = "pytest_pveha.staging.healing.supervisor"
_JENKINS = re.compile(r"(?:JENKINS|HUDSON)_(?:\w+_)?COOKIE|BUILD_ID|BUILD_TAG")
"""Variables by which Jenkins finds the processes to kill when a build is aborted; the supervisor must survive.

Other variables with such a prefix may be secrets of the inventory (``env:JENKINS_PVE_TOKEN``), which healing needs.
"""


LINGERS = 10.0
"""Real seconds to wait for the end of a run that has closed its socket. Until it ends, it still holds the site."""

READY_WITHIN = 60.0
"""Real seconds in which the supervisor must have loaded what it needs; it takes about one."""


class Supervisor:
    """The run's handle of its supervisor."""

    def __init__(self, run_dir: Path, inventory: Path) -> None:
        environment = {name: value for name, value in os.environ.items() if not _JENKINS.fullmatch(name)}
        environment["PYTHONPATH"] = os.pathsep.join(path for path in sys.path if path)
        # the supervisor runs in /, where a relative path would lead elsewhere
        environment["PVEHA_STATE"] = str(state_home(os.environ))
        self._log, self._ready = run_dir / LOG, False
        with private_file(self._log) as log, _sigterm_blocked():
            self._channel, theirs = socket.socketpair()
            try:
                self._process = subprocess.Popen(
                    [sys.executable, "-m", _MODULE, str(run_dir), str(inventory), str(os.getpid())],
                    stdin=theirs.fileno(),
                    stdout=log,
                    stderr=log,
                    start_new_session=True,
                    cwd="/",
                    env=environment,
                )
            except OSError:
                self._channel.close()
                raise
            finally:
                theirs.close()

    def confirm(self) -> None:
        """Wait until the supervisor has said that it is ready. Raises PreflightRefused if it doesn't, or has ended."""
        if not self._ready:
            self._channel.settimeout(READY_WITHIN)
            try:
                self._ready = bool(self._channel.recv(64))
            except TimeoutError:
                raise self._refusal(f"is not ready after {READY_WITHIN:g} s") from None
        code = self._process.poll() if self._ready else self._process.wait()
        if code is not None:
            raise self._refusal(f"was ended by signal {-code}" if code < 0 else f"has ended with exit code {code}")

    def _refusal(self, what: str) -> PreflightRefused:
        said = self._log.read_text(encoding="utf-8", errors="replace").splitlines()
        return refusal(
            NO_SUPERVISOR,
            f"the supervisor {what}{f' ({said[-1]})' if said else ''}. Nothing would heal the site if this run were "
            f"killed, so no fault is injected; read {self._log}, and run again",
        )

    def dismiss(self) -> None:
        """End the supervisor: the run left nothing to heal."""
        if not self._ready:  # it may hang, and no fault has relied on it
            self._process.kill()
        with contextlib.suppress(ConnectionError), self._channel as channel:
            channel.sendall(b"done\n")
        self._process.wait()


@contextlib.contextmanager
def _sigterm_blocked() -> Iterator[None]:
    """Block SIGTERM. A child inherits that, so the supervisor is safe until it has set its handler."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def main() -> int:
    signal.signal(signal.SIGTERM, lambda number, frame: None)  # not SIG_IGN, which its own children would inherit
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGTERM})
    run_dir, inventory, run = Path(sys.argv[1]), Path(sys.argv[2]), _process(int(sys.argv[3]))
    _spared()
    raw = _text(inventory)
    import_module("pytest_pveha.staging.healing.heal_all")  # ready means that it could heal
    with contextlib.suppress(ConnectionError):  # the run was killed before it heard us
        os.write(0, b"ready\n")
        if sys.stdin.readline().strip() == "done":
            return 0
    if run is not None:  # a killed process closes its files one by one, and its lock on the site may be the last
        select.select([run], [], [], LINGERS)
    return heal(run_dir, inventory, raw, _say)


def heal(run_dir: Path, inventory: Path, raw: bytes | None, tell: Callable[[str], None]) -> int:
    """Heal what the dead run left, and return the exit code. ``raw`` is the inventory's text when the run began."""
    from pytest_pveha.staging.healing.heal_all import heal_site

    try:
        heal_site(inventory, by="supervisor", tell=tell, only=run_dir, raw=raw)
    except PvehaError as error:
        tell(str(error))
        return 7
    return 0


def _text(inventory: Path) -> bytes | None:
    """Return the inventory's text, since a user may edit or move the file during the run. None if unreadable."""
    try:
        return inventory.read_bytes()
    except OSError:
        return None


def _process(run: int) -> int | None:
    """Return a descriptor that becomes readable when the run ends (pidfd_open(2)); None if it has ended."""
    try:
        descriptor = linux.pidfd_open(run)
    except ProcessLookupError:
        return None
    if os.getppid() == run:  # otherwise another process has that number by now
        return descriptor
    os.close(descriptor)
    return None


def _spared() -> None:
    """Ask the out-of-memory killer to choose other processes first, if this user may (proc(5), oom_score_adj)."""
    with contextlib.suppress(OSError):
        Path("/proc/self/oom_score_adj").write_text("-900")


def _say(text: str) -> None:
    with contextlib.suppress(OSError):  # a full disk mustn't stop healing
        sys.stdout.write(text + "\n")
        sys.stdout.flush()


if __name__ == "__main__":
    sys.exit(main())
