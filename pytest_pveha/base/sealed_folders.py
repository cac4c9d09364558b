"""Tells a sealed folder from any other, so that nothing writes into it."""

import os
from pathlib import Path
from typing import Final

MANIFEST: Final = "MANIFEST"
JOURNAL: Final = "journal.jsonl"
CHANGES: Final = "changes.log"
INCIDENT: Final = "incident.json"
"""The result in a sealed folder of ``pveha incident``."""
RECORD: Final = "acceptance.json"
"""The result in a sealed folder of ``pveha acceptance``."""


def is_sealed(folder: Path) -> bool:
    """Return whether it is a sealed run, incident or record. Other folders may have a MANIFEST too."""
    if not os.path.lexists(folder / MANIFEST):
        return False
    return any(os.path.lexists(folder / name) for name in (JOURNAL, INCIDENT, RECORD))


def sealed_around(folder: Path) -> Path | None:
    """Return the sealed folder that is this one or contains it; None if there is none. It follows links."""
    real = Path(os.path.realpath(folder))
    return next(filter(is_sealed, (real, *real.parents)), None)
