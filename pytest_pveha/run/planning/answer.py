"""A question about a future run, and its answer."""

from collections.abc import Callable
from dataclasses import dataclass, field

from pytest_pveha.base.errors import AuthRefused, SiteError
from pytest_pveha.faults.safety.objections.codes import ObjectionKind, cause_of
from pytest_pveha.observe.answer import Answer, Verdict, cant_tell, no
from pytest_pveha.terms.finding import Finding


@dataclass(frozen=True, slots=True)
class PreflightAnswer:
    """The answer to a question, as one line of output."""

    verdict: Verdict
    what: str
    saw: str
    blocks: bool = True
    """Whether any answer but yes blocks destructive tests."""
    only: tuple[str, ...] = ()
    """The guests and nodes whose tests it blocks, if it doesn't block all."""
    warns: bool = False
    """Whether it is a warning, which neither blocks nor fails anything."""
    passes: bool = False
    """Whether its cause ends by itself."""
    rejects: bool = False
    """Whether it rejects every destructive run, although it refuses no test."""
    finding: Finding | None = field(default=None, compare=False)
    """The finding that it tells, if any."""
    refuses_some: bool = False
    """Whether it blocks only the tests that need what it is about."""
    follows: bool = False
    """Whether an earlier answer names its cause."""

    @classmethod
    def of(cls, what: str, finding: Finding, *, blocks: bool = True, only: tuple[str, ...] = ()) -> PreflightAnswer:
        """Return the answer that reports this finding and its remedy. A finding that doesn't count only warns."""
        cause = cause_of(finding)
        unknown = finding.verdict == "inconclusive" or cause is ObjectionKind.UNKNOWN
        text = finding.details if finding.details and what in finding.headline else finding.text  # not the title twice
        saw = f"{text}. {finding.remedy}" if finding.remedy else text
        verdict: Verdict = "cant_tell" if unknown else "no"
        passes = cause is ObjectionKind.PASSING
        blocks = blocks and finding.counts
        return cls(verdict, what, saw, blocks, only, warns=not finding.counts, passes=passes, finding=finding)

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
