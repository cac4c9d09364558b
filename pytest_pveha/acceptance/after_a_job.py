"""A job runs ``pveha acceptance`` after ``pveha run --if-due``. That writes no record which would say nothing new.

A job types the same words as a person. So the job's run leaves a mark for the command that follows it.
"""

import json
from contextlib import suppress
from datetime import datetime, timedelta
from pathlib import Path
from typing import Final

from pytest_pveha.acceptance.stored_ids_and_settings import Json
from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.whole_files import write_whole

_MARK: Final = ".job-ended"
_LASTS: Final = timedelta(minutes=15)
_AS_A_WHOLE: Final = ("verdict", "software", "unchecked", "inventory_sha256", "key", "exceptions", "incidents")
_IN_PART: Final = {
    "results": ("id", "verdict"),
    "scenarios": ("id", "state"),
    "earlier_rejections": ("id", "run"),
    "objections": ("code", "subject"),
    "warnings": ("code", "subject"),
    "reconfigured": ("change",),
    "unusable": ("name",),
}
"""The lists of acceptance.json, with the keys that don't vary from one look or readiness run to the next."""


def mark_end_of_job(site: Path) -> None:
    """Note in the site's folder that a job had nothing to do, or has written its record itself."""
    with suppress(OSError):  # then the next command writes a record
        write_whole(site / _MARK, LiveClock().utc().isoformat().encode(), 0o600)


def take_mark_of_job(site: Path) -> bool:
    """Remove that mark, and return whether a job has just left it."""
    with suppress(OSError, ValueError, TypeError):
        text = (site / _MARK).read_text(encoding="utf-8")
        (site / _MARK).unlink()
        return abs(LiveClock().utc() - datetime.fromisoformat(text)) < _LASTS
    return False


def says_the_same(old: Path, new: bytes) -> bool:
    """Return whether that acceptance.json has the same state as the new content. One that lacks a key hasn't."""
    with suppress(OSError, LookupError):
        return _state(json.loads(old.read_bytes())) == _state(json.loads(new))
    return False


def _state(record: Json) -> dict[str, object]:
    state = {key: record[key] for key in _AS_A_WHOLE}
    for key, columns in _IN_PART.items():
        state[key] = [_cells(row, *columns) for row in record[key]]
    state["proofs"] = [_cells(row, "requirement", "run") for row in record["proofs"] if row["test"]]
    state["requirements"] = [_cells(row, "id", "name", "state") for row in record["completeness"]["requirements"]]
    state["until"] = record["completeness"]["until"]
    state["worse"] = [row for row in (record["comparison"] or {}).get("figures", ()) if row["state"] == "worse"]
    return state


def _cells(row: Json, *keys: str) -> list[object]:
    return [row[key] for key in keys]
