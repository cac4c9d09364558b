"""What a rule for every test is, and how it registers itself."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final

from pytest_pveha.judge.claims import ClaimVerdict
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.terms.finding import Code, Finding, Level, Premise, define


@dataclass(frozen=True, slots=True)
class Breach:
    """A guest, or a part of the site, that breaks a rule; how often it surely did; and what was seen."""

    subject: str
    count: int
    why: str
    code: Code | None = None
    """Its code, if that isn't the rule's own."""


class NoSubject(Exception):
    """The test has nothing that the rule is about."""


Check = Callable[[TestFacts], Iterator[Breach | Finding | ClaimVerdict]]
"""Yields what breaks the rule, where a finding counts once; or the results of a measure that it claims for every test.

Raises Inconclusive if the journal can't tell, and NoSubject.
"""


@dataclass(frozen=True, slots=True)
class Rule:
    """A rule that every destructive test must meet; see ``rule``. Its results are counts."""

    name: str
    check: Check
    code: Code
    since: int
    watchers: tuple[str, ...]
    rank: int
    cause: bool
    echo_of: str
    in_updates: bool


REGISTERED: Final[list[Rule]] = []


def rule(
    headline: str,
    remedy: str = "Find it in the test's timeline, and read the nodes' journals for that time",
    *,
    since: int,
    level: Level = "fail",
    watchers: tuple[str, ...] = (),
    rank: int = 100,
    cause: bool = False,
    echo_of: str = "",
    in_updates: bool = False,
    disproves: Premise = Premise.TESTED,
) -> Callable[[Check], Check]:
    """Register the function as a rule. Verdicts know the rule by the function's name.

    Args:
        headline: of a breach; see ``Code``. It may name the breach's ``{subject}`` and ``{count}``.
        since: the version of the rules for judging (``logbook.rules_version``) in which it appeared. Older runs
            didn't watch for it, so it doesn't judge them.
        level: that of its own code; ``unknown`` if each breach has another code, so that its own means "can't tell".
        watchers: the functions in ``observe/watchers/`` whose lines it reads. Probes, canaries and the cluster's tasks
            are always watched.
        rank: its place among the rules in a verdict.
        cause: whether a breach causes other findings, so that a reason names it first.
        echo_of: a rule whose breach also breaks this one. A reason then names only that one.
        in_updates: whether it also judges an update that ``pveha watch`` has seen, which has no fault.
        disproves: what a breach disproves; see ``Code``.
    """

    def register(check: Check) -> Check:
        if any(other.name == check.__name__ for other in REGISTERED):
            raise ValueError(f"two rules have the name {check.__name__}")
        code = define(check.__name__, headline, remedy, level, disproves=disproves)
        REGISTERED.append(Rule(check.__name__, check, code, since, watchers, rank, cause, echo_of, in_updates))
        return check

    return register
