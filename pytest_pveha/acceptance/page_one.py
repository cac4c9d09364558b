"""Page one of the record: the same answers as a run's, for all runs of the site."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from pytest_pveha.acceptance import standby
from pytest_pveha.acceptance.comparison import about_worse_figures
from pytest_pveha.acceptance.model import READY
from pytest_pveha.acceptance.stored_record import ClassicRow, ConsentRow, Incident, Record, ResultRow
from pytest_pveha.judge import display_names
from pytest_pveha.judge.classic import CLASSICS
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.judge.stored_verdict import GuestStops, Outage, Stall
from pytest_pveha.results.report import result_texts, scope, summary
from pytest_pveha.results.report.causes import GuestNames, VerdictReason, causes, names_on_cluster
from pytest_pveha.results.report.comparison_text import day
from pytest_pveha.terms import durations, words
from pytest_pveha.terms.completeness import Completeness, Kind, NextStep, State
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.verdicts import QUALIFIERS, Outcome, is_test

BEFORE_YOU_SIGN: Final = "Before you sign"
AS_MASTER: Final = "Lost as CRM master"
SIGN: Final = "Sign this record."


def page_one(record: Record) -> summary.Summary:
    """Return the summary of a record whose texts are printable."""
    names = GuestNames({**names_on_cluster(record.forecasts), **record.guests}, record.test_guest_ids)
    progress = record.completeness
    is_accepted = record.outcome is Outcome.ACCEPTED
    reasons = [] if is_accepted else causes(map(_as_test, record.results), names)
    applicable = [row for row in record.classic if row.verdict is not Outcome.NOT_APPLICABLE]
    left_out = [row for row in record.classic if row not in applicable and row.id not in record.undescribed]
    has_repairs = not all(step.is_ours for step in progress.steps)  # they name what the readiness checks have found
    sign = NextStep(f"{how_to_sign(record)} {summary.when_to_repeat(progress)}", ())
    return summary.Summary(
        subject=f"Acceptance of {'a standby' if record.standby else 'high availability'}: {record.site}",
        simulated=record.simulated,
        verdict=_verdict(record),
        sentence=_sentence(record, reasons),
        scope=tuple(_scope(record, len(applicable), names)),
        results=tuple(_classic(record, row, names) for row in applicable),
        left_out=words.joined(*record.undescribed.values(), summary.left_out(left_out)),
        timeline=summary.timeline(record.classic, names, record.answer),
        causes=tuple(reason for reason in reasons if not (has_repairs and _is_of_checks(reason))),
        steps=(sign,) if progress.is_complete else progress.steps,
        notes=tuple(notes(record, names.guests)),
        facts=_facts(record),
        answer=record.answer,
        acceptance=summary.still_open(progress),
        is_acceptance=True,
    )


def _is_of_checks(reason: VerdictReason) -> bool:
    return bool(reason.entries) and all(map(words.is_readiness_check, reason.entries))


def _facts(record: Record) -> dict[str, str]:
    """Return label → value for the line under page one's title: cluster, days of testing, consents and signature."""
    first = day(record.runs[0].at or "")
    last = day(record.runs[-1].at or "")
    grantors = list(dict.fromkeys(map(grantor, reversed(record.consents))))
    return {
        "Cluster": record.cluster,
        "Tested": first if first == last else f"{first} to {last}",
        "Allowed by": listed(grantors, 2) if grantors else "no run needed a consent",
        "Change ticket": listed(record.tickets) if record.tickets else "none",
        "Signature": f"signed by {record.signer}" if record.key else "NOT SIGNED: only checksums",
    }


def grantor(row: ConsentRow) -> str:
    """Return who allowed a run's faults. Only a simulated site may be broken without a consent."""
    if not row.recorded:
        return "not recorded"
    return row.granted_by or "nobody (a simulation needs no consent)"


def _as_test(row: ResultRow) -> JudgedTest:
    return JudgedTest(row.id, verdict=row.verdict, reason=row.reason, findings=row.findings)


def word(row: ResultRow) -> str:
    return result_texts.word_of(row.verdict, row.stale or row.caveat)


def limit(value: float | None, unit: str) -> str:
    """Return the old or new value of a relaxed objective."""
    if value is None:
        return "no limit"
    if isinstance(value, bool):
        return str(value).lower()
    if unit == "s":
        return f"{value * 1000:g} ms" if 0 < value < 1 else durations.limit(value)
    return f"{value:g} {unit}".removesuffix(" count")


def _classic(record: Record, row: ClassicRow, names: GuestNames) -> result_texts.ResultRow:
    result = result_texts.of_classic(row, record.completeness)
    slower = words.named(slower_restore(row), names.guests, with_ids=False)
    return replace(result, note=words.joined(slower, result.note))


def slower_restore(row: ClassicRow) -> str:
    """Return the sentence about an earlier restore that took longer than the row's figure, if there is one."""
    slower = row.slower_before
    if slower is None:
        return ""
    return f"The restore of {slower.subject} took {slower.figure}, and wasn't repeated since the cluster changed."


def _words_of_tests(record: Record) -> Iterator[str]:
    """Yield the word for each test's result, such as "proven", for the count on page one.

    A test without a clear result is excepted if its classic test is, and isn't counted once that is proven. But a
    selected test that never ran is counted until the acceptance is complete.
    """
    progress = record.completeness
    tests = [(row.id, word(row)) for row in record.results]
    tests += [(test, result_texts.OPEN) for test in record.unfinished_tests]
    for test, result_word in tests:
        if not is_test(test):
            continue
        state = _state_of_its_classic(progress, record.scenario_of(test)) if result_word == result_texts.OPEN else None
        is_postponed = test in record.unfinished_tests and not progress.is_complete
        if state is State.EXCEPTED:
            yield result_texts.EXCEPTED
        elif state is not State.PROVEN or is_postponed:
            yield result_word


def _state_of_its_classic(progress: Completeness, scenario: str) -> State | None:
    ids = [classic.id for classic in CLASSICS if classic.is_in_preset(scenario)]
    return next((needed.state for needed in progress.of(Kind.TEST) if needed.id in ids), None)


def _scope(record: Record, classics: int, names: GuestNames) -> Iterator[scope.Fact]:
    """Yield the facts about what the record covers. ``classics`` is the number of applicable classic tests."""
    # beside several classic tests, a count of their parts would match nothing on the page
    tests = [] if classics > 1 else list(_words_of_tests(record))
    for fact in scope.facts(tests, classics, record.completeness.requirements, record.forecasts):
        yield fact
        if fact.label == scope.NODES and record.lost_as_master:
            yield scope.Fact(AS_MASTER, listed(record.lost_as_master))
        elif fact.label == scope.NODES:
            yield scope.Fact(AS_MASTER, "not proven, and that failover is the slowest")
    yield from scope.production(_harm(record), names.guests)


def _harm(record: Record) -> scope.Harm:
    """Return what the runs did to production, and how many hit it without recording which guests they stopped."""
    stops = GuestStops.each(record.stops)
    runs_on_production = set()
    for row in record.results:
        if not row.test_guests and any(target in record.nodes for target in row.targets):
            runs_on_production.add(row.run)
    runs_without_stops = runs_on_production - {row.run for row in stops}
    return scope.Harm(stops, Outage.each(record.downtime), Stall.each(record.stalls), len(runs_without_stops))


def _verdict(record: Record) -> str:
    """Return the verdict with a run's suffixes. acceptance.json has "test guests" as a key of its own."""
    if record.outcome is not Outcome.ACCEPTED or not record.test_guests:
        return record.verdict
    qualifiers = [qualifier for qualifier in QUALIFIERS if qualifier in record.verdict or qualifier == "test guests"]
    return f"accepted ({', '.join(qualifiers)})"


def _sentence(record: Record, reasons: Sequence[VerdictReason]) -> str:
    """Return the sentence that explains the verdict."""
    completeness = record.completeness
    if reasons and reasons[0].verdict == record.outcome:
        return summary.what_failed(reasons[0], [_as_test(row) for row in record.results])
    if any(needed.kind is Kind.OTHER and needed.id == READY for needed in completeness.open):
        if record.outcome.is_failure:
            return "The cluster is not ready for a failure."
        return "The cluster may not be ready."
    if failed := [needed.name for needed in completeness.open if needed.state is State.FAILED]:
        return f"As the cluster is now, {listed(failed)} would not come back as promised."
    return _without_failure(record)


def _without_failure(record: Record) -> str:
    """Return the verdict's sentence if there is no failure to name: what has passed, or what is still open."""
    completeness = record.completeness
    if record.standby:
        return words.joined(standby.headline(record), summary.how_complete(completeness))
    classics = {row.verdict for row in record.classic if not row.verdict.is_left_out}
    if record.outcome is Outcome.ACCEPTED or classics == {Outcome.ACCEPTED}:
        nodes = [node.name for node in completeness.of(Kind.NODE) if node.state is State.PROVEN]
        passed = summary.classics_passed(record.classic, completeness, nodes, test_guests=record.test_guests)
        return words.joined(passed, *record.undescribed.values(), summary.how_complete(completeness))
    tests = completeness.of(Kind.TEST)
    if any(test.state is State.MISSING for test in tests):
        missing = sum(not test.is_settled for test in tests)
        return f"Nothing failed, but {missing} of {counted(len(tests), 'classic test')} must still be proven."
    return "Nothing failed, but the acceptance is not complete."


def how_to_sign(record: Record) -> str:
    if record.unchecked:
        return "To sign for the present state, write a new record once all can be checked."
    if record.continues and not record.continues.needs_signature:
        return "If you have signed an earlier record, file this one with it."
    return SIGN


def notes(record: Record, names: Mapping[str, str], *, with_guests: bool = True) -> list[str]:
    """Return what a signer must know. ``with_guests`` includes why the excepted guests have no proof."""
    return [words.named(note, names, with_ids=False) for note in _notes(record, with_guests=with_guests)]


def _notes(record: Record, *, with_guests: bool) -> Iterator[str]:
    yield from record.unchecked
    yield from about_worse_figures(record)
    if record.standby:
        yield record.standby.unproven
    yield from _why_excepted(record.completeness, with_guests=with_guests)[: summary.MOST_CAUSES]
    if stale := [row.node for row in record.tested_nodes if row.stale]:
        yield f"The last test of {listed(stale)} no longer counts."
    if record.unseen_nodes:
        yield f"No run has seen {listed(record.unseen_nodes)}."
    yield from _named_history(record)
    yield from _counted_history(record)
    if record.warnings:
        kinds = counted(len({row.code for row in record.warnings}), "warning")  # as a run's report counts them
        yield f"The following pages have {kinds} for the administrators. Warnings don't change the result."


def _why_excepted(progress: Completeness, *, with_guests: bool) -> list[str]:
    """Return a line for each reason for which the signer accepts requirements without proof, with their names."""
    names_by_reason: dict[str, list[str]] = {}
    for requirement in progress.requirements:
        if requirement.state is State.EXCEPTED and (with_guests or requirement.kind is not Kind.GUEST):
            names_by_reason.setdefault(words.first_sentences(requirement.why, 0), []).append(requirement.name)
    return [f"No proof for {listed(names)}: {why}" for why, names in names_by_reason.items()]


def _named_history(record: Record) -> Iterator[str]:
    """Yield a line for each kind of past event that a signer should know, such as waivers. Each names two of them."""
    outages = [row for row in record.incidents if row.is_unplanned]
    named = {
        "Earlier rejections": [display_names.name(row.id) for row in record.earlier_rejections],
        "Relaxed objectives": [
            f"{row.objective} from {limit(row.old, row.unit)} to {limit(row.new, row.unit)}" for row in record.relaxed
        ],
        "Waived tests": [display_names.name(row.test) for row in record.waivers],
        "Unplanned outages": [_outage(row) for row in outages],
        "Changes since a test": [row.change for row in record.reconfigured],
        "Own tests that were removed without a clear result": [
            display_names.name(row.id) for row in record.removed_tests
        ],
    }
    for title, items in named.items():
        if items:
            yield f"{title}: {listed(list(dict.fromkeys(items)), 2)}."


def _outage(row: Incident) -> str:
    if row.rto_missed:
        return f"{day(row.at)} (RTO missed)"
    return f"{day(row.at)} (signed time missed)" if row.late else day(row.at)


def _counted_history(record: Record) -> Iterator[str]:
    """Yield a line for each kind of earlier event that page one only counts."""
    extended = [run for run in record.runs if run.lines_after_seal]
    of_other_keys = [run for run in record.runs if record.key is not None and run.key != record.key]
    counted = {
        "Failures that the inventory lowers to warnings": len(record.lowered),
        "Runs that are missing or unusable": len(record.unusable),
        "Rejected runs among them": sum(Outcome.of(run.verdict).is_failure for run in record.unusable),
        "Rejected updates": sum(run.watched and Outcome.of(run.verdict).is_failure for run in record.runs),
        "Runs that this key didn't sign": len(of_other_keys),
        "Runs that count as far as they were sealed, without a later heal's lines": len(extended),
    }
    for title, count in counted.items():
        if count:
            yield f"{title}: {count}."
