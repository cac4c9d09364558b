"""What earlier versions left on users' disks."""

from __future__ import annotations

import json
import shutil
import tarfile
import tempfile
from pathlib import Path
from typing import Any

RELEASES = sorted(path.parent for path in Path(__file__).parent.glob("*/interface.json"))
"""One folder for each version that was released."""

COLLECTED_ON = ("sim-hyperconverged", "sim-stretched")
"""The inventories for which ``collected.json`` lists the tests of a release's suites."""


def of(release: Path, name: str) -> Any:
    """What that version wrote down."""
    return json.loads((release / name).read_text(encoding="utf-8"))


def unpack(archive: Path, place: Path) -> Path:
    """Unpack the whole archive into ``place``, and return that."""
    with tarfile.open(archive) as packed:
        packed.extractall(place, **({"filter": "data"} if hasattr(tarfile, "data_filter") else {}))  # from 3.11.4 on
    return place


def unpacked(archive: Path, place: Path) -> Path:
    """The oldest run folder in that archive, in ``place``."""
    place.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as everything:
        oldest = min(unpack(archive, Path(everything)).rglob("journal.jsonl")).parent
        return Path(shutil.move(oldest, place))
