"""Why a run or a record isn't accepted: each cause once, in one sentence, with a remedy that still applies."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from pytest_pveha.judge.classic import CLASSICS
from pytest_pveha.results.report import results, words
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.verdicts import GATE, WORST_FIRST

Json = Mapping[str, Any]

_TEST_GUEST: Final = "a test guest"
_LOOK_IT_UP: Final = "Read the test's details in the run's report, and the nodes' logs for that time."
_LONGEST: Final = 300
_TEST_ID: Final = re.compile(r"[\w/.:]+\[(others?-\d+|crm-master|all(-\d+)?)\]")


@dataclass(frozen=True, slots=True)
class GuestNames:
    """What page one calls the guests."""

    guests: Mapping[str, str]
    test_guests: Collection[str] = ()

    def sentence(self, text: str) -> str:
        """Return the text as a sentence with names instead of ids."""
        named = {**self.guests, **dict.fromkeys(self.test_guests, _TEST_GUEST)}
        text = _TEST_ID.sub(lambda found: f"“{results.name(found[0])}”", text)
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
    remedy: str
    details: str = ""
    """What was seen, with ids. It isn't for page one."""

    @property
    def label(self) -> str:
        """What comes before the sentence: ``Power cut (and 2 more): ``. Empty if it concerns the whole run."""
        if not self.entries:
            return ""
        first = words.capital(results.name(self.entries[0]))
        return f"{first} (and {len(self.entries) - 1} more): " if len(self.entries) > 1 else f"{first}: "


def causes(tests: Iterable[Json], names: GuestNames) -> list[VerdictReason]:
    """Return the causes: the worst verdict first, then the readiness checks, then the most frequent one."""
    groups: dict[tuple[object, ...], list[tuple[Json, Json]]] = {}
    for test in tests:
        for finding in _decisive(test):
            groups.setdefault((test["verdict"], *words.alike(finding)), []).append((test, finding))
    found = [_cause(group, names) for group in groups.values()]
    return sorted(found, key=lambda one: (WORST_FIRST.index(one.verdict), GATE not in one.entries, -len(one.entries)))


def _decisive(test: Json) -> list[Json]:
    """Return the finding that caused the others. Each failed readiness check, network or kind of hardware has one."""
    if test["verdict"] not in WORST_FIRST[:-1]:
        return []
    if (first := words.cause(test)) is None:  # verdicts of the first release have only a reason
        empty = dict.fromkeys(("code", "subject", "details", "remedy"), "")
        return [{**empty, "headline": test["reason"], "verdict": test["verdict"], "level": "unknown", "fields": {}}]
    by_topic = {words.topic(first): first}
    for finding in test["findings"]:
        stands_alone = test["id"] == GATE or "tried" in finding["fields"]
        if stands_alone and finding["level"] == first["level"]:
            by_topic.setdefault(words.topic(finding), finding)
    return list(by_topic.values())


def _cause(group: Sequence[tuple[Json, Json]], names: GuestNames) -> VerdictReason:
    first = group[0][1]
    findings = [one for test, _ in group for one in test.get("findings", ()) if one["verdict"] == first["verdict"]]
    alike = [one for one in findings if words.alike(one) == words.alike(first)]
    shown = _worst(alike or [first])
    related = [*alike, *(one for one in findings if words.topic(one) == words.topic(shown))]
    others = sorted({one["subject"] for one in related} - {shown["subject"], ""})
    details = words.joined(
        shown["details"] and words.sentence(words.short(words.capital(shown["details"]), _LONGEST)),
        f"It also concerns {listed(others)}." if others else "",
    )
    return VerdictReason(
        first["verdict"],
        tuple(sorted(dict.fromkeys(test["id"] for test, _ in group), key=_classic_first)),
        words.short(names.sentence(shown["headline"]), _LONGEST),
        names.remedy(shown["remedy"]),
        words.named(details, names.guests),
    )


def _classic_first(entry: str) -> int:
    names = [one.name for one in CLASSICS]
    return names.index(results.name(entry)) if results.name(entry) in names else len(names)


def _worst(findings: Sequence[Json]) -> Json:
    """Return the one of these similar findings that missed its objective by most; else the first."""
    claims = [{**one["fields"], "verdict": one["verdict"], "of": one} for one in findings if "low" in one["fields"]]
    worst: Json = words.worst(claims)[0][0]["of"] if claims else findings[0]
    return worst
