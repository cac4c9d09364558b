"""A testinfra host (``host.service``, ``host.file``, ``host.package`` …) on our own connections.

testinfra's own SSH backends accept unknown host keys, have no deadline for a command, hang on 4 MB of stderr and may
run a command twice. This one never repeats a command that was sent: testinfra doesn't say which of its commands only
read, and ``host.run`` takes any.
"""

from collections.abc import Callable, Iterable
from typing import Any, NoReturn

from testinfra.backend.base import BaseBackend, CommandResult
from testinfra.host import Host

from pytest_pveha.base.clock import Clock
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.wire import transcript
from pytest_pveha.handles.wire.ssh import Ssh, quote
from pytest_pveha.handles.wire.transcript_secrets import safe_line

_NOT_FOUND = 127
"""The shell's exit status for a command that is not there (POSIX.1-2024, Shell Command Language, 2.8.2)."""

_PLAYED = "docs/reference/simulator.md says what simulated nodes and guests can be asked"

RunLine = Callable[[str], tuple[int, str | bytes, str | bytes]]
"""Runs a shell line once, and returns its status, output and errors. Raises SiteError if it has no such result."""


class _Backend(BaseBackend):  # type: ignore[misc]
    NAME = "pveha"

    def __init__(self, name: str, run_line: RunLine) -> None:
        super().__init__(name)
        self._run_line = run_line

    def run(self, command: str, *args: str, **kwargs: Any) -> CommandResult:
        """Run the command once; Unreachable, AuthRefused or ProtocolError where that failed."""
        line = self.get_command(command, *args)
        status, output, errors = self._run_line(line)
        return self.result(status, self.encode(line), output, errors)

    def get_encoding(self) -> str:
        """Return what a PVE node speaks; testinfra would start a Python there to find out."""
        return "UTF-8"


class _Host(Host):  # type: ignore[misc]
    """Raises ProtocolError where testinfra raises AssertionError for a command that failed.

    Here an AssertionError means that the cluster failed, and a failed command says nothing about that.
    """

    def __init__(self, backend: _Backend, kind: str, *, simulated: bool) -> None:
        super().__init__(backend)
        self._kind = kind
        self._simulated = simulated

    def run(self, command: str, *args: str, **kwargs: Any) -> CommandResult:
        """See testinfra. In a simulation, a command that isn't played is an error, not an answer."""
        done = super().run(command, *args, **kwargs)
        if self._simulated and done.rc == _NOT_FOUND:
            self._not_played(done.stderr)
        return done

    def run_expect(self, expected: list[int], command: str, *args: str, **kwargs: Any) -> CommandResult:
        """See testinfra. Raises ProtocolError for any other exit status."""
        done = self.run(command, *args, **kwargs)
        if done.rc not in expected:
            said = safe_line(" ".join((done.stderr.strip() or done.stdout).split()))[:200]
            line = safe_line(done.command.decode())
            hint = f" (on a simulated {self._kind}; {_PLAYED})" if self._simulated else ""
            output = said or "it said nothing"
            raise ProtocolError(f"{self._name}: `{line}` ended with status {done.rc}: {output}{hint}")
        return done

    def check_output(self, command: str, *args: str, **kwargs: Any) -> str:
        """See testinfra. Raises ProtocolError if the command fails."""
        said: str = self.run_expect([0], command, *args, **kwargs).stdout
        return said.rstrip("\r\n")

    def find_command(self, command: str, extrapaths: Iterable[str] = ("/sbin", "/usr/sbin")) -> str:
        """See testinfra. Raises ProtocolError if a simulation doesn't play the command, which may really exist."""
        try:
            path: str = super().find_command(command, extrapaths)
        except ValueError:
            if self._simulated:
                self._not_played(f"{command}: command not found")
            raise
        return path

    @property
    def _name(self) -> str:
        return f"{self._kind} {self.backend.get_hostname()}"

    def _not_played(self, said: str) -> NoReturn:
        raise ProtocolError(
            f"{self._name} is simulated, and this command is not played there: {safe_line(said.strip())}. {_PLAYED}"
        )


def host_over(ssh: Ssh, clock: Clock, per_command: float) -> Host:
    """Return a testinfra host on that connection; each of its commands may take ``per_command`` seconds."""

    def run_line(line: str) -> tuple[int, bytes, bytes]:
        # people write for root's login shell; --norc, because bash would print a greeting of ~/.bashrc again
        under_bash = quote("bash", "--norc", "-c", line)
        with transcript.private(line):  # a test may read any file
            done = ssh.run(under_bash, deadline=clock.deadline(per_command), acts=True)
        return done.exit_status, done.stdout, done.stderr

    return host_with(run_line, "node", ssh.target.name, simulated=clock.simulated)


def host_with(run_line: RunLine, kind: str, name: str, *, simulated: bool) -> Host:
    """Return a testinfra host for the ``node`` or ``guest`` with that name."""
    backend = _Backend(name, run_line)
    host = _Host(backend, kind, simulated=simulated)
    backend.set_host(host)
    return host


__all__ = ["host_over", "host_with"]
