"""The steps of a runbook that people confirmed."""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.measured import Measured, between, counted
from pytest_pveha.judge.records import TestFacts, strings
from pytest_pveha.judge.registry import Definition, Measure
from pytest_pveha.terms.finding import Premise


def judge_unconfirmed_steps(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many steps nobody confirmed. The reason names how long each of the others took.

    Raises:
        Inconclusive: the claim names none.
    """
    steps = strings(params.get("steps"))
    if not steps:
        raise Inconclusive("the claim names no step")
    missing = []
    durations = []
    for step in steps:
        if is_done(test, step):
            durations.append(f"{step} {between(*taken(test, step))}")
        else:
            missing.append(f"{step}: nobody said done")
    return replace(counted(len(missing), len(missing)), about="; ".join(missing + durations))


@Definition(
    judge_unconfirmed_steps,
    "count",
    above="nobody confirmed {value} of the runbook's steps",
    remedy="Go through the open steps with the operators, and correct the runbook",
    disproves=Premise.NOTHING,
)
def unconfirmed_steps(steps: Iterable[str]) -> Measure:
    """How many of these runbook steps nobody confirmed. The result lists each step's duration."""
    return Measure(params={"steps": list(steps)})


def is_done(test: TestFacts, step: str) -> bool:
    """Return whether the step was asked for, and somebody confirmed it."""
    return step in test.asks and step in test.answers and test.answers[step].answer == "done"


def taken(test: TestFacts, step: str) -> tuple[int, int]:
    """Return the least and the greatest time (ns) from the request for the step to its confirmation."""
    asked = test.asks[step]
    answer = test.answers[step]
    return max(0, answer.low - asked), max(0, answer.high - asked)
