"""A service that several guests provide at one address."""

from __future__ import annotations

from dataclasses import dataclass

from pytest_pveha.handles.guests.guest import Guest


@dataclass(frozen=True, slots=True)
class ClusteredService:
    """An entry of the inventory's ``services``."""

    members: tuple[str, ...]
    needs: int
    """How many members must run."""
    rto: float
    address: Guest
    """Its probes, which are asked like those of a guest. The ``sid`` is ``service:NAME``."""

    @property
    def subject(self) -> str:
        """What the journal and findings call it."""
        return self.address.sid
