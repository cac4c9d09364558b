"""What a guest's operating system says about itself: checksums, failed units, listening ports. No shell is used.

Sources: sha256sum(1), systemctl(1), the kernel's Documentation/networking/proc_net_tcp.rst. Windows translates what
``certutil`` and ``netstat`` print, so only digits and addresses are read from them.
"""

from __future__ import annotations

import re
from typing import Final

from pytest_pveha.clock import Deadline
from pytest_pveha.errors import ProtocolError, ReplyLost
from pytest_pveha.handles.guests.agent import NOT_EXECUTED, Agent, AgentForbids, CannotRun, Inside, ProgramResult

RANDOM_PORTS: Final = 32768
"""From here on the system hands out ports, so they differ at each boot (ip_local_port_range; Windows: 49152)."""
BOOTED: Final = ("running", "degraded")
"""The states of a system whose boot is over."""

_DENIED: Final = 126
_NOT_FOUND: Final = (_DENIED, 127)
"""Exit codes of env and lxc-attach for a program that they can't execute."""
_SUM = re.compile(r"\\?(?P<sum>[0-9a-f]{64}) [ *].*", re.DOTALL)
_WINDOWS_SUM = re.compile(r"^(?P<sum>[0-9a-f]{64})\r?$", re.MULTILINE)
_LISTENS = re.compile(r"^ *\d+: [0-9A-F]+:(?P<port>[0-9A-F]{4}) 0+:0000 0A ", re.MULTILINE)
_WINDOWS_LISTENS = re.compile(r"^ *TCP +\S+:(?P<port>\d{1,5}) +(?:0\.0\.0\.0|\[::\]):0\s", re.MULTILINE)
_UNIT = re.compile(r"(?P<unit>\S+\.[a-z]+) +\S+ +(?:failed|inactive)\s")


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


def listening_ports(inside: Inside, deadline: Deadline, *, windows: bool) -> frozenset[int]:
    """Return the TCP ports on which the guest listens at any address, without those that the system hands out."""
    if windows:
        ran = run_program(inside, deadline, "netstat", "-an")
        if ran.status != 0:
            raise _failed(inside, "netstat -an", ran)
        ports = {int(port) for port in _WINDOWS_LISTENS.findall(ran.out)}
    else:
        tables = ("/proc/net/tcp", "/proc/net/tcp6")
        # the heading, and sockets in state 0A (LISTEN)
        ran = run_program(inside, deadline, "grep", "-hE", "local_address|:0000 0A ", *tables)
        if "local_address" not in ran.out:  # its exit code doesn't tell, because IPv6 may be off
            raise CannotRun(f"{inside.sid} has no /proc/net/tcp")
        ports = {int(port, 16) for port in _LISTENS.findall(ran.out)}
    return frozenset(port for port in ports if port < RANDOM_PORTS)


def system_state(inside: Inside, deadline: Deadline) -> str:
    """Return systemd's state, such as ``starting``, ``running`` or ``degraded``; ``offline`` if it doesn't run."""
    return run_program(inside, deadline, "systemctl", "is-system-running").out.strip()[:40] or "offline"


def failed_units(inside: Inside, deadline: Deadline) -> frozenset[str]:
    """Return the names of the guest's failed systemd units."""
    return _units(inside, "failed", deadline)


def idle_units(inside: Inside, deadline: Deadline) -> frozenset[str]:
    """Return the names of the guest's systemd units that have failed or aren't active."""
    return _units(inside, "failed,inactive", deadline)


def _units(inside: Inside, states: str, deadline: Deadline) -> frozenset[str]:
    words = ("systemctl", "list-units", "--all", f"--state={states}", "--plain", "--full", "--no-legend", "--no-pager")
    ran = run_program(inside, deadline, *words)
    if ran.status != 0:
        raise _failed(inside, "systemctl list-units", ran)
    return frozenset(_UNIT.findall(ran.out))


def _failed(inside: Inside, command: str, ran: ProgramResult) -> ProgramFailed:
    return ProgramFailed(f"{inside.sid}: `{command}` ended with {ran.status}: {(ran.err or ran.out).strip()[:200]}")
