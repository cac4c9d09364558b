"""Lines about what a run sets up outside its tests: its changes and its trials."""

from collections.abc import Mapping, Sequence
from dataclasses import field
from typing import Any, ClassVar

from pytest_pveha.logbook.json_models import Omitted, model
from pytest_pveha.logbook.kinds.base import LineData
from pytest_pveha.terms.durations import length


@model
class StageLine(LineData):
    """All that a run of version 0.2 had set up for its tests. The last such line counts; see ``ChangeLine``."""

    KIND = "stage"
    CONTROL = True

    guests: Sequence[Mapping[str, Any]] = ()
    emptied: str = ""
    """The node that its production guests leave."""
    moves: Mapping[str, str] = field(default_factory=dict)
    shutdowns: Mapping[str, str] = field(default_factory=dict)
    settings: Sequence[Mapping[str, str]] = ()


@model
class ChangeLine(LineData):
    """A move, stop, held setting or test guest is about to be made, or has ended. The last line of each id counts."""

    KIND = "change"
    CONTROL = True
    OPEN: ClassVar[str] = "open"
    UNDONE: ClassVar[str] = "undone"
    THEIRS: ClassVar[str] = "theirs"
    ACCEPTED: ClassVar[str] = "accepted"

    change: str = ""
    state: str = "open"
    """``theirs`` if a colleague has since moved or stopped the guest; ``accepted`` after ``pveha heal --accept``."""
    guest: Omitted[str] = ""
    type: Omitted[str] = ""
    params: Omitted[Mapping[str, Any] | None] = None
    what: Omitted[str] = ""
    by_hand: Omitted[str] = ""
    why: Omitted[str] = ""
    """Why its undo has failed."""
    down_since: Omitted[float | None] = None
    """Since when it keeps a guest down (epoch seconds)."""

    def told(self, now: float) -> str:
        """Return what is left at that time (epoch seconds), for people."""
        cause = "" if self.type == "Silent" else " because of us"  # a guest that runs may be silent by its own doing
        down = f"{cause}, so far for {length(max(0.0, now - self.down_since))}" if self.down_since else ""
        why = f" ({self.why})" if self.why else ""
        return f"{self.what or self.change}{down}{why}"


@model
class Trial(LineData):
    """What a test guest has shown on a node outside a test, or couldn't show."""

    KIND = "trial"
    PASSED: ClassVar[str] = "passed"
    FAILED: ClassVar[str] = "failed"
    UNKNOWN: ClassVar[str] = "unknown"

    what: str = ""
    """``hardware``, ``migration``, ``network``, ``cable`` or ``backup``."""
    subject: str = ""
    """The hardware or the network that was tried."""
    node: str = ""
    """Empty if it couldn't be tried on any."""
    outcome: str = "unknown"
    guests: Sequence[str] = ()
    """The production guests that it stands for."""
    detail: str = ""
    peer: Omitted[str] = ""
    """The node from which the guest or the frames came."""
    member: Omitted[str] = ""
    """The member of a bond that carried the network alone."""
    only_mtu_unknown: Omitted[bool] = False
    """Whether small frames passed, although the outcome is unknown."""

    @property
    def is_sound(self) -> bool:
        return self.outcome in (self.PASSED, self.FAILED, self.UNKNOWN)
