"""The page with the signatures, for a manager: each thing once, in plain words, and without a command."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from pytest_pveha.acceptance import page_one
from pytest_pveha.acceptance.guest_lines import GuestLine, guest_lines
from pytest_pveha.acceptance.record_tables import InRun
from pytest_pveha.acceptance.stored_record import Record
from pytest_pveha.judge.caveats import Caveat
from pytest_pveha.results.report import places, result_texts
from pytest_pveha.results.report.scope import Fact
from pytest_pveha.results.report.summary import Summary, still_open
from pytest_pveha.terms import durations, words
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.lists import listed

MOST_LIMITS: Final = 3
TESTED: Final = "What we tested"
LIMITS: Final = "Limits"

_CALCULATED: Final = (
    "The times are calculated from HA's timers, a measured failover and each guest's measured boot. They exclude a "
    "file system's or database's own recovery after a crash, and services added later."
)
_ON_SCHEDULE: Final = "The figure for lost data holds while replication keeps its schedule and its speed."
_WORST: Final = "Each figure is the worst of its test."
_NO_PROMISE: Final = "This record promises no time for any guest until that is repaired."


@dataclass(frozen=True, slots=True)
class SignedPage:
    """Its parts from top to bottom, below the summary's subject, facts and title."""

    lead: str
    """The one sentence that answers the question, and what the owner allows."""
    data: str
    """What a failover loses, and how old the restored backups were."""
    status: str
    """Why the verdict is what it is, unless the lead says that."""
    has_steps: bool
    guests: Sequence[GuestLine]
    results: Sequence[result_texts.ResultRow]
    evidence: Mapping[str, InRun]
    """A result's name → the test that has its figure."""
    left_out: str
    scope: Sequence[Fact]
    limits: Sequence[str]
    notes_title: str
    notes: Sequence[str]
    attestation: str
    signers: Mapping[str, str]
    """Role → name, which may be empty. An incomplete record has none."""


def signed_page(summary: Summary, record: Record, names: Mapping[str, str]) -> SignedPage:
    progress = record.completeness
    answer = summary.answer
    guests = guest_lines(record, names)
    can_be_signed = progress.is_complete or any(needed.state is State.FAILED for needed in progress.requirements)
    notes = page_one.notes(record, names, with_guests=not guests)
    if progress.is_complete and page_one.how_to_sign(record) != page_one.SIGN:
        notes.append(page_one.how_to_sign(record))
    signers = {"Tested by": record.operator or "", "For the cluster's owner": record.approver or ""}
    return SignedPage(
        lead=answer.lead if answer else "",
        data=words.joined(answer.lost_data, _backups(record)) if answer and answer.within is not None else "",
        status=_status(summary, record),
        has_steps=needs_steps(summary, record),
        guests=guests,
        results=[_test(row, record) for row in summary.results],
        evidence={row.name: InRun(row.run, places.of_test(row.test) if row.test else "") for row in record.classic},
        left_out=words.joined(_WORST if any(row.measured for row in summary.results) else "", summary.left_out),
        scope=_scope(summary, has_guests=bool(guests)),
        limits=_first_limits(all_limits(summary, record)),
        notes_title=page_one.BEFORE_YOU_SIGN if can_be_signed else "Also worth knowing",
        notes=notes,
        attestation=progress.attestation,
        signers=signers if can_be_signed else {},
    )


def needs_steps(summary: Summary, record: Record) -> bool:
    """Return whether anything is left to do but to sign."""
    return bool(summary.causes or (summary.steps and not record.completeness.is_complete))


def _status(summary: Summary, record: Record) -> str:
    progress = record.completeness
    answer = summary.answer
    if answer is None:
        return summary.explanation
    if answer.within is not None and not summary.causes:
        return _who_accepts(record) if progress.is_complete and progress.open else still_open(progress)
    if not summary.causes and any(guest.state is State.FAILED for guest in progress.of(Kind.GUEST)):
        return _NO_PROMISE  # the lead names these guests, and their lines say why
    return words.joined(answer.basis if answer.within is None else "", summary.explanation)


def _who_accepts(record: Record) -> str:
    excepted = listed([needed.name for needed in record.completeness.open])
    owner = record.approver or "the cluster's owner"
    return f"The acceptance is complete. By signing, {owner} accepts {excepted} without proof."


def _backups(record: Record) -> str:
    """Return the sentence about the age of the backups that were restored."""
    for row in record.classic:
        if row.oldest_backup is not None and row.oldest_backup.high is not None:
            return f"The backups that we restored were up to {durations.age(row.oldest_backup.high)} old."
    return ""


def _scope(summary: Summary, *, has_guests: bool) -> list[Fact]:
    """Return the facts that the table of guests and the limits don't have."""
    facts = [fact for fact in summary.scope if fact.label != page_one.AS_MASTER]
    if not has_guests:
        return facts
    others = [fact for fact in facts if not fact.is_about_guests]
    return [fact if fact.is_about_production else fact._replace(note="") for fact in others]


def all_limits(summary: Summary, record: Record) -> list[str]:
    """Return every limit of the answer that the table of guests doesn't show."""
    answer = summary.answer
    if answer is None:
        return []
    if answer.within is not None:
        has_replicas = any(guest.outlook.loses for guest in record.forecasts)
        return [_CALCULATED, *answer.conditions, *([_ON_SCHEDULE] if has_replicas else [])]
    if record.completeness.of(Kind.GUEST) and not record.outcome.is_failure:
        return []
    return re.split(r"(?<=\.) ", answer.limits) if answer.limits else []


def _first_limits(limits: Sequence[str]) -> Sequence[str]:
    if len(limits) <= MOST_LIMITS:
        return limits
    further = len(limits) - MOST_LIMITS + 1
    return [*limits[: MOST_LIMITS - 1], f"{further} more limits apply, which page two lists."]


def _test(row: result_texts.ResultRow, record: Record) -> result_texts.ResultRow:
    """Return the row with a test's word. A pass needs no objective, nor a note on guests that have their own lines."""
    if row.word == result_texts.PROVEN:
        is_about_guests = any(test.name == row.name and test.caveats == (Caveat.MAYBE_LATE,) for test in record.classic)
        row = replace(row, objective="", claim=None, note="" if is_about_guests else row.note)
    return replace(row, word=result_texts.for_a_test(row.word))
