"""Keeps a summary of each earlier run in an SQLite file beside their folders.

The file only saves time. Whatever is wrong with it, the folders are read again.
"""

import contextlib
import hashlib
import json
import os
import sqlite3
from collections.abc import Mapping
from pathlib import Path
from typing import Final
from urllib.parse import quote

from pytest_pveha.results.history.entry import HistoryEntry

NAME: Final = ".history.sqlite"
FORMAT: Final = 12
"""The version of the rows. Raise it if entries get other content: then all folders are read again."""

_PATIENCE: Final = 5.0
"""Seconds to wait for another run that writes."""
_CREATE: Final = "CREATE TABLE IF NOT EXISTS runs (folder TEXT PRIMARY KEY, stamp TEXT, entry TEXT, sum TEXT)"


class HistoryStore:
    """The stored runs of one site. None of its methods raises an error, because the folders have everything."""

    def __init__(self, site: Path) -> None:
        self._path = site / NAME

    def load(self) -> dict[str, tuple[str, HistoryEntry]]:
        """Return folder name → the folder's stamp when it was read, and its entry. Damaged rows are left out."""
        entries: dict[str, tuple[str, HistoryEntry]] = {}
        if not self._path.is_file():
            return entries
        with contextlib.suppress(sqlite3.Error, OSError), self._open("ro") as database:
            if database.execute("PRAGMA user_version").fetchone() != (FORMAT,):
                return entries
            for folder, stamp, content, checksum in database.execute("SELECT folder, stamp, entry, sum FROM runs"):
                with contextlib.suppress(ValueError, TypeError, RecursionError):
                    is_unchanged = checksum == _sum(folder, stamp, content)
                    entry = HistoryEntry.intact(json.loads(content)) if is_unchanged else None
                    if entry is not None and entry.folder == folder:
                        entries[folder] = (stamp, entry)
        return entries

    def save(self, entries: Mapping[str, tuple[str, HistoryEntry]]) -> None:
        """Add or replace these entries, if the file can be written. A damaged file is replaced."""
        rows = []
        for folder, (stamp, entry) in entries.items():
            content = json.dumps(entry.to_json(), ensure_ascii=True, separators=(",", ":"))
            rows.append((folder, stamp, content, _sum(folder, stamp, content)))
        try:
            self._write(rows)
        except sqlite3.OperationalError, OSError:
            return  # read-only, full, or locked for too long
        except sqlite3.DatabaseError:  # damaged
            with contextlib.suppress(sqlite3.Error, OSError):
                self._path.unlink()
                self._write(rows)

    def _write(self, rows: list[tuple[str, str, str, str]]) -> None:
        """Insert the rows in one transaction. A table of another format is dropped first."""
        # create the file ourselves, so that only its owner can read it
        os.close(os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, 0o600))
        with self._open("rw") as database, database:
            database.execute("BEGIN IMMEDIATE")
            if database.execute("PRAGMA user_version").fetchone() != (FORMAT,):
                database.execute("DROP TABLE IF EXISTS runs")
                database.execute(f"PRAGMA user_version = {FORMAT}")
            database.execute(_CREATE)
            database.executemany("INSERT OR REPLACE INTO runs VALUES (?, ?, ?, ?)", rows)

    def _open(self, mode: str) -> contextlib.closing[sqlite3.Connection]:
        address = f"file://{quote(bytes(self._path.absolute()))}?mode={mode}"  # Path.as_uri imports all of HTTP
        return contextlib.closing(sqlite3.connect(address, timeout=_PATIENCE, uri=True))


def _sum(folder: str, stamp: str, content: str) -> str:
    return hashlib.sha256("\0".join((folder, stamp, content)).encode()).hexdigest()
