"""The sockets on which a guest listens, with their addresses and owners.

Sources: the kernel's Documentation/networking/proc_net_tcp.rst and ip-sysctl.rst, ss(8). Windows translates what
``netstat`` and ``netsh`` print, so only digits and addresses are read from them.
"""

import re
import struct
from collections.abc import Mapping
from contextlib import suppress
from functools import cache, partial
from ipaddress import IPv6Address, ip_address
from typing import Final, NamedTuple

from pytest_pveha.base.clock import Deadline
from pytest_pveha.handles.guests.agent import CannotRun, Inside
from pytest_pveha.handles.guests.guest_system import ProgramFailed, output_of, run_program

TCP: Final = "tcp"
UDP: Final = "udp"
SESSION: Final = "a session"
"""The owner of what somebody has started after a login."""
FORWARD: Final = "a forward"
"""The owner of what an SSH server opens for a login's client: a forwarded port or an X11 display."""
LINUX_RANGE: Final = range(32768, 61000)
WINDOWS_RANGE: Final = range(49152, 65536)


class Socket(NamedTuple):
    protocol: str
    address: str
    port: int
    owner: str = ""
    """Its service, ``SESSION`` or ``FORWARD``; empty if that is unknown."""

    @property
    def is_reachable(self) -> bool:
        """Whether another machine could use it."""
        address = ip_address(self.address)
        return not (address.is_loopback or address.is_link_local)

    @property
    def has_every_address(self) -> bool:
        return ip_address(self.address).is_unspecified


class Listening(NamedTuple):
    sockets: frozenset[Socket]
    dynamic: range
    """The ports that the system hands out to whoever asks for any."""

    @property
    def fixed_ports(self) -> frozenset[int]:
        """The TCP ports that programs have chosen."""
        return frozenset(port for protocol, _, port, _ in self.sockets if protocol == TCP and port not in self.dynamic)


_FILES: Final = ("/proc/net/tcp", "/proc/net/tcp6", "/proc/net/udp", "/proc/net/udp6")
_RANGE_FILE: Final = "/proc/sys/net/ipv4/ip_local_port_range"
_WANTED_LINES: Final = "local_address|:0000 0[A7] |^[0-9]+.[0-9]+$"
"""The headings, the sockets without a peer, and the range. State 0A is TCP's LISTEN, and 07 is UDP's."""
_ROW = re.compile(r" *\d+: ((?:[0-9A-F]{8}){1,4}):([0-9A-F]{4}) 0+:0000 (0A|07) (?:(?:\S+ +){5}(\d+))?")
_RANGE = re.compile(r"^(\d+)\s(\d+)$", re.MULTILINE)
_OWNED = re.compile(r':(\d+) +\S+:\* *(?:users:\(\("([^"\n]*)")?.*?ino:(\d+) .*? cgroup:(\S+)')
_SSH_SERVERS: Final = frozenset({"sshd", "sshd-session", "dropbear"})
OF_A_SESSION = re.compile(r"/session-[^/]+\.scope|/\.lxc\b|/(?:tmux|vte)-spawn-[^/]+\.scope")
_OF_A_USER = re.compile(r"/user@(\d+)\.service/")
_STARTED_BY_HAND = re.compile(r"/(?:run|app|podman)-[^/]+\.scope|/run-[^/]+\.service")
_SERVICE = re.compile(r"[^/]+\.service")
_WINDOWS_ROW = re.compile(
    r"^ *(TCP|UDP) +\[?([0-9a-f.:]+)(?:%\d+)?\]?:(\d+) +(?:0\.0\.0\.0:0|\[::\]:0|\*:\*)(?:.* (\d+))?\s", re.MULTILINE
)
_WINDOWS_FIGURE = re.compile(r": *(\d+)\s*$", re.MULTILINE)


def linux_sockets(inside: Inside, deadline: Deadline, *, with_owners: bool) -> Listening:
    """Return what a Linux guest listens on. Only ``ss`` tells the owners, and only since Linux 5.8."""
    listing = ""
    if with_owners:
        with suppress(CannotRun, ProgramFailed):
            listing = output_of(inside, deadline, "ss", "-tulne", "-p")
    return with_tables(inside, deadline, socket_owners(inside, deadline, listing))


def with_tables(inside: Inside, deadline: Deadline, owners: Mapping[str, str]) -> Listening:
    """Return what a Linux guest listens on, with those of ``socket_owners``."""
    tables = run_program(inside, deadline, "grep", "-hE", _WANTED_LINES, *_FILES, _RANGE_FILE).out
    if "local_address" not in tables:  # the exit code doesn't tell, because IPv6 may be off
        raise CannotRun(f"{inside.sid} has no /proc/net/tcp")
    sockets = set()
    for row in filter(None, map(_ROW.match, tables.splitlines())):
        address, port, state, inode = row.groups()
        sockets.add(Socket(TCP if state == "0A" else UDP, _address(address), int(port, 16), owners.get(inode, "")))
    bounds = _RANGE.search(tables)
    return Listening(frozenset(sockets), range(int(bounds[1]), int(bounds[2]) + 1) if bounds else LINUX_RANGE)


def _address(digits: str) -> str:
    """Return an address of /proc/net, which prints 32 bits at a time in the CPU's byte order."""
    words = [int(digits[at : at + 8], 16) for at in range(0, len(digits), 8)]
    address = ip_address(struct.pack(f"<{len(words)}I", *words))
    return str(address.ipv4_mapped or address) if isinstance(address, IPv6Address) else str(address)


def socket_owners(inside: Inside, deadline: Deadline, listing: str) -> dict[str, str]:
    """Return the owner of each socket that ``ss`` has listed, by its inode."""
    owners = {}
    lingers = cache(partial(_lingers, inside, deadline))
    for port, program, inode, group in _OWNED.findall(listing):
        user = _OF_A_USER.search(group)
        if OF_A_SESSION.search(group) or (user and not lingers(user[1])):
            owners[inode] = FORWARD if _is_forward(program, port, listing) else SESSION
        elif user and _STARTED_BY_HAND.search(group):
            owners[inode] = SESSION
        elif service := _SERVICE.search(group):
            owners[inode] = service[0]
    return owners


def ports_by_cgroup(listing: str) -> dict[str, set[int]]:
    """Return the ports that ``ss`` has listed."""
    ports: dict[str, set[int]] = {}
    for port, _, _, group in _OWNED.findall(listing):
        ports.setdefault(group, set()).add(int(port))
    return ports


def _is_forward(program: str, port: str, listing: str) -> bool:
    """A confined agent may not see the program. sshd opens each forward on both loopback addresses."""
    if program:
        return program in _SSH_SERVERS
    return f" 127.0.0.1:{port} " in listing and f" [::1]:{port} " in listing


def _lingers(inside: Inside, deadline: Deadline, uid: str) -> bool:
    """Return whether a boot starts that user's own services. Otherwise only a login does (loginctl(1))."""
    with suppress(CannotRun):
        return "Linger=yes" in run_program(inside, deadline, "loginctl", "show-user", uid, "-p", "Linger").out
    return False


def windows_sockets(inside: Inside, deadline: Deadline, owners: Mapping[str, str]) -> Listening:
    """Return what a Windows guest listens on. ``owners`` has those of its processes by their ids."""
    sockets = set()
    for protocol, address, port, pid in _WINDOWS_ROW.findall(output_of(inside, deadline, "netstat", "-ano")):
        sockets.add(Socket(protocol.lower(), address, int(port), owners.get(pid, "")))
    dynamic = WINDOWS_RANGE
    with suppress(CannotRun, ProgramFailed, ValueError):
        shown = output_of(inside, deadline, "netsh", "int", "ipv4", "show", "dynamicport", "tcp")
        first, count = map(int, _WINDOWS_FIGURE.findall(shown))
        dynamic = range(first, first + count)
    return Listening(frozenset(sockets), dynamic)
