"""Paths in the commands that we print for people to paste."""

import shlex
from pathlib import Path

from pytest_pveha.base.errors import printable


def shell_word(path: Path | str) -> str:
    """Return the path as one word of a shell, also if it has spaces."""
    return printable(shlex.quote(str(path)))
