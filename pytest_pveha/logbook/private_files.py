"""Directories and files that only their owner may read, since a run's files describe a site's inside."""

import contextlib
import os
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import BinaryIO

from pytest_pveha.base.errors import UsageError


def state_home(environ: Mapping[str, str]) -> Path:
    """Return this user's state directory: PVEHA_STATE, XDG_STATE_HOME/pveha or ~/.local/state/pveha; absolute."""
    if environ.get("PVEHA_STATE"):
        return Path(environ["PVEHA_STATE"]).expanduser().absolute()
    if environ.get("XDG_STATE_HOME"):
        return Path(environ["XDG_STATE_HOME"]).absolute() / "pveha"
    return Path(environ.get("HOME") or Path.home()) / ".local" / "state" / "pveha"


def private_directory(path: Path) -> Path:
    """Create the directory and its missing parents with mode 0700, and return it.

    Raises:
        OSError: the directory can't be created.
        UsageError: it exists and others may write to it, so they could add or remove a run's entry.
    """
    missing = []
    ancestor = path
    while not ancestor.exists():
        missing.append(ancestor)
        ancestor = ancestor.parent
    for directory in reversed(missing):  # `mkdir(parents=True, mode=…)` gives the mode to the last one only
        with contextlib.suppress(FileExistsError):
            directory.mkdir(mode=0o700)
    mode = stat.S_IMODE(path.stat().st_mode)
    if mode & 0o022 or path.stat().st_uid not in (os.geteuid(), 0):
        raise UsageError(
            f"{path}: others may write here (mode {mode:04o}), so its content cannot be relied on; "
            f"type: chmod 700 {path}"
        )
    return path


def private_file(path: Path) -> BinaryIO:
    """Return a new file with mode 0600, open for writing. An existing file or link is replaced."""
    path.unlink(missing_ok=True)
    return os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600), "wb")
