"""The supervisor: a process in a session of its own that outlives a run and heals what a dead run left broken.

Its standard input is a socket to the run. It says ``ready`` there when it could heal. The run's ``done`` means that
nothing needs healing. End of file without ``done`` means that the run was killed (kill -9, the out-of-memory killer),
so the supervisor heals. Its program is ``cli/supervisor_process.py``.

It survives SIGTERM: Jenkins sends that to all descendants of an aborted step, whatever their environment and session
(jenkinsci/jenkins 0108b593, hudson/util/ProcessTree.java, UnixProcess.killRecursively).
"""

import contextlib
import os
import re
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.logbook.private_files import private_file, state_home
from pytest_pveha.logbook.supervisor_log import LOG
from pytest_pveha.terms.refusals import NO_SUPERVISOR, refusal

_MODULE = "pytest_pveha.cli.supervisor_process"
_JENKINS = re.compile(r"(?:JENKINS|HUDSON)_(?:\w+_)?COOKIE|BUILD_ID|BUILD_TAG")
"""Variables by which Jenkins finds the processes to kill when a build is aborted; the supervisor must survive.

Other variables with such a prefix may be secrets of the inventory (``env:JENKINS_PVE_TOKEN``), which healing needs.
"""

READY_WITHIN = 60.0
"""Real seconds in which the supervisor must have loaded what it needs; it takes about one."""


class Supervisor:
    """The run's handle of its supervisor."""

    def __init__(self, run_dir: Path, inventory: Path) -> None:
        """Start the supervisor in a session of its own, with our socket as its standard input. Don't wait for it."""
        environment = {name: value for name, value in os.environ.items() if not _JENKINS.fullmatch(name)}
        environment["PYTHONPATH"] = os.pathsep.join(path for path in sys.path if path)
        # the supervisor runs in /, where a relative path would lead elsewhere
        environment["PVEHA_STATE"] = str(state_home(os.environ))
        self._log = run_dir / LOG
        self._ready = False
        with private_file(self._log) as log, _sigterm_blocked():
            self._channel, child_end = socket.socketpair()
            try:
                self._process = subprocess.Popen(
                    [sys.executable, "-m", _MODULE, str(run_dir), str(inventory), str(os.getpid())],
                    stdin=child_end.fileno(),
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
                child_end.close()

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
            f"the supervisor {what}{f' ({said[-1]})' if said else ''}. Nothing would heal the cluster if this run were "
            f"killed, so no fault is injected. Its log is {self._log}",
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
