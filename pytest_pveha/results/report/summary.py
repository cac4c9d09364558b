"""Page one of a run or of a record: How long are my guests down? Did it pass? What does that cover? What do I do next?

The terminal, report.html, summary.md, the record, JUnit, pytest.html and the index only render this value. It has no
codes, roles or ids.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from pytest_pveha.judge import display_names, endings
from pytest_pveha.judge.classic import CLASSICS, POWER_CUT, classic_of
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.judge.stored_verdict import Unproven, Verdict
from pytest_pveha.judge.verdict import NOT_RUN, UNFINISHED
from pytest_pveha.results.report import badges, come_back, measured_failover, result_texts, scope, watched_update
from pytest_pveha.results.report.before_and_after import BeforeAndAfter, before_and_after
from pytest_pveha.results.report.causes import GuestNames, VerdictReason, causes, names_on_cluster
from pytest_pveha.results.report.key_figures import key_figures
from pytest_pveha.results.report.owners_question import Answer, KnownSite, answer
from pytest_pveha.results.report.result_texts import ResultRow
from pytest_pveha.results.report.stored_run import Environment, Notice, StoredRun
from pytest_pveha.results.report.verdict_values import ClassicTest
from pytest_pveha.results.report.warnings import main_warnings, warnings
from pytest_pveha.results.report.without_ha_guests import HandOver
from pytest_pveha.terms import durations, words
from pytest_pveha.terms.completeness import Completeness, Kind, NextStep, State
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.pasteable_paths import shell_word
from pytest_pveha.terms.production import never_crashes
from pytest_pveha.terms.pytest_ids import without_target
from pytest_pveha.terms.refusals import CONTINUE
from pytest_pveha.terms.verdicts import ALERTS, COME_BACK, GATE, RUN, Outcome, is_test

COVERS: Final = "What does that cover?"
NEXT: Final = "What do I do next?"
NOTHING_NEXT: Final = "This run leaves nothing to do."
MOST_CAUSES: Final = 3
"""How many causes page one has."""

_MOST_OPEN: Final = 6
_UNFINISHED: Final = (NOT_RUN.name, endings.INTERRUPTED.name)
_ONLY_GO_ON: Final = {words.sentence(remedy) for remedy in (UNFINISHED.remedy, CONTINUE)}
"""The remedies that ask for nothing but another run."""
_NUMBERS: Final = ("none", "one", "two", "three", "four", "five", "six")
_LEADS: Final = {
    "dirty": "The cluster is not as it was found.",
    "rejected": "{Which} failed.",
    "inconclusive": "Nothing failed, but we can't tell the result of {which}.",
    "invalid": "Nothing failed, but in {which} the fault had no lasting effect.",
    "not proven": "Nothing failed, but {which} proved nothing.",
}
_OWN_LEADS: Final = {
    (GATE, "rejected"): "The cluster is not ready for every fault.",
    (GATE, "inconclusive"): "The cluster may not be ready for every fault.",
    (ALERTS, "rejected"): "An alert was missing or late.",
    (COME_BACK, "rejected"): "Production would not come back as promised.",
}
_NOTHING_BROKEN: Final = {
    "rejected": "Nothing was broken, because the cluster is not ready.",
    "inconclusive": "Nothing was broken, because the cluster may not be ready.",
}


@dataclass(frozen=True, slots=True)
class Summary:
    """The answers. All texts are printable."""

    subject: str
    """What the page is about: ``High availability test of lab``."""
    simulated: bool
    verdict: str
    """As it is stored, but "not proven" for an accepted run whose record is incomplete. People read ``title``."""
    sentence: str
    """What passed, or the main cause."""
    scope: tuple[scope.Fact, ...]
    results: tuple[ResultRow, ...]
    """The record's answers about the classic tests, or the figures of a watched update."""
    left_out: str
    """Names the classic tests that aren't among them."""
    timeline: measured_failover.LossTimeline | None
    causes: tuple[VerdictReason, ...]
    """The main one first. Their remedies come before the steps."""
    steps: tuple[NextStep, ...]
    notes: tuple[str, ...]
    """What else the reader must know, such as the main warnings."""
    facts: Mapping[str, str]
    """When, who, and for which ticket."""
    answer: Answer | None = None
    acceptance: str = ""
    """How far the site's acceptance has come and what is left open, as far as the sentence doesn't say it."""
    record: str = ""
    """A run's link to its record."""
    is_acceptance: bool = False
    """Whether the verdict is that of the site's record."""
    change: BeforeAndAfter | None = None
    notices: tuple[Notice, ...] = ()

    @property
    def badge(self) -> badges.Badge:
        return badges.of_record(self.verdict) if self.is_acceptance else badges.of_run(self.verdict)

    @property
    def title(self) -> str:
        return self.badge.text

    @property
    def explanation(self) -> str:
        """What follows the title on a page that begins with the answer, without repeating that."""
        sentence = self.sentence
        if self.answer is not None:
            sentence = sentence.removesuffix(self.answer.lead).rstrip()
        return words.joined(sentence, self.acceptance)

    @property
    def word(self) -> str:
        """The result whose sign and colour the title has."""
        return result_texts.word(self.verdict)

    @property
    def headline(self) -> str:
        """Title and sentence, for places that have one line."""
        return f"{self.title}. {self.sentence}"

    @property
    def all_steps(self) -> list[NextStep]:
        """The causes with their remedies, and then the steps."""
        return [*(NextStep(words.joined(*pair), ()) for pair in self.remedies()), *self.steps]

    def remedies(self) -> Iterator[tuple[str, str]]:
        """Yield pairs of cause and remedy for page one. A cause is empty if the main sentence already states it."""
        # tests that proved nothing beside a failure were mostly cancelled by it
        main_causes = [cause for cause in self.causes if cause.verdict != "not proven"] or self.causes
        yield from dict.fromkeys(self._with_remedies(main_causes[:MOST_CAUSES]))
        if more := main_causes[MOST_CAUSES:]:
            yield "", f"Read the {counted(len(more), 'other cause')} on the following pages."
        if not main_causes and self.change is not None and self.change.is_regression:
            yield "", "Find out what has made the figures above worse, before they miss your limits."

    def _with_remedies(self, reasons: Sequence[VerdictReason]) -> Iterator[tuple[str, str]]:
        """Yield each cause's text and remedy. The advice to run again is dropped if a step continues the run."""
        for cause in reasons:
            text = "" if cause.sentence in self.sentence else cause.label + cause.sentence
            is_replaced_by_step = _can_be_continued(self.steps) and cause.remedy.lower().endswith("run again.")
            remedy = "" if is_replaced_by_step else cause.remedy
            if text or remedy:
                yield text, remedy


def summarise(run: StoredRun) -> Summary:
    """Return page one of a run."""
    verdict = run.verdict
    guests = {**names_on_cluster(run.forecasts), **run.environment.guests}
    names = GuestNames(guests, verdict.production.test_guests)
    classics = _rows_of_record(run)
    test_words = _words_of_tests(verdict)
    reasons = _causes(verdict, names)
    if _can_be_continued(run.environment.steps):
        reasons = [replace(cause, remedy="") if cause.remedy in _ONLY_GO_ON else cause for cause in reasons]
    kind = "Watched update" if verdict.is_watched else "High availability test"
    is_dirty = Outcome.of(verdict.verdict) is Outcome.DIRTY
    tested = [node for node, result in verdict.nodes.items() if result_texts.word(result) != result_texts.OPEN]
    covered = scope.facts(
        test_words, len(classics), scope.requirements(run), run.forecasts, is_dirty=is_dirty, nodes_of_run=tested
    )
    owners_answer = _answer(run, names)
    progress = run.completeness
    return Summary(
        subject=f"{kind} of {verdict.site or 'an unknown cluster'}",
        simulated=verdict.simulated,
        verdict=_with_its_record(run),
        sentence=_accepted(run, classics, test_words) if verdict.is_accepted else _not_accepted(verdict, reasons),
        scope=(*covered, *scope.production(scope.Harm.of(verdict), guests)),
        results=tuple(_watched(run) if verdict.is_watched else classics),
        left_out=_left_out_of_run(progress, classics) if progress and classics else "",
        timeline=measured_failover.timeline_of_tests(POWER_CUT.ran_among(verdict.tests), names, owners_answer),
        causes=tuple(reasons),
        steps=_steps(
            run, signable=verdict.is_accepted and any(classic_of(test.scenario) for test in verdict.counted_tests)
        ),
        notes=tuple(_notes(run, names)),
        facts=_facts(verdict, run.environment),
        answer=owners_answer,
        acceptance=words.joined(how_complete(progress), still_open(progress)) if progress else "",
        record=run.environment.record,
        is_acceptance=_with_its_record(run) != verdict.verdict,
        change=before_and_after(run),
        notices=tuple(run.environment.notices),
    )


def _rows_of_record(run: StoredRun) -> list[ResultRow]:
    """Return what the record said after the run about each of its classic tests; nothing if that isn't stored."""
    if run.completeness is None or run.verdict.is_watched:
        return []
    rows = []
    for classic in CLASSICS:
        needed = run.completeness.classic(classic.id)
        tests = classic.ran_among(run.verdict.tests)
        was_selected = any(classic.is_shown_by(test.scenario) for test in run.verdict.counted_tests)
        if needed and (was_selected or not all(test.is_accepted for test in tests)):
            rows.append(result_texts.of_requirement(needed, classic, tests))
    return rows


def _left_out_of_run(progress: Completeness, rows: Sequence[ResultRow]) -> str:
    """Return the sentences that name the classic tests without a row on a run's page."""
    with_row = {row.name for row in rows}
    not_applicable = [classic.name for classic in CLASSICS if progress.classic(classic.id) is None]
    return _left_out(not_applicable, [needed.name for needed in progress.of(Kind.TEST) if needed.name not in with_row])


def _with_its_record(run: StoredRun) -> str:
    """Return the run's verdict. One that was to complete the record is only accepted if it has."""
    lacks_proofs = run.completeness is not None and not run.completeness.is_complete
    if run.verdict.is_accepted and run.environment.record and lacks_proofs:
        return Outcome.NOT_PROVEN.value
    return run.verdict.verdict


def _can_be_continued(steps: Sequence[NextStep]) -> bool:
    """Return whether a step has the command for the remaining tests. That replaces the advice to run all again."""
    return any("--pveha-continue" in " ".join(step.commands) for step in steps)


def _words_of_tests(verdict: Verdict) -> list[str]:
    if verdict.is_watched:
        return []
    return [result_texts.word_of_test(test) for test in verdict.counted_tests if is_test(test.id)]


def _answer(run: StoredRun, names: GuestNames) -> Answer | None:
    """Return what the run means for the site's owner. A dirty site has no answer, nor has an update without record."""
    verdict = run.verdict
    if verdict.is_watched or (verdict.is_steered and not run.environment.record) or verdict.verdict == "dirty":
        return None
    if run.environment.answer and run.environment.answer.lead:
        return run.environment.answer
    if run.completeness is None and not any(test.phases for test in verdict.tests):  # it has broken nothing
        return None
    return answer(
        KnownSite(
            needs=scope.requirements(run),
            forecasts=run.forecasts,
            rtos=come_back.rtos(run.forecasts),
            failovers=verdict.come_back.failovers if verdict.come_back else {},
            failed_tests=[test for test in verdict.tests if test.verdict == "rejected"],
            names=names,
            on_test_guests=never_crashes(verdict.production.mode),
            hand_over=HandOver.of([verdict.come_back]),
        )
    )


# --- shared with the acceptance record


def how_complete(progress: Completeness) -> str:
    """Return the sentence about how complete the acceptance is; empty after a failure, which ``still_open`` names."""
    if any(need.state is State.FAILED for need in progress.requirements):
        return ""
    if not progress.is_complete:
        return "The acceptance is not complete yet."
    if excepted := [need.name for need in progress.open]:
        return f"The acceptance is complete, and the signer accepts {listed(excepted)} without proof."
    return "The acceptance is complete."


def when_to_repeat(progress: Completeness) -> str:
    return f"Repeat the tests after an update, and by {progress.until} at the latest."


def still_open(progress: Completeness) -> str:
    """Return the sentences that name what has failed, and what else a complete acceptance still needs."""
    failed = [need.label for need in progress.open if need.state is State.FAILED]
    lacking = [need.label for need in progress.open if need.state in (State.MISSING, State.UNPROVABLE)]
    return words.joined(
        f"The acceptance fails because of {listed(failed, _MOST_OPEN)}." if failed else "",
        f"Still open: {listed(lacking, _MOST_OPEN)}." if lacking else "",
    )


def classics_passed(
    rows: Sequence[ClassicTest], progress: Completeness | None, nodes: Sequence[str], *, test_guests: bool
) -> str:
    """Return how many of the classic tests are proven, given that none has failed."""
    applying = [row for row in rows if not row.verdict.is_left_out]
    if not applying:
        return "Nothing failed, but none of the classic tests ran."
    proven = sum(result_texts.word_of_classic(row, progress) == result_texts.PROVEN for row in applying)
    which = _the_classics(len(applying), all_apply=all(row.verdict is not Outcome.NOT_APPLICABLE for row in rows))
    if any(row.verdict is Outcome.WAIVED for row in rows):
        which += " without a waiver"
    return _passed(which, proven, len(applying), nodes, test_guests=test_guests)


def _the_classics(count: int, *, all_apply: bool) -> str:
    kind = "classic test" if all_apply else "applicable classic test"
    return f"the {_NUMBERS[count]} {kind}s" if count > 1 else f"the only {kind}"


def what_failed(main: VerdictReason, entries: Sequence[JudgedTest], which: str = "") -> str:
    """Return the sentences that say which tests have the main cause's verdict, and why. ``which`` may name them."""
    first = main.entries[0] if main.entries else ""
    which = which or _which(first, main.verdict, entries)
    lead = _OWN_LEADS.get((first, main.verdict)) or _LEADS[main.verdict].format(which=which, Which=words.capital(which))
    return words.joined(lead, main.sentence)


def _which(first: str, verdict: str, entries: Sequence[JudgedTest]) -> str:
    """Return the subject for the tests with that verdict: the entry ``first`` by name, and the others by number."""
    verdicts = [test.verdict for test in entries if is_test(test.id)]
    if not is_test(first):
        return f"the step “{display_names.name(first)}”"
    which = display_names.name(first) if words.is_readiness_check(first) else f"the test “{display_names.name(first)}”"
    passed_functions = {without_target(test.id) for test in entries if test.is_accepted}
    if verdict == "not proven" and without_target(first) in passed_functions:  # its row says that it is proven
        which = f"a repetition of {which}"
    more = verdicts.count(verdict) - 1
    return f"{which} and {counted(more, 'other test')}" if more > 0 else which


def left_out(rows: Sequence[ClassicTest]) -> str:
    """Return the sentences that name the classic tests without a result."""
    not_applicable = [row.name for row in rows if row.verdict is Outcome.NOT_APPLICABLE]
    return _left_out(not_applicable, [row.name for row in rows if row.verdict is Outcome.NOT_TESTED])


def _left_out(not_applicable: Sequence[str], not_tested: Sequence[str]) -> str:
    labels = {"Not applicable to this cluster": not_applicable, "Not part of this run": not_tested}
    return " ".join(f"{label}: {'; '.join(names)}." for label, names in labels.items() if names)


def timeline(
    rows: Sequence[ClassicTest], names: GuestNames, told: Answer | None
) -> measured_failover.LossTimeline | None:
    return next((measured_failover.timeline(row, names, told) for row in rows if row.id == "power-cut"), None)


# --- did it pass?


def _passed(which: str, proven: int, total: int, nodes: Sequence[str], *, test_guests: bool) -> str:
    """Return the sentence that ``proven`` of ``total`` tests have passed. ``which`` names them all."""
    where = f" on {nodes[0]}" if len(nodes) == 1 else ""
    method = ", measured with test guests" if test_guests else ""
    if proven == total:
        return f"{words.capital(which)} passed{where}{method}."
    if not proven:
        return f"Nothing failed{where}, but {which} {'has' if total == 1 else 'have'} not passed yet."
    share = _NUMBERS[proven] if total < len(_NUMBERS) else proven
    return f"Nothing failed, and {share} of {which} passed{where}{method}."


def _accepted(run: StoredRun, rows: Sequence[ResultRow], tests: Sequence[str]) -> str:
    """Return the sentence that explains an accepted run. ``tests`` has the word of each test."""
    verdict = run.verdict
    if verdict.update:
        return words.sentence(watched_update.accepted(verdict.update))
    if verdict.updated_nodes:
        return words.sentence(watched_update.finished(verdict))
    if not tests:
        return "Only the run's own checks and steps ran, because no selected test applies to the cluster."
    on_test_guests = _measured_test_guests(verdict)
    row_words = [row.word for row in rows]
    has_all_classics = run.completeness is not None and 0 < len(rows) == len(run.completeness.of(Kind.TEST))
    if has_all_classics and result_texts.FAILED not in row_words:
        nodes = [node for node, result in verdict.nodes.items() if result == "accepted"]
        which = _the_classics(len(rows), all_apply=len(rows) == len(CLASSICS))
        return _passed(which, row_words.count(result_texts.PROVEN), len(rows), nodes, test_guests=on_test_guests)
    which = "the only test" if len(tests) == 1 else f"the {len(tests)} tests"
    if tests == [result_texts.PROVEN, result_texts.PROVEN]:
        which = "both tests"
    return _passed(which, tests.count(result_texts.PROVEN), len(tests), (), test_guests=on_test_guests)


def _measured_test_guests(verdict: Verdict) -> bool:
    """Return whether test guests stood in for production."""
    if not never_crashes(verdict.production.mode):
        return False
    measured: set[str] = set()
    for test in verdict.tests:
        measured.update(claim.subject for claim in test.claims)
    return not measured.isdisjoint(verdict.production.test_guests)


def _not_accepted(verdict: Verdict, reasons: Sequence[VerdictReason]) -> str:
    """Return the sentence that explains a run that wasn't accepted: why it broke nothing, or its first cause."""
    tests = [test for test in verdict.counted_tests if is_test(test.id)]
    is_update = verdict.is_watched or verdict.is_steered
    measured_nothing = not any(test.claims for test in tests)
    if verdict.verdict != "dirty" and verdict.gate.verdict in _NOTHING_BROKEN and measured_nothing:
        why = next((cause.sentence for cause in reasons if GATE in cause.entries), "")
        return words.joined(_NOTHING_BROKEN[verdict.gate.verdict], why)
    if not reasons:
        return "Nothing is proven."
    # the cause is about the whole run, and names no test
    if verdict.verdict == "not proven" and not reasons[0].entries:
        return words.joined(reasons[0].sentence, "" if is_update else _how_far(tests))
    return what_failed(reasons[0], verdict.counted_tests, "the update" if is_update else "")


def _how_far(tests: Sequence[JudgedTest]) -> str:
    """Return how far a run had come when it ended early."""
    ended = [test for test in tests if test.verdict != "not proven"]
    if not ended:
        return ""
    how_far = f"{len(ended)} of {counted(len(tests), 'test')} had ended by then"
    if refused := [test for test in tests if test.verdict == "not proven" and not _is_unfinished(test)]:
        return f"{how_far}, and {len(refused)} more couldn't run."
    return f"{how_far}."


def _is_unfinished(test: JudgedTest) -> bool:
    return test.cause is not None and test.cause.code in _UNFINISHED


def _causes(verdict: Verdict, names: GuestNames) -> list[VerdictReason]:
    """Return the verdict's causes, the deciding one first: what is left broken, the whole run's, or a test's."""
    of_tests = causes([test for test in verdict.counted_tests if not _is_unfinished(test)], names)
    of_run = [_of_whole_run(item, names) for item in verdict.not_proven if item.id == RUN]
    if verdict.verdict == "dirty":
        first = _what_is_left(verdict.left.differences, [*of_tests, *of_run], names)
        return [first, *(cause for cause in of_tests if cause.sentence != first.sentence)]
    if verdict.verdict == "not proven":
        ranked = [*of_run, *of_tests]
    else:
        ranked = [*of_tests, *(cause for cause in of_run if not _repeats(cause, of_tests))]
    return ranked or causes(filter(_is_unfinished, verdict.counted_tests), names)


def _what_is_left(differences: Sequence[str], known: Sequence[VerdictReason], names: GuestNames) -> VerdictReason:
    """Return the cause of a dirty site."""
    if differences:
        first = words.short(names.sentence(differences[0]), 300)
    else:
        first = next((cause.sentence for cause in known if cause.verdict == "dirty"), "We can't tell what is left.")
    details = ""
    if len(differences) > 1:
        details = words.sentence(words.named("; ".join(differences), names.guests))
    return VerdictReason("dirty", (), first, words.sentence(endings.HEAL), details)


def _repeats(cause: VerdictReason, others: Sequence[VerdictReason]) -> bool:
    """Return whether the cause only says that the run ended for one of the others."""
    return any(other.sentence.rstrip(".…").lower() in cause.sentence.lower() for other in others)


def _of_whole_run(item: Unproven, names: GuestNames) -> VerdictReason:
    verdict = item.finding.verdict if item.finding else "not proven"
    return VerdictReason(verdict, (), names.sentence(item.reason), names.remedy(item.remedy))


# --- the rest of the page


def _steps(run: StoredRun, *, signable: bool) -> tuple[NextStep, ...]:
    """Return the next steps: the record's if one follows the run, or else those that the run has stored.

    ``signable`` means that the run is accepted, and had a classic test.
    """
    environment = run.environment
    progress = run.completeness
    if environment.record and progress is not None:
        if progress.steps:
            return progress.steps
        if progress.is_complete and not environment.next:  # ``next`` has the run's own steps
            return (NextStep(f"Sign the acceptance record. {when_to_repeat(progress)}", ()),)
    if environment.next is None and signable:
        command = f"pveha acceptance {shell_word(environment.inventory or 'INVENTORY')}"
        return (NextStep("See what the cluster's acceptance still needs:", (command,)),)
    if environment.record and not environment.next:
        return (NextStep("Read the acceptance record. It says whether you can sign it, or what is left to do.", ()),)
    return environment.steps


def _watched(run: StoredRun) -> Iterator[result_texts.ResultRow]:
    for key in key_figures(run):
        yield result_texts.ResultRow(
            key.name, result_texts.word(key.verdict), key.figure, key.objective, f"Guests: {key.about}."
        )


def _notes_of_own_tests(verdict: Verdict) -> Iterator[str]:
    """Yield what the site's own accepted tests didn't show, each sentence once."""
    tests_by_note: dict[str, set[str]] = {}
    for test in verdict.tests:
        if test.is_accepted:
            for note in test.notes:
                tests_by_note.setdefault(note, set()).add(f"“{display_names.name(test.id)}”")
    for note, tests in tests_by_note.items():
        yield f"{listed(sorted(tests), MOST_CAUSES)}: {note}"


def _notes(run: StoredRun, names: GuestNames) -> Iterator[str]:
    """Yield what else the reader of page one must know, with the warnings last."""
    verdict = run.verdict
    owner = run.environment.findings.owner
    yield from _notes_of_own_tests(verdict)
    if verdict.levels_of_site:
        yield f"The inventory changes the level of {counted(len(verdict.levels_of_site), 'finding')}."
    if any("isolation" in test.means for test in verdict.tests):
        yield "No power was cut on nodes without power control: their packet filter isolated them."
    if verdict.guest_changes:
        yield f"The guests have changed since the last test, in {counted(len(verdict.guest_changes), 'way')}."
    if owner and not verdict.is_accepted:
        yield f"The findings go to {owner}."
    warned = warnings(verdict, names.guests)
    shown = main_warnings(warned)[:MOST_CAUSES]
    yield from (f"Warning: {_warning(group.headline, group.subjects, names)}" for group in shown)
    if more := len(warned) - len(shown):
        yield f"The following pages have {counted(more, 'more warning')}. Warnings don't change the result."


def _warning(headline: str, subjects: Sequence[str], names: GuestNames) -> str:
    """Return the headline of the first subject's warning, and a sentence that names the other subjects."""
    first = words.first_sentences(names.sentence(headline), 200)
    others = [subject for subject in dict.fromkeys(subjects) if subject and subject != subjects[0]]
    return words.joined(first, names.sentence(f"there is a similar one for {listed(others)}") if others else "")


def _facts(verdict: Verdict, environment: Environment) -> dict[str, str]:
    """Return label → value for page one's facts about the run, without the empty ones."""
    # the report is written before the seal, so it can't vouch for it
    signature = f"expected from {environment.signer}" if environment.signer else "none"
    if environment.rendered_again:
        signature += "; this copy is not sealed"
    facts = {
        "Date": words.on_site_clock(verdict.started, simulated=verdict.simulated),
        "Really played": words.moment(environment.written) if verdict.simulated and environment.written else "",
        "Duration": "" if verdict.seconds is None else durations.length(verdict.seconds),
        "Operator": environment.operator,
        "Change ticket": environment.ticket,
        "Cluster afterwards": _afterwards(verdict),
        "Signature": signature,
    }
    return {name: value for name, value in facts.items() if value}


def _afterwards(verdict: Verdict) -> str:
    if verdict.is_watched and verdict.left.differences:
        return "changed by the update"
    if verdict.left.differences or verdict.verdict == "dirty":
        return "not as it was found"
    return "as it was found" if verdict.left.compared else "not checked"
