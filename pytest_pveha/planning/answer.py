"""A question about a future run, and its answer."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from pytest_pveha.errors import AuthRefused, SiteError
from pytest_pveha.observe.answer import Answer, Verdict, cant_tell, no


@dataclass(frozen=True, slots=True)
class PreflightAnswer:
    """The answer to a question, as one line of output."""

    verdict: Verdict
    what: str
    saw: str
    blocks: bool = True
    """Whether any answer but yes blocks destructive tests."""

    def __str__(self) -> str:
        return f"{self.what}: {self.saw}"


def answer_to(what: str, ask: Callable[[], Answer], *, blocks: bool = True) -> PreflightAnswer:
    """Return the answer. A refusal counts as no, any other error of the site as "can't tell"."""
    try:
        answer = ask()
    except AuthRefused as error:
        answer = no(str(error))
    except SiteError as error:
        answer = cant_tell(str(error))
    return PreflightAnswer(answer.verdict, what, answer.saw, blocks)
