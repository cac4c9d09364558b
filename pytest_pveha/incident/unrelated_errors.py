"""Collect the bad lines that belong to no outage. An excerpt often has nothing else."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from math import inf

from pytest_pveha.incident.boots import BOOTING, LogEvent, NodeLogs, between
from pytest_pveha.incident.causes import reports
from pytest_pveha.incident.guests import Restart
from pytest_pveha.incident.losses import NodeLoss
from pytest_pveha.incident.members import NOTICED, Members
from pytest_pveha.incident.patterns import KINDS, STORAGE_STOPS, TROUBLES, meaning
from pytest_pveha.terms.ha_timers import RECOVERED
from pytest_pveha.terms.tasks import MIGRATIONS

_FENCING = (
    "quorum-lost", "lock-lost", "manager-lock-lost", "vanished", "member-lost", "offline", "fencing", "was-off",
    "fenced", "recovered", "kept", "no-node", "watchdog-near-miss", "watchdog-expired", "daemon-ended", "mux-ended",
)  # fmt: skip
_UNSETTLED = (
    "link-down", "token", "retransmits", "messages-late", "slow-round", "no-quorum", "ceph-slow", "qdevice-silent",
    "mtu-wrong", "storage-offline", "uplink-lost",
)  # fmt: skip
_OF_A_LOSS = (*_FENCING, *_UNSETTLED, "going-down")
"""What the nodes write whenever one of them is lost."""
_OF_A_BOOT = {*_UNSETTLED, "card-flaps", "path-lost", "paths-gone", "call-trace", "throttled"}
"""What healthy nodes write while they boot."""
GRAVE = {
    *_FENCING, "rebooted", "crashed", "dump", "hung", "out-of-memory", "program-crashed", "daemon-failed", "vm-oom",
    "vm-crashed", "service-error", "ups-shutdown", "overheated", "hardware-fatal", "reset-by-heat", "reset-by-error",
    "reset-by-watchdog", "softdog", "disk-failed", "file-system-damaged", "database-damaged", "database-unwritten",
    "card-hangs", "storage-silent", "start-error", *STORAGE_STOPS,
}  # fmt: skip
"""After such a line, guests may have been down although no line says so. The other kinds are warnings."""
_GRAVE_IF_LASTING = ("storage-offline", "ceph-slow", "vm-silent")
"""Busy nodes write a few of these. If they go on for minutes, a storage or a VM has stopped."""
_SAME_SPELL = 3600.0
"""The most seconds in a file between two lines about one lasting trouble.

People leave out repetitions when they paste.
"""
_UNPLUGGED = 60.0
"""Seconds without an uplink from which a bridge's guests count as cut off. A NIC's reset takes a few."""
OF_STORAGES = (*STORAGE_STOPS, "storage-silent", "storage-offline", "ceph-slow")
_CHRONIC = ("disk-ageing", "pcie-errors", "unit-dropped", "throttled")
"""Nodes run with these for months, so they don't make the end of a file suspicious."""
LISTED = {*TROUBLES, *GRAVE, *_OF_A_LOSS, "not-started", "on-battery", "frozen"} - {"time-lost"}


@dataclass(frozen=True, slots=True)
class LoggedTrouble:
    """The lines of one node that say the same."""

    first: LogEvent
    last: LogEvent
    count: int
    open_end: bool
    """Whether the text ends too soon to show what followed."""
    grave: bool
    """Whether guests may have been down."""


def troubles(
    members: Members, losses: Sequence[NodeLoss], guests: Sequence[Restart], shown: Iterable[LogEvent], since: float
) -> list[LoggedTrouble]:
    """Return the troubles that no outage explains, oldest first. ``shown`` has the lines that the outages quote."""
    explained = {
        *_consequences(members, losses, guests),
        *_with_repetitions(members, shown),
        *_of_boots(members.journals),
        *_ended_freezes(members),
        *_start_errors_named_later(members),
        *_reconfigured_ports(members),
    }
    lines_by_message: dict[tuple[str, str], list[LogEvent]] = defaultdict(list)
    # one trouble is the lines of one node that say the same
    for line in between(members.events, since, inf):
        if line.kind in LISTED and line not in explained:
            lines_by_message[
                line.node, line.text if KINDS[line.kind].repeated else meaning(line.kind, line.about)
            ].append(line)
    found = [
        LoggedTrouble(
            first=lines[0],
            last=lines[-1],
            count=sum(line.count for line in lines),
            open_end=_open_end(members, lines[-1]),
            grave=_is_grave(members, lines),
        )
        for lines in lines_by_message.values()
    ]
    return [trouble for trouble in found if trouble.count >= KINDS[trouble.first.kind].at_least]


def _is_grave(members: Members, lines: Sequence[LogEvent]) -> bool:
    """Return whether these lines, which are of one kind, may mean that guests were down.

    A failed start or a lost uplink is harmless if it was made good at once. Some warnings count only if they last;
    pasted files may lack repetitions, so they may have longer pauses.
    """
    kind = lines[0].kind
    if kind == "not-started":
        return not all(_runs_anyway(members, line) for line in lines)
    if kind == "uplink-lost":
        return not all(_plugged_in_again(members, line) for line in lines)
    if kind in _GRAVE_IF_LASTING:
        return _lasts(lines, gap=RECOVERED if members.journals.live else _SAME_SPELL)
    return kind in GRAVE


def _runs_anyway(members: Members, failure: LogEvent) -> bool:
    """Return whether a guest whose start failed ran already, was only being migrated, or started soon afterwards."""
    if "already running" in failure.text:
        return True
    number = failure.about[0].partition(":")[2]
    work = between(members.events, failure.at - NOTICED, failure.at, "work")
    if any(line.about[0] in MIGRATIONS and line.about[1] == number for line in work):
        return True
    later = between(members.events, failure.at, failure.at + RECOVERED, "started")
    return any(line.about == failure.about for line in later)


def _plugged_in_again(members: Members, loss: LogEvent) -> bool:
    soon = between(members.own[loss.node], loss.at, loss.at + _UNPLUGGED, "uplink-back")
    return any(line.about == loss.about for line in soon)


def _reconfigured_ports(members: Members) -> Iterator[LogEvent]:
    """Yield the lines of ports that were only added or removed: no NIC lost its link then."""
    for line in between(members.events, -inf, inf, "uplink-lost"):
        if not between(members.own[line.node], line.at - NOTICED, line.at + NOTICED, "card-flaps"):
            yield line


def _lasts(lines: Sequence[LogEvent], gap: float) -> bool:
    """Return whether the lines go on for minutes, without a pause of more than ``gap`` seconds."""
    began = lines[0].at
    for earlier, line in pairwise(lines):
        if line.at - earlier.at > gap:
            began = line.at
        if line.at - began >= RECOVERED:
            return True
    return False


def _start_errors_named_later(members: Members) -> Iterator[LogEvent]:
    """Yield the errors of starts that name no VM, if the end of their task does."""
    for line in between(members.events, -inf, inf, "start-error"):
        if between(members.own[line.node], line.at, line.at + NOTICED, "not-started"):
            yield line


def _consequences(members: Members, losses: Sequence[NodeLoss], guests: Sequence[Restart]) -> Iterator[LogEvent]:
    """Yield the bad lines that these losses and restarts explain, so that they aren't listed as trouble too."""
    for loss in losses:
        begin = loss.began.low - NOTICED if loss.began.low > -inf else loss.began.high - RECOVERED
        end = loss.back + NOTICED if loss.back < inf else loss.began.high + RECOVERED
        if loss.fenced:
            end = max(end, loss.fenced.at + NOTICED)
        yield from between(members.events, begin, end, *_OF_A_LOSS)
    failures = between(members.events, -inf, inf, "not-started", "no-node", "service-error")
    for guest in guests:
        for line in between(failures, guest.stopped.low, guest.started.high if guest.started else inf):
            if guest.sid in line.about or f" {guest.sid} " in line.text:
                yield line


def _with_repetitions(members: Members, shown: Iterable[LogEvent]) -> Iterator[LogEvent]:
    """Yield the quoted lines, and their repetitions of that time."""
    for line in shown:
        if line.kind in LISTED:
            near = between(members.own.get(line.node, []), line.at - RECOVERED, line.at + RECOVERED, line.kind)
            yield from (other for other in near if other.about == line.about)


def _of_boots(journals: NodeLogs) -> Iterator[LogEvent]:
    """Yield the bad lines that belong to a boot's start, or that report the end of a boot that we know."""
    for boots in journals.boots.values():
        for boot in boots:
            if boot.has_start:
                yield from between(boot.events, -inf, boot.first + BOOTING, *_OF_A_BOOT)
            if boot is not boots[0]:
                yield from reports(boot)
            if boot is not boots[-1] or boot.of("gone-down"):
                yield from boot.of("rebooted")


def _ended_freezes(members: Members) -> Iterator[LogEvent]:
    """Yield the lines in which HA froze a guest that it later thawed or started. Each update causes such lines."""
    frozen: dict[str, list[LogEvent]] = defaultdict(list)
    for line in between(members.events, -inf, inf, "frozen", "thawed", "started"):
        if line.kind == "frozen":
            frozen[line.about[0]].append(line)
        else:
            yield from frozen.pop(line.about[0], ())


def _open_end(members: Members, line: LogEvent) -> bool:
    """Return whether an exported journal ends too soon after this line to show what followed."""
    if members.journals.live or line.kind in _CHRONIC:
        return False
    if line.kind == "on-battery":
        return not between(members.own[line.node], line.at, inf, "on-mains")
    return members.journals.reach(line.node).high < line.at + RECOVERED
