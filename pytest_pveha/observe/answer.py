"""What a question about the site can be answered with."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Literal

from pytest_pveha.base.errors import NoProxmox
from pytest_pveha.terms.finding import Code, Finding, in_words

Verdict = Literal["yes", "no", "cant_tell", "not_there"]


@dataclass(frozen=True, slots=True)
class Answer:
    """A verdict, and what was seen."""

    verdict: Verdict
    saw: str
    bounds: tuple[int, int] | None = None
    """Between which moments (mono ns) the condition came true, where the condition itself knows them."""
    final: bool = False
    """Whether the answer cannot change any more, so that waiting longer is useless."""
    findings: tuple[Finding, ...] = ()
    """What is wrong, if the answer says more than the code of its question: which guest or node, or at which level."""
    fields: Mapping[str, object] = field(default_factory=dict, compare=False)
    """More fields for the finding of a wait that ends with this answer."""

    def found(self, code: Code, title: str) -> tuple[Finding, ...]:
        """Return the findings of this answer to a check with that code and title; none if the answer is yes."""
        if self.verdict == "yes" or self.findings:
            return self.findings
        if self.verdict == "no":
            return (code("", self.saw),)
        return (code.unknown(f"we couldn't complete the check “{title}”", "", self.saw),)


def yes(saw: str, bounds: tuple[int, int] | None = None) -> Answer:
    """The condition was seen to hold."""
    return Answer("yes", saw, bounds)


def no(saw: str) -> Answer:
    """The condition was seen not to hold."""
    return Answer("no", saw)


def wrong(finding: Finding, *more: Finding) -> Answer:
    """A check found this. It can't tell if none of the findings is an observation."""
    findings = (finding, *more)
    seen = any(found.verdict == "rejected" for found in findings)
    return Answer("no" if seen else "cant_tell", in_words(findings, len(findings)), findings=findings)


def unless(findings: Iterable[Finding], otherwise: Answer) -> Answer:
    """Return the answer that has these findings, or ``otherwise`` if there are none."""
    found = list(findings)
    return wrong(*found) if found else otherwise


def never(saw: str) -> Answer:
    """The condition was seen not to hold, and nothing that is under way will change that."""
    return Answer("no", saw, final=True)


def cant_tell(why: str) -> Answer:
    """Nothing usable was observed."""
    return Answer("cant_tell", why)


def not_there() -> Answer:
    """The question is about Proxmox VE, and the site has none."""
    return Answer("not_there", str(NoProxmox()))


def together(answers: Mapping[str, Answer], good: str) -> Answer:
    """Combine several subjects' answers. Any "no" wins, then any "can't tell"; otherwise say yes with ``good``."""
    for verdict, answer_with in (("no", no), ("cant_tell", cant_tell)):
        if reasons := [f"{name}: {answer.saw}" for name, answer in answers.items() if answer.verdict == verdict]:
            return answer_with("; ".join(reasons))
    return yes(good)
