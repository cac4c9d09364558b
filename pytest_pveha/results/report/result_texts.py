"""The result of a test as people read it: one of five words, and the main figure with its objective.

Files keep the judge's verdicts. Every place that people read gets its word from here.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain
from typing import Final

from pytest_pveha.judge import classic, stand_ins
from pytest_pveha.judge.caveats import Caveat, caveats_of, in_words
from pytest_pveha.judge.display_names import with_target
from pytest_pveha.judge.registry import MEASURES
from pytest_pveha.judge.stored_tests import Claim, JudgedTest
from pytest_pveha.results.report.verdict_values import ClassicTest, worst_claims
from pytest_pveha.terms import figures, words
from pytest_pveha.terms.completeness import AcceptanceCriterion, Completeness, State
from pytest_pveha.terms.verdicts import Outcome

PROVEN: Final = "proven"
OPEN: Final = "not proven yet"
UNCLEAR: Final = "can't tell"
FAILED: Final = "failed"
NO_RESULT: Final = "not applicable"
WORST_FIRST: Final = (FAILED, UNCLEAR, OPEN, PROVEN, NO_RESULT)
EXCEPTED: Final = State.EXCEPTED.value
"""No test has this result. A record says it of a requirement that needs no proof any more."""
PASSED: Final = "passed"
_FOR_A_TEST: Final = {PROVEN: PASSED, OPEN: "not passed yet"}

_WORDS: Final = {
    **{word: word for word in WORST_FIRST},
    EXCEPTED: EXCEPTED,
    "accepted": PROVEN,
    "inconclusive": UNCLEAR,
    "invalid": UNCLEAR,
    "rejected": FAILED,
    "dirty": FAILED,
}
_FIGURES: Final = {
    "recovery_time": "back after {}",
    "downtime": "down for {}",
    "write_stall": "writes stalled for {}",
    "restore_time": "restored in {}",
    "time_after_return": "back {} after its node",
}
_PLAIN_NAMES: Final = {"harm_to_bystanders": "harm to other guests"}
"""What users read instead of released ids that aren't plain English."""
_MEANS: Final = {
    "bmc": "Power was cut at the BMC.",
    "fence-agent": "Power was cut by a fence agent.",
    "pdu": "Power was cut at the PDU.",
    "bmc+pdu": "Power was cut at BMCs and PDUs.",
    "operator": "An operator pulled the power cables.",
    "isolation": "No power was cut on nodes without power control: they were isolated by their packet filter.",
}
_MAIN_MEASURES: Final = frozenset[str]().union(*(test.measures for test in classic.CLASSICS))

_LONGEST_WHY: Final = 240

BY_EARLIER_RUN: Final = "It has passed in an earlier run."
ONLY_A_WARNING: Final = "It didn't meet its objective, which is only a warning here."
FILES_UNREAD: Final = "Without a guest agent, we saw the copy start, but can't read its files."
_TINY_RESTORE: Final = "A test guest is tiny, so that isn't the restore time of your guests."
UNSURE: Final = "We can't tell whether it met its objective, which is only a warning here."


@dataclass(frozen=True, slots=True)
class ResultRow:
    """A test, a step or a classic test with its result."""

    name: str
    word: str
    measured: str = ""
    objective: str = ""
    note: str = ""
    """Whole sentences about what the word and the figure don't say."""
    claim: Claim | None = None
    """The claim behind ``measured`` and ``objective``."""

    @property
    def figure(self) -> str:
        """The measurement with its objective: ``back after 2 min 21 s (objective: at most 5 min)``."""
        return f"{self.measured} (objective: {self.objective})" if self.objective else self.measured


def word(stored: str) -> str:
    """Return the word for a stored verdict. Anything without a proof, such as a stale result, is not proven yet."""
    return _WORDS.get(words.word(stored), OPEN)


def for_a_test(result_word: str) -> str:
    """Return the word for a test with that result. JUnit keeps the other word, which programs read."""
    return _FOR_A_TEST.get(result_word, result_word)


def measure_name(name: str) -> str:
    """Return a measure's name in words: ``recovery time``. It may be unknown, such as one of another version."""
    known = MEASURES.get(name)
    return (known and known.title) or _PLAIN_NAMES.get(name) or name.replace("_", " ")


def subject_name(claim: Claim, names: Mapping[str, str]) -> str:
    """Return the name of what the claim measured."""
    if claim.test_guest:
        return f"test guest {claim.subject}"
    return names.get(claim.subject, claim.subject)


def caveat(test: JudgedTest) -> str:
    """Return why an accepted test hasn't proven what its name says; empty if it has."""
    if not test.is_accepted:
        return ""
    warned = warned_figures(test)
    return words.joined(
        _warning(warned) if warned else "", "" if has_unread_files(test) else in_words(caveats_of(test))
    )


def has_unread_files(test: JudgedTest) -> bool:
    """Return whether a restore has shown all that one without an agent can. The classic test needs another guest."""
    return test.without_agent and Caveat.NO_CONTENT in caveats_of(test)


def warned_figures(test: JudgedTest) -> list[Claim]:
    """Return the test's main figures that only warn."""
    return [claim for claim in test.claims_of(*_MAIN_MEASURES) if claim.verdict == "warning"]


def reservations(test: JudgedTest) -> list[str]:
    """Return why an accepted test's title may say more than it has shown; nothing if all of that title holds.

    A title is written before the run. It may name a limit that this site doesn't have, or that only warns here.
    """
    if not test.is_accepted:
        return []
    found = ["with a warning"] if test.warnings else []
    if has_unread_files(test):
        found.append("its files weren't read")
    for measure in dict.fromkeys(claim.measure for claim in test.claims):
        claims = test.claims_of(measure)
        if any(claim.low is not None and claim.objective is None for claim in claims):
            found.append(f"{measure_name(measure)} had no limit")
        elif all(claim.low is None and claim.unit == "s" for claim in claims):
            found.append(f"{measure_name(measure)} wasn't measured")
    return [*found, *_notes(test)] if found else []


def _notes(test: JudgedTest) -> list[str]:
    """Return what a site's own test didn't show. Its title ends with the same sentences."""
    return [stand_ins.NOTE, *test.notes] if test.stand_in else list(test.notes)


def _warning(claims: Iterable[Claim]) -> str:
    """Return the sentence about main figures that only warn."""
    for claim in claims:
        if claim.low is not None and claim.objective is not None and claim.low > claim.objective:
            return ONLY_A_WARNING
    return UNSURE


def means_in_words(test: JudgedTest) -> str:
    """Return a sentence for each means that the test used; empty if it lost no node that way."""
    return " ".join(_MEANS.get(means) or f"Power was cut by {means}." for means in sorted(set(test.means)))


def word_of_test(test: JudgedTest) -> str:
    return UNCLEAR if test.without_fault else word_of(test.verdict, caveat(test))


def word_of(verdict: str, lacking: str) -> str:
    """Return the word for a test with that verdict and caveat."""
    return OPEN if lacking else word(verdict)


def counted(results: Iterable[str]) -> str:
    """Return how many tests have each result: ``7 passed, 1 failed``."""
    counts = Counter(results)
    return ", ".join(
        f"{counts[said]} {for_a_test(said)}" for said in (*reversed(WORST_FIRST), EXCEPTED) if counts[said]
    )


def of_test(test: JudgedTest) -> ResultRow:
    """Return the result of a test or step."""
    claim = main_claim(test)
    felt = None
    if claim and claim.measure == "time_after_return":
        felt = _longest_downtime(test.claims_of(claim.measure))
    note = words.joined(caveat(test), FILES_UNREAD if has_unread_files(test) else "", *_notes(test))
    return _result(with_target(test.id), word_of_test(test), claim, felt, note)


def _longest_downtime(claims: Iterable[Claim]) -> Claim | None:
    downtimes = [claim.felt for claim in claims]
    return max(filter(None, downtimes), key=lambda downtime: downtime.low or 0.0, default=None)


def of_requirement(needed: AcceptanceCriterion, shown: classic.Classic, tests: Sequence[JudgedTest]) -> ResultRow:
    """Return the record's answer about a classic test, with the figure of one run's results of it.

    A test that has failed or is unclear shows as that, whatever the record says.
    """
    of_tests = [UNCLEAR if test.without_fault else word(test.verdict) for test in tests]
    worst = min(of_tests, key=WORST_FIRST.index, default=PROVEN)
    result_word = word(needed.state) if worst == PROVEN else worst
    claim = shown.worst_figure(tests)
    if claim and claim.verdict == Outcome.ACCEPTED and worst != PROVEN:
        claim = None  # a figure that was met must not adorn a failure
    felt = None
    if claim:
        felt = _longest_downtime(chain.from_iterable(test.claims_of(claim.measure) for test in tests))
    explains_itself = result_word == FAILED and claim is not None and claim.verdict == Outcome.REJECTED
    note = "" if explains_itself else words.first_sentences(needed.why, _LONGEST_WHY)
    if result_word == PROVEN and not tests:
        note = BY_EARLIER_RUN
    return _result(needed.name, result_word, claim, felt, note)


def word_of_classic(row: ClassicTest, progress: Completeness | None) -> str:
    """Return the word for a classic test. The site's acceptance decides it, so that run and record agree.

    The row's own result counts if that state is unknown, or if the row has failed or is unclear.
    """
    # a production guest that may be late has a result of its own, and takes nothing from this test
    is_only_late = row.shown is Outcome.IN_PART and row.caveats == (Caveat.MAYBE_LATE,)
    row_word = PROVEN if is_only_late else word(row.shown)
    requirement = progress.classic(row.id) if progress else None
    if requirement is None or row_word in (FAILED, UNCLEAR):
        return row_word
    return word(requirement.state)


def of_classic(row: ClassicTest, progress: Completeness | None) -> ResultRow:
    """Return the row of a classic test: its word, its figure, and a note.

    Its requirement may overrule the word that its tests alone would give. The note then says why, and also if the
    test has failed without a figure that shows it.
    """
    result_word = word_of_classic(row, progress)
    claim = row.claim
    note = _own_note(row)
    if claim and claim.verdict == Outcome.ACCEPTED and row.verdict is not Outcome.ACCEPTED:
        claim = None  # a figure that was met must not adorn a failure
    requirement = progress.classic(row.id) if progress else None
    if requirement:
        is_overruled = result_word not in (word_of_classic(row, None), EXCEPTED)
        failed_without_figure = result_word == FAILED and claim is None
        if is_overruled or failed_without_figure:
            note = words.first_sentences(requirement.why, _LONGEST_WHY)
    return _result(row.name, result_word, claim, row.felt, note)


def _own_note(row: ClassicTest) -> str:
    """Return the note on a classic test by its own result: a caveat, why it is stale or waived, or its warning."""
    note = row.note if row.verdict in (Outcome.ACCEPTED, Outcome.STALE, Outcome.WAIVED) else ""
    if row.verdict is Outcome.WAIVED:
        note = f"It is waived: {words.sentence(note)}"
    if row.shown is Outcome.WARNING:
        note = words.joined(_warning([row.claim]) if row.claim else ONLY_A_WARNING, note)
    return note


def _result(title: str, result_word: str, claim: Claim | None, felt: Claim | None, note: str) -> ResultRow:
    """Return a result's row. ``felt`` is the whole downtime, which replaces a figure counted from a node's return."""
    if claim is None:
        return ResultRow(title, result_word, note=note)
    objective = "" if claim.objective is None else claim.objective_text
    if claim.measure == "time_after_return" and felt:  # users feel the whole reboot, which has no objective
        guests = "Test guests" if claim.test_guest else "Guests"
        after = f"{guests} responded {claim.figure} after their node was back"
        after += f" (objective: {objective})." if objective else "."
        return ResultRow(title, result_word, _figure(felt), note=words.joined(note, after))
    if claim.measure == "restore_time" and claim.test_guest:
        note = words.joined(note, _TINY_RESTORE)
    return ResultRow(title, result_word, _figure(claim), objective, note, claim)


def _figure(claim: Claim) -> str:
    """Return the measurement in words. Nobody may take a test guest's figure for that of their own application."""
    return f"{_measurement(claim)} for a test guest" if claim.test_guest else _measurement(claim)


def _measurement(claim: Claim) -> str:
    """Return the claim's measured value in a few words, such as "no outage seen"."""
    if claim.measure == "downtime" and claim.value == 0:
        return "no outage seen"
    if claim.measure == "recovery_time" and claim.low is not None and claim.high is None:
        return f"not back after {figures.quantity(claim.low, 's')}"
    if claim.measure == "restore_time" and claim.low == 0 and claim.high is None:
        return "restored, but not with all its services"
    if claim.measure in _FIGURES and claim.low is not None:
        return _FIGURES[claim.measure].format(claim.figure)
    return f"{measure_name(claim.measure)} {claim.figure}"


def main_claim(test: JudgedTest) -> Claim | None:
    """Return the figure to show for a test: the worst of a missed measure, or of a known one if it was accepted.

    The measures of its classic test have priority, and then the recovery time. Counts are never shown.
    """
    measured = [claim for claim in test.claims if claim.unit != "count" and claim.low is not None]
    classic_test = classic.classic_of(test.scenario)
    preferred = [*(classic_test.measures if classic_test else ()), "recovery_time"]
    worst = [claim for claim, _ in worst_claims(measured)]
    worst.sort(key=lambda claim: preferred.index(claim.measure) if claim.measure in preferred else len(preferred))
    for claim in worst:
        if claim.verdict == "rejected":
            return claim
    if not test.is_accepted:
        return None
    return next((claim for claim in worst if claim.measure in MEASURES), None)
