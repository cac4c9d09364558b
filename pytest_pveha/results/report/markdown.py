"""summary.md: page one in Markdown, for the change ticket and the job's mail."""

import re
from collections.abc import Iterator, Sequence

from pytest_pveha.results.report.before_and_after import BeforeAndAfter
from pytest_pveha.results.report.result_texts import for_a_test
from pytest_pveha.results.report.summary import COVERS, NEXT, NOTHING_NEXT, Summary
from pytest_pveha.terms import words


def page(summary: Summary, more: Sequence[str] = ()) -> str:
    """Return the page. ``more`` are further sentences for its end."""
    return "\n".join(_lines(summary, more)) + "\n"


def _lines(summary: Summary, more: Sequence[str]) -> Iterator[str]:
    """Yield the lines of summary.md from top to bottom."""
    yield f"# {summary.title}: {_text(summary.subject)}"
    if answer := summary.answer:
        rest = (answer.lost_data, answer.basis, answer.limits)
        yield from ("", words.joined(f"**{_text(answer.lead)}**", *map(_text, rest)))
    yield from ("", _text(summary.explanation))
    for notice in summary.notices:
        yield from ("", f"**{_text(notice.sentence)}**")
    if summary.record:
        yield from ("", f"[Open the acceptance record.]({summary.record})")
    if summary.simulated:
        yield from ("", "**The cluster was simulated. This proves nothing about a real cluster.**")
    if summary.change:
        yield from _change(summary.change)
    yield from _next_steps(summary)
    yield from _list(COVERS, [words.joined(f"{fact.label}: {fact.value}.", fact.note) for fact in summary.scope])
    yield from _measurements(summary)
    yield from _list("Also worth knowing", [*summary.notes, *more])
    yield from _list("About this run", [f"{name}: {value}" for name, value in summary.facts.items()])
    yield from ("", "The evidence is in the run's folder: report.html has the details, MANIFEST the checksums.")


def _next_steps(summary: Summary) -> Iterator[str]:
    """Yield the section on what to do next: the remedies, then each step with its commands."""
    if remedies := [words.joined(cause, remedy) for cause, remedy in summary.remedies()]:
        yield from _list(NEXT, remedies)
    elif summary.steps:
        yield from ("", f"## {NEXT}")
    else:
        yield from _list(NEXT, [NOTHING_NEXT])
    for step in summary.steps:
        yield from ("", _text(step.text))
        for command in step.commands:
            yield f"\n    {command}"


def _measurements(summary: Summary) -> Iterator[str]:
    """Yield the table of results, the tests that it leaves out, and the stages of the failover."""
    if summary.results:
        yield from ("", "## What was measured", "", "| | result | measured | note |", "| --- | --- | --- | --- |")
    for row in summary.results:
        yield f"| {' | '.join(map(_text, (row.name, for_a_test(row.word), row.figure, row.note)))} |"
    if summary.left_out:
        yield from ("", summary.left_out)
    if timeline := summary.timeline:
        yield from _list(timeline.title, [f"{stage.name}: {stage.time}" for stage in timeline.stages])


def _change(change: BeforeAndAfter) -> Iterator[str]:
    """Yield the comparison with an earlier run. It uses lists, because a mail shows a table as plain text."""
    yield from ("", f"## {change.title}", "", _text(change.sentence))
    if change.rows:
        yield ""
    for row in change.rows:
        yield "- " + _text(f"{row.name}: {row.before} before, {row.now} now ({row.result})")
    yield from _list("What has changed", change.changes or ["Nothing that the runs record."])


def _list(title: str, items: Sequence[str]) -> list[str]:
    return ["", f"## {title}", "", *(f"- {_text(item)}" for item in items)] if items else []


def _text(text: str) -> str:
    """Return the text so that Markdown shows each character as it is."""
    return re.sub(r"([\\`*_\[\]<>|#&~])", r"\\\1", text.replace("\n", " "))
