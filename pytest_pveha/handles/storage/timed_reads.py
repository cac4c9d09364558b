"""Time direct reads on a node, to see how long requests to a storage hang. Nothing is written to the storage.

One process for each device reads its first block again and again, and logs each read with the kernel's uptime. The
processes end when their log is deleted, and otherwise delete it themselves at their time limit.
Method: contributing/judging.md, "Storage paths".
"""

import math
import re
from collections.abc import Sequence
from dataclasses import dataclass, field

from pytest_pveha.base.clock import SECOND, Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles import programs
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import quote

LOG = "/run/pveha-reads"
PAUSE = 0.2
"""Seconds between two reads of a device."""
SLACK = 1.0
"""Seconds by which another program's request may hang longer or shorter than ours: it is sent at another moment."""

_PROGRAM = programs.text("timed_reads.pl")
"""Perl is part of every node."""

_LINE = re.compile(r"(\d{1,4}) (disk|path) (\d{1,12}\.\d\d) (\d{1,12}\.\d\d) (begun|good|failed)")
_UPTIME = re.compile(r"(\d{1,12}\.\d\d) \S+")


@dataclass(frozen=True, slots=True)
class ReadStall:
    """The longest time in which a request hung, and how many failed."""

    low: float
    """Seconds that it surely lasted."""
    high: float
    """Seconds that it lasted at most; infinite if it isn't over."""
    span: tuple[int, int]
    """From when to when (mono ns) it may have lasted."""
    failed: int
    reads: int

    @property
    def noticeable(self) -> bool:
        """Whether a request waited for more than a second."""
        return self.high > 2 * SLACK + PAUSE


def start(node: Node, disks: Sequence[str], paths: Sequence[str], seconds: float, deadline: Deadline) -> None:
    """Make the node read from these files for at most that long.

    Args:
        disks: what guests use: multipath devices, plain disks, or image files.
        paths: single paths below them. Multipath sends nothing to a path on which a request waits, so our reads of its
            device may miss the path on which a guest's request hangs.
    """
    devices = [*(f"disk={name}" for name in disks), *(f"path={name}" for name in paths)]
    node.act(deadline, "perl", "-", "pveha-reads", LOG, f"{PAUSE:g}", f"{seconds:.0f}", *devices, input=_PROGRAM)


def stop(node: Node, deadline: Deadline) -> None:
    node.act(deadline, "rm", "-f", LOG)


def stall(node: Node, since: int, deadline: Deadline | None = None) -> ReadStall:
    """Return the longest hang of the node's background reads from the storage since that moment (mono ns).

    Raises ProtocolError if the node has logged no reads.
    """
    result = node.ssh.run(quote("cat", LOG, "/proc/uptime"), deadline=deadline)
    *lines, last = result.stdout.decode(errors="replace").strip().split("\n")
    uptime = _UPTIME.fullmatch(last)
    if result.exit_status != 0 or uptime is None:
        raise ProtocolError(f"node {node.name} has no log of timed reads ({LOG})")
    return longest(node.name, lines, float(uptime[1]), result.answered_at.mono, since)


@dataclass(slots=True)
class _Tally:
    """The reads in a log. Moments are seconds of the node's uptime."""

    waits: list[tuple[float, float]] = field(default_factory=list)
    """The begin and the end of each wait that is over."""
    last_end: dict[str, float] = field(default_factory=dict)
    """Each device that is still being read → the end of its last read."""
    disk_reads: list[float] = field(default_factory=list)
    """The seconds that each read of a disk took. Reads of single paths don't count."""
    failed: int = 0
    """How many of those failed."""


def longest(node: str, lines: Sequence[str], now: float, ours: int, since: int) -> ReadStall:
    """Return bounds for the longest time that a storage request hung after ``since`` (our mono ns).

    ``lines`` is the log of a program that reads each device every ``PAUSE`` seconds. It was fetched at the node's
    uptime ``now``, which is ``ours`` by our clock. A guest's request may hang ``SLACK`` seconds more or less than those
    reads.
    """
    tally = _tally(node, lines, since_uptime=now - (ours - since) / SECOND)
    # (from, to) for each device whose next read is overdue
    hanging = [(ended, now) for ended in tally.last_end.values() if now - ended > PAUSE + SLACK]
    if not tally.disk_reads and not hanging:
        raise ProtocolError(f"node {node} has read nothing from the storage since the fault")
    begin, end = max(_joined([*tally.waits, *hanging]), key=lambda wait: wait[1] - wait[0])
    span = (ours - round((now - begin) * SECOND), ours - round((now - end) * SECOND))  # by our clock
    at_least = max(0.0, max(tally.disk_reads, default=0.0) - SLACK)
    at_most = math.inf if hanging else end - begin + SLACK
    return ReadStall(at_least, at_most, span, tally.failed, len(tally.disk_reads))


def _tally(node: str, lines: Sequence[str], since_uptime: float) -> _Tally:
    """Parse the log, and collect the reads that ended from ``since_uptime`` on.

    A wait lasts from the end of one read to the end of the device's next. Devices that already failed before that
    moment don't count until they work again.
    """
    tally = _Tally()
    already_failing: set[str] = set()
    for line in lines:
        if (match := _LINE.fullmatch(line)) is None:
            raise ProtocolError(f"node {node}: {LOG} has the line {line[:80]!r}")
        # the kind is "disk", as guests use it, or a single "path" below one
        device = match[1]
        kind = match[2]
        began = float(match[3])
        ended = float(match[4])
        outcome = match[5]
        if outcome == "good":
            already_failing.discard(device)
        elif outcome == "failed" and ended < since_uptime:  # as with a LUN that another host has reserved
            already_failing.add(device)
        if ended >= since_uptime and outcome != "begun" and device not in already_failing:
            tally.waits.append((tally.last_end.get(device, began), ended))
            if kind == "disk":
                tally.disk_reads.append(ended - began)
                if outcome == "failed":
                    tally.failed += 1
        tally.last_end[device] = ended
        if kind == "path" and outcome == "failed":  # its reader has ended, so it doesn't hang
            del tally.last_end[device]
    return tally


def _joined(waits: list[tuple[float, float]]) -> list[tuple[float, float]]:
    """Join long waits that overlap: a request that a dead path gives back may wait again for the next one."""
    joined: list[tuple[float, float]] = []
    for begin, end in sorted(wait for wait in waits if wait[1] - wait[0] > SLACK):
        if joined and begin <= joined[-1][1]:
            joined[-1] = (joined[-1][0], max(end, joined[-1][1]))
        else:
            joined.append((begin, end))
    return joined or waits
