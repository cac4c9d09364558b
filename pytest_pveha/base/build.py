"""Names the exact code that runs. ``hatch_build.py`` uses this file too, so it imports only the standard library."""

import hashlib
import os
import subprocess
from functools import cache
from pathlib import Path
from typing import Final

COMMIT: Final = "COMMIT"
"""The file in the package in which a wheel or a source archive keeps its commit."""

_CODE: Final = (".py", ".sh", ".pl", ".j2", ".css", ".toml")
_DIGITS: Final = 12


@cache
def build(package: Path = Path(__file__).parents[1]) -> str:
    """Return the commit and the code's checksum: ``commit 5d41402abc4b, code 7c211433f020``."""
    return f"commit {commit(package) or 'unknown'}, code {checksum(package)}"


def is_our_code(other_build: object) -> bool:
    """Return whether that build has this code's checksum. Its commit may be unknown, or another one."""
    return str(other_build).rpartition(" ")[2] == build().rpartition(" ")[2]


def commit(package: Path) -> str:
    """Return the package's commit, with ``-dirty`` if tracked files differed from it; empty if it is unknown."""
    if (package / COMMIT).is_file():
        return (package / COMMIT).read_text(encoding="utf-8").strip()
    if not (package.parent / ".git").exists():  # git would name the commit of any project around the package
        return ""
    git = ["git", "--no-optional-locks", "-C", str(package.parent)]
    try:
        head, changed = (
            subprocess.run([*git, *words], capture_output=True, check=True, timeout=30).stdout
            for words in (["rev-parse", "HEAD"], ["status", "--porcelain", "--untracked-files=no"])
        )
    except OSError, subprocess.SubprocessError:
        return ""
    return head.decode()[:_DIGITS] + ("-dirty" if changed else "")


def checksum(package: Path) -> str:
    """Return a checksum of the package and its suites. A clone and its wheel have the same one."""
    files = {path.relative_to(package): path for path in _code_in(package)}
    if not (package / "suites").is_dir():  # in a clone, the suites lie beside the package
        files |= {path.relative_to(package.parent): path for path in _code_in(package.parent / "suites")}
    total = hashlib.sha256()
    for name in sorted(files):
        total.update(bytes(name) + b"\0" + hashlib.sha256(files[name].read_bytes()).digest())
    return total.hexdigest()[:_DIGITS]


def _code_in(top: Path) -> list[Path]:
    paths = []
    for folder, _, names in os.walk(top):
        paths += [Path(folder, name) for name in names if name.endswith(_CODE)]
    return [path for path in paths if path.is_file()]
