"""Who makes a storage's controller or server fail over: the site's own commands, or an operator."""

from dataclasses import dataclass, field
from pathlib import Path

from pytest_pveha.base.clock import Clock
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.guests.application import Client
from pytest_pveha.handles.rack_operator import RackOperator
from pytest_pveha.handles.wire import transcript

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
        words = getattr(self, key)
        with transcript.Call(
            clock, "local", f"storage {storage}", f"failover.{key} (by {words[0]})", changes=True
        ) as call:
            trouble = Client(words, self.folder, timeout=TIMEOUT).trouble(clock)
            call.answered(trouble or "ok", failed=bool(trouble))
        if trouble:
            raise ProtocolError(f"storages.{storage}.failover.{key} failed: {trouble}")
