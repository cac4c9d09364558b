"""What is kept of the journals: each node's boots, with the lines that matter. Moments are epoch seconds."""

import re
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from math import inf
from operator import attrgetter
from sys import intern
from typing import NamedTuple

from pytest_pveha.incident.patterns import MARK, TROUBLES, UNITS, UPTIME, KnownLine, recognise

SLACK = 1.0
"""Seconds by which a line's time may be wrong: plain text has whole seconds, and clocks differ a little."""
BOOTING = 120.0
"""Seconds after a boot's first line in which the node finds its hardware and its cluster."""
_LONGEST = 400
"""Characters that are kept of a line."""
_FLOODS = frozenset({*TROUBLES, "link-down"}) - {"crashed", "vm-oom"}
_AGAIN = 10.0
"""Seconds for which further lines of such a kind are dropped."""
_OF_THE_KERNEL = frozenset({"kernel", "unknown"})
_OF_A_JOB = re.compile(r"CMD \(|session (?:opened|closed)")
"""What cron writes for each job, unlike its errors, which pass most filters."""
AT = attrgetter("at")


class Bounds(NamedTuple):
    """At least and at most. An open end is infinite."""

    low: float
    high: float

    def since(self, earlier: Bounds) -> Bounds:
        return Bounds(max(0.0, self.low - earlier.high), max(0.0, self.high - earlier.low))


def around(low: float, high: float) -> Bounds:
    """Return the bounds of something that happened between two lines."""
    return Bounds(min(low, high) - SLACK, max(low, high) + SLACK)


@dataclass(slots=True, eq=False)
class LogEvent:
    """A log line of a known kind."""

    at: float
    node: str
    unit: str
    kind: str
    about: tuple[str, ...]
    text: str
    count: int = 1
    """How many lines it stands for: of a flood, only some are kept."""

    @property
    def present(self) -> list[str]:
        """The node ids that a ``members`` line lists, or that a ``ring`` line says have joined."""
        return self.about[1].split()

    @property
    def left(self) -> list[str]:
        """The node ids that a ``ring`` line says have left."""
        return self.about[2].split()


def between(events: Sequence[LogEvent], low: float, high: float, *kinds: str) -> list[LogEvent]:
    """Return the events from ``low`` to ``high``, and only these kinds if any are named. ``events`` is sorted."""
    chosen = events[bisect_left(events, low, key=AT) : bisect_right(events, high, key=AT)]
    return [event for event in chosen if not kinds or event.kind in kinds]


class RawLine(NamedTuple):
    unit: str = ""
    text: str = ""


@dataclass(slots=True, eq=False)
class Boot:
    """A node's journal during one boot, or a part of that."""

    node: str
    id: str
    """Empty if plain text doesn't say it."""
    fresh: bool
    """Whether the node is known to have booted before ``first``, and after all earlier lines."""
    first: float = inf
    last: float = -inf
    last_line: RawLine = field(default_factory=RawLine)
    events: list[LogEvent] = field(default_factory=list)
    writers: set[str] = field(default_factory=set)
    """The programs that wrote any line, of a known kind or not. Of cron, only the routine lines count."""
    _kept: dict[str, LogEvent] = field(default_factory=dict)

    def add(self, at: float, unit: str, text: str) -> None:
        """Take the journal's next line: note its writer and time, and keep it as an event if its kind is known."""
        if unit != "CRON" or _OF_A_JOB.search(text):  # cron's errors pass most filters, so only its routine lines count
            self.writers.add(unit)
        if unit == "kernel" and (uptime := UPTIME.match(text)):
            text = text[uptime.end() :]
        if unit in UNITS and (known := recognise(unit, text[:_LONGEST].strip())):
            if known.kind == "stepped":  # chrony has set the clock, so the earlier times must be corrected
                self._step(at, float(known.about[0]))
            self._keep(at, unit, known)
        self.first = min(self.first, at)
        if at >= self.last:
            self.last, self.last_line = at, RawLine(unit, text[:_LONGEST])

    def _keep(self, at: float, unit: str, line: KnownLine) -> None:
        """Add an event. A warning that repeats the last one within seconds only raises the count of that event."""
        # each link and NIC is counted by itself
        key = line.text if line.kind in ("link-down", "card-flaps") else line.kind
        kept = self._kept.get(key)
        if line.kind in _FLOODS and kept and abs(at - kept.at) <= _AGAIN:
            kept.count += 1
        else:
            self._kept[key] = LogEvent(at, self.node, intern(unit), line.kind, line.about, line.text)
            self.events.append(self._kept[key])

    def _step(self, now: float, by: float) -> None:
        """Correct the earlier lines: the node booted with a wrong clock, which chrony has just set."""
        for event in self.events:
            event.at = min(now, event.at + by)
        self.first = min(now, self.first + by)
        self.last = now

    @property
    def has_start(self) -> bool:
        """Whether ``first`` is the beginning of the boot, and not only that of an excerpt."""
        return self.fresh or bool(between(self.events, -inf, self.first + BOOTING, "kernel", "journal"))

    def of(self, *kinds: str) -> list[LogEvent]:
        return [event for event in self.events if event.kind in kinds]


@dataclass(slots=True)
class NodeLogs:
    """All that was read."""

    boots: dict[str, list[Boot]]
    """By node, oldest first."""
    notes: list[str] = field(default_factory=list)
    missing: dict[str, str] = field(default_factory=dict)
    """The nodes whose journal couldn't be read, each with the reason."""
    ids: dict[str, str] = field(default_factory=dict)
    """Corosync's node id → the node, if the cluster said that."""
    read_at: float = -inf
    """When the nodes themselves were asked. A quiet journal is complete until then."""
    undated: list[str] = field(default_factory=list)
    """Bad lines that have no readable date or program."""
    cut: int = 0
    """How many lines a pager has cut at the edge of its window."""

    @property
    def live(self) -> bool:
        return self.read_at > -inf

    def reach(self, node: str) -> Bounds:
        """Return the time that the node's journal covers; it is empty without one."""
        boots = self.boots.get(node)
        return Bounds(boots[0].first, max(boots[-1].last, self.read_at)) if boots else Bounds(inf, -inf)


def is_unfiltered(boots: Sequence[Boot]) -> bool:
    """Return whether a shutdown would show in the text of these boots.

    That takes a routine line, which ``journalctl -p`` drops, and a line from another source, which ``-u`` and ``-k``
    drop. Early in a boot, systemd and its helpers write through the kernel, so they don't count as another source.
    """
    writers = {writer for boot in boots for writer in _sources(boot)}
    if "CRON" in writers and writers - {"CRON", "cron"}:  # cron's jobs are such routine lines
        return True
    # otherwise the text must have the complete start of a boot
    begins = any(boot.of("kernel", "journal") for boot in boots)
    return begins and bool(writers - _OF_THE_KERNEL) and not any(map(_skips_its_start, boots))


def _sources(boot: Boot) -> set[str]:
    return {writer for writer in boot.writers if not writer.startswith("systemd")} - {MARK}


def _skips_its_start(boot: Boot) -> bool:
    """Return whether daemons follow the kernel's first line without journald's, as after ``grep 'kernel|corosync'``."""
    return bool(boot.of("kernel")) and not boot.of("journal") and bool(_sources(boot) - _OF_THE_KERNEL)


def joined(parts: Iterable[Boot]) -> dict[str, list[Boot]]:
    """Merge the parts into each node's boots, oldest first. Parts may come from several files, and may overlap."""
    boots_by_node: dict[str, list[Boot]] = {}
    for part in sorted(parts, key=lambda part: (part.node, part.first)):
        boots = boots_by_node.setdefault(part.node, [])
        merged = _boot_of(part, boots)
        if merged is None:
            part.fresh |= bool(boots)  # it follows another boot, so the node has booted
            boots.append(part)
            continue
        seen_lines = {(int(event.at), event.text) for event in merged.events}
        merged.events += [event for event in part.events if (int(event.at), event.text) not in seen_lines]
        merged.last, merged.last_line = max((merged.last, merged.last_line), (part.last, part.last_line))
        merged.id = merged.id or part.id
        merged.writers |= part.writers
    for boots in boots_by_node.values():
        for boot in boots:
            boot.events.sort(key=AT)
            for event in boot.events:  # the first lines of a boot may lack the node's name
                event.node = boot.node
    return boots_by_node


def _boot_of(part: Boot, boots: Sequence[Boot]) -> Boot | None:
    """Return the boot that ``part`` belongs to, by its id or else by its time; None if it begins a new one."""
    for boot in boots:
        if part.id and boot.id == part.id:
            return boot
    if not boots or (part.id and boots[-1].id):
        return None
    # ``fresh``: the node is known to have booted just before it
    if part.fresh and part.first > boots[-1].first + SLACK:
        return None
    return boots[-1]
