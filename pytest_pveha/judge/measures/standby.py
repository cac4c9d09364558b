"""How long a standby took to bring each guest back, and how old and how far apart its backups were.

Method: contributing/judging.md, "Backups and restores".

A *turn* is one guest's step in the runbook: it ``began``, the guest's process ``started``, the turn ``ended``, and the
guest was ``back`` when its checks had passed (mono ns). A *mark* is a condition that the test waited for.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.measured import Measured, between, sum_of
from pytest_pveha.judge.measures.restores import judge_backup_age, judge_restore_time
from pytest_pveha.judge.measures.steps import is_done, taken
from pytest_pveha.judge.records import SECOND, TestFacts, real, strings
from pytest_pveha.judge.registry import Definition, HasName, HasSid, Measure
from pytest_pveha.logbook.kinds import TakeoverTurn
from pytest_pveha.terms.backup_gaps import RPO_UNPROVEN
from pytest_pveha.terms.durations import length


def judge_takeover_time(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the seconds until the standby had the guest back: the operator's steps, earlier guests, and its restore.

    Raises:
        Inconclusive: one of them wasn't measured.
    """
    operator_steps = [_step(test, step) for step in strings(params.get("steps"))]
    # a test that restores by itself claims marks; the built-in drill records a turn for each guest
    restores = _restores_of_tier(test, subject) if "marks" in params else _turns_until(test, subject)
    parts = [*operator_steps, *restores]
    total = sum_of(parts)
    if total.high is None:
        # a part without a reason is a restore that was seen not to end in time (``censored``)
        why_untimed = "; ".join(part.about for part in parts if part.high is None and part.about)
        return replace(total, censored=not why_untimed, about=why_untimed)
    about = f"its own restore took {length(restores[-1].high or 0)}"
    if operator_steps:
        about += f", and the operator's steps {length(sum_of(operator_steps).high or 0)}"
    return replace(total, about=about)


def _turns_until(test: TestFacts, subject: str) -> list[Measured]:
    """Return the durations of the runbook's steps that the guest has to wait for, and last that of its own step.

    A turn is one guest's step. Its checks may pass (``back``) after it has ``ended``, if the guest needs a later one.
    """
    own_turn = next((turn for turn in test.turns if turn.guest == subject), None)
    if own_turn is None or own_turn.back is None or own_turn.ended is None:
        raise Inconclusive(f"the test didn't take {subject} over")
    position = test.turns.index(own_turn)
    waits = [_turn(test, turn, turn.delay) for turn in test.turns[:position]]
    if own_turn.back > own_turn.ended:  # it began to work at some time during the later turns
        waits.append(between(0, own_turn.back - own_turn.ended))
        for turn in test.turns[position + 1 :]:
            if turn.alone and turn.began is not None:  # the drill ran it separately, but the runbook wouldn't
                waits.append(replace(_turn(test, turn, turn.delay), low=0.0))
    return [*waits, _turn(test, own_turn, 0.0)]


def _turn(test: TestFacts, turn: TakeoverTurn, delay: float) -> Measured:
    """Return how long one guest's step in the runbook took, including the ``delay`` (s) after the guest's start.

    The step lasts from the request for the restore until the guest works and its delay is over. Only the upper bound
    includes our own preparations, and our wait for a guest that didn't work by the end of its step.
    The turn has the moments at which it ``began`` and ``ended``, the guest ``started``, and the guest worked
    (``back``).
    """
    fault = next((fault for fault in reversed(test.faults) if fault.restores == turn.guest), None)
    if fault is None or fault.after is None or turn.began is None or turn.ended is None:
        return Measured(None, 0.0, None, "s", about=f"{turn.guest} comes before it, and wasn't timed")
    restore_requested = fault.after
    delay_over = restore_requested if turn.started is None else turn.started + round(delay * SECOND)
    latest_end = max(turn.ended, delay_over)
    worked_in_its_turn = turn.back is not None and turn.back <= turn.ended
    earliest_end = latest_end if worked_in_its_turn else delay_over
    return between(max(0, earliest_end - restore_requested), max(0, latest_end - turn.began))


def _restores_of_tier(test: TestFacts, subject: str) -> list[Measured]:
    """Return the restore times of all earlier guests, and at last the guest's own.

    This is for a test that restores the guests itself, and claims the time of each with a mark.
    """
    claims = {claim.subject: claim.params for claim in test.claims if claim.measure == takeover_time.__name__}
    order = list(claims)
    if subject not in claims:
        raise Inconclusive(f"the test didn't take {subject} over")
    earlier = [_until_next(test, sid, claims[sid]) for sid in order[: order.index(subject)]]
    return [*earlier, judge_restore_time(test, subject, claims[subject])]


def _until_next(test: TestFacts, sid: str, params: Mapping[str, Any]) -> Measured:
    """Return the time from the request for the guest's restore until it works, and its delay is over.

    The next guest waits for ``delay`` seconds from the condition (mark) that ``delay_from`` names.
    """
    until_it_works = judge_restore_time(test, sid, params)
    delay = real(params.get("delay"))
    if not delay or until_it_works.high is None:
        return until_it_works
    until_delay_begins = judge_restore_time(test, sid, {"marks": params.get("delay_from")})
    if until_delay_begins.high is None:
        return until_delay_begins
    low = max(until_it_works.low, until_delay_begins.low + delay)
    high = max(until_it_works.high, until_delay_begins.high + delay)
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
    guest: HasSid | Iterable[HasSid],
    until: HasName | None = None,
    after: Iterable[str] = (),
    delay: tuple[HasName, float] | None = None,
) -> Measure:
    """Seconds until a standby has the guest back, including the operator's steps and all earlier guests.

    Args:
        guest: one, or several.
        until: the mark at which it is back, unless ``standby_drill`` has taken it over.
        delay: a mark, and the seconds from it for which the next guest waits.
    """
    params: dict[str, Any] = {"steps": list(after)}
    if until is not None:
        params["marks"] = [until.name]
    if delay is not None:
        mark, seconds = delay
        params |= {"delay_from": [mark.name], "delay": seconds}
    guests = tuple(guest) if isinstance(guest, Iterable) else (guest,)
    return Measure(guests=guests, params=params, applies=bool(guests))


def judge_worst_loss(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the age of the guest's newest backup or the time between its backups, whichever is longer, in seconds.

    The lower bound is the newest backup's age, or last week's longest ``gap`` between backups that pruning can't
    explain. The upper bound is at least the ``interval`` of its regular backups, and unknown without one.

    Raises:
        Inconclusive: nobody looked.
    """
    age = judge_backup_age(test, subject, params)
    backup = next(backup for backup in test.backups if backup.guest == subject)
    low = max(age.low, backup.gap)
    high = None if backup.interval is None else max(low, backup.most, backup.interval)  # ``most``: its age at most
    remarks = [f"its newest backup was {length(age.low)} old"]
    if backup.interval is None:
        remarks.append("there is no other")
    else:
        remarks.append(f"its backups are up to {length(max(backup.interval, backup.gap))} apart")
    measured = Measured(high, low, high, "s", about=", and ".join(remarks))
    for claim in test.claims:
        is_this_claim = (claim.measure, claim.subject) == (worst_loss.__name__, subject)
        if is_this_claim and low <= (claim.objective or 0):  # it may meet its RPO, so a miss is no certain failure
            return replace(measured, findings=(RPO_UNPROVEN(subject, rpo=claim.objective),))
    return measured


@Definition(
    judge_worst_loss,
    "s",
    above="a takeover could have cost {subject} the work of {value} (objective: {objective})",
    title="backup age or interval",
    remedy="Read the logs of the first site's backup job and of the sync job, and run them more often",
)
def worst_loss(guests: Iterable[HasSid]) -> Measure:
    """The age of each guest's newest backup or the time between its backups, whichever is longer, in seconds."""
    guests = tuple(guests)
    return Measure(guests=guests, applies=bool(guests))
