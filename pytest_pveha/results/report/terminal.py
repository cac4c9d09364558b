"""The summary of a run on the terminal."""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.logbook.journal import Line
from pytest_pveha.logbook.open_runs import open_changes, open_faults
from pytest_pveha.results.report import alerts, downtime, restores, result_texts, watched_update
from pytest_pveha.results.report.causes import VerdictReason
from pytest_pveha.results.report.comparison_text import since
from pytest_pveha.results.report.not_attempted import gaps
from pytest_pveha.results.report.stored_run import Notice, StoredRun
from pytest_pveha.results.report.summary import Summary, summarise
from pytest_pveha.results.report.warnings import main_warnings, warnings
from pytest_pveha.terms import durations, words
from pytest_pveha.terms.completeness import NextStep
from pytest_pveha.terms.finding import some
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.pasteable_paths import shell_word
from pytest_pveha.terms.pytest_ids import target_of

_COLUMN = 14
_CAUSES = 6
_GAPS = 4
_WARNINGS = 8
_REPAIRED = 3
_STEPS = 20
_COLOURS = {result_texts.PROVEN: "green", result_texts.FAILED: "red", result_texts.NO_RESULT: "light"}


class Styled(NamedTuple):
    """A line, and pytest's name for its colour or weight."""

    text: str
    style: str = ""
    is_command: bool = False
    """Whether it must stay on one line, because people paste it."""


def colour(verdict: str) -> str:
    return _COLOURS.get(result_texts.word(verdict), "yellow")


def summary_lines(run: StoredRun) -> list[str]:
    """Return the whole end of a run as plain text. The last line is the verdict."""
    summary = summarise(run)
    lines = [Styled(heading(run)), *notes(run, brief=False), *page_one(summary), *ending(summary)]
    return [line.text for line in lines]


def notes(run: StoredRun, *, brief: bool) -> list[Styled]:
    """Return the run's warnings, gaps and remarks. They precede page one, because people read the end first.

    Args:
        brief: tell only the main warnings, and no remedies for them.
    """
    lines = [*map(Styled, _update(run)), *_warnings(run, brief=brief)]
    if missing := gaps(run.verdict):
        lines.append(Styled("not covered by this run:"))
        lines += [Styled(f"  {gap}") for gap in missing[:_GAPS]]
        if more := missing[_GAPS:]:
            lines.append(Styled(f"  and {len(more)} more in the report"))
    lines += map(Styled, (*downtime.lines(run.verdict), *remarks(run)))
    return _on_one_line(lines)


def page_one(summary: Summary) -> list[Styled]:
    """Return what was measured, what that covers, and the causes with their remedies."""
    lines = [*_results(summary.results)]
    if summary.scope:
        lines.append(Styled(""))
    for fact in summary.scope:
        lines.append(Styled(f"{fact.label:<23}  {fact.value}", "bold"))
        if fact.note:
            lines.append(Styled(f"{'':<23}  {fact.note}"))
    if summary.causes:
        lines += [Styled(""), *causes(summary)]
    return _on_one_line(lines)


def _results(rows: Sequence[result_texts.ResultRow]) -> list[Styled]:
    """Return an empty line, and the rows with their notes."""
    lines = [Styled("")] if rows else []
    width = max([_COLUMN, *(len(row.word) for row in rows)])
    for row in rows:
        text = f"{row.name}: {row.figure}" if row.figure else row.name
        lines.append(Styled(f"{result_texts.for_a_test(row.word):<{width}}  {text}", colour(row.word)))
        if row.note:
            lines.append(Styled(f"{'':<{width}}  {row.note}"))
    return lines


def causes(summary: Summary, heading: str = "what went wrong, and what to do:") -> list[Styled]:
    """Return a heading, and a line for each cause with its remedy; nothing if nothing went wrong."""
    if not summary.causes:
        return []
    lines = [Styled(heading, colour(summary.verdict))]
    for cause in summary.causes[:_CAUSES]:
        lines.append(Styled(f"  {label(cause)}{words.joined(cause.sentence, cause.details, cause.remedy)}"))
    if more := summary.causes[_CAUSES:]:
        lines.append(Styled(f"  and {len(more)} more in the report"))
    return _on_one_line(lines)


def label(cause: VerdictReason) -> str:
    """The terminal also names a readiness check, so that people can select it."""
    if len(cause.entries) == 1 and words.is_readiness_check(cause.entries[0]):
        return f"Readiness check {target_of(cause.entries[0]) or words.scenario(cause.entries[0])}: "
    return cause.label


def ending(summary: Summary) -> list[Styled]:
    """Return what to do next, the owner's answer, and last the verdict."""
    lines = notices(summary.notices)
    for number, next_step in enumerate(summary.steps):
        lines += step(next_step, is_first=not number)
    if summary.answer is not None and summary.answer.lead not in summary.sentence:
        lines.append(Styled(summary.answer.lead, "bold"))
        if more := words.joined(summary.answer.lost_data, summary.answer.basis, summary.answer.limits):
            lines.append(Styled(more))
    return [*_on_one_line(lines), verdict_line(summary)]


def notices(found: Iterable[Notice]) -> list[Styled]:
    return _on_one_line(Styled(f"warning: {notice.text}", "yellow") for notice in found)


def step(next_step: NextStep, *, is_first: bool) -> list[Styled]:
    lines = [Styled(f"{'next:' if is_first else 'then:':<9}{next_step.text}", "bold")]
    lines += [Styled(f"  {command}", "bold", is_command=True) for command in next_step.commands]
    return _on_one_line(lines)


def verdict_line(summary: Summary) -> Styled:
    """Return the verdict as it is stored, which scripts read, and its sentence."""
    shouted = summary.verdict.upper()
    if summary.simulated and "SIMULATED" not in shouted:
        shouted += " (SIMULATED)"
    return Styled(_one_line(f"verdict: {shouted}. {summary.sentence}"), colour(summary.verdict))


def _on_one_line(lines: Iterable[Styled]) -> list[Styled]:
    return [line._replace(text=_one_line(line.text)) for line in lines]


def heading(run: StoredRun) -> str:
    """Return which run this is."""
    verdict = run.verdict
    about = [f"run {verdict.run}", words.on_site_clock(verdict.started, simulated=verdict.simulated)]
    if verdict.seconds is not None:
        about.append(durations.length(verdict.seconds))
    if run.environment.ticket:
        about.append(f"change ticket {run.environment.ticket}")
    return _one_line(f"{verdict.site or 'unknown cluster'}{_simulated(verdict)}: {', '.join(about)}")


def _update(run: StoredRun) -> Iterator[str]:
    """Yield what happened to the guests and nodes in an update."""
    yield from _moves(run)
    for row in watched_update.updated_nodes(run.verdict):
        versions = f" ({some(row.versions, 8)})" if row.versions else ""
        yield f"{row.node}: {row.result}{versions}"
        if row.proof:
            yield f"  passed: {row.proof_in_short}"
        if row.untried:
            yield f"  untried: {some(row.untried)}"


def _moves(run: StoredRun) -> Iterator[str]:
    steps = watched_update.steps(run.verdict, run.environment.guests)
    yield from (f"  {step.at}  {step.text}" for step in steps[:_STEPS])
    if more := steps[_STEPS:]:
        yield f"  and {len(more)} more in the report"


def _warnings(run: StoredRun, *, brief: bool) -> Iterator[Styled]:
    """Yield a heading and a line for each warning. ``brief`` keeps only the main ones, without remedies."""
    groups = warnings(run.verdict, run.environment.guests)
    if not groups:
        return
    shown = (main_warnings(groups) if brief else groups)[:_WARNINGS]
    yield Styled("warnings (they don't change the verdict; `pveha explain CODE` says more):", "yellow")
    for group in shown:
        remedy = "" if brief else words.as_sentence(group.remedy)
        yield Styled(f"  [{group.code}] {words.joined(words.sentence(group.in_short), remedy)}")
    if more := [group.code for group in groups if group not in shown]:
        yield Styled(f"  and in the report: {words.short(', '.join(more))}")


def remarks(run: StoredRun, *, with_comparison: bool = True) -> list[str]:
    """Return a line each about alerts, restores, repairs, and what has changed."""
    verdict = run.verdict
    levels = [f"{changed.code} ({changed.level}): {changed.reason}" for changed in verdict.levels_of_site]
    text_by_label = {
        "alerts": alerts.told(verdict.alerts),
        "changed guests (before this run)": some(verdict.guest_changes, most=8),
        "levels changed by the inventory": words.short("; ".join(levels), 300),
        "repaired by the run": _each_kind(list(verdict.repairs)),
        "changed by others, and left so": _each_kind(verdict.left.by_others),
    }
    lines = restores.lines(verdict.restores)
    lines += [f"{name}: {text}" for name, text in text_by_label.items() if text]
    return [*lines, *comparison(run)] if with_comparison else lines


def comparison(run: StoredRun) -> list[str]:
    """Return how the run compares with an earlier one, and below that what has changed since; unless a notice does."""
    compared = since(run.environment.comparison, run.verdict.verdict, run.environment.guests)
    if compared is None or any(notice.kind == Notice.REGRESSION for notice in run.environment.notices):
        return []
    return [f"{compared.sentence}.", f"  {compared.changes}."] if compared.changes else [f"{compared.sentence}."]


def _one_line(text: str) -> str:
    return text.replace("\n", " ").rstrip()


def by_hand(lines: Iterable[Line], inventory: str) -> list[str]:
    """Return instructions for a site that could not be healed: the undo of each open fault, then ``pveha heal``."""
    steps = ["THE CLUSTER IS DIRTY: the run could not confirm that it repaired everything it broke."]
    lines = list(lines)
    for fault in open_faults(lines):
        undo = fault.undo.get("by_hand", "see the fault.plan line in the journal")
        steps.append(words.clean(f"  {fault.fault} ({fault.type} {fault.params}): {undo}"))
    steps += [words.clean(f"  {change.what}. {change.by_hand}") for change in open_changes(lines)]
    if len(steps) == 1:
        steps.append("  no fault is active; repair by hand what is not as it was found")
    return [*steps, words.clean(f"  then, before any other run: pveha heal --inventory {shell_word(inventory)}")]


def _simulated(verdict: Verdict) -> str:
    return " (SIMULATED)" if verdict.simulated else ""


def _each_kind(repairs: Sequence[str]) -> str:
    """Return one repair of each kind, the rarest first: dozens of guests that go home must not hide another repair."""
    kinds = grouped(repairs, words.without_numbers)
    shown = sorted(kinds.values(), key=len)[:_REPAIRED]
    texts = []
    for first, *others in shown:
        texts.append(f"{first} (and {len(others)} like it)" if others else first)
    if more := len(repairs) - sum(map(len, shown)):
        texts.append(f"and {more} more")
    return "; ".join(texts)
