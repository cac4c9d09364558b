"""Why a run or a record isn't accepted: each cause once, in one sentence, with a remedy that still applies."""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from pytest_pveha.judge import display_names
from pytest_pveha.judge.cause_and_effect import RAN_TWICE, causes_first, code_of_failure, effects
from pytest_pveha.judge.classic import CLASSICS
from pytest_pveha.judge.recovery import GuestRecovery
from pytest_pveha.judge.stored_tests import Claim, JudgedTest
from pytest_pveha.terms import words
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.verdicts import GATE, WORST_FIRST

_TEST_GUEST: Final = "a test guest"
_LOOK_IT_UP: Final = "Read the test's details in the run's report, and the nodes' logs for that time."
_LONGEST: Final = 300
_MOST_EFFECTS: Final = 2
_TEST_ID: Final = re.compile(r"[\w/.:]+\[(others?-\d+|crm-master|all(-\d+)?)\]")


@dataclass(frozen=True, slots=True)
class GuestNames:
    """What page one calls the guests."""

    guests: Mapping[str, str]
    test_guests: Collection[str] = ()

    def sentence(self, text: str) -> str:
        """Return the text as a sentence with names instead of ids."""
        named = {**self.guests, **dict.fromkeys(self.test_guests, _TEST_GUEST)}
        text = _TEST_ID.sub(lambda found: f"“{display_names.name(found[0])}”", text)
        text = words.named(words.capital(text), named, with_ids=False)
        return text and words.sentence(words.capital(text) if text.startswith(_TEST_GUEST) else text)

    def remedy(self, text: str) -> str:
        """Return the remedy as a sentence, unless it has a command for a test guest, which the run has removed."""
        said = self.sentence(text)
        vmids = {guest.partition(":")[2] for guest in self.test_guests}
        return said if said and vmids.isdisjoint(re.findall(r"\d+", said)) else _LOOK_IT_UP


@dataclass(frozen=True, slots=True)
class VerdictReason:
    """One reason for which tests or steps have their verdict."""

    verdict: str
    entries: tuple[str, ...]
    """The ids of those tests and steps."""
    sentence: str
    """What went wrong, and then what that has led to."""
    remedy: str
    details: str = ""
    """What was seen, with ids. It isn't for page one."""
    code: str = ""

    @property
    def label(self) -> str:
        """What comes before the sentence: ``Power cut (and 2 more): ``. Empty if it concerns the whole run."""
        if not self.entries:
            return ""
        first = words.capital(display_names.name(self.entries[0]))
        return f"{first} (and {len(self.entries) - 1} more): " if len(self.entries) > 1 else f"{first}: "


class _Found(NamedTuple):
    test: JudgedTest
    finding: Finding


def names_on_cluster(guests: Iterable[GuestRecovery]) -> dict[str, str]:
    """Return the guests' names by their ids. The inventory may not list them."""
    return {guest.sid: guest.outlook.name for guest in guests if guest.outlook.name != guest.sid}


def causes(tests: Iterable[JudgedTest], names: GuestNames) -> list[VerdictReason]:
    """Return the causes: the worst verdict first, then the readiness checks, then the most frequent one.

    One that leads to another precedes it, whichever test has found it.
    """
    groups: dict[tuple[str, str, str], list[_Found]] = {}
    for test in tests:
        for finding in _decisive(test):
            groups.setdefault((test.verdict, *words.alike(finding)), []).append(_Found(test, finding))
    ranked = sorted((_cause(group, names) for group in groups.values()), key=_rank)
    return causes_first(ranked, lambda cause: cause.code if cause.verdict == "rejected" else "")


def _rank(cause: VerdictReason) -> tuple[int, bool, int]:
    return WORST_FIRST.index(cause.verdict), GATE not in cause.entries, -len(cause.entries)


def _decisive(test: JudgedTest) -> list[Finding]:
    """Return the findings that explain a test that wasn't accepted.

    That is its main cause. The gate and a trial have one for each check or tried thing that failed as badly.
    """
    if test.verdict not in WORST_FIRST[:-1]:  # the last is "accepted"
        return []
    first = test.cause
    if first is None:  # no finding has its verdict, so the reason must do
        return [Finding("", "unknown", test.verdict, test.reason)]
    by_topic = {words.topic(first): first}
    for finding in test.findings:
        stands_alone = test.id == GATE or "tried" in finding.fields  # a trial's finding names what it has tried
        if stands_alone and finding.level == first.level:
            by_topic.setdefault(words.topic(finding), finding)
    return list(by_topic.values())


def _cause(group: Sequence[_Found], names: GuestNames) -> VerdictReason:
    """Return one cause for a group of similar findings: the worst of them, and the other guests or nodes concerned."""
    first = group[0].finding
    # a group has only each test's deciding finding, so look at all their findings for the worst and for other subjects
    same_verdict: list[Finding] = []
    for test, _ in group:
        same_verdict += [finding for finding in test.findings if finding.verdict == first.verdict]
    similar = [finding for finding in same_verdict if words.alike(finding) == words.alike(first)]
    worst = _worst(similar or [first])
    related = [*similar, *(finding for finding in same_verdict if words.topic(finding) == words.topic(worst))]
    other_subjects = sorted({finding.subject for finding in related} - {worst.subject, ""})
    details = words.joined(
        words.as_sentence(words.short(worst.details, _LONGEST)),
        f"It also concerns {listed(other_subjects)}." if other_subjects else "",
    )
    sentence = words.first_sentences(names.sentence(worst.headline), _LONGEST)
    return VerdictReason(
        first.verdict,
        entries=tuple(sorted(dict.fromkeys(test.id for test, _ in group), key=classic_first)),
        sentence=words.joined(sentence, _effects(worst, same_verdict, names)),
        remedy=words.joined(names.remedy(worst.remedy), _repair(worst, same_verdict, names)),
        details=words.named(details, names.guests),
        code=worst.code,
    )


def _effects(cause: Finding, findings: Sequence[Finding], names: GuestNames) -> str:
    """Return the sentence about what the cause has led to, above all for production; empty if it has led to nothing."""
    production_first = sorted(findings, key=lambda finding: finding.subject in names.test_guests)
    headlines = [effect.headline for effect in effects(cause, production_first)[:_MOST_EFFECTS]]
    return names.sentence(f"In the same test, {', and '.join(headlines)}") if headlines else ""


def _repair(cause: Finding, findings: Sequence[Finding], names: GuestNames) -> str:
    """Return what to do for production guests that ran twice, because correcting the cause repairs no disk."""
    ran_twice = {finding.subject for finding in findings if code_of_failure(finding) in RAN_TWICE}
    guests = sorted(ran_twice.difference(names.test_guests, [""]))
    if cause.code in RAN_TWICE or not guests:
        return ""
    return names.sentence(f"Two instances can damage a disk, so check the file systems of {listed(guests)}")


def classic_first(entry: str) -> int:
    """Return a sort key that puts the classic tests first, in their order."""
    names = [classic.name for classic in CLASSICS]
    name = display_names.name(entry)
    return names.index(name) if name in names else len(names)


def _worst(findings: Sequence[Finding]) -> Finding:
    """Return the one of these similar findings that missed its objective by most; else the first."""
    measured = [finding for finding in findings if "low" in finding.fields]  # ``low`` is a value's lower bound
    if not measured:
        return findings[0]
    measure = _claim_in(measured[0]).measure
    comparable = [finding for finding in measured if _claim_in(finding).measure == measure]
    return max(comparable, key=lambda finding: _claim_in(finding).strain)


def _claim_in(finding: Finding) -> Claim:
    """Return the measurement that a finding is about. It is empty if there is none."""
    return replace(Claim.from_json(finding.fields), verdict=finding.verdict)
