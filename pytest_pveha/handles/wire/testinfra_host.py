"""A testinfra host (``host.service``, ``host.file``, ``host.package`` …) that uses our SSH connection.

testinfra's own SSH backends accept unknown host keys, have no deadline for a command, hang on 4 MB of stderr and may
run a command twice. This one never repeats a command that was sent: testinfra doesn't say which of its commands only
read, and ``host.run`` takes any.
"""

from collections.abc import Iterable
from typing import Any, NoReturn

from testinfra.backend.base import BaseBackend, CommandResult
from testinfra.host import Host

from pytest_pveha.base.clock import Clock
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.wire import redaction, transcript
from pytest_pveha.handles.wire.ssh import Ssh, quote

_NOT_FOUND = 127
"""The shell's exit status for a command that is not there (POSIX.1-2024, Shell Command Language, 2.8.2)."""

_PLAYED = "docs/reference/simulator.md says what simulated nodes can be asked"


class _Backend(BaseBackend):  # type: ignore[misc]
    NAME = "pveha"

    def __init__(self, ssh: Ssh, clock: Clock, per_command: float) -> None:
        super().__init__(ssh.target.name)
        self._ssh = ssh
        self._clock = clock
        self._per_command = per_command

    def run(self, command: str, *args: str, **kwargs: Any) -> CommandResult:
        """Run the command once; Unreachable, AuthRefused or ProtocolError where that failed."""
        line = self.get_command(command, *args)
        # people write for root's login shell; --norc, because bash would print a greeting of ~/.bashrc again
        under_bash = quote("bash", "--norc", "-c", line)
        with transcript.private(line):  # a test may read any file
            done = self._ssh.run(under_bash, deadline=self._clock.deadline(self._per_command), acts=True)
        return self.result(done.exit_status, self.encode(line), done.stdout, done.stderr)

    def get_encoding(self) -> str:
        """Return what a PVE node speaks; testinfra would start a Python there to find out."""
        return "UTF-8"


class _Host(Host):  # type: ignore[misc]
    """Raises ProtocolError where testinfra raises AssertionError for a command that failed.

    Here an AssertionError means that the cluster failed, and a failed command says nothing about that.
    """

    def __init__(self, backend: _Backend, *, simulated: bool) -> None:
        super().__init__(backend)
        self._simulated = simulated

    def run(self, command: str, *args: str, **kwargs: Any) -> CommandResult:
        """See testinfra. On a simulated node, a command that isn't played is an error, not an answer."""
        done = super().run(command, *args, **kwargs)
        if self._simulated and done.rc == _NOT_FOUND:
            self._not_played(done.stderr)
        return done

    def run_expect(self, expected: list[int], command: str, *args: str, **kwargs: Any) -> CommandResult:
        """See testinfra. Raises ProtocolError for any other exit status."""
        done = self.run(command, *args, **kwargs)
        if done.rc not in expected:
            said = " ".join(redaction.scrub(done.stderr.strip() or done.stdout.strip()).split())[:200]
            line = redaction.scrub(done.command.decode())
            hint = f" (on a simulated node; {_PLAYED})" if self._simulated else ""
            output = said or "it said nothing"
            raise ProtocolError(f"node {self._name}: `{line}` ended with status {done.rc}: {output}{hint}")
        return done

    def check_output(self, command: str, *args: str, **kwargs: Any) -> str:
        """See testinfra. Raises ProtocolError if the command fails."""
        said: str = self.run_expect([0], command, *args, **kwargs).stdout
        return said.rstrip("\r\n")

    def find_command(self, command: str, extrapaths: Iterable[str] = ("/sbin", "/usr/sbin")) -> str:
        """See testinfra. Raises ProtocolError if a simulated node doesn't play the command: a real one may have it."""
        try:
            path: str = super().find_command(command, extrapaths)
        except ValueError:
            if self._simulated:
                self._not_played(f"{command}: command not found")
            raise
        return path

    @property
    def _name(self) -> str:
        return str(self.backend.get_hostname())

    def _not_played(self, said: str) -> NoReturn:
        raise ProtocolError(
            f"node {self._name} is simulated, and this command is not played there: {said.strip()}. {_PLAYED}"
        )


def host_over(ssh: Ssh, clock: Clock, per_command: float) -> Host:
    """Return a testinfra host on that connection; each of its commands may take ``per_command`` seconds."""
    backend = _Backend(ssh, clock, per_command)
    host = _Host(backend, simulated=clock.simulated)
    backend.set_host(host)
    return host


__all__ = ["host_over"]
