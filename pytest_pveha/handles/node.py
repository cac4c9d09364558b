"""A Proxmox node: its state over SSH, and its chassis over its BMC."""

import json
import math
import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Any

lazy from testinfra.backend import base as testinfra_backend
lazy from testinfra.host import Host

from pytest_pveha.base.clock import READ, SECOND, Clock, Deadline, Instant, seconds_left
from pytest_pveha.base.errors import ProtocolError, SiteError
from pytest_pveha.handles.bmc import Bmc
from pytest_pveha.handles.nodes.disk import Disk
from pytest_pveha.handles.nodes.units import Units
from pytest_pveha.handles.pdu import Pdu
from pytest_pveha.handles.rack_operator import RackOperator
from pytest_pveha.handles.shell import ShellLine, all_of, quote
from pytest_pveha.handles.shell_reading import (
    Answers,
    Reading,
    good,
    in_one_session,
    one_by_one,
    parted,
    printed,
    results,
)
from pytest_pveha.handles.wire.ssh import CommandResult, Ssh

_PROCESS = re.compile(r"^\s*(?P<pid>[0-9]{1,10})\s+(?P<age>[0-9]{1,10})\s+(?P<args>.*)$")
# match the program itself (a shell whose command contains `/usr/bin/kvm -id 102` is no guest) and its first such option
# (the guest's name and notes follow among the arguments)
_VM = re.compile(r"^(?:\S*/)?(?:kvm|qemu-system-\S+)\s(?:.*?\s)??-id\s+(?P<id>[0-9]{1,9})(?:\s|$)")
_CT = re.compile(r"^(?:\S*/)?lxc-start\s(?:.*?\s)??-n\s*(?P<id>[0-9]{1,9})(?:\s|$)")
_WAITS = re.compile(r"^(?!.* -incoming ).* -S(?: |$)")
"""A VM that arrives by a migration has -S too."""
_QUORUM = re.compile(
    r"^(?P<key>Nodes|Quorate|Expected votes|Total votes|Quorum|Flags):[ \t]+(?P<value>\S.*)$", re.MULTILINE
)
_NUMBER = re.compile(r"[0-9]{1,9}")
_FIGURES = {
    "Quorate": re.compile(r"Yes|No"),
    "Expected votes": _NUMBER,
    "Total votes": _NUMBER,
    "Quorum": re.compile(r"[0-9]{1,9}(?: .*)?"),  # "2 Activity blocked" without quorum
    "Nodes": _NUMBER,
    "Flags": re.compile(r".*"),
}
"""The valid values of each line of ``pvecm status``."""
_NEEDED = {"Quorate", "Expected votes", "Total votes"}
_PID = re.compile(r"[0-9]{1,10}")
_JOURNAL = re.compile(r"^(?P<at>[0-9]{1,11}\.[0-9]{1,9}) \S+ (?P<unit>[^\s\[:]+)(?:\[(?P<pid>\d+)\])?: (?P<text>.*)$")
_PER_COMMAND = 20.0
"""Seconds allowed for each command of a testinfra host."""
_NOT_FOUND = 2
"""Exit status of getent(1) for an unknown name."""
_HOST_NAME = printed("hostname")
_MACHINE_ID = printed("cat", "/etc/machine-id")
_IDENTITY = _HOST_NAME, _MACHINE_ID
"""Both are asked together, so that a pass sends only one command."""
_BOOT_ID = ("cat", "/proc/sys/kernel/random/boot_id")
_UUID = re.compile(r"[0-9a-f]{8}-(?:[0-9a-f]{4}-){3}[0-9a-f]{12}")
_UPTIME = re.compile(
    rf"(?P<boot_id>{_UUID.pattern})\n(?P<seconds>[0-9]{{1,12}}\.[0-9]{{2}}) [0-9]{{1,15}}\.[0-9]{{2}}\n?"
)
_EPOCH = re.compile(rb"-?[0-9]{1,11}(?:\.[0-9]{1,9})?\n?")


@dataclass(frozen=True, slots=True)
class Processes:
    """The guests whose process runs on a node, with the age of the oldest in seconds, and the kernel's boot id."""

    ages: dict[str, int]
    boot_id: str
    asked_at: Instant
    answered_at: Instant
    waiting: frozenset[str] = frozenset()
    """VMs whose QEMU was started paused: by the backup of a stopped VM, a live restore or `freeze` (qemu-server)."""


@dataclass(frozen=True, slots=True)
class ClockOffset:
    """A node's clock minus ours, in seconds, known to ± ``error``."""

    offset: float
    error: float

    def __abs__(self) -> float:
        return abs(self.offset)


@dataclass(frozen=True, slots=True)
class SshAddresses:
    """Both ends of our SSH connection as the node sees them: IP addresses."""

    seen_from: str
    at: str


@dataclass(frozen=True, slots=True)
class Uptime:
    """The boot id of the running kernel, and its age in seconds by a clock that can't be set (proc(5), uptime)."""

    boot_id: str
    seconds: float


UPTIME = (*_BOOT_ID, "/proc/uptime")
"""The command whose output ``uptime_of`` parses."""


def uptime_of(text: str) -> Uptime | None:
    """Parse the output of ``UPTIME``; None if it is incomplete or something else."""
    match = _UPTIME.fullmatch(text)
    return None if match is None else Uptime(match["boot_id"], float(match["seconds"]))


@dataclass(frozen=True, slots=True)
class Votes:
    """The cluster's votes as one node's corosync counts them."""

    quorate: bool
    expected: int
    """The expected votes now. ``pvecm expected`` can change them without a trace in the configuration."""
    total: int
    quorum: int | None = None
    """Votes needed for quorum; None if unknown."""
    flags: frozenset[str] = frozenset()
    """``Quorate``, ``2Node``, ``Qdevice`` and so on (corosync-quorumtool(8))."""
    nodes: int | None = None
    """Number of member nodes, including this one; None if unknown."""


@dataclass(frozen=True, slots=True)
class JournalLine:
    """A line of the node's journal. ``at`` is epoch seconds by the node's own clock."""

    at: float
    unit: str
    text: str


def _boot_id(node: str, text: str) -> str:
    boot_id = text.strip()
    if not _UUID.fullmatch(boot_id):  # any other text would look like a new boot, and so like a reset
        raise ProtocolError(f"node {node}: its boot id is {boot_id[:60]!r}, expected a UUID")
    return boot_id


def _processes(node: str, result: CommandResult) -> Processes:
    """Parse the node's boot id and the output of ``ps`` that follows it into each guest process's age in seconds."""
    boot_line, *rest = _lines(good(node, _PS, result).stdout)
    ages = dict[str, int]()
    waiting = set[str]()
    for line in rest:
        if (process := _PROCESS.match(line)) is None:
            continue
        for kind, pattern in (("vm", _VM), ("ct", _CT)):
            if guest := pattern.match(process["args"]):
                sid = f"{kind}:{guest['id']}"
                # while a guest starts, its process forks children that have the same command line
                ages[sid] = max(int(process["age"]), ages.get(sid, 0))
                if _WAITS.search(process["args"]):  # QEMU was started paused (-S), and not for an incoming migration
                    waiting.add(sid)
    return Processes(ages, _boot_id(node, boot_line), result.asked_at, result.answered_at, frozenset(waiting))


def _way(node: str, result: CommandResult) -> SshAddresses:
    """Parse SSH_CONNECTION: the client's address and port, then the server's."""
    words = _SSH_CONNECTION.read(node, result).split()
    try:
        seen_from, _, at, _ = words
        return SshAddresses(_address(seen_from), _address(at))
    except ValueError:
        shown = " ".join(words)[:60]
        raise ProtocolError(f"node {node}: SSH_CONNECTION is {shown!r}, expected two addresses") from None


def _addresses(node: str, result: CommandResult) -> frozenset[str]:
    """Parse ``ip -j addr show``: the addresses of links that are up, without link-local ones and localhost.

    ``hostname -I`` won't do: it leaves out the loopback interface, where a routed mesh has its addresses.
    """
    text = _LINKS.read(node, result)
    addresses = []
    try:
        for link in json.loads(text):
            if "UP" in link.get("flags", ()):
                addresses += [ip_address(_address(row["local"])) for row in link.get("addr_info", ())]
    except ValueError, TypeError, KeyError, AttributeError, RecursionError:
        raise ProtocolError(f"node {node}: `ip addr show` printed {text.strip()[:60]!r}, expected addresses") from None
    return frozenset(str(address) for address in addresses if not (address.is_loopback or address.is_link_local))


def _votes(node: str, result: CommandResult) -> Votes:
    """Parse ``pvecm status``. ProtocolError if a figure is missing, invalid, or given twice with different values."""
    text = result.stdout.decode(errors="replace")
    figures: dict[str, str] = {}
    consistent = True
    for line in _QUORUM.finditer(text):
        key = line["key"]
        value = line["value"].strip()
        first_value = figures.setdefault(key, value)
        if value != first_value or not _FIGURES[key].fullmatch(value):
            consistent = False
    if not consistent or not figures.keys() >= _NEEDED:  # the figures Quorum, Flags and Nodes may be absent
        shown = (text + result.stderr.decode(errors="replace")).strip()[:200]
        raise ProtocolError(f"node {node}: `pvecm status` doesn't list the votes, each once: {shown}")
    return Votes(
        figures["Quorate"] == "Yes",
        int(figures["Expected votes"]),
        int(figures["Total votes"]),
        int(figures["Quorum"].partition(" ")[0]) if "Quorum" in figures else None,
        frozenset(figures.get("Flags", "").split()),
        int(figures["Nodes"]) if "Nodes" in figures else None,
    )


_BOOT_LINE = quote(*_BOOT_ID)
_PS = all_of(_BOOT_LINE, quote("ps", "-eww", "-o", "pid=,etimes=,args="))
_SSH_CONNECTION = printed("printenv", "SSH_CONNECTION")
_LINKS = printed("ip", "-j", "-d", "addr", "show")
BOOT_ID: Reading[str] = Reading(
    lambda _: _BOOT_LINE,
    lambda node, said: _boot_id(node, good(node, _BOOT_LINE, said).stdout.decode(errors="replace")),
)
PROCESSES: Reading[Processes] = Reading(lambda _: _PS, _processes)
WAY: Reading[SshAddresses] = Reading(_SSH_CONNECTION.line, _way)
ADDRESSES: Reading[frozenset[str]] = Reading(_LINKS.line, _addresses)
VOTES: Reading[Votes] = Reading(lambda seconds: quote("timeout", seconds, "pvecm", "status"), _votes)
"""The command's exit status is 2 without quorum."""


@dataclass(frozen=True, slots=True)
class BmcIdentity:
    """How to identify a node's own BMC, according to the inventory."""

    mac: str | None = None
    guid: str | None = None
    confirmed_by: str | None = None


class Node:
    """A Proxmox node, by its inventory name. Its connection is its only state."""

    def __init__(
        self,
        name: str,
        ssh: Ssh | None,
        bmc: Bmc | None,
        clock: Clock,
        ports: tuple[tuple[str, int], ...],
        bmc_identity: BmcIdentity | None = None,
        room: str = "",
        bmc_address: tuple[str, int] | None = None,
        bmc_system: str = "",
    ) -> None:
        self.name = name
        self.room = room or name
        """Its failure domain. A node without one in the inventory is its own."""
        self.bmc = bmc
        self.bmc_identity = bmc_identity or BmcIdentity()
        """The inventory's means to identify the node's BMC."""
        self.bmc_address = bmc_address
        """Host and port of its BMC according to the inventory."""
        self.bmc_system = bmc_system
        """Which machine behind that BMC it is; empty if there is only one."""
        self.pdu: Pdu | None = None
        """The node's outlets, if the inventory says how to switch them."""
        self.operator: RackOperator | None = None
        """The operator who unplugs the node, if the inventory names one."""
        self.addresses = ports
        """(host, port) of its API, and then of its SSH. Never connect to the second without logging in."""
        self.shows_api_port = False
        """Whether the API's port has responded, so that no firewall hides it from this machine."""
        self._ssh = ssh
        self._given_up: SiteError | None = None
        self._clock = clock
        self.disk = Disk(name, self._look, self._act)
        """Our files on the node."""
        self.units = Units(name, self._look, self._ask, self._act, self.disk)

    def __repr__(self) -> str:
        return f"<node {self.name}>"

    def __str__(self) -> str:
        return self.name

    def __eq__(self, other: object) -> bool:
        """A node also equals its name, or ``assert guest.node != "pve1"`` would always pass."""
        return other is self or (isinstance(other, str) and other == self.name)

    def __hash__(self) -> int:
        return hash(self.name)

    @property
    def ssh(self) -> Ssh:
        """Return the SSH connection; SiteError if the inventory has none."""
        if self._ssh is None:
            raise SiteError(f"node {self.name}: the inventory names no ssh access; add nodes.{self.name}.ssh")
        if self._given_up is not None:
            raise self._given_up
        return self._ssh

    @property
    def has_shell(self) -> bool:
        """Return whether our access includes a shell on the node, whether or not that answers."""
        return self._ssh is not None and self._ssh.exists

    @contextmanager
    def given_up(self, because: SiteError) -> Iterator[None]:
        """While open, every question over SSH fails at once with that error.

        The node didn't answer, and callers shouldn't wait for each further question.
        """
        before = self._given_up
        self._given_up = because
        try:
            yield
        finally:
            self._given_up = before

    def boot_id(self, deadline: Deadline | None = None) -> str:
        """Return the kernel's boot id. A new one proves a reset."""
        return self.ask(deadline, BOOT_ID)

    def host_name(self, deadline: Deadline | None = None) -> str:
        """Return the machine's own host name up to the first dot, which is PVE's name of the node."""
        return self.ask_all(deadline, *_IDENTITY).of(_HOST_NAME).strip().partition(".")[0]

    def machine_id(self, deadline: Deadline | None = None) -> str:
        """Return the installation's id (machine-id(5)). A new installation has a new one; a clone has the same."""
        machine_id = self.ask_all(deadline, *_IDENTITY).of(_MACHINE_ID).strip()
        if not re.fullmatch("[0-9a-f]{32}", machine_id):
            raise ProtocolError(f"node {self.name}: its machine id is {machine_id[:60]!r}, expected 32 hex digits")
        return machine_id

    def way(self, deadline: Deadline | None = None) -> SshAddresses:
        """Return our address as the node sees it, and its own address that we reached (SSH_CONNECTION, ssh(1))."""
        return self.ask(deadline, WAY)

    def own_addresses(self, deadline: Deadline | None = None) -> frozenset[str]:
        """Return the addresses of all its interfaces, also those on ``lo``, except link-local ones and localhost."""
        return self.ask(deadline, ADDRESSES)

    def named_at(self, deadline: Deadline | None = None) -> frozenset[str]:
        """Return the addresses that the node's own name resolves to on the node; empty if it doesn't resolve.

        Source: getent(1), ``ahosts``: what any program gets; status 2 means that there is none.
        """
        result = self.ssh.run(quote("getent", "ahosts", self.name), deadline=deadline)
        text = result.stdout.decode(errors="replace")
        try:
            addresses = frozenset(_address(line.split()[0]) for line in text.splitlines() if line.split())
        except ValueError:
            addresses = frozenset()
        if not addresses and result.exit_status != _NOT_FOUND:
            raise ProtocolError(
                f"node {self.name}: `getent ahosts {self.name}` printed {text[:60]!r}, expected addresses"
            )
        return addresses

    def processes(self, deadline: Deadline | None = None) -> Processes:
        """Return the guests that run here, by their processes: the only proof of where a guest runs."""
        return self.ask(deadline, PROCESSES)

    def running_guests(self) -> list[str]:
        """Return the ids of the guests whose process runs here, such as ``vm:101``, sorted."""
        return sorted(self.processes().ages)

    def pids(self, deadline: Deadline | None = None) -> frozenset[int]:
        """Return the ids of all processes."""
        numbers = self.command(deadline, "ps", "-e", "-o", "pid=").split()
        if not numbers or not all(_PID.fullmatch(word) for word in numbers):
            raise ProtocolError(f"node {self.name}: `ps` lists no processes: {' '.join(numbers)[:60]!r}")
        return frozenset(map(int, numbers))

    def uptime(self, deadline: Deadline | None = None) -> tuple[Uptime, Instant, Instant]:
        """Return its kernel's uptime, and the moments by our clock between which it was read."""
        result = self._run(deadline, *UPTIME)
        uptime = uptime_of(result.stdout.decode(errors="replace"))
        if uptime is None:
            raise ProtocolError(f"node {self.name}: its uptime is {result.stdout[:80]!r}, expected seconds")
        return uptime, result.asked_at, result.answered_at

    def clock_offset(self, deadline: Deadline | None = None) -> ClockOffset:
        """Return the difference between the node's clock and ours. The error is half the duration of the question."""
        result = self._run(deadline, "date", "+%s.%N")
        if not _EPOCH.fullmatch(result.stdout):  # float() accepts "nan", which differs from no number
            raise ProtocolError(f"node {self.name}: `date` printed {result.stdout[:60]!r}, expected a time")
        theirs = float(result.stdout)
        asked = result.asked_at.utc / SECOND
        answered = result.answered_at.utc / SECOND
        return ClockOffset(theirs - (asked + answered) / 2, (answered - asked) / 2 + 0.001)

    def journal(self, since: float, units: tuple[str, ...], deadline: Deadline | None = None) -> list[JournalLine]:
        """Return these units' journal lines since that moment of the node's own clock, oldest first."""
        words = ["journalctl", "-o", "short-unix", "--no-pager", "--since", f"@{int(since)}"]
        for unit in units:
            words += ["-u", unit]
        result = self._run(deadline, *words)
        lines = (_JOURNAL.match(line) for line in _lines(result.stdout))
        return [JournalLine(float(line["at"]), line["unit"], line["text"]) for line in lines if line]

    def votes(self, deadline: Deadline | None = None) -> Votes:
        """Return the votes that this node's own corosync counts. Works for nodes whose own API can't be asked."""
        return self.ask(deadline, VOTES)

    def watchdog_has_clients(self, deadline: Deadline | None = None) -> bool:
        """Return whether a process holds the watchdog open. If so, ending ``watchdog-mux`` resets the node in 10 s."""
        result = self.ssh.run(quote("test", "-d", "/run/watchdog-mux.active"), deadline=deadline)
        if result.exit_status not in (0, 1):
            raise ProtocolError(f"node {self.name}: `test` ended with status {result.exit_status}")
        return result.exit_status == 0

    def ceph_ok_to_stop(self, osds: tuple[int, ...], deadline: Deadline | None = None) -> tuple[bool, str]:
        """Return whether these OSDs may stop together without making data unavailable, and Ceph's reason.

        REST answers this for one daemon at a time only (…/ceph/cmd-safety), but OSDs that may stop one at a time may be
        needed together. Ceph exits with status 0, or 16 (EBUSY) with its reasons (ceph(8), osd ok-to-stop).
        """
        words = ("timeout", "10", "ceph", "--connect-timeout", "8", "osd", "ok-to-stop", *(str(osd) for osd in osds))
        result = self.ssh.run(quote(*words), deadline=deadline)
        # put the readable reason first: the list of placement groups before it may be long (seen on 16.2.15)
        text = (result.stderr + b" " + result.stdout).decode(errors="replace").strip()
        if result.exit_status not in (0, 16):
            raise ProtocolError(f"node {self.name}: `{quote(*words)}` ended with {result.exit_status}: {text[:200]}")
        return result.exit_status == 0, " ".join(text.split())[:200]

    def ask[T](self, deadline: Deadline | None, reading: Reading[T]) -> T:
        """Run the reading's command; return the parsed answer. ProtocolError if it isn't one."""
        result = self.ssh.run(reading.line(math.ceil(seconds_left(deadline)) + 1), deadline=deadline, reads=True)
        return reading.read(self.name, result)

    def ask_all(self, deadline: Deadline | None = None, *readings: Reading[Any]) -> Answers:
        """Run the commands of all these readings in one session, which takes the time of one.

        Each command ends within half of the deadline, so one that hangs doesn't prevent the other answers.
        """
        share = max(1, int(seconds_left(deadline) / 2))
        line = in_one_session([reading.line(share) for reading in readings])
        result = self.ssh.run(line, deadline=deadline, reads=True)
        return Answers(self.name, dict(zip(readings, parted(self.name, result, len(readings)), strict=True)))

    def run_each(self, lines: list[ShellLine], seconds: float = READ) -> list[CommandResult]:
        """Run lines that change nothing in one request, and return the result of each. Each may take ``seconds``."""
        result = self.ssh.run(one_by_one(lines), deadline=self._clock.deadline(seconds * len(lines)))
        return results(self.name, result, len(lines))

    def command(self, deadline: Deadline | None = None, *words: str) -> str:
        """Return the output of a command that only reads; ProtocolError if it fails or isn't installed."""
        return self._run(deadline, *words).stdout.decode(errors="replace")

    @property
    def host(self) -> Host:
        """Return a new testinfra host on our SSH connection, for reading: ``node.host.service("corosync").is_running``.

        testinfra caches some answers, such as the distribution, so a host that a test keeps may be out of date.
        """
        # imported late because it takes a while and few tests need it
        from pytest_pveha.handles.wire.testinfra_host import host_over

        return host_over(self.ssh, self._clock, _PER_COMMAND)

    def run(self, command: str, *args: str) -> testinfra_backend.CommandResult:
        """Run a command that only reads, as testinfra does: ``node.run("uptime").stdout``."""
        return self.host.run(command, *args)

    def check_output(self, command: str, *args: str) -> str:
        """Return the output of a command that only reads, as testinfra does. Raises ProtocolError if it fails."""
        return str(self.host.check_output(command, *args))

    def service(self, name: str) -> Any:
        """Return testinfra's view of a service: ``node.service("corosync").is_running``."""
        return self.host.service(name)

    def file(self, path: str) -> Any:
        """Return testinfra's view of a file: ``node.file("/etc/pve/corosync.conf").exists``."""
        return self.host.file(path)

    def package(self, name: str) -> Any:
        """Return testinfra's view of a package: ``node.package("corosync").is_installed``."""
        return self.host.package(name)

    def act(self, deadline: Deadline, *words: str, input: str | None = None) -> str:
        """Run a command that changes something, at most once, and return its output; ProtocolError if it fails."""
        sent = None if input is None else input.encode()
        return self._act(deadline, quote(*words), sent).stdout.decode(errors="replace")

    def _look(self, deadline: Deadline | None, line: ShellLine, input: bytes | None = None) -> CommandResult:
        return self.ssh.run(line, deadline=deadline, reads=True, input=input)

    def _ask(self, deadline: Deadline | None, line: ShellLine, input: bytes | None = None) -> CommandResult:
        return self.ssh.run(line, deadline=deadline, acts=True, input=input)

    def _act(self, deadline: Deadline | None, line: ShellLine, input: bytes | None = None) -> CommandResult:
        return good(self.name, line, self._ask(deadline, line, input))

    def _run(self, deadline: Deadline | None, *words: str) -> CommandResult:
        return good(self.name, quote(*words), self.ssh.run(quote(*words), deadline=deadline, reads=True))

    def close(self) -> None:
        """Close its connections."""
        if self._ssh is not None:
            self._ssh.close()
        if self.bmc is not None:
            self.bmc.close()


def _address(text: str) -> str:
    """Return the usual form of an address: without a zone, and IPv4-mapped IPv6 addresses as IPv4."""
    address = ip_address(text.partition("%")[0])
    return str(getattr(address, "ipv4_mapped", None) or address)


def _lines(output: bytes) -> list[str]:
    """Return the lines of a command's output.

    ``splitlines`` would also split at U+2028 or a form feed, so a part of a log message could pass for a line of its
    own.
    """
    return output.decode(errors="replace").split("\n")
