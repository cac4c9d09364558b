"""The part of verdict.json that says whether production would come back. ``stored_verdict.py`` has the rest."""

from collections.abc import Mapping, Sequence
from dataclasses import field
from enum import StrEnum
from typing import Annotated, Final

from pytest_pveha.judge.stored_tests import CANT_TELL
from pytest_pveha.logbook.json_models import AnyObject, Omitted, Published, Shape, model
from pytest_pveha.logbook.kinds import Timed
from pytest_pveha.terms.come_back import Term

Amount = Annotated[int, Published(type="number")]


class InTime(StrEnum):
    """Whether a guest would be back within its RTO."""

    YES = "yes"
    NO = "no"
    MAYBE = "maybe"
    UNKNOWN = "unknown"


_STORED_ANSWERS: Final = [*(answer.value for answer in InTime), "agent"]
"""Verdicts before version 0.9 have the last for a boot of which only the first response was seen."""


@model
class TimeTerm(Shape):
    """One part of the time within which a guest is back."""

    name: Annotated[str, Published(enum=[term.value for term in Term])] = ""
    seconds: float = 0.0
    measured: bool = False
    """Whether a run measured it on this site. Otherwise it follows from HA's timers and from the configuration."""
    guest: Omitted[str] = ""
    """Whose term it is, if that is another guest for which this one waits."""


@model
class GuestComeBack(Shape):
    """Whether a production guest would come back after the loss of its node."""

    guest: str = ""
    name: str = ""
    ha: bool = False
    result: str = CANT_TELL
    in_time: Annotated[str, Published(enum=_STORED_ANSWERS)] = InTime.UNKNOWN.value
    nodes: Sequence[str] = ()
    """Where HA would start it."""
    why: str = ""
    """Why it would or may stay down, as a clause."""
    doubt: str = ""
    """A failure of the run that concerns the guest."""
    shown: AnyObject[Mapping[str, str]] = field(default_factory=dict)
    """What it needs on those nodes → whether that was seen to work."""
    boot: AnyObject[Timed] | None = None
    expected: Sequence[float] | None = None
    """The least and the most seconds until it would respond; None if it would stay down."""
    terms: Omitted[Sequence[TimeTerm]] = ()
    """The parts of those most seconds, in the order of time. They add up to them exactly."""
    rto: float | None = None
    uses: Omitted[Sequence[str]] = ()
    hosts: Omitted[Sequence[str]] = ()
    settings: Omitted[AnyObject[Mapping[str, str]] | None] = None
    waits: Omitted[float | None] = None
    late_mounts: Omitted[Amount] = 0
    start_unseen: Omitted[bool] = False
    """These six are as in ``GuestOutlook``; each is empty if the run didn't record it."""
    lacks_memory: Omitted[Amount] = 0
    """The bytes that its recovery node lacks, unless the guest was seen to come back there."""
    came_back_lacking: Omitted[Amount] = 0
    """The bytes that its recovery node lacked, if the guest came back there all the same."""
    starts_together: Omitted[Amount] = 0
    kept_from: Omitted[Sequence[str]] = ()
    confined_to: Omitted[Sequence[str]] = ()
    outside_needs: Omitted[Sequence[str]] = ()
    starts_alone: Omitted[bool] = False
    has_own_node: Omitted[bool] = False
    home: Omitted[str] = ""
    delay: Omitted[float | None] = None
    lowest_id: Omitted[str | None] = None
    rejoins_after: Omitted[float] = 0.0
    fails_back_to: Omitted[str] = ""
    loses: Omitted[float | None] = None
    """These twelve are as in ``GuestOutlook``."""


@model
class ComeBack(Shape):
    failovers: AnyObject[Mapping[str, Timed]] = field(default_factory=dict)
    guests: Sequence[GuestComeBack] = ()
    guest_memory: Omitted[Amount] = 0
    """The bytes that HA guests may use, so that any node can fail."""
    shortest_rto: Omitted[float | None] = None
    networks: Omitted[AnyObject[Mapping[str, str]] | None] = None
    """Each network → the worst outcome of its trial."""
    memory_on_each_node: Omitted[Amount] = 0
    """As in ``OutlookLine``. These four are set only if no guest is under HA."""
