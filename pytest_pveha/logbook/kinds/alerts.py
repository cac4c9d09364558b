"""Lines about the alerts of the site's monitoring."""

from collections.abc import Sequence

from pytest_pveha.logbook.json_models import model
from pytest_pveha.logbook.kinds.base import MOST, NEVER, LineData


@model
class AboutAlerts(LineData):
    """A line about the site's alerts. It belongs to no test."""


@model
class AlertsOpen(AboutAlerts):
    """The run begins to read alerts. A fault must raise one within so many seconds."""

    KIND = "alerts.open"

    source: str = ""
    within: float = 0.0

    @property
    def is_sound(self) -> bool:
        return 0 < self.within < MOST


@model
class AlertsRead(AboutAlerts):
    """The run read the alerts without a gap from ``first`` to ``last``. If ``trouble`` is set, every try failed."""

    KIND = "alerts.read"

    first: int = NEVER
    last: int = 0
    trouble: str = ""


@model
class AlertLine(AboutAlerts):
    """An alert appeared between two moments. If it is listed again after its end, the line is repeated."""

    KIND = "alert"

    number: int = 0
    name: str = ""
    subjects: Sequence[str] = ()
    """The parts of the site that it names."""
    topics: Sequence[str] = ()
    low: int | None = None
    """None if there was no reading before."""
    high: int = 0
    started: int = 0
    """When it began by its own word, on our clock (mono ns)."""
    muted: str = ""
    """One of silenced and inhibited, or empty."""

    @property
    def is_sound(self) -> bool:
        return self.low is None or self.low <= self.high


@model
class AlertEnd(AboutAlerts):
    """The alert was no longer listed at that moment."""

    KIND = "alert.end"

    number: int = 0
    high: int = 0
