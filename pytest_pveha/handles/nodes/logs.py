"""A node's journal, whole, searched, or from a line of our own on, with a check that it can be read at all.

journald keeps lines in memory until it syncs: after five minutes, at a line of priority crit or worse, or when it is
asked to (journald.conf(5), SyncIntervalSec). After a crash it renames the open file to ``*.journal~``, which journalctl
still reads; of a damaged one it reads what it can (seen with systemd 252). Without /var/log/journal it writes to memory
only (Storage=auto).
"""

import json
import math
import re
from collections.abc import Iterable
from dataclasses import dataclass
from itertools import pairwise

from pytest_pveha.base.clock import SECOND, Deadline, seconds_left
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.node import ClockOffset, JournalLine, Node
from pytest_pveha.handles.shell import all_of, piped
from pytest_pveha.handles.wire.ssh import CommandResult, ShellLine, quote

_LINE = re.compile(r"^(?P<at>\d+\.\d+) \S+ (?P<unit>[^\s\[:]+)(?:\[\d+\])?: (?P<text>.*)$")
_HIDDEN = "not seeing messages from other users and the system"
"""journalctl's message, on standard error, to a user who may not read the system's journal (systemd 252)."""

_JOURNALCTL = ("journalctl", "-o", "short-unix", "--no-pager")
OURS = "pytest-pveha"
"""The identifier of our own lines."""
_IN_MEMORY = "/run/log/journal"
_SETTINGS = "/etc/systemd/journald.conf"
_MACHINE_ID = re.compile(r"[0-9a-f]{32}")
_CURSOR = re.compile(r"-- cursor: (\S+)$")
CHANGING = re.compile(r"\b0x[0-9a-f]+\b|\b[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}\b|\b[0-9a-f]{12,}\b|\d+", re.I)
"""What differs between two lines of one kind: numbers, addresses and ids."""
OF_VISITS = frozenset({OURS, "sshd", "sshd-session"})
"""sshd logs errors when a probe connects without logging in, as our probes do."""
_TIMED_OUT = 124
"""The status of timeout(1) where the time was up."""


def whole_journal(node: Node, since: float, deadline: Deadline, *units: str) -> list[JournalLine]:
    """Return the journal since that moment of the node's own clock, oldest first, of these units or of everything.

    ProtocolError if the journal is empty or hidden from us, because no lines would look like silence.
    """
    lines = _parse(
        _ask(node, deadline, "--since", f"@{int(since)}", *(word for unit in units for word in ("-u", unit)))
    )
    if not lines:
        journal_begins(node, deadline)  # raises if there is no line at all
    return [line for line in lines if line.at >= since]


@dataclass(frozen=True, slots=True)
class Marker:
    """A line of ours in a node's journal."""

    text: str
    cursor: str
    """Where it is (journalctl(1), --show-cursor)."""
    at: float
    """When it was written, by the node's clock."""
    ahead: ClockOffset
    """That clock minus ours."""


def read_and_mark(node: Node, text: str, deadline: Deadline, begin: float | Marker) -> tuple[list[JournalLine], Marker]:
    """Write ``text`` to the journal as a marker. Return the lines from ``begin`` up to it, and the new marker.

    Args:
        begin: an earlier marker, or how many seconds ago the lines begin.

    Raises:
        ProtocolError: the journal has lost the line at which to begin, or does not store the new one. The message says
            why, as far as the node can tell, and what to do.
    """
    start_option = ("--cursor", begin.cursor) if isinstance(begin, Marker) else (f"--since=-{math.ceil(begin)}s",)
    line = all_of(
        quote("logger", "-t", OURS, text),
        quote("journalctl", "--sync"),
        quote(*_JOURNALCTL, *start_option),
        quote(*_JOURNALCTL, "--show-cursor", "-n", "1", "-t", OURS),
    )
    result = node.ssh.run(line, deadline=deadline, acts=True)
    output = _checked(node, line, result)
    lines = _parse(output)
    marker_index: dict[str, int] = {}  # the text of each of our markers → the index of its first line
    for index, entry in enumerate(lines):
        if entry.unit == OURS:
            marker_index.setdefault(entry.text, index)
    cursor = next((match[1] for match in map(_CURSOR.match, reversed(output)) if match), None)
    if cursor is None or text not in marker_index:
        raise ProtocolError(
            f"the journal of {node.name} no longer stores lines; `systemctl status systemd-journald` and `df /var` "
            f"there say why"
        )
    if isinstance(begin, Marker) and begin.text not in marker_index:
        why = _why_lost(node, begin, deadline)
        raise ProtocolError(f"the journal of {node.name} lost what was written before the fault: {why}")
    # the node wrote the marker between our question and its answer, which shows how far its clock is ahead of ours
    written_at = lines[marker_index[text]].at
    asked = result.asked_at.utc / SECOND
    answered = result.answered_at.utc / SECOND
    ahead = ClockOffset(written_at - (asked + answered) / 2, (answered - asked) / 2 + 0.001)
    earlier_lines = [line for line in lines[: marker_index[text]] if line.unit != OURS]
    return earlier_lines, Marker(text, cursor, written_at, ahead)


def in_memory(node: Node, deadline: Deadline | None = None) -> bool:
    """Return whether journald writes to memory only. It removes its folder in /run once it writes to disk.

    If ``Storage=volatile`` was changed since the boot, systemd 252 leaves that folder until the next one; 257 doesn't.
    """
    result = node.ssh.run(quote("ls", _IN_MEMORY), deadline=deadline, reads=True)
    return any(map(_MACHINE_ID.fullmatch, result.stdout.decode(errors="replace").split()))


def _why_lost(node: Node, lost: Marker, deadline: Deadline) -> str:
    """Return why a journal no longer has that line, and what to do about it."""
    if journal_begins(node, deadline) < lost.at:
        return "it has older lines, so a file of it is damaged; `journalctl --verify` there names it"
    if not in_memory(node, deadline):
        return f"its older lines were deleted; raise SystemMaxUse in {_SETTINGS} there, and free space in /var"
    return (
        f"it is kept in memory only; set Storage=persistent in {_SETTINGS} there, then type `systemctl restart "
        f"systemd-journald`"
    )


def journal_begins(node: Node, deadline: Deadline) -> float:
    """The moment of the oldest line that the node's journal keeps, by the node's own clock.

    ProtocolError where it keeps none, or shows us none.
    """
    output = _output_lines(node, piped(quote(*_JOURNALCTL), quote("head", "-n", "1")), deadline)
    if (line := _LINE.match(output[0])) is None:
        raise ProtocolError(f"node {node.name}: its journal has no line at all, so it keeps none, or shows us none")
    return float(line["at"])


def searched_journal(
    node: Node, since: float, until: float, deadline: Deadline, *words: str, most: int
) -> list[JournalLine]:
    """Return the newest ``most`` lines between these moments that journalctl's options ``words`` select, oldest first.

    The moments are by the node's own clock. The node itself searches, and gives up at the deadline.
    """
    span = ("--since", f"@{int(since)}", "--until", f"@{int(until) + 1}", "-n", str(most))
    patience = max(1, int(seconds_left(deadline)) - 2)  # so that it can still say that the time was up
    output = _output_lines(node, quote("timeout", str(patience), *_JOURNALCTL, *span, *words), deadline, none=1)
    # with a pattern and a number of lines journalctl begins with the newest (systemd 252 and 257)
    return sorted((line for line in _parse(output) if since <= line.at < until), key=lambda line: line.at)


def end_of_boot(node: Node, boot_id: str, writers: Iterable[str], deadline: Deadline) -> list[JournalLine]:
    """Return these programs' last lines of that boot, oldest first. ProtocolError if the journal lacks the boot."""
    chosen = (word for writer in writers for word in ("-t", writer))
    return _parse(_ask(node, deadline, "-b", boot_id.replace("-", ""), "-n", "2000", *chosen))


def gaps_between_boots(node: Node, deadline: Deadline) -> list[float]:
    """Return the seconds from each boot's last line to the next boot's first, oldest first, by the node's clock."""
    return [later[1] - earlier[2] for earlier, later in pairwise(boots(node, deadline))]


def of_boot(node: Node, boot_id: str, deadline: Deadline, *words: str) -> list[JournalLine]:
    """Return the lines of that boot that these options of journalctl choose, in the order in which it prints them."""
    patience = max(1, int(seconds_left(deadline)) - 2)
    return _parse(
        _output_lines(node, quote("timeout", str(patience), *_JOURNALCTL, "-b", boot_id, *words), deadline, none=1)
    )


def boots(node: Node, deadline: Deadline) -> list[tuple[str, float, float]]:
    """Return each boot's id and the moments of its first and last line, oldest first, by the node's clock.

    ProtocolError if the node doesn't list its boots as systemd 252 and 257 do.
    """
    output = node.command(deadline, "journalctl", "--list-boots", "-o", "json", "--no-pager")
    try:
        rows = sorted(json.loads(output), key=lambda boot: boot["index"])
        return [(str(row.get("boot_id")), row["first_entry"] / 1e6, row["last_entry"] / 1e6) for row in rows]
    except ValueError, TypeError, KeyError, OverflowError, RecursionError:
        raise ProtocolError(f"node {node.name}: `journalctl --list-boots` printed {output[:60]!r}") from None


def kinds_of_lines(output: str) -> list[str]:
    """Return each kind of line in journalctl's output once: its writer, and its text without numbers and ids."""
    lines = [line for line in _parse(output.split("\n")) if line.unit not in OF_VISITS]
    return sorted({f"{line.unit}: {CHANGING.sub('#', line.text)[:150]}" for line in lines})


def _parse(output: list[str]) -> list[JournalLine]:
    return [JournalLine(float(row["at"]), row["unit"], row["text"]) for row in map(_LINE.match, output) if row]


def _ask(node: Node, deadline: Deadline, *words: str) -> list[str]:
    return _output_lines(node, quote(*_JOURNALCTL, *words), deadline)


def _output_lines(node: Node, line: ShellLine, deadline: Deadline, *, none: int = 0) -> list[str]:
    """Run journalctl and return its lines. ``none`` is its exit status for a search that finds nothing."""
    return _checked(node, line, node.ssh.run(line, deadline=deadline), none=none)


def _checked(node: Node, line: ShellLine, result: CommandResult, *, none: int = 0) -> list[str]:
    """Return the output's lines. ProtocolError if journalctl failed, or may not show us everything.

    ``none`` is the exit status with which this command says that no line matches.
    """
    said = result.stderr.decode(errors="replace")
    if result.exit_status == _TIMED_OUT:
        raise ProtocolError(f"node {node.name}: its journal is too long to be searched in time: `{line}`"[:400])
    if result.exit_status not in (0, none) or (result.exit_status != 0 and said.strip()) or _HIDDEN in said:
        raise ProtocolError(
            f"node {node.name}: `{str(line)[:300]}` ended with status {result.exit_status}: {said.strip()[:200]}; "
            f"the user of ssh must be root, or in the group systemd-journal"
        )
    # splitlines would also split at a U+2028 in a message, and a part of it could pass for a line of its own
    return result.stdout.decode(errors="replace").split("\n")
