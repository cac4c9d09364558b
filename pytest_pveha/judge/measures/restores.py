"""How long a restore took until each mark, and how old the backup was."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from pytest_pveha.errors import Inconclusive
from pytest_pveha.judge.measured import Measured, at_least, between, seconds_up
from pytest_pveha.judge.records import SECOND, TestFacts, real, strings
from pytest_pveha.judge.registry import Definition, HasName, HasSid, Measure

MIB: Final = 1 << 20


def judge_restore_time(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the seconds from the request for the restore to the last of the marks; the reason names the others too.

    Raises:
        Inconclusive: no restore was asked for, or a mark was neither met nor missed.
    """
    fault = next((fault for fault in test.faults if fault.restores == subject), None)
    if fault is None or fault.before is None:
        raise Inconclusive(f"no restore of {subject} was asked for")
    asked_low, asked_high = fault.before, fault.before if fault.after is None else fault.after
    marks = strings(params.get("marks"))
    if not marks:
        raise Inconclusive("the claim names no mark")
    reached = []
    measured: Measured | None = None
    for mark in marks:
        row = next((expect for expect in reversed(test.expects) if expect.condition == mark), None)
        if row is None:
            raise Inconclusive(f"it was not looked whether {mark}")
        low, high = row.low, row.high
        if row.outcome == "not_met":
            waited = row.within or 0.0
            return at_least(round(waited * SECOND)) if measured is None else at_least(round(measured.low * SECOND))
        if row.outcome != "met" or low is None or high is None:
            raise Inconclusive(f"whether {mark} could not be told")
        measured = between(max(0, low - asked_high), max(0, high - asked_low))
        reached.append(f"{mark} after {seconds_up(max(0, high - asked_low)):.1f} s")
    assert measured is not None
    about = "; ".join([*reached, *_speed(fault.params, reached, test, asked_low, marks[0])])
    return Measured(measured.value, measured.low, measured.high, measured.unit, about=about)


@Definition(
    judge_restore_time,
    "s",
    above="restoring {subject} took {value} (objective: {objective})",
    remedy="Check the speed of the backup server, its network and the target storage, or use a live restore",
)
def restore_time(guest: HasSid, until: Iterable[HasName]) -> Measure:
    """From asking for a guest's restore to the last of these marks, in seconds; the others are told with it."""
    return Measure(guests=(guest,), params={"marks": [mark.name for mark in until]})


def _speed(params: Mapping[str, Any], reached: list[str], test: TestFacts, asked: int, first: str) -> list[str]:
    """Return how much the restore read in a second, as words; nothing if that is unknown."""
    size = real(params.get("size"))
    row = next((expect for expect in reversed(test.expects) if expect.condition == first), None)
    high = row.high if row is not None else None
    if not size or not reached or high is None or high <= asked:
        return []
    return [f"{size / MIB / ((high - asked) / SECOND):.0f} MiB/s"]


def judge_backup_age(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many seconds old the newest backup was at the request for the restore.

    Raises:
        Inconclusive: nobody looked.
    """
    del params
    row = next((backup for backup in test.backups if backup.guest == subject), None)
    if row is None:
        raise Inconclusive(f"no backup of {subject} was looked for")
    low, high = row.least, row.most
    if low > high:
        raise Inconclusive(f"how old the backup of {subject} is was not told")
    low, high = max(0.0, low), max(0.0, high)
    return Measured((low + high) / 2, low, high, "s", about=row.volume)


@Definition(
    judge_backup_age,
    "s",
    above="the newest backup of {subject} was {value} old, and a restore would lose all work since then "
    "(objective: {objective})",
    remedy="Read the log of the last backup job, and run the job more often",
)
def backup_age(guests: Iterable[HasSid]) -> Measure:
    """How old each guest's newest backup was when it was restored, in seconds."""
    return Measure(guests=tuple(guests))
