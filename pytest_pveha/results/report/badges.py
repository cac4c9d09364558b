"""The sign and the colour of a result, of a whole run's verdict, and of an answer."""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Final

from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.results.report import result_texts
from pytest_pveha.terms import words
from pytest_pveha.terms.completeness import State


@dataclass(frozen=True, slots=True)
class Badge:
    """A word, its sign, and the CSS class of its colour."""

    text: str
    sign: str
    css: str


_RESULTS: Final = (
    Badge(result_texts.FAILED, "✗", "rejected"),
    Badge(result_texts.UNCLEAR, "?", "inconclusive"),
    Badge(result_texts.OPEN, "–", "not-proven"),
    Badge(result_texts.PROVEN, "✓", "accepted"),
    Badge(result_texts.NO_RESULT, "·", "other"),
)
WORST_FIRST: Final = tuple(result.css for result in _RESULTS)
"""The CSS classes of results."""
WARNING: Final = Badge("warning", "△", "warning")
"""For a finding that changes no result."""

_VERDICTS: Final = {"accepted": "Accepted", "rejected": "Rejected", "dirty": "Needs repair"}
_ANSWERS: Final = {
    "yes": ("accepted", "yes"),
    "no": ("rejected", "no"),
    "met": ("accepted", "met"),
    "not_met": ("rejected", "not met"),
    "accepted": ("accepted", "met"),
    "rejected": ("rejected", "not met"),
    "not proven": ("not proven", "not measured"),
    "not_there": ("not applicable", result_texts.NO_RESULT),
    "not applicable": ("not applicable", result_texts.NO_RESULT),
}


def badge(result: str) -> Badge:
    """Return the badge of a stored verdict, or of a word for a result."""
    if result == result_texts.PASSED:
        return replace(badge(result_texts.PROVEN), text=result)
    if result in (State.EXCEPTED, State.UNPROVABLE, result_texts.for_a_test(result_texts.OPEN)):
        return replace(badge(result_texts.OPEN), text=result)
    return next(known for known in _RESULTS if known.text == result_texts.word(result))


def for_a_test(result: str) -> Badge:
    """Return the badge for a test. It says that the test has passed, and not that it is proven."""
    found = badge(result)
    return replace(found, text=result_texts.for_a_test(found.text))


def of_test(test: JudgedTest) -> Badge:
    return for_a_test(result_texts.word_of_test(test))


def of_run(verdict: str) -> Badge:
    """Return the badge of a run's verdict, with the words that head page one."""
    result = badge(verdict)
    return replace(result, text=_VERDICTS.get(words.word(verdict), result.text.capitalize()))


def of_record(verdict: str) -> Badge:
    """Return the badge of a record's verdict. Whatever has neither passed nor failed is not accepted yet."""
    if (word := words.word(verdict)) in _VERDICTS:
        return replace(badge(verdict), text=_VERDICTS[word])
    return replace(badge(result_texts.OPEN), text="Not accepted yet")


def answer(said: str) -> Badge:
    """Return the badge of a check's or an expectation's answer, or of one measurement's verdict."""
    if said == "warning":
        return WARNING
    verdict, text = _ANSWERS.get(said, ("inconclusive", result_texts.UNCLEAR))
    return replace(badge(verdict), text=text)


def worst(badges: Iterable[Badge]) -> Badge:
    """Return the worst of these results."""
    return min(badges, key=lambda each: WORST_FIRST.index(each.css))
