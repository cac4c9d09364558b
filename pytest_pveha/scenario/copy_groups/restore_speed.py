"""Decides which restores may run side by side. Sharing the backup server must make none miss its ``restore_rto``."""

from dataclasses import dataclass
from typing import Final

from pytest_pveha.base.errors import PreflightRefused

AT_ONCE: Final = 4


@dataclass(slots=True)
class RestoreSpeed:
    """What the run's newest restore that ran alone has shown."""

    size: int = 0
    seconds: float = 0.0
    shook_ring: PreflightRefused | None = None
    """What ended a restore, alone or not, that disturbed corosync. No further one may begin."""

    def is_needed(self, restore_rto: float | None) -> bool:
        """Return whether a restore must run alone before any may run side by side."""
        return restore_rto is not None and not self.size

    def may_share(self, size: int, restore_rto: float | None) -> bool:
        """Return whether so many bytes would need at most half of the limit, although others slow them down."""
        if restore_rto is None or not self.size:
            return restore_rto is None
        alone = self.seconds * max(1.0, size / self.size)
        return AT_ONCE * alone <= restore_rto / 2
