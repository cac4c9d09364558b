"""What the nodes' logs have warned of since the last run: many a cluster shows its next failure days before.

Only what a fault would surely finish off fails, and refuses the faults that take that node down: a disk that says that
it is about to fail may not survive the next reset, and a node whose cluster database is damaged does not come back.
Other known patterns are warnings. Unknown errors are only listed.
"""

from __future__ import annotations

import math
import re
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from pytest_pveha.errors import SiteError
from pytest_pveha.handles.node import JournalLine, Node
from pytest_pveha.handles.nodes.logs import CHANGING, OF_VISITS, OURS, journal_begins, searched_journal
from pytest_pveha.observe.answer import Answer, cant_tell, not_there, unless, yes
from pytest_pveha.observe.logs.news import (
    ALWAYS,
    HEADLINES,
    NEVER,
    Headline,
    quoted,
    search_options,
    without_standby_paths,
)
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import by_subject, check
from pytest_pveha.readiness.quiet import moment, untested_since

SEARCH_TIMEOUT = 60.0
"""Seconds that a node may take to search its journal."""

MOST = 5000
"""Lines that are read of a node's known warnings, the newest ones; of unknown errors as many."""

SHOWN = 5
"""How many kinds of unknown errors an answer names."""

BEFORE, AFTER = 120.0, 600.0
"""Seconds before and after a node leaves or joins in which its shutdown or boot explains lines."""

_MEMBERS = re.compile(r"was formed\. Members (?:left|joined)")
_CIRCUMSTANCES = (
    Headline("members", "a node left or joined", ("corosync",), _MEMBERS.pattern),
    Headline("tested", "a destructive test began or ended", (OURS,), r"\(test of "),
)
"""Lines that explain warnings. Corosync's are from exec/totemsrp.c, as recorded on PVE 9.1.9."""


@dataclass(frozen=True, slots=True)
class Log:
    """What was read of a node's journal, by our clock."""

    grave: tuple[JournalLine, ...] = ()
    """Of the kinds that a fault would make worse, as far back as these count."""
    known: tuple[JournalLine, ...] = ()
    errors: tuple[JournalLine, ...] = ()
    """Lines of priority ``err`` and worse, known or not."""
    begins: float = 0.0
    """When ``known`` and ``errors`` begin: the journal may be younger than the time asked for, or too long."""
    trouble: str = ""
    """Why these two could not be read."""


@check(
    "warnings",
    "No log announces the end of a disk, or of a node's cluster database",
    "Replace the disk that is named. For the database, read `journalctl -u pve-cluster` on the node and follow "
    "“Recovery” in `man pmxcfs`",
    short="Failing disk or database",
    headline="{subject} may not survive a reset, because a disk or its cluster database is failing",
    blocks=True,
    after="boot-pools",
)
def warnings(observer: Observer) -> Answer:
    """Of the last hours. What else the logs warned of since the last run, for a week at most, is told as well."""
    site = observer.site
    if not site.cluster.proxmox:
        return not_there()
    since, until = untested_since(observer.tested, observer.opened), observer.opened
    logs, silent = _read_all(observer, since, until)
    found = by_subject(warnings.code, [(name, text) for name in logs for text in grave(logs[name].grave, until)])
    found += [warnings.code.unknown(f"the log of {name} couldn't be read", name, why) for name, why in silent.items()]
    told = [f"{name}: {text}" for name, log in logs.items() for text in warned(log.known)]
    told += unknown({name: log.errors for name, log in logs.items()})
    told += [f"what else it warned of is not known: {log.trouble}" for log in logs.values() if log.trouble]
    reach = _reach(logs, since)
    return unless(found, yes(f"{reach}: {'; '.join(told)}" if told else f"{reach} none warns of anything"))


@check(
    "early-warnings",
    "No log has warned of trouble since the last run",
    "Read these lines with `journalctl` on the node, and remove their cause before a real failure adds to it",
    short="Early log warnings",
    headline="the log of {subject} shows early signs of trouble",
    level="warning",
    after="warnings",
    needs_every_node=True,
)
def early_warnings(observer: Observer) -> Answer:
    """Search the last week at most for the lines in ``observe.logs.news``."""
    site = observer.site
    if not site.cluster.proxmox:
        return not_there()
    since, until = untested_since(observer.tested, observer.opened), observer.opened
    logs, silent = _read_all(observer, since, until)
    lines = unexplained({name: log.known for name, log in logs.items()})
    found = by_subject(early_warnings.code, [(name, text) for name in logs for text in warned(lines[name])])
    trouble = [*silent.values(), *(log.trouble for log in logs.values() if log.trouble)]
    return unless(found, cant_tell("; ".join(trouble)) if trouble else yes(f"no warning {_reach(logs, since)}"))


def unexplained(logs: Mapping[str, Sequence[JournalLine]]) -> dict[str, list[JournalLine]]:
    """Return each node's lines that are early warnings.

    Lines from before the last destructive test don't count, because another machine may have run that test. Nor do
    lines that planned work causes, if a node left or joined at that time.
    """
    everything = [line for lines in logs.values() for line in lines]
    tested = max((line.at for line in everything if line.unit == OURS), default=-math.inf)
    changes = sorted(line.at for line in everything if _MEMBERS.search(line.text))

    def warns(line: JournalLine) -> bool:
        kind = headline(line)
        if kind is None or kind.warns == NEVER or line.at <= tested:
            return False
        planned = bisect_left(changes, line.at - AFTER) < bisect_right(changes, line.at + BEFORE)
        return kind.warns == ALWAYS or not planned

    return {name: list(filter(warns, lines)) for name, lines in logs.items()}


def _reach(logs: Mapping[str, Log], since: float) -> str:
    """Return how far back the logs were read, and name the nodes whose log begins later."""
    young = [f"{name} only since {moment(log.begins)}" for name, log in logs.items() if log.begins > since]
    return f"since {moment(since)}" + (f" ({', '.join(young)})" if young else "")


def _read_all(observer: Observer, since: float, until: float) -> tuple[dict[str, Log], dict[str, str]]:
    """Read all nodes' journals at once. Return the logs, and why the others couldn't be read."""
    tried = observer.site.nodes.tried(lambda node: read(observer, node, since, until))
    return (
        {name: log for name, log in tried.items() if isinstance(log, Log)},
        {name: str(error) for name, error in tried.items() if isinstance(error, SiteError)},
    )


def read(observer: Observer, node: Node, since: float, until: float) -> Log:
    """What the node's journal says between these moments of our clock, in a few commands, however long it is.

    Raises:
        SiteError: not even whether a fault would do harm could be read.
    """
    clock = observer.site.clock
    ahead = node.clock_offset(clock.deadline(SEARCH_TIMEOUT)).offset
    begins = journal_begins(node, clock.deadline(SEARCH_TIMEOUT))

    def search(since: float, *words: str) -> tuple[JournalLine, ...]:
        span, deadline = (since + ahead, until + ahead), clock.deadline(SEARCH_TIMEOUT)
        lines = searched_journal(node, *span, deadline, *words, most=MOST)
        return tuple(JournalLine(line.at - ahead, line.unit, line.text) for line in without_standby_paths(node, lines))

    kinds = [kind for kind in HEADLINES.values() if kind.grave]
    found = search(until - max(kind.grave for kind in kinds), *search_options(kinds))
    try:
        known, errors = (
            search(since, *search_options([*HEADLINES.values(), *_CIRCUMSTANCES])),
            search(since, "-p", "err"),
        )
    except SiteError as error:
        return Log(found, trouble=str(error))
    cut = [lines[0].at for lines in (known, errors) if len(lines) >= MOST]
    return Log(found, known, errors, max(begins - ahead, *cut, 0.0))


def headline(line: JournalLine) -> Headline | None:
    """The first kind that the line is of."""
    return next((headline for headline in HEADLINES.values() if headline.told_by(line)), None)


def grave(lines: Iterable[JournalLine], now: float) -> list[str]:
    """What a fault would surely finish off, in words: such a line is no older than its kind stays true."""
    last = {kind.name: (kind, line) for line in lines if (kind := headline(line)) and kind.grave}
    return [
        f"{kind.meaning}: {quoted(line)}, at {moment(line.at)}"
        for kind, line in last.values()
        if now - line.at <= kind.grave
    ]


def warned(lines: Iterable[JournalLine]) -> list[str]:
    """Each known kind of warning in these lines, with their number and the newest of them."""
    found: dict[str, list[JournalLine]] = {}
    for line in lines:
        if kind := headline(line):
            found.setdefault(kind.name, []).append(line)
    return [
        f"{kind.meaning} ({_times(len(told))}, the last at {moment(told[-1].at)}: {quoted(told[-1])})"
        for name, kind in HEADLINES.items()
        if kind.enough(told := found.get(name, []))
    ]


def unknown(logs: Mapping[str, Iterable[JournalLine]]) -> list[str]:
    """Errors of no known kind, once for each pattern; what began last comes first, for it is new.

    Args:
        logs: each node's errors.
    """
    kinds: dict[tuple[str, str], list[tuple[float, str, JournalLine]]] = {}
    for node, lines in logs.items():
        for line in lines:
            if line.unit not in OF_VISITS and headline(line) is None:
                kinds.setdefault((line.unit, CHANGING.sub("#", line.text)), []).append((line.at, node, line))
    rows = sorted(kinds.values(), key=_first, reverse=True)
    told = [
        f"unknown error on {', '.join(sorted({node for _, node, _ in lines}))} since {moment(_first(lines))}"
        f" ({_times(len(lines))}): {quoted(lines[-1][2])}"
        for lines in rows[:SHOWN]
    ]
    return [*told, f"and {len(rows) - SHOWN} more kinds of unknown errors"] if len(rows) > SHOWN else told


def _first(lines: Iterable[tuple[float, str, JournalLine]]) -> float:
    return min(at for at, _, _ in lines)


def _times(count: int) -> str:
    return f"{count} lines" if count > 1 else "one line"
