"""The end of a run in 25 lines of 80 columns. What its reader needs least makes room."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from enum import IntEnum
from typing import Final, NamedTuple

from pytest_pveha.judge.records import strings
from pytest_pveha.results.report import result_texts, terminal
from pytest_pveha.results.report.plan_screen import COLUMNS, height
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.summary import Summary, summarise
from pytest_pveha.results.report.terminal import Styled
from pytest_pveha.results.report.warnings import warnings
from pytest_pveha.terms import words
from pytest_pveha.terms.completeness import NextStep
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.refusals import RUN_ENDED
from pytest_pveha.terms.verdicts import Outcome

ROWS: Final = 24
"""The section's heading is the 25th."""
_LONGEST_STEP: Final = 480


class Need(IntEnum):
    """How much the reader needs a part. Those that are needed more get their room first."""

    ALWAYS = 0
    STEPS = 1
    TO_ACT = 2
    RESULTS = 3
    NOTES = 4
    CONTEXT = 5


class Part(NamedTuple):
    """Lines that are shown together, or not at all."""

    need: Need
    lines: Sequence[Styled]


class Screen(NamedTuple):
    shown: list[Styled]
    left_out: list[Styled]


def fitted(parts: Sequence[Part]) -> Screen:
    """Return the lines that fit on the screen, the most needed parts first, and the rest. Both keep their order."""
    room = ROWS
    kept = set()
    for number in sorted(range(len(parts)), key=lambda number: parts[number].need):
        needed = rows(parts[number].lines)
        if needed <= room or parts[number].need is Need.ALWAYS:
            kept.add(number)
            room -= needed
    screen = Screen([], [])
    for number, part in enumerate(parts):
        if number in kept:
            screen.shown.extend(part.lines)
        else:
            screen.left_out.extend(part.lines)
    return screen


def whole(parts: Iterable[Part]) -> Screen:
    screen = Screen([], [])
    for part in parts:
        screen.shown.extend(part.lines)
    return screen


def rows(lines: Iterable[Styled]) -> int:
    return sum(height([line.text], verbatim=line.is_command) for line in lines)


def each(need: Need, texts: Iterable[str], style: str = "") -> list[Part]:
    """Return a part for each text that isn't empty."""
    return [Part(need, [Styled(text, style)]) for text in texts if text]


def lost_services(run: StoredRun) -> list[Part]:
    """Return the lines about what our restarts may have left down. No exception hides them."""
    lost: dict[str, None] = {}
    for finding in run.verdict.lost_services:
        lost[f"{listed(strings(finding.fields.get('missing')))} in {finding.subject}"] = None
    texts = []
    if lost and Outcome.of(run.verdict.verdict) is Outcome.DIRTY:  # otherwise they were running again at the end
        down = "; ".join(lost)
        texts.append(f"DOWN NOW: our restart has left these down: {down}. Start them, and make them start at boot.")
    if unheard := run.verdict.unheard:
        texts.append(f"MAY BE DOWN: we haven't heard {listed(unheard)} since our restart. Look at the console now.")
    return each(Need.ALWAYS, [words.named(text, run.environment.guests) for text in texts], "red")


def nights_left(run: StoredRun) -> list[Part]:
    """Return the line that says how many nights remain, if the run has used its window well."""
    if not (nights := run.environment.nights_left):
        return []
    text = f"The window is used up. At this pace, the acceptance needs {counted(nights, 'more night')}."
    return each(Need.ALWAYS, [text], "yellow")


def notices(run: StoredRun) -> list[Part]:
    return [Part(Need.ALWAYS, terminal.notices(run.environment.notices))]


def measured(summary: Summary) -> Iterator[Part]:
    """Yield a row for each classic test, what that covers, and what it has cost production."""
    width = max((len(result_texts.for_a_test(row.word)) for row in summary.results), default=0)
    lines = [Styled(_result(row, width), terminal.colour(row.word)) for row in summary.results]
    yield Part(Need.RESULTS, lines)
    unproven = [row for row in summary.results if row.note and row.word != result_texts.PROVEN]
    yield from each(Need.CONTEXT, [f"{row.name}: {row.note}" for row in unproven])
    for fact in summary.scope:
        need = Need.RESULTS if fact.is_about_production else Need.CONTEXT
        yield Part(need, [Styled(words.joined(f"{fact.label}: {fact.value}.", fact.note))])


def _result(row: result_texts.ResultRow, width: int) -> str:
    """Return a result's line. A passed test omits its objective if that would need a second row."""
    start = f"{result_texts.for_a_test(row.word):<{width}}  {row.name}"
    if row.note == result_texts.BY_EARLIER_RUN:
        return f"{start}: by an earlier run"
    if not row.measured:
        return start
    if row.word == result_texts.PROVEN and len(f"{start}: {row.figure}") > COLUMNS:
        return f"{start}: {row.measured}"
    return f"{start}: {row.figure}"


def causes(summary: Summary) -> Iterator[Part]:
    """Yield what else went wrong, each cause with its remedy. The verdict has the first one."""
    others = summary.causes[1:]
    if others and summary.causes[0].verdict == "rejected":  # that the run ended there is no further cause
        others = tuple(cause for cause in others if cause.code != RUN_ENDED.name)
    lines = terminal.causes(replace(summary, causes=others), "what else went wrong, and what to do:")
    if lines:
        yield Part(Need.TO_ACT, lines[:2])  # the heading and one cause
    for line in lines[2:]:
        yield Part(Need.NOTES, [line])


def verdict(summary: Summary, run: Summary) -> Styled:
    """Return the summary's verdict, followed by the run's first cause with its whole remedy."""
    if not run.causes:
        return terminal.verdict_line(summary)
    first = run.causes[0]
    sentence = summary.sentence
    labelled = f"{terminal.label(first)}{first.sentence}"
    if first.sentence not in sentence:
        sentence = words.joined(sentence, labelled)
    elif terminal.label(first) != first.label:  # the summary doesn't name the readiness check
        sentence = sentence.replace(first.sentence, labelled)
    return terminal.verdict_line(replace(summary, sentence=words.joined(sentence, first.details, first.remedy)))


def steps(next_steps: Sequence[NextStep]) -> Iterator[Part]:
    """Yield what to do next. The first step is always shown, and the first command of ours, which prints the others.

    So is the signer's decision, because that is for those who won't type that command.
    """
    first_of_ours = next((step for step in next_steps if step.is_ours), None)
    for number, step in enumerate(next_steps):
        is_decision = any(" --accept " in command for command in step.commands)
        need = Need.ALWAYS if not number or step is first_of_ours or is_decision else Need.STEPS
        yield Part(need, terminal.step(step, is_first=not number))


def answer(summary: Summary) -> Iterator[Part]:
    """Yield the owner's answer, unless the verdict's sentence says the same."""
    if summary.answer is None or summary.answer.lead in summary.sentence:
        return
    yield Part(Need.ALWAYS, [Styled(summary.answer.lead, "bold")])
    yield from each(Need.RESULTS, [summary.answer.lost_data, summary.answer.basis])
    yield from each(Need.TO_ACT, [summary.answer.limits])


def of_acceptance(run: StoredRun, record: Summary, *, evidence: Sequence[Part], asks_for_a_run: bool) -> list[Part]:
    """Return the end of a run that has written its record. The results are the record's, and the harm is the run's.

    The verdict is the one that gives the exit code: the run's if that isn't accepted, and otherwise the record's.

    Args:
        evidence: where the report is, and how it was sealed.
        asks_for_a_run: the record's steps have a run, which replaces the steps of this one.
    """
    of_this_run = summarise(run)
    scope = [fact for fact in record.scope if not fact.is_about_production]
    scope += [fact for fact in of_this_run.scope if fact.is_about_production]
    parts = [Part(Need.NOTES, [Styled(terminal.heading(run))]), *measured(replace(record, scope=tuple(scope)))]
    verdict_lines = [verdict(record, of_this_run)]
    # if the verdicts differ, show both, and the run's last; if only their reasons differ, add the run's reason
    if not run.verdict.is_accepted and words.word(of_this_run.verdict) != words.word(record.verdict):
        verdict_lines = [Styled(f"record: {record.headline}", terminal.colour(record.verdict))]
        verdict_lines.append(verdict(of_this_run, of_this_run))
    elif not run.verdict.is_accepted and not of_this_run.causes and of_this_run.sentence != record.sentence:
        parts += each(Need.ALWAYS, [f"this run: {of_this_run.headline}"], terminal.colour(of_this_run.verdict))
    parts += [*causes(of_this_run), *lost_services(run), *nights_left(run), *notices(run)]
    parts += each(Need.NOTES, terminal.remarks(run, with_comparison=False))
    parts.append(Part(Need.NOTES, [Styled(line) for line in terminal.comparison(run)]))
    if warned := warnings(run.verdict, {}):
        parts += each(Need.NOTES, [f"The report has {counted(len(warned), 'warning')}."], "yellow")
    parts += evidence
    next_steps = record.steps if asks_for_a_run else (*run.environment.steps, *record.steps)
    next_steps = tuple(replace(step, text=words.first_sentences(step.text, _LONGEST_STEP)) for step in next_steps)
    return [*parts, *steps(next_steps), *answer(record), Part(Need.ALWAYS, verdict_lines)]
