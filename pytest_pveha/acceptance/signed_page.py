"""What the page with the signatures keeps of a record's summary: each thing once, and every limit of the promise."""

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from pytest_pveha.acceptance.page_one import how_to_sign
from pytest_pveha.acceptance.stored_record import Record
from pytest_pveha.results.report import result_texts
from pytest_pveha.results.report.summary import Summary, how_complete, still_open
from pytest_pveha.terms import words
from pytest_pveha.terms.completeness import Kind, NextStep, State
from pytest_pveha.terms.counts import counted

_MOST_STEPS: Final = 3
_MOST_COMMANDS: Final = 4
_CALCULATED: Final = "That is calculated from a measured failover and each guest's measured boot. It has these limits:"
_NOT_TIMED: Final = "It excludes a file system's or database's own recovery after a crash, and services added later."
_WORST: Final = "Each figure is the worst of its test."
_NO_PROMISE: Final = "This record promises no time for any guest until that is repaired."


def signed_page(summary: Summary, record: Record) -> Summary:
    """Return the summary without what it says twice, and without what the tables behind it have."""
    progress = record.completeness
    # the lists of tests, nodes and guests name their own open requirements
    others = replace(progress, requirements=tuple(progress.of(Kind.OTHER)))
    page = replace(
        summary,
        results=tuple(map(_test, summary.results)),
        causes=(),
        steps=_first_steps(summary.all_steps),
        left_out=words.joined(_WORST if any(row.measured for row in summary.results) else "", summary.left_out),
        acceptance=still_open(others),
    )
    if progress.is_complete and not summary.causes:  # the attestation says when to repeat the tests
        page = replace(page, steps=(NextStep(how_to_sign(record), ()),))
    answer = summary.answer
    if answer is None:
        return page
    page = replace(page, answer=replace(answer, limits=""), limits=_sentences(answer.limits))
    if answer.within is not None:
        # the limits name the nodes and guests without a proof
        scope = [fact if fact.is_about_production else fact._replace(note="") for fact in summary.scope]
        return replace(
            page,
            answer=replace(answer, basis=_CALCULATED, limits=""),
            limits=(*page.limits, _NOT_TIMED),
            sentence=summary.sentence if summary.causes else how_complete(progress),
            scope=tuple(scope),
        )
    if not summary.causes and any(guest.state is State.FAILED for guest in progress.of(Kind.GUEST)):
        # the headline names these guests, and the steps say why
        return replace(page, answer=replace(answer, basis="", limits=""), sentence=_NO_PROMISE)
    return page


def _sentences(text: str) -> tuple[str, ...]:
    return tuple(re.split(r"(?<=\.) ", text)) if text else ()


def _test(row: result_texts.ResultRow) -> result_texts.ResultRow:
    """Return the row with a test's word, and without an objective that it has met."""
    if row.word == result_texts.PROVEN:
        row = replace(row, objective="", claim=None)
    return replace(row, word=result_texts.for_a_test(row.word))


def fit_on_page_one(steps: Sequence[NextStep]) -> bool:
    return len(steps) <= _MOST_STEPS and all(len(step.commands) <= _MOST_COMMANDS for step in steps)


def _first_steps(steps: Sequence[NextStep]) -> tuple[NextStep, ...]:
    if fit_on_page_one(steps):
        return tuple(steps)
    first = [replace(step, commands=step.commands[:_MOST_COMMANDS]) for step in steps[:_MOST_STEPS]]
    return *first, NextStep(f"Page two has the whole list: {counted(len(steps), 'step')} with all commands.", ())
