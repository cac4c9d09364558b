"""A run's warnings, each once."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.terms import words
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.finding_order import rank
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.verdicts import GATE

_MAIN = 3
_SAME_ADVICE = {"stopped_by_policy": "shutdown-policy"}
"""What a test saw → the readiness check that warned of it."""


@dataclass(frozen=True, slots=True)
class WarningGroup:
    """The warnings with one code."""

    code: str
    texts: tuple[str, ...]
    """The latest text about each subject, with guests' names."""
    remedy: str
    """That of the first text."""
    tests: tuple[str, ...]
    """The ids of the tests that have it."""
    headline: str = ""
    """That of the first text, without details or names."""
    subjects: tuple[str, ...] = ()
    remedies: tuple[str, ...] = ()
    """These two have an item for each text."""

    def by_remedy(self) -> dict[str, list[str]]:
        """Return each remedy with the texts that it is for."""
        texts: dict[str, list[str]] = {}
        for remedy, text in zip(self.remedies, self.texts, strict=True):
            texts.setdefault(remedy, []).append(text)
        return texts

    @property
    def in_short(self) -> str:
        """The first text, and how many more there are."""
        more = len(self.texts) - 1
        return words.short(self.texts[0], 200) + (f" (and {more} more like it)" if more else "")


class _Warned(NamedTuple):
    test: str
    finding: Finding


def warnings(verdict: Verdict, names: Mapping[str, str]) -> list[WarningGroup]:
    """Return the warnings by their codes, the most telling first."""
    found = []
    for test in verdict.tests:
        found += [_Warned(test.id, finding) for finding in test.warnings]
    found.sort(key=lambda warned: rank(warned.finding))
    by_code = grouped(found, lambda warned: warned.finding.code)
    return [_group(code, same, names) for code, same in by_code.items()]


def main_warnings(groups: Sequence[WarningGroup]) -> list[WarningGroup]:
    """Return all warnings about what happened in the run, and advice on the configuration until there are three."""
    happened = [group for group in groups if not all(map(_only_reads, group.tests))]
    covered_advice = {_SAME_ADVICE.get(group.code) for group in happened}
    advice = [group for group in groups if group not in happened and group.code not in covered_advice]
    return [*happened, *advice][: max(_MAIN, len(happened))]


def _only_reads(test: str) -> bool:
    return test == GATE or words.is_readiness_check(test)


def _group(code: str, same: Sequence[_Warned], names: Mapping[str, str]) -> WarningGroup:
    """Return the warnings with that code as one group. Of several about one subject, the latest counts."""
    by_subject = {}
    for _, finding in same:
        by_subject[finding.subject or finding.headline, finding.verdict] = finding
    latest = list(by_subject.values())
    return WarningGroup(
        code,
        texts=tuple(words.named(finding.text, names) for finding in latest),
        remedy=words.capital(latest[0].remedy),
        tests=tuple(dict.fromkeys(warned.test for warned in same)),
        headline=latest[0].headline,
        subjects=tuple(finding.subject for finding in latest),
        remedies=tuple(words.named(words.as_sentence(finding.remedy), names) for finding in latest),
    )
