"""Lines about backups, and about a standby's drill."""

from collections.abc import Sequence

from pytest_pveha.logbook.json_models import Omitted, model
from pytest_pveha.logbook.kinds.base import LineData


@model
class BackupLine(LineData):
    """A guest's newest backup, with the bounds of its age in seconds."""

    KIND = "backup"

    guest: str = ""
    volume: str = ""
    taken: int | None = None
    """Its time stamp (epoch s)."""
    least: float = 0.0
    most: float = 0.0
    size: int | None = None
    verification: str = ""
    interval: Omitted[float | None] = None
    """On a standby: the most seconds between two of the guest's regular backups."""
    gap: Omitted[float] = 0.0
    """On a standby: the seconds of the last week's longest gap that pruning can't have made."""


@model
class TakeoverTurn(LineData):
    """A guest's turn in a standby's drill. These lines are in the runbook's order."""

    KIND = "takeover"

    guest: str = ""
    node: str = ""
    alone: str = ""
    """Why its copy didn't run with the others in the closed network; empty if it did."""
    delay: float = 0.0
    """Seconds from its start for which the next guest waits."""
    began: int | None = None
    started: int | None = None
    """When its process was seen."""
    ended: int | None = None
    """When it worked, or was given up. Without it, nobody knows how long its step takes."""
    back: int | None = None
    """When its checks had passed. That is after ``ended`` if it needed a later guest."""
    checked: Sequence[str] = ()
    command_passed: bool = False
    size: Omitted[int] = 0
    """Bytes of its backup; 0 if that is unknown."""
    crowded: Omitted[bool] = False
    """Whether its node has too little memory for it beside the guests before it."""
