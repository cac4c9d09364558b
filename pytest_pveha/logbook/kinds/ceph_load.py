"""Lines about the load on a scratch RBD image."""

from collections.abc import Sequence

from pytest_pveha.logbook.json_models import model
from pytest_pveha.logbook.kinds.base import MOST, LineData


@model
class LoadLine(LineData):
    """The load on a scratch RBD image, or why there is none. ``size`` and ``block`` are bytes."""

    KIND = "load"

    node: str = ""
    pool: str = ""
    size: int = 0
    block: int = 0
    rate: int = 0
    depth: int = 0
    why_not: str = ""

    @property
    def is_sound(self) -> bool:
        return bool(self.why_not) or all(0 < value < MOST for value in (self.size, self.block, self.rate, self.depth))


@model
class LoadWindow(LineData):
    """The load's writes that returned between two moments."""

    KIND = "load.writes"

    since: int = 0
    until: int = 0
    took: Sequence[tuple[int, int]] = ()
    """Each step of length (see ``logbook.latency``), with its number of writes."""
    hung: int = 0
    """Writes that had been waiting for a second or longer at the end."""

    @property
    def is_sound(self) -> bool:
        counted = {steps for steps, count in self.took if 0 <= steps < MOST and 0 < count < MOST}
        return self.since < self.until and len(counted) == len(self.took) and 0 <= self.hung < MOST
