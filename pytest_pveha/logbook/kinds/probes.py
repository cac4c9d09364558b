"""Lines about the answers of probes, and about values that were seen to change."""

from collections.abc import Sequence

from pytest_pveha.logbook.json_models import Omitted, Word, model
from pytest_pveha.logbook.kinds.base import MOST, LineData


@model
class WatchLine(LineData):
    """A probe begins."""

    KIND = "watch"

    probe: str = ""
    subject: str = ""
    what: str = ""
    period_ms: int = 0
    """The longest time between two questions."""
    patience_ms: Omitted[int | None] = None
    """How long it waits for an answer, if that may be longer than the time between two questions."""

    @property
    def is_sound(self) -> bool:
        return bool(self.probe and self.subject)


@model
class Samples(LineData):
    """Equal answers of one probe in a row. Each was true at some moment between its question and its end."""

    KIND = "samples"

    probe: str = ""
    subject: str = ""
    answer: str = ""
    saw: str = ""
    first: int = 0
    """When the first question was sent; it was answered at ``first_end``. The same holds for ``last``."""
    last: int = 0
    first_end: int = 0
    last_end: int = 0
    count: int = 0
    worst_gap: int = 0
    """The longest time (ns) between two questions."""
    first_out: Omitted[int | None] = None
    """By when the first question had left, if nobody answered it."""
    worst_late: int = 0
    """The longest delay (ns) against the schedule."""

    @property
    def is_sound(self) -> bool:
        """Whether the line names its probe and subject, and has a known answer and moments in a possible order.

        ``first`` and ``last`` are when the first and the last question were sent, ``…_end`` when each ended, and
        ``first_out`` by when an unanswered first one had left.
        """
        return (
            bool(self.probe and self.subject)
            and self.answer in ("good", "bad", "unknown")
            and self.first <= self.last <= self.last_end
            and self.first <= self.first_end <= self.last_end
            and self.count >= 1
            and (self.first_out is None or self.first <= self.first_out <= self.first_end)
        )


@model
class Took(LineData):
    """How long the good answers of one probe took between two moments."""

    KIND = "took"

    probe: str = ""
    subject: str = ""
    since: int = 0
    until: int = 0
    took: Sequence[tuple[int, int]] = ()
    """Each step of length (see ``logbook.latency``), with its number of answers."""

    @property
    def is_sound(self) -> bool:
        counted = {steps for steps, count in self.took if 0 <= steps < MOST and 0 < count < MOST}
        return bool(self.probe) and self.since <= self.until and len(counted) == len(self.took)


INACTIVE_GROUPS = "ceph/inactive"
"""The ``what`` of a ``Seen`` whose value has the ids of Ceph's inactive placement groups, or is ``NOT_LISTED``."""
NOT_LISTED = "not listed"


@model
class Seen(LineData):
    """A value changed from ``old`` to ``new`` between two moments. ``old`` is None at the first look."""

    KIND = "seen"

    what: str = ""
    old: Word | None = None
    new: Word = ""
    low: int = 0
    high: int = 0
    source: str = ""
    """One of api, ssh, bmc and journal NODE."""

    @property
    def span(self) -> tuple[int, int]:
        """The moments between which the value changed (mono ns)."""
        return self.low, self.high

    @property
    def is_change(self) -> bool:
        """Whether the value differs from an earlier look, and this isn't the first look."""
        return self.old not in (None, self.new)

    @property
    def is_sound(self) -> bool:
        return bool(self.what) and self.low <= self.high
