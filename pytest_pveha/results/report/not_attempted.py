"""What a run didn't try to prove. It is no mark against the run, so it comes after page one."""

from collections import Counter
from collections.abc import Iterator, Sequence

from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.judge.tested_nodes import NO_TURN
from pytest_pveha.results.report import result_texts
from pytest_pveha.terms import left_out, words
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.verdicts import RUN


def gaps(verdict: Verdict) -> list[str]:
    """Return each gap with the way to close it, the most important first."""
    lines = [words.joined(words.as_sentence(gap), words.as_sentence(remedy)) for gap, remedy in _gaps(verdict)]
    if further := further_tests(verdict):
        lines.append(further)
    return lines


def further_tests(verdict: Verdict) -> str:
    """Return one line about the tests that this run wasn't asked for, with their commonest reason; empty if none."""
    unasked = [item for item in verdict.not_proven if item.code in left_out.UNASKED]
    if not unasked or verdict.is_steered:  # an update selects its tests itself
        return ""
    reason, _ = Counter(item.reason for item in unasked).most_common(1)[0]
    first = next(item for item in unasked if item.reason == reason)
    tests = "1 further test wasn't" if len(unasked) == 1 else f"{len(unasked)} further tests weren't"
    line = f"{tests} part of this run: {reason.removeprefix('not selected: ')}."
    if first.code == left_out.OUTSIDE_PRESET.name:  # under the preset's consent, its remedy gives the same run
        return line
    return words.joined(line, words.as_sentence(first.remedy))


def _gaps(verdict: Verdict) -> Iterator[tuple[str, str]]:
    """Yield each gap with its remedy: skipped nodes, unselected tests, ungranted trials, and missing measurements."""
    reported_elsewhere = {RUN, *(test.id for test in verdict.counted_tests)}
    unselected: Counter[tuple[str, str]] = Counter()
    ungranted = set()
    unmeasured = []
    for item in verdict.not_proven:
        if item.id in reported_elsewhere or item.code in left_out.UNASKED:
            continue
        if item.id == NO_TURN:
            yield f"A node was passed over: {item.reason}", item.remedy
        elif item.code in left_out.NOT_SELECTED:
            unselected[item.reason, item.remedy] += 1
        elif item.finding and item.code == left_out.NOT_GRANTED.name:
            ungranted.add(item.finding.fields["kind"])
        elif item.code != left_out.RESET_NOT_GRANTED.name:
            unmeasured.append(item.id)
    if not verdict.is_steered:  # an update selects its tests itself
        yield from _gaps_of_selection(verdict, unselected)
    if ungranted:
        yield f"Trials that the consent doesn't grant: {', '.join(sorted(ungranted))}", left_out.NOT_GRANTED.remedy
    if unmeasured:
        yield _not_measured(unmeasured, verdict), ""


def _gaps_of_selection(verdict: Verdict, unselected: Counter[tuple[str, str]]) -> Iterator[tuple[str, str]]:
    """Yield each reason for which tests weren't selected, with its remedy. ``unselected`` counts them by both."""
    for (why, remedy), count in unselected.items():
        yield f"{counted(count, 'test')} {why}", remedy
    reset = left_out.RESET_NOT_GRANTED
    if any(item.code == reset.name for item in verdict.not_proven):
        yield "Tests that may reset the whole cluster didn't run", reset.remedy


def _not_measured(measures: Sequence[str], verdict: Verdict) -> str:
    """Return one line that names the measures without a figure, each kind once."""
    measured: set[str] = set()
    for test in verdict.counted_tests:
        measured.update(claim.measure for claim in test.claims if claim.verdict != "not proven")
    kinds = []
    for measure in measures:
        kind = words.GUEST.sub("a guest", result_texts.measure_name(measure))
        kinds.append(f"{kind} (in some tests)" if measure in measured else kind)
    return words.short(f"Not measured: {'; '.join(dict.fromkeys(kinds))}")
