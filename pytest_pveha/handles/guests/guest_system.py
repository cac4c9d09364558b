"""Runs our programs in a guest, and reads checksums and the state of its boot. No shell is used.

Sources: sha256sum(1), systemctl(1). Windows translates what ``certutil`` prints, so only digits are read from it.
"""

import re
from typing import Final

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError, ReplyLost
from pytest_pveha.handles.guests.agent import NOT_EXECUTED, Agent, AgentForbids, CannotRun, Inside, ProgramResult

BOOTED: Final = ("running", "degraded")
"""The states of a system whose boot is over."""

_DENIED: Final = 126
_NOT_FOUND: Final = (_DENIED, 127)
"""Exit codes of env and lxc-attach for a program that they can't execute."""
_SUM = re.compile(r"\\?(?P<sum>[0-9a-f]{64}) [ *].*", re.DOTALL)
_WINDOWS_SUM = re.compile(r"^(?P<sum>[0-9a-f]{64})\r?$", re.MULTILINE)


class ProgramFailed(ProtocolError):
    """A program ran in the guest, and ended with an error."""


def run_program(inside: Inside, deadline: Deadline, *words: str, reads: bool = True) -> ProgramResult:
    """Run the program in the guest. Raises CannotRun if it can't be started there, in a container too.

    A Linux VM starts it through ``env``, which tells if it is missing. The agent's own error has typographic quotes, on
    which pvedaemon fails, so that the API responds with status 596 after five seconds (seen on PVE 9.2.11).

    ``reads`` says that the program only reads, so it may run again if a connection breaks.
    """
    if isinstance(inside, Agent) and not inside.is_windows(deadline):
        ran = _through_env(inside, deadline, words, reads=reads)
    else:
        ran = inside.run(deadline, *words, reads=reads)
    is_denied = ran.status == _DENIED and ran.err.startswith("env: ") and "Permission denied" in ran.err
    if is_denied and reads:  # our own programs are executable, so SELinux confines the agent
        raise AgentForbids(f"the agent of {inside.sid} may not execute `{words[0]}`")
    if ran.status in _NOT_FOUND and (NOT_EXECUTED in ran.err or ran.err.startswith("env: ")):
        raise CannotRun(f"{inside.sid} has no program `{words[0]}` that it can run")
    return ran


def _through_env(agent: Agent, deadline: Deadline, words: tuple[str, ...], *, reads: bool) -> ProgramResult:
    """Run the program in a Linux VM. Raises CannotRun if that has not even ``env``, like Talos."""
    try:
        return agent.run(deadline, "env", *words, reads=reads)
    except ReplyLost:
        agent.ping(deadline)  # it raises if the node or the agent is really gone
        try:
            agent.run(deadline, "env", "true", reads=True)
        except ReplyLost:
            raise CannotRun(f"{agent.sid} has no program `env`, so it runs none of ours") from None
        raise


def checksum(inside: Inside, path: str, deadline: Deadline, *, windows: bool) -> str:
    """Return the SHA-256 of that file of the guest."""
    if windows:
        ran = run_program(inside, deadline, "certutil", "-hashfile", path, "SHA256")
        digest = _WINDOWS_SUM.search(ran.out.replace(" ", "").lower())  # older versions put blanks between the bytes
    else:
        ran = run_program(inside, deadline, "sha256sum", path)
        digest = _SUM.fullmatch(ran.out.strip())
    if ran.status != 0 or digest is None:
        raise _failed(inside, f"certutil -hashfile {path}" if windows else f"sha256sum {path}", ran)
    return digest["sum"]


def output_of(inside: Inside, deadline: Deadline, *words: str) -> str:
    """Return what a program prints that only reads. Raises ProgramFailed if it ends with an error."""
    ran = run_program(inside, deadline, *words)
    if ran.status != 0:
        raise _failed(inside, " ".join(words[:2]), ran)
    return ran.out


def system_state(inside: Inside, deadline: Deadline) -> str:
    """Return systemd's state, such as ``starting``, ``running`` or ``degraded``; ``offline`` if it doesn't run."""
    return run_program(inside, deadline, "systemctl", "is-system-running").out.strip()[:40] or "offline"


def _failed(inside: Inside, command: str, ran: ProgramResult) -> ProgramFailed:
    return ProgramFailed(f"{inside.sid}: `{command}` ended with {ran.status}: {(ran.err or ran.out).strip()[:200]}")
