"""Who makes a storage's controller or server fail over: the site's own commands, or an operator."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

from pytest_pveha.clock import Clock
from pytest_pveha.errors import ProtocolError
from pytest_pveha.handles.guests.application import Client
from pytest_pveha.handles.rack_operator import RackOperator

TIMEOUT = 120.0
"""Seconds that one command may take."""


@dataclass(frozen=True, slots=True)
class Failover:
    """``storages.NAME.failover``. Its commands run on this machine, in the inventory's folder."""

    outage: float
    """Seconds in which no path may work."""
    folder: Path
    command: tuple[str, ...] = field(default=(), repr=False)
    back: tuple[str, ...] = field(default=(), repr=False)
    operator: RackOperator | None = None

    def run(self, storage: str, key: str, clock: Clock) -> None:
        """Run ``command`` or ``back``, as ``key`` says. SiteError if it fails."""
        if trouble := Client(getattr(self, key), self.folder, timeout=TIMEOUT).trouble(clock):
            raise ProtocolError(f"storages.{storage}.failover.{key} failed: {trouble}")
