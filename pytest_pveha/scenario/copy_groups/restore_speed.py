"""Decides which restores may run side by side. Sharing the backup server must make none miss its ``restore_rto``."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

AT_ONCE: Final = 4


@dataclass(slots=True)
class RestoreSpeed:
    """What the newest restore that ran alone has shown."""

    restore_rto: float | None
    size: int = 0
    seconds: float = 0.0

    @property
    def is_needed(self) -> bool:
        """Whether a restore must run alone before any may run side by side."""
        return self.restore_rto is not None and not self.size

    def may_share(self, size: int) -> bool:
        """Return whether so many bytes would need at most half of the limit, although others slow them down."""
        if self.restore_rto is None or self.is_needed:
            return self.restore_rto is None
        alone = self.seconds * max(1.0, size / self.size)
        return AT_ONCE * alone <= self.restore_rto / 2
