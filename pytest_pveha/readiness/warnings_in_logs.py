"""What the nodes' logs have warned of since the last run: many a cluster shows its next failure days before.

Only what a fault would surely finish off fails, and refuses the faults that take that node down: a disk that says that
it is about to fail may not survive the next reset, and a node whose cluster database is damaged does not come back.
Other known patterns are warnings. Unknown errors are only listed.
"""

import math
import re
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain

from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.node import JournalLine, Node
from pytest_pveha.handles.nodes.logs import CHANGING, OF_VISITS, OURS, journal_begins, searched_journal
from pytest_pveha.observe.answer import Answer, cant_tell, wrong, yes
from pytest_pveha.observe.logs.bad_log_lines import (
    ALWAYS,
    HEADLINES,
    NEVER,
    Headline,
    quoted,
    search_options,
    without_standby_paths,
)
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import by_subject, check, needs_proxmox
from pytest_pveha.readiness.watchdog_history import moment, untested_since

SEARCH_TIMEOUT = 60.0
"""Seconds that a node may take to search its journal."""

MOST = 5000
"""Lines that are read of a node's known warnings, the newest ones; of unknown errors as many."""

SHOWN = 5
"""How many kinds of unknown errors an answer names."""

BEFORE = 120.0
AFTER = 600.0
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
@needs_proxmox
def warnings(observer: Observer) -> Answer:
    """Check the nodes' logs of the last hours for a failing disk or database.

    A yes also lists what else the logs have warned of since the last run, for a week at most.
    """
    since = untested_since(observer.tested, observer.opened)
    until = observer.opened
    logs, why_unread = _read_all(observer, since, until)
    failing = []
    for name, log in logs.items():
        failing += [(name, text) for text in grave(log.grave, until)]
    findings = by_subject(warnings.code, failing)
    for name, why in why_unread.items():
        findings.append(warnings.code.unknown(f"the log of {name} couldn't be read", name, why))
    if findings:
        return wrong(*findings)
    remarks = _remarks(logs)
    reach = _reach(logs, since)
    return yes(f"{reach}: {'; '.join(remarks)}" if remarks else f"{reach} none warns of anything")


def _remarks(logs: Mapping[str, Log]) -> list[str]:
    """Return in words the logs' known warnings, their unknown errors, and what couldn't be read."""
    remarks = []
    for name, log in logs.items():
        remarks += [f"{name}: {text}" for text in warned(log.known)]
    remarks += unknown({name: log.errors for name, log in logs.items()})
    remarks += [f"what else it warned of is not known: {log.trouble}" for log in logs.values() if log.trouble]
    return remarks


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
@needs_proxmox
def early_warnings(observer: Observer) -> Answer:
    """No node's log has a known warning since the last run, a week at most, that no test or planned work explains."""
    since = untested_since(observer.tested, observer.opened)
    until = observer.opened
    logs, why_unread = _read_all(observer, since, until)
    signs = []
    for name, lines in unexplained({name: log.known for name, log in logs.items()}).items():
        signs += [(name, text) for text in warned(lines)]
    if signs:
        return wrong(*by_subject(early_warnings.code, signs))
    troubles = [*why_unread.values(), *(log.trouble for log in logs.values() if log.trouble)]
    return cant_tell("; ".join(troubles)) if troubles else yes(f"no warning {_reach(logs, since)}")


def unexplained(logs: Mapping[str, Sequence[JournalLine]]) -> dict[str, list[JournalLine]]:
    """Return each node's lines that are early warnings, without those that a test or planned work explains.

    Lines from before the last destructive test don't count, because another machine may have run that test. Nor do
    lines that planned work causes, if a node left or joined at that time. A member that HA went on to fence has had an
    outage, which is no early sign of trouble on the nodes that survived it.
    """
    all_lines = list(chain(*logs.values()))
    last_test = max((line.at for line in all_lines if line.unit == OURS), default=-math.inf)
    membership_changes = sorted(line.at for line in all_lines if _MEMBERS.search(line.text))
    last_fence = max((line.at for line in all_lines if HEADLINES["fenced"].matches(line)), default=-math.inf)

    def warns(line: JournalLine) -> bool:
        kind = headline(line)
        if kind is None or kind.warns == NEVER or line.at <= last_test:
            return False
        if kind.name == "member-lost" and line.at <= last_fence:
            return False
        # how many nodes left or joined around the time of the line
        first_near = bisect_left(membership_changes, line.at - AFTER)
        changes_near = bisect_right(membership_changes, line.at + BEFORE) - first_near
        # ``kind.warns`` says whether the line is a warning always, never, or unless planned work explains it
        return kind.warns == ALWAYS or not changes_near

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
    """Search the node's journal for grave lines, known warnings and errors, between these moments of our clock.

    Raises:
        SiteError: the grave lines couldn't be read. If only the others couldn't, ``Log.trouble`` says why.
    """
    clock = observer.site.clock
    clock_ahead = node.clock_offset(clock.deadline(SEARCH_TIMEOUT)).offset
    begins = journal_begins(node, clock.deadline(SEARCH_TIMEOUT))

    def search(since: float, *options: str) -> tuple[JournalLine, ...]:
        lines = searched_journal(
            node, since + clock_ahead, until + clock_ahead, clock.deadline(SEARCH_TIMEOUT), *options, most=MOST
        )
        return tuple(
            JournalLine(line.at - clock_ahead, line.unit, line.text) for line in without_standby_paths(node, lines)
        )

    grave_kinds = [kind for kind in HEADLINES.values() if kind.grave]
    longest_relevance = max(kind.grave for kind in grave_kinds)  # seconds for which a fault would do harm
    grave_lines = search(until - longest_relevance, *search_options(grave_kinds))
    try:
        known = search(since, *search_options([*HEADLINES.values(), *_CIRCUMSTANCES]))
        errors = search(since, "-p", "err")
    except SiteError as error:
        return Log(grave_lines, trouble=str(error))
    # a search returns only the newest ``MOST`` lines, so a full result may begin later than the journal does
    cut_off_at = [lines[0].at for lines in (known, errors) if len(lines) >= MOST]
    return Log(grave_lines, known, errors, max(begins - clock_ahead, *cut_off_at, 0.0))


def headline(line: JournalLine) -> Headline | None:
    """Return the first known kind of warning that the line matches."""
    return next((headline for headline in HEADLINES.values() if headline.matches(line)), None)


def grave(lines: Iterable[JournalLine], now: float) -> list[str]:
    """Return a sentence for each kind of line that announces a failing disk or database, if its last one is recent.

    ``kind.grave`` is the seconds for which such a line counts, and 0 for harmless kinds.
    """
    last_by_kind = {}
    for line in lines:
        kind = headline(line)
        if kind and kind.grave:
            last_by_kind[kind.name] = kind, line
    sentences = []
    for kind, line in last_by_kind.values():
        if now - line.at <= kind.grave:
            sentences.append(f"{kind.meaning}: {quoted(line)}, at {moment(line.at)}")
    return sentences


def warned(lines: Iterable[JournalLine]) -> list[str]:
    """Return a sentence for each known kind of warning that has enough lines, with their number and the newest."""
    by_kind: dict[str, list[JournalLine]] = {}
    for line in lines:
        if kind := headline(line):
            by_kind.setdefault(kind.name, []).append(line)
    sentences = []
    for name, kind in HEADLINES.items():
        of_kind = by_kind.get(name, [])
        if kind.enough(of_kind):
            newest = of_kind[-1]
            when = f"the last at {moment(newest.at)}"
            sentences.append(f"{kind.meaning} ({_times(len(of_kind))}, {when}: {quoted(newest)})")
    return sentences


@dataclass(slots=True)
class _UnknownError:
    """The lines of one unit that differ only in their numbers, and the nodes that logged them."""

    lines: list[JournalLine] = field(default_factory=list)
    nodes: set[str] = field(default_factory=set)

    @property
    def began(self) -> float:
        return min(line.at for line in self.lines)

    def __str__(self) -> str:
        nodes = ", ".join(sorted(self.nodes))
        count = _times(len(self.lines))
        return f"unknown error on {nodes} since {moment(self.began)} ({count}): {quoted(self.lines[-1])}"


def unknown(logs: Mapping[str, Iterable[JournalLine]]) -> list[str]:
    """Return a sentence for each pattern of errors of no known kind. What began last comes first, because it is new.

    Args:
        logs: each node's errors.
    """
    by_pattern: dict[tuple[str, str], _UnknownError] = {}
    for node, lines in logs.items():
        for line in lines:
            if line.unit not in OF_VISITS and headline(line) is None:
                error = by_pattern.setdefault((line.unit, CHANGING.sub("#", line.text)), _UnknownError())
                error.lines.append(line)
                error.nodes.add(node)
    errors = sorted(by_pattern.values(), key=lambda error: error.began, reverse=True)
    sentences = [str(error) for error in errors[:SHOWN]]
    if len(errors) > SHOWN:
        sentences.append(f"and {len(errors) - SHOWN} more kinds of unknown errors")
    return sentences


def _times(count: int) -> str:
    return f"{count} lines" if count > 1 else "one line"
