"""The operating system inside a guest."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class System:
    """What a guest's configuration tells about it."""

    identity: str = ""
    """A VM's UUID, or a container's first MAC address. A new guest or a clone under the same number has another."""
    linux: bool = True
    uefi: bool = False
