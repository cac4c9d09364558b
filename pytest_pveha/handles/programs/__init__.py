"""The programs that run as root on nodes and in guests. Each is sent as text, so it imports nothing of this package.

A long one imports its parts from this folder, and ``joined`` puts their text in place of those imports.
"""

import re
from functools import cache
from pathlib import Path

_IMPORT_OF_PART = re.compile(rf"^from {__name__}\.(\w+) import (?:\([^)]*\)|.*)\n", re.MULTILINE)


@cache
def text(name: str) -> str:
    """Return the program in that file of this folder."""
    return Path(__file__).with_name(name).read_text(encoding="ascii")


def joined(name: str) -> str:
    """Return the program in that file with its parts, each of them once. They share one namespace."""
    included: set[str] = set()

    def part(found: re.Match[str]) -> str:
        if found[1] in included:
            return ""
        included.add(found[1])
        return _IMPORT_OF_PART.sub(part, text(f"{found[1]}.py"))

    return _IMPORT_OF_PART.sub(part, text(name))
