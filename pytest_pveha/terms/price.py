"""What a run costs guests, in the words that plan and report share."""

from __future__ import annotations

from typing import Final

STOPS: Final = ("crashes", "restarts", "migrations")
"""How a guest's process ends: uncleanly, by a shutdown, or in a live migration. A container moves by a restart."""

DAMAGE: Final = (
    "A crash is an unclean stop, as if the guest lost power. It can lose recent writes, and damage file systems and "
    "databases."
)
