"""Page one of a run or of an acceptance record: Did it pass? What does that cover? What do I do next?

The terminal, report.html, summary.md, the record, JUnit, pytest.html and the index only render this value. It has no
codes, roles or ids.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from pytest_pveha.judge import classic, endings
from pytest_pveha.judge.verdict import NOT_RUN
from pytest_pveha.results.report import badges, come_back, power_cut, results, scope, watched_update, words
from pytest_pveha.results.report.causes import GuestNames, VerdictReason, causes
from pytest_pveha.results.report.compared import since
from pytest_pveha.results.report.key_figures import key_figures
from pytest_pveha.results.report.values import ClassicTest, Outcome, forecasts_of
from pytest_pveha.results.report.warnings import main_warnings, warnings
from pytest_pveha.terms import durations
from pytest_pveha.terms.completeness import NextStep
from pytest_pveha.terms.levels import chosen_by_site
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.pasting import shell_word
from pytest_pveha.terms.production import never_crashes
from pytest_pveha.terms.updates import WATCH, is_steered
from pytest_pveha.terms.verdicts import ALERTS, COME_BACK, GATE, RUN, UNCOUNTED, is_test

Json = Mapping[str, Any]

COVERS: Final = "What does that cover?"
NEXT: Final = "What do I do next?"
NOTHING_NEXT: Final = "This run leaves nothing to do."
MOST_CAUSES: Final = 3
"""How many causes page one has."""

_UNFINISHED: Final = (NOT_RUN.name, endings.INTERRUPTED.name)
_NUMBERS: Final = ("none", "one", "two", "three", "four", "five", "six")
_LEADS: Final = {
    "dirty": "The site is not as it was found.",
    "rejected": "{Which} failed.",
    "inconclusive": "Nothing failed, but we can't tell the result of {which}.",
    "invalid": "Nothing failed, but in {which} the fault had no lasting effect.",
    "not proven": "Nothing failed, but {which} proved nothing.",
}
_OWN_LEADS: Final = {
    (GATE, "rejected"): "The site is not ready for every fault.",
    (GATE, "inconclusive"): "The site may not be ready for every fault.",
    (ALERTS, "rejected"): "An alert was missing or late.",
    (COME_BACK, "rejected"): "Production would not come back as promised.",
}
_NOTHING_BROKEN: Final = {
    "rejected": "Nothing was broken, because the site is not ready.",
    "inconclusive": "Nothing was broken, because the site may not be ready.",
}


@dataclass(frozen=True, slots=True)
class Summary:
    """The three answers. All texts are printable."""

    subject: str
    """What the page is about: ``High availability test of lab``."""
    simulated: bool
    verdict: str
    """As it is stored. People read ``title``."""
    sentence: str
    """What passed, or the main cause."""
    scope: tuple[scope.Fact, ...]
    results: tuple[results.ResultRow, ...]
    """The classic tests, or the figures of a watched update."""
    left_out: str
    """Names the classic tests that aren't among them."""
    timeline: power_cut.LossTimeline | None
    causes: tuple[VerdictReason, ...]
    """The main one first. Their remedies come before the steps."""
    steps: tuple[NextStep, ...]
    notes: tuple[str, ...]
    """What else the reader must know, such as the main warnings."""
    facts: Mapping[str, str]
    """When, who, and for which ticket."""
    is_interim: bool = False
    """Whether it is an accepted record that still lacks proofs."""

    @property
    def title(self) -> str:
        said = badges.of_run(self.verdict).text
        return f"{said} so far" if self.is_interim else said

    @property
    def word(self) -> str:
        """The result whose sign and colour the title has."""
        return results.OPEN if self.is_interim else results.word(self.verdict)

    @property
    def headline(self) -> str:
        """Title and sentence, for places that have one line."""
        return f"{self.title}. {self.sentence}"

    def remedies(self) -> Iterator[tuple[str, str]]:
        """Yield each cause that the sentence doesn't tell, with its remedy, as far as page one has room."""
        # tests that proved nothing beside a failure were mostly cancelled by it
        own = [cause for cause in self.causes if cause.verdict != "not proven"] or self.causes
        pairs = [
            ("" if cause.sentence in self.sentence else cause.label + cause.sentence, cause.remedy)
            for cause in own[:MOST_CAUSES]
        ]
        yield from dict.fromkeys(pairs)
        if more := own[MOST_CAUSES:]:
            yield "", f"Read the {words.count(len(more), 'other cause')} on the following pages."


def summarise(verdict: Json, environment: Json) -> Summary:
    """Return page one of a run.

    Args:
        verdict: verdict.json of any version.
        environment: environment.json; used where present: ``operator``, ``ticket``, ``guests`` (id → name),
            ``comparison`` (with an earlier run), ``completeness`` (of the site's acceptance) and ``next``.
    """
    verdict, environment = words.clean(verdict), words.clean(environment)
    verdict = {**verdict, "tests": [{"findings": [], **test} for test in verdict["tests"]]}
    production, watched = verdict.get("production") or {}, verdict["scope"] == WATCH
    guests = come_back.names(forecasts_of(verdict)) | (environment.get("guests") or {})
    names = GuestNames(guests, production.get("test_guests", ()))
    entries = [test for test in verdict["tests"] if test["verdict"] not in UNCOUNTED]
    tests = [] if watched else [results.of_test(test).word for test in entries if is_test(test["id"])]
    rows = [] if watched else [ClassicTest.of(result) for result in classic.of_run(verdict)]
    ran = [row for row in rows if row.verdict not in (Outcome.NOT_TESTED, Outcome.NOT_APPLICABLE)]
    found = _causes(verdict, entries, names)
    accepted = words.word(verdict["verdict"]) == "accepted"
    kind = "Watched update" if watched else "High availability test"
    needs = scope.requirements(verdict, environment)
    return Summary(
        subject=f"{kind} of {verdict['site'] or 'an unknown site'}",
        simulated=verdict["simulated"],
        verdict=verdict["verdict"],
        sentence=_accepted(verdict, rows, tests) if accepted else _not_accepted(verdict, entries, found),
        scope=tuple(scope.facts(tests, len(ran), needs, verdict, names.guests)),
        results=tuple(_watched(verdict, environment) if watched else map(results.of_classic, ran)),
        left_out=left_out(rows) if ran else "",
        timeline=timeline(rows),
        causes=tuple(found),
        steps=_steps(environment, signable=accepted and bool(ran)),
        notes=tuple(_notes(verdict, environment, names)),
        facts=_facts(verdict, environment),
    )


# --- shared with the acceptance record


def classics_passed(rows: Sequence[ClassicTest], nodes: Sequence[str], *, test_guests: bool) -> str:
    """Return how many of the classic tests are proven, given that none has failed."""
    applying = [row for row in rows if not row.verdict.is_left_out]
    if not applying:
        return "Nothing failed, but none of the classic tests ran."
    proven = sum(results.word_of_classic(row) == results.PROVEN for row in applying)
    kind = "applicable classic test" if any(row.verdict is Outcome.NOT_APPLICABLE for row in rows) else "classic test"
    which = f"the {_NUMBERS[len(applying)]} {kind}s" if applying[1:] else f"the only {kind}"
    if any(row.verdict is Outcome.WAIVED for row in rows):
        which += " without a waiver"
    return _passed(which, proven, len(applying), nodes, test_guests=test_guests)


def what_failed(main: VerdictReason, entries: Sequence[Json], which: str = "") -> str:
    """Return which tests have the main cause's verdict, and that cause."""
    first = main.entries[0] if main.entries else ""
    which = which or _which(first, main.verdict, entries)
    lead = _OWN_LEADS.get((first, main.verdict)) or _LEADS[main.verdict].format(which=which, Which=words.capital(which))
    return words.joined(lead, main.sentence)


def _which(first: str, verdict: str, entries: Sequence[Json]) -> str:
    tests = [test["verdict"] for test in entries if is_test(test["id"])]
    if not is_test(first):
        return f"the step “{results.name(first)}”"
    which = results.name(first) if words.is_readiness_check(first) else f"the test “{results.name(first)}”"
    more = tests.count(verdict) - 1
    return f"{which} and {words.count(more, 'other test')}" if more > 0 else which


def left_out(rows: Sequence[ClassicTest]) -> str:
    """Return the sentences that name the classic tests without a result."""
    told = {Outcome.NOT_APPLICABLE: "Not applicable to this site", Outcome.NOT_TESTED: "Not part of this run"}
    named = {text: [row.name for row in rows if row.verdict == word] for word, text in told.items()}
    return " ".join(f"{text}: {'; '.join(names)}." for text, names in named.items() if names)


def timeline(rows: Sequence[ClassicTest]) -> power_cut.LossTimeline | None:
    return next((power_cut.timeline(row) for row in rows if row.id == "power-cut"), None)


# --- did it pass?


def _passed(which: str, proven: int, of: int, nodes: Sequence[str], *, test_guests: bool) -> str:
    where = f" on {nodes[0]}" if len(nodes) == 1 else ""
    method = ", measured with test guests" if test_guests else ""
    if proven == of:
        return f"{words.capital(which)} passed{where}{method}."
    if not proven:
        return f"Nothing failed{where}, but {which} {'is' if of == 1 else 'are'} not proven yet."
    share = _NUMBERS[proven] if of < len(_NUMBERS) else proven
    return f"Nothing failed, and {share} of {which} {'is' if proven == 1 else 'are'} proven{where}{method}."


def _accepted(verdict: Json, rows: Sequence[ClassicTest], tests: Sequence[str]) -> str:
    if verdict.get("update"):
        return words.sentence(watched_update.accepted(verdict["update"]))
    if verdict.get("updated_nodes"):
        return words.sentence(watched_update.finished(verdict))
    if not tests:
        return "Only the run's own checks and steps ran, because no selected test applies to the site."
    spared = _measured_test_guests(verdict)
    if {row.verdict for row in rows if not row.verdict.is_left_out} == {Outcome.ACCEPTED}:
        nodes = [node for node, result in verdict.get("nodes", {}).items() if result == "accepted"]
        return classics_passed(rows, nodes, test_guests=spared)
    which = "the only test" if len(tests) == 1 else f"the {len(tests)} tests"
    if tests == [results.PROVEN] * 2:
        which = "both tests"
    return _passed(which, tests.count(results.PROVEN), len(tests), (), test_guests=spared)


def _measured_test_guests(verdict: Json) -> bool:
    """Return whether test guests stood in for production."""
    production = verdict.get("production")
    if not production or not never_crashes(production["mode"]):
        return False
    return any(claim["subject"] in production["test_guests"] for test in verdict["tests"] for claim in test["claims"])


def _not_accepted(verdict: Json, entries: Sequence[Json], found: Sequence[VerdictReason]) -> str:
    word, gate = verdict["verdict"], verdict["gate"]["verdict"]
    tests = [test for test in entries if is_test(test["id"])]
    is_update = verdict["scope"] == WATCH or is_steered(verdict)
    if word != "dirty" and gate in _NOTHING_BROKEN and not any(test["claims"] for test in tests):
        return words.joined(_NOTHING_BROKEN[gate], *[cause.sentence for cause in found if GATE in cause.entries][:1])
    if not found:
        return "Nothing is proven."
    if word == "not proven" and not found[0].entries:
        ended = sum(test["verdict"] != "not proven" for test in tests)
        by_then = f"{ended} of {words.count(len(tests), 'test')} had ended by then."
        return words.joined(found[0].sentence, by_then if ended and not is_update else "")
    return what_failed(found[0], entries, "the update" if is_update else "")


def _causes(verdict: Json, entries: Sequence[Json], names: GuestNames) -> list[VerdictReason]:
    """Return the causes of the tests, and before them what concerns the whole run, if that decides its verdict."""
    unfinished = [test for test in entries if (words.cause(test) or {}).get("code") in _UNFINISHED]
    found = causes([test for test in entries if test not in unfinished], names)
    whole = [_of_whole_run(item, names) for item in verdict["not_proven"] if item["id"] == RUN]
    if verdict["verdict"] == "dirty":
        differences = (verdict.get("left") or {}).get("differences") or ()
        known = [cause.sentence for cause in (*found, *whole) if cause.verdict == "dirty"]
        first = (
            words.short(names.sentence(differences[0]), 300)
            if differences
            else next(iter(known), "We can't tell what is left.")
        )
        details = words.sentence(words.named("; ".join(differences), names.guests)) if differences[1:] else ""
        others = [cause for cause in found if cause.sentence != first]
        return [VerdictReason("dirty", (), first, words.sentence(endings.HEAL), details), *others]
    if verdict["verdict"] == "not proven":
        ranked = [*whole, *found]
    else:
        ranked = [*found, *(cause for cause in whole if not _repeats(cause, found))]
    return ranked or causes(unfinished, names)


def _repeats(cause: VerdictReason, others: Sequence[VerdictReason]) -> bool:
    """Return whether it only says that the run ended for one of the other causes."""
    return any(other.sentence.rstrip(".…").lower() in cause.sentence.lower() for other in others)


def _of_whole_run(item: Json, names: GuestNames) -> VerdictReason:
    finding = item.get("finding", {"verdict": "not proven", "remedy": ""})
    return VerdictReason(finding["verdict"], (), names.sentence(item["reason"]), names.remedy(finding["remedy"]))


# --- the rest of the page


def _steps(environment: Json, *, signable: bool) -> tuple[NextStep, ...]:
    """Return the steps that the run has stored. Runs of earlier versions have none."""
    if "next" not in environment and signable:
        command = f"pveha acceptance {shell_word(environment.get('inventory') or 'INVENTORY')}"
        return (NextStep("See what the site's acceptance still needs:", (command,)),)
    return tuple(NextStep(step["text"], tuple(step["commands"])) for step in environment.get("next") or ())


def _watched(verdict: Json, environment: Json) -> Iterator[results.ResultRow]:
    for one in key_figures(verdict, environment):
        yield results.ResultRow(one.name, results.word(one.verdict), one.figure, one.objective, f"Guests: {one.about}.")


def _notes_of_own_tests(verdict: Json) -> Iterator[str]:
    """Yield what the site's own accepted tests didn't show, each sentence once."""
    tests_by_note: dict[str, set[str]] = {}
    for test in verdict["tests"]:
        if test["verdict"] == "accepted":
            for note in test.get("notes", ()):
                tests_by_note.setdefault(note, set()).add(f"“{results.name(test['id'])}”")
    for note, tests in tests_by_note.items():
        yield f"{listed(sorted(tests), MOST_CAUSES)}: {note}"


def _notes(verdict: Json, environment: Json, names: GuestNames) -> Iterator[str]:
    yield from _notes_of_own_tests(verdict)
    compared = since(environment.get("comparison"), verdict["verdict"])
    if compared is not None and compared.state == "worse":
        yield words.joined(f"{compared.sentence}.", compared.changes and f"{compared.changes}.")
    if changed := chosen_by_site(verdict):
        yield f"The inventory changes the level of {words.count(len(changed), 'finding')}."
    if any("isolation" in (test.get("means") or ()) for test in verdict["tests"]):
        yield "No power was cut on nodes without power control: their packet filter isolated them."
    if guests := verdict.get("guest_changes"):
        yield f"The guests have changed since the last test, in {words.count(len(guests), 'way')}."
    policy = environment.get("findings") or {}
    if policy.get("owner") and words.word(verdict["verdict"]) != "accepted":
        yield f"The findings go to {policy['owner']}."
    warned = warnings(verdict, names.guests)
    yield from warning_notes([names.sentence(one.headline) for one in main_warnings(warned)], len(warned))


def warning_notes(main: Sequence[str], count: int) -> Iterator[str]:
    """Yield the first of the main warnings, and how many of all are left."""
    shown = main[:MOST_CAUSES]
    yield from (f"Warning: {words.short(headline, 200)}" for headline in shown)
    if more := count - len(shown):
        yield f"The following pages have {words.count(more, 'more warning')}. Warnings don't change the result."


def _facts(verdict: Json, environment: Json) -> dict[str, str]:
    took = words.between(verdict["started"], verdict["finished"])
    # the report is written before the seal, so it can't vouch for it
    signature = f"expected from {environment['signer']}" if environment.get("signer") else "none"
    facts = {
        "Date": words.moment(verdict["started"]),
        "Duration": "" if took is None else durations.length(took),
        "Operator": environment.get("operator"),
        "Change ticket": environment.get("ticket"),
        "Site afterwards": _afterwards(verdict),
        "Signature": f"{signature}; this copy is not sealed" if environment.get("rendered_again") else signature,
    }
    return {name: value for name, value in facts.items() if value}


def _afterwards(verdict: Json) -> str:
    left = verdict.get("left") or {"compared": False, "differences": []}
    if verdict["scope"] == WATCH and left["differences"]:
        return "changed by the update"
    if left["differences"] or verdict["verdict"] == "dirty":
        return "not as it was found"
    return "as it was found" if left["compared"] else "not checked"
