"""The downtime that the plan has announced for the guests that a run shuts down. It is a limit."""

import math
from collections.abc import Collection, Mapping

from pytest_pveha.base.clock import SECOND, Clock


class DowntimeLimit:
    """Counts each guest's seconds against those in the plan. A guest that the plan doesn't shut down has none."""

    def __init__(self, clock: Clock, announced: Mapping[str, float]) -> None:
        self._clock = clock
        self._left = dict(announced)
        self._down_since: dict[str, float] = {}

    def allows(self, sids: Collection[str]) -> float:
        """Return for how many more seconds all of these guests may be down."""
        now = self._clock.now().utc / SECOND
        left = (self._left.get(sid, 0.0) - (now - self._down_since.get(sid, now)) for sid in sids)
        return min(left, default=math.inf)

    @property
    def left(self) -> float:
        """The same for the guests that are down now."""
        return self.allows(self._down_since)

    def stopped(self, sid: str, since: float) -> None:
        """Count the guest's downtime from then on (epoch seconds)."""
        self._down_since.setdefault(sid, since)

    def started(self) -> None:
        """Stop counting."""
        self._left |= {sid: self.allows([sid]) for sid in self._down_since}
        self._down_since.clear()
