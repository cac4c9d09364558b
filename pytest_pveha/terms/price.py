"""What a run costs guests, in the words that plan and report share."""

from typing import Final

STOPS: Final = ("crashes", "restarts", "migrations")
"""How a guest's process ends: uncleanly, by a shutdown, or in a live migration. A container moves by a restart."""

LIVE: Final = 10.0
"""Seconds a VM may be away in a live migration: 0.03 to 0.15 were measured, and a restart takes longer than this."""

WITHOUT_QUORUM: Final = 1200
"""Seconds for which plans expect guests to be down if resets cost the cluster its quorum, and nodes must boot."""

DAMAGE: Final = (
    "A crash is an unclean stop, as if the guest lost power. It can lose recent writes, and damage file systems and "
    "databases."
)
