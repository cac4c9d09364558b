"""Nothing writes into a sealed folder, so its evidence survives every later command."""

import hashlib
from collections.abc import Iterator
from pathlib import Path

from tests.oracle.violation import Violation

_MANIFEST = "MANIFEST"
_SIGNATURE = {"MANIFEST.sig", "allowed_signers"}
_TIMESTAMP = {"MANIFEST.tsr", "timestamp_ca.pem"}
"""These belong to the seal. ``pveha timestamp`` adds them later."""

Files = dict[str, tuple[int, int, int]]
"""Path → inode, size and the time of the last change."""


def folders(below: Path) -> dict[Path, Files]:
    """Return each sealed folder with its files."""
    return {manifest.parent: _files(manifest.parent) for manifest in below.rglob(_MANIFEST)}


def check(before: dict[Path, Files], now: dict[Path, Files]) -> Iterator[Violation]:
    """Compare the folders with how they were before the command, and those that it has sealed with their manifest."""
    for folder in sorted(before.keys() | now.keys()):
        if folder in before:
            old = before[folder]
            new = now.get(folder, {})
            written = {name for name in old.keys() | new.keys() if old.get(name) != new.get(name)}
        else:
            written = _not_as_listed(folder, now[folder])
        if written:
            yield Violation("seal-broken", f"After the seal of {folder}, these changed: {', '.join(sorted(written))}.")


def _files(folder: Path) -> Files:
    files = {str(path.relative_to(folder)): path.stat() for path in folder.rglob("*") if path.is_file()}
    return {name: (one.st_ino, one.st_size, one.st_mtime_ns) for name, one in files.items() if name not in _TIMESTAMP}


def _not_as_listed(folder: Path, files: Files) -> set[str]:
    rows = (line.partition("  ") for line in (folder / _MANIFEST).read_text(encoding="utf-8").splitlines())
    listed = {name: checksum for checksum, _, name in rows}
    names = files.keys() - _SIGNATURE - {_MANIFEST}
    found = {name: hashlib.sha256((folder / name).read_bytes()).hexdigest() for name in names}
    return {name for name in listed.keys() | found.keys() if listed.get(name) != found.get(name)}
