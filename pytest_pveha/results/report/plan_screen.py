"""Fit a plan on one screen by leaving out what its reader needs least."""

import re
from collections.abc import Callable, Iterable, Sequence
from enum import IntEnum
from math import ceil
from typing import Final

from pytest_pveha.results.report.wrapping import wrapped

COLUMNS: Final = 80
"""The width of the screen on which somebody reads a log."""
ROWS: Final = 48
"""A screen has 50 rows, and pytest prints one before the plan and one after it."""
DIALOGUE: Final = 11
"""The further rows of `pveha plan --consent`: a question before the plan, and the writing of the consent after it."""

_GUEST: Final = r"(?:vm|ct):\d+(?: on [\w.-]*\w)?"
_GUESTS: Final = re.compile(rf"{_GUEST}(?:, {_GUEST}){{3,}}")


class Cut(IntEnum):
    """What a plan leaves out. Each step includes the earlier ones, and none drops a kind of harm to production."""

    NOTHING = 0
    DETAILS = 1
    """Each test, each trial, and where each guest moves."""
    REPEATS = 2
    """All but the first finding of a kind."""
    TIMETABLE = 3
    """When each fault begins."""
    REMARKS = 4
    """What changes neither the approval nor the result."""
    SOME_NAMES = 5
    """The names of the guests that keep running. Their ids stay."""
    NAMES = 6
    LISTS = 7
    """Long lists of guests that keep running. Their number stays."""
    ADVICE = 8
    """Remedies, all but the first reason for a refusal, and all but the first sentence of a notice."""


def fitted(page: Callable[[Cut], list[str]], width: int, following: Sequence[str] = (), dialogue: int = 0) -> list[str]:
    """Return the longest version of the page that fits a screen, if possible together with the following lines.

    The shortest version may still be too long, because it names every guest that goes down.

    Args:
        dialogue: the rows of the questions around the page. They displace nothing that an approver needs.
    """
    versions = {cut: page(cut) for cut in Cut if cut is not Cut.NOTHING}
    for room in (ROWS - height(following, width, verbatim=True), ROWS):  # first with the following lines, then without
        for cut, lines in versions.items():
            if height(lines, width) + (dialogue if cut < Cut.REMARKS else 0) <= room:
                return lines
    return versions[Cut.ADVICE]


def height(lines: Iterable[str], width: int = COLUMNS, *, verbatim: bool = False) -> int:
    """Return the rows that the lines take. The terminal itself breaks long paths, and ``verbatim`` lines."""
    rows = lines if verbatim else (row for line in lines for row in wrapped(line, width))
    return sum(max(1, ceil(len(row) / width)) for row in rows)


def with_short_lists(text: str) -> str:
    """Return the text with only the first guest of each long list, and the number of the others."""

    def shortened(found: re.Match[str]) -> str:
        first, *others = found[0].split(", ")
        return f"{first} and {len(others)} more"

    return _GUESTS.sub(shortened, text)
