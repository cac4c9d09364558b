"""How long a standby took to bring each guest of a tier back.

Method: docs/explanation/method.md, "Backups and restores".
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from pytest_pveha.errors import Inconclusive
from pytest_pveha.judge.measured import Measured, between
from pytest_pveha.judge.measures.restores import judge_restore_time
from pytest_pveha.judge.measures.steps import is_done, taken
from pytest_pveha.judge.records import TestFacts, real, strings
from pytest_pveha.judge.registry import Definition, HasName, HasSid, Measure
from pytest_pveha.terms.durations import length


def judge_takeover_time(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the sum of the operator's steps, and of the restores up to this guest's.

    Raises:
        Inconclusive: one of them wasn't measured.
    """
    claims = {claim.subject: claim.params for claim in test.claims if claim.measure == takeover_time.__name__}
    order = list(claims)
    if subject not in claims:
        raise Inconclusive(f"the test didn't take {subject} over")
    by_people = [_step(test, step) for step in strings(params.get("steps"))]
    earlier = [_until_next(test, sid, claims[sid]) for sid in order[: order.index(subject)]]
    parts = [*by_people, *earlier, judge_restore_time(test, subject, claims[subject])]
    low, highs = sum(part.low for part in parts), [part.high for part in parts if part.high is not None]
    if len(highs) < len(parts):
        return Measured(None, low, None, "s", censored=True)
    about = f"its own restore took {length(highs[-1])}"
    if by_people:
        about += f", and the operator's steps {length(sum(highs[: len(by_people)]))}"
    return Measured((low + sum(highs)) / 2, low, sum(highs), "s", about=about)


def _until_next(test: TestFacts, sid: str, params: Mapping[str, Any]) -> Measured:
    """Return the time from the request for the guest's restore until it works, and its delay is over."""
    works = judge_restore_time(test, sid, params)
    if not (delay := real(params.get("delay"))) or works.high is None:
        return works
    started = judge_restore_time(test, sid, {"marks": params.get("delay_from")})
    if started.high is None:
        return started
    low, high = max(works.low, started.low + delay), max(works.high, started.high + delay)
    return Measured((low + high) / 2, low, high, "s")


def _step(test: TestFacts, step: str) -> Measured:
    if not is_done(test, step):
        raise Inconclusive(f"nobody confirmed the step {step}")
    return between(*taken(test, step))


@Definition(
    judge_takeover_time,
    "s",
    above="the standby brought {subject} back after {value} (objective: {objective})",
    remedy="Check the speed of the backup server, its network and the target storage, or move large guests to a tier "
    "that can wait",
)
def takeover_time(
    guest: HasSid, until: HasName, after: Iterable[str] = (), delay: tuple[HasName, float] | None = None
) -> Measure:
    """Until a standby has the guest back, in seconds: these steps of people, the test's earlier guests, and its own.

    Args:
        delay: a mark, and the seconds from it for which the next guest waits.
    """
    params: dict[str, Any] = {"marks": [until.name], "steps": list(after)}
    if delay is not None:
        mark, seconds = delay
        params |= {"delay_from": [mark.name], "delay": seconds}
    return Measure(guests=(guest,), params=params)
