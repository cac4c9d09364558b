"""The programs that run as root on nodes and in guests. Each is sent as text, so it imports nothing of this package."""

from __future__ import annotations

from pathlib import Path


def text(name: str) -> str:
    """Return the program in that file of this folder."""
    return Path(__file__).with_name(name).read_text(encoding="ascii")
