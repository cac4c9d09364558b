"""Reads a run's verdict and a record in today's format. The caller checks the folder's seal first."""

import json
from pathlib import Path
from typing import Any

from pytest_pveha.base.errors import EvidenceError
from pytest_pveha.base.sealed_folders import JOURNAL, RECORD
from pytest_pveha.logbook import upgrade
from pytest_pveha.logbook.rules_version import UNNUMBERED, rules_of


def stored_verdict(run_dir: Path) -> dict[str, Any]:
    """Return the content of verdict.json. Raises OSError, ValueError or RecursionError."""
    try:
        rules = rules_of(run_dir / JOURNAL)
    except EvidenceError:  # whoever needs the journal reports that
        rules = UNNUMBERED
    return upgrade.verdict(_object_in(run_dir / "verdict.json"), rules)


def stored_record(folder: Path) -> dict[str, Any]:
    """Return the content of acceptance.json. Raises OSError, ValueError or RecursionError."""
    return upgrade.record(_object_in(folder / RECORD))


def _object_in(path: Path) -> dict[str, Any]:
    """Return the file's JSON object; an empty one if the file has another value."""
    content = json.loads(path.read_bytes())
    return content if isinstance(content, dict) else {}
