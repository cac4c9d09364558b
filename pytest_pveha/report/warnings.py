"""A run's warnings, each once."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from pytest_pveha.report import words


@dataclass(frozen=True, slots=True)
class Warned:
    """The warnings with one code."""

    code: str
    texts: tuple[str, ...]
    """The latest text about each subject, with guests' names."""
    remedy: str
    tests: tuple[str, ...]
    """The ids of the tests that have it."""

    @property
    def in_short(self) -> str:
        """The first text, and how many more there are."""
        more = len(self.texts) - 1
        return words.short(self.texts[0], 200) + (f" (and {more} more like it)" if more else "")


def warnings(verdict: Mapping[str, Any], names: Mapping[str, str]) -> list[Warned]:
    """Return the warnings in verdict.json by their codes. What was seen comes before what couldn't be checked."""
    by_code: dict[str, list[tuple[str, Mapping[str, Any]]]] = {}
    found = [(test["id"], finding) for test in verdict["tests"] for finding in test["findings"]]
    for test, finding in sorted(found, key=lambda pair: pair[1]["verdict"] != "rejected"):
        if finding["level"] == "warning":
            by_code.setdefault(finding["code"], []).append((test, finding))
    return [
        Warned(
            code,
            tuple({(one["subject"], one["verdict"]): words.named(words.told(one), names) for _, one in same}.values()),
            words.capital(same[0][1]["remedy"]),
            tuple(dict.fromkeys(test for test, _ in same)),
        )
        for code, same in by_code.items()
    ]
