"""The site's own command that says whether a storage's copies are in sync: DRBD, StarWind, a vendor's plugin."""

from dataclasses import dataclass, field
from pathlib import Path

from pytest_pveha.base.clock import Clock
from pytest_pveha.handles.guests.application import Client

TIMEOUT = 60.0
"""Seconds that one call may take."""


@dataclass(frozen=True, slots=True)
class HealthCommand:
    """``storages.NAME.healthy``. It runs on this machine, in the inventory's folder."""

    words: tuple[str, ...] = field(repr=False)
    folder: Path
    within: float
    """Seconds that a fault waits for it."""

    def trouble(self, clock: Clock) -> str:
        """Run it and return why the storage isn't healthy, or nothing. SiteError if it can't be run."""
        return Client(self.words, self.folder, timeout=TIMEOUT).trouble(clock)
