"""A run's warnings, each once."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from pytest_pveha.results.report import words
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

    @property
    def in_short(self) -> str:
        """The first text, and how many more there are."""
        more = len(self.texts) - 1
        return words.short(self.texts[0], 200) + (f" (and {more} more like it)" if more else "")


def warnings(verdict: Mapping[str, Any], names: Mapping[str, str]) -> list[WarningGroup]:
    """Return the warnings in verdict.json by their codes, the most telling first."""
    by_code: dict[str, list[tuple[str, Mapping[str, Any]]]] = {}
    found = [(test["id"], finding) for test in verdict["tests"] for finding in test.get("findings", ())]
    for test, finding in sorted(found, key=lambda pair: _rank(pair[1])):
        if finding["level"] == "warning":
            by_code.setdefault(finding["code"], []).append((test, finding))
    return [_warned(code, same, names) for code, same in by_code.items()]


def main_warnings(warned: Sequence[WarningGroup]) -> list[WarningGroup]:
    """Return all warnings about what happened in the run, and advice on the configuration until there are three."""
    happened = [one for one in warned if not all(map(_only_reads, one.tests))]
    repeated = {_SAME_ADVICE.get(one.code) for one in happened}
    advice = [one for one in warned if one not in happened and one.code not in repeated]
    return [*happened, *advice][: max(_MAIN, len(happened))]


def _only_reads(test: str) -> bool:
    return test == GATE or words.is_readiness_check(test)


def _rank(finding: Mapping[str, Any]) -> tuple[bool, bool]:
    """What was seen comes first, then what couldn't be checked, then what the inventory doesn't say."""
    return finding["code"] == "not-in-inventory", finding["verdict"] != "rejected"


def _warned(code: str, same: list[tuple[str, Mapping[str, Any]]], names: Mapping[str, str]) -> WarningGroup:
    latest = list({(one["subject"] or one["headline"], one["verdict"]): one for _, one in same}.values())
    return WarningGroup(
        code,
        tuple(words.named(words.told(one), names) for one in latest),
        words.capital(latest[0]["remedy"]),
        tuple(dict.fromkeys(test for test, _ in same)),
        latest[0]["headline"],
    )
