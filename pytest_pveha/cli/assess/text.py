"""An assessment in words: the sentences of all forms, the page for a terminal, and a line for monitoring."""

import re
import textwrap
from collections.abc import Iterator, Sequence
from itertools import zip_longest

from pytest_pveha.cli.assess.assessment import Assessment
from pytest_pveha.cli.runbook.ways_out import WayOut
from pytest_pveha.run.forecast.what_if import FailureRow
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.lists import abridged
from pytest_pveha.terms.words import moment, short

SHOWN = 3
"""How many findings of one problem, or reasons for can't tell, the terminal shows."""

HELD_BACK = "Checks and forecast are held back until the cluster is whole again."

_ACCESS = {"root": "as root", "token": "with an API token", "inventory": "by its inventory"}
_NEEDS = {"ssh": "root over SSH", "inventory": "facts in an inventory", "bmc": "a BMC login"}
_STATES = {"ok": "OK", "warning": "WARNING", "fail": "CRITICAL", "unknown": "UNKNOWN"}
_UNBROKEN = "\x1f"
"""Stands for a space at which no line may end."""


def about(result: Assessment) -> str:
    """Return the page's subtitle: the cluster's size if it is known, and when and by which access it was read."""
    read = f"Read {_ACCESS[result.access]} on {moment(result.at)}."
    if result.forecast is None:
        return read
    parts = result.forecast.topology
    running = [guest for guest in parts.guests if guest.running]
    size = f"{counted(len(parts.nodes), 'node')}, {counted(len(running), 'running guest')}"
    return f"{size}, {sum(guest.ha for guest in running)} under HA. {read}"


def tally(result: Assessment) -> str:
    """Return the counts of failures, warnings and single points of failure; during an outage, what is down."""
    if result.situation:
        return result.situation.headline
    counts = [counted(len(result.problems("fail")), "failure"), counted(len(result.problems("warning")), "warning")]
    if unsafe := result.problems("unsafe"):
        counts.insert(1, counted(len(unsafe), "unsafe finding"))
    if result.single_points:  # never "0": nobody sees every cable and switch
        points = counted(len(result.single_points), "single point of failure", "single points of failure")
        counts.append(f"{points} ({len(result.single_parts)} among the findings)" if result.single_parts else points)
    if untold := _untold(result):
        counts.append(f"{counted(untold, 'check')} without an answer")
    return ", ".join(counts)


def coverage(result: Assessment) -> str:
    """Return how many checks passed, and which access the others need."""
    lacking = [
        f"{counted(len(names), 'needs', 'need')} {_NEEDS[need]} (`{result.commands[need]}`)"
        for need, names in sorted(result.checked.needs.items(), key=lambda pair: -len(pair[1]))
    ]
    passed = f"{counted(len(result.checked.passed), 'check')} passed."
    return f"{passed} Not checked: {'; '.join(lacking)}." if lacking else passed


def alike(rows: Sequence[FailureRow]) -> list[tuple[list[str], FailureRow]]:
    """Group the rows that say the same, as Ceph's hosts often do. Return each group's titles with its first row."""
    groups = grouped(rows, lambda row: (row.kind, row.sentences, row.single_point))
    return [([row.title for row in group], group[0]) for group in groups.values()]


def status_line(result: Assessment) -> str:
    """Return the line of a monitoring plugin, with its performance data."""
    figures = {
        "failures": len(result.problems("fail")),
        "warnings": len(result.problems("unsafe")) + len(result.problems("warning")),
        "single_points": len(result.single_points),
        "unanswered": _untold(result),
    }
    failures = result.situation.lines if result.situation else [first.headline for first, *_ in result.problems("fail")]
    warnings = [*result.missed_objectives, *(finding.headline for finding in result.checked.findings)]
    why_unanswered = result.checked.untold
    others = [*why_unanswered, *warnings] if result.verdict == "unknown" else [*warnings, *why_unanswered]
    cluster = f"{result.cluster} (simulated)" if result.simulated else result.cluster
    line = f"HA {_STATES[result.verdict]} - {cluster}: {tally(result)}"
    if worst_first := [*failures, *others]:
        line += f"; {short(worst_first[0])}"
    return f"{line.replace('|', '/')} | {' '.join(f'{name}={count}' for name, count in figures.items())}"


def page(result: Assessment, width: int) -> list[str]:
    """Return the terminal's lines."""
    width = max(width, 60)
    title = f"Cluster {result.cluster}{' (SIMULATED)' if result.simulated else ''}: {tally(result)}"
    lines = [*_wrapped("", title, width), *_wrapped("", about(result), width), ""]
    if result.situation:
        lines += [line for said in result.situation.lines for line in _wrapped("", said, width)]
        lines += ["", *_wrapped("", HELD_BACK, width)]
    else:
        lines += [*_checks(result, width), *_forecast(result, width)]
    for way in result.ways_out:
        lines += ["", *_wrapped("", way.title, width), *_wrapped("  ", introduction(way), width), ""]
        lines += [f"    {command}" for command in way.commands]
        lines += ["", *_wrapped("  ", way.after, width)]
    lines += ["", "Next step"]
    for step in result.steps:
        lines += [f"  {step.command}", *_wrapped("      ", step.does, width)]
    return lines


def introduction(way: WayOut) -> str:
    """Return the guests that a way out is for, and what to know before its commands."""
    if not way.guests:
        return way.before
    said = f"This is for {', '.join(way.guests)}. {way.before}"
    if len(way.guests) > 1 and len(way.commands) > 1:
        said += " Change the first line for each further guest."
    return said


def _checks(result: Assessment, width: int) -> list[str]:
    """Return the lines about the checks: the problems, worst first, then those without an answer, and the coverage."""
    lines: list[str] = []
    for word, level in (("FAIL", "fail"), ("UNSAFE", "unsafe"), ("WARNING", "warning")):
        for problem in result.problems(level):
            lines += _problem(word, problem, width)
    untold = list(result.checked.untold.items())
    shown = SHOWN if len(untold) > SHOWN + 1 else SHOWN + 1  # a single further reason needs no summary
    for why, names in untold[:shown]:
        lines += _wrapped("UNKNOWN  ", f"{abridged(dict.fromkeys(names), SHOWN)}: {short(why, 300)}", width)
    if rest := [name for _, names in untold[shown:] for name in names]:
        lines += _wrapped("UNKNOWN  ", f"{abridged(dict.fromkeys(rest), SHOWN)}: --html and --json say why", width)
    if lines:
        lines.append("")
    return [*lines, *_wrapped("", coverage(result), width)]


def _untold(result: Assessment) -> int:
    return len({name for names in result.checked.untold.values() for name in names})


def _problem(word: str, findings: Sequence[Finding], width: int) -> Iterator[str]:
    margin = " " * len("WARNING  ")
    for number, finding in enumerate(findings[:SHOWN]):
        yield from _wrapped(margin if number else word.ljust(len(margin)), short(finding.text, 300), width)
    if rest := findings[SHOWN:]:
        yield f"{margin}and {len(rest)} more; --html and --json have all"
    remedies = ". ".join(dict.fromkeys(finding.remedy for finding in findings[:SHOWN]))
    yield from _wrapped(f"{margin}Fix: ", f"{remedies}. [{findings[0].code}]", width)


def _forecast(result: Assessment, width: int) -> Iterator[str]:
    """Yield the table "What happens if…": each failure on the left, and its consequences on the right."""
    if result.forecast is None:
        return
    yield ""
    marked = len(result.single_points) > len(result.single_parts)  # ``single_parts`` are findings, and have no row here
    yield f"What happens if…{'   (! marks a single point of failure)' if marked else ''}"
    rows = alike(result.forecast.rows)  # failures with the same consequences: their titles, and one row
    longest_title = max(max(map(len, titles)) for titles, _ in rows)
    column = min(longest_title + 2, width * 3 // 10)
    for titles, row in rows:
        for title in titles:
            sentences = row.sentences if title == titles[0] else ("The same.",)
            yield from _two_columns(title, sentences, column, width, marked=row.single_point)
    if notes := list(filter(None, (*result.missed_objectives, result.track_record, *result.forecast.unknown))):
        yield ""
        for note in notes:
            yield from _wrapped("  ", note, width)


def _two_columns(title: str, sentences: Sequence[str], column: int, width: int, *, marked: bool) -> Iterator[str]:
    """Yield one row of the table: the title wrapped to ``column`` characters, and the sentences beside it."""
    left = textwrap.wrap(title, column - 2, subsequent_indent="  ", break_on_hyphens=False)
    right: list[str] = []
    for sentence in sentences:
        right += _wrapped("", sentence, width - column - 2)
    for mark, name, said in zip_longest(["!"] if marked else [], left, right, fillvalue=""):
        yield f"{mark:<2}{name:<{column}}{said}".rstrip()


def _wrapped(prefix: str, text: str, width: int) -> list[str]:
    """Return the text in lines that are indented as far as ``prefix``. A command stays in one, to be copied."""
    whole = re.sub(r"`[^`]*`", lambda command: command[0].replace(" ", _UNBROKEN), text.replace(_UNBROKEN, " "))
    lines = textwrap.wrap(
        whole,
        width,
        initial_indent=prefix,
        subsequent_indent=" " * len(prefix),
        break_long_words=False,
        break_on_hyphens=False,
    )
    return [line.replace(_UNBROKEN, " ") for line in lines]
