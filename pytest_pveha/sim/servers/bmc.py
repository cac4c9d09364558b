"""The management controller of one simulated node, without a protocol; the IPMI and Redfish servers use it."""

import socket
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from typing import Any, Protocol
from uuid import UUID

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.spec import BmcSpec
from pytest_pveha.sim.thread_access import WorldGate

POWER_UNIT = 0x09
WATCHDOG_2 = 0x23
"""Sensor types (IPMI 2.0, table 42-3)."""
SENSOR_SPECIFIC = 0x6F
"""Event type (table 42-1)."""
_HARD_RESET = 0x01

USUAL_SECONDS = 3.0
"""The world carries a power command out within this time; slower BMCs wait before they pass it on."""

_FORGETS = 15.0
"""Seconds after which a BMC stops reporting a command that was ignored as under way."""

_FOREIGN = 0xFF00
"""Far from any node's number: for a BMC that shows another machine's data."""


@dataclass(frozen=True, slots=True)
class SelEntry:
    """One system event record (table 32-1)."""

    at: float
    """UTC, seconds since 1970, by the BMC's clock."""
    sensor_type: int
    sensor: int
    event_type: int
    data: bytes = b"\x00\xff\xff"
    asserted: bool = True


class BmcBackend(Protocol):
    """The machine that a BMC belongs to. Call everything but ``acting`` only inside it."""

    @property
    def mac(self) -> str: ...
    @property
    def ip(self) -> str: ...
    @property
    def guid(self) -> UUID: ...
    @property
    def serial(self) -> str: ...

    def acting(self, sock: socket.socket | None = None) -> AbstractContextManager[object]:
        """Hold the machine still while the context is open. Raises Gone if the request must stay unanswered."""

    def chassis_on(self) -> bool:
        """Return the power state that the BMC reports."""

    def under_way(self) -> str:
        """Return "on" or "off" while such a command was accepted but hasn't taken effect; else empty."""

    def refuses_as_busy(self) -> bool:
        """Return whether it refuses the power command that arrives now."""

    def control(self, command: str) -> None:
        """Accept a power command (off, on, cycle, reset, diag, soft); its effect comes later."""

    def boot_flags(self) -> bytes | None:
        """Return the next boot's settings (IPMI 2.0, table 28-14, parameter 5); None: it knows no boot options."""

    policy: int
    """What the machine does when the mains return: 0 stay off, 1 as before, 2 switch on (IPMI 2.0 §28.8)."""

    def now(self) -> float:
        """UTC, seconds since 1970, by the site's time."""

    def sel(self) -> Sequence[SelEntry]:
        """Return the event log, oldest first."""

    def pause(self, seconds: float) -> None:
        """Wait for seconds of site time. Raises Gone if the client gave up meanwhile. Don't call it in ``acting``."""


class NodeBmc:
    """The BMC at one node's address; see BmcBackend."""

    ip = "127.0.0.1"

    def __init__(self, node: str, gate: WorldGate) -> None:
        self._gate = gate
        self._machine = gate.world.behind_bmc(node)
        self.spec: BmcSpec = gate.world.bmc_spec(node)
        self.mac = self._machine.spec.bmc_mac
        self.guid = self._machine.spec.system_uuid
        self.serial = self._machine.spec.serial
        if self.spec.identity == "blank":
            self.mac = "00:00:00:00:00:00"
            self.guid = UUID(int=0)
            self.serial = "To Be Filled By O.E.M."
        elif self.spec.identity == "wrong":
            self.mac = f"02:00:00:00:ff:{self._machine.nodeid:02x}"
            self.guid = UUID(int=self._machine.spec.system_uuid.int + _FOREIGN)
            self.serial = f"SIM9{self._machine.nodeid:04d}"
        self.policy = int(gate.world.points.ask("starts_with_mains", True, self._machine))
        self._log: list[SelEntry] = []
        self._command = ""
        self._commanded_at = 0

    @contextmanager
    def acting(self, sock: socket.socket | None = None) -> Iterator[None]:
        with self._gate.acting(sock):
            yield

    def chassis_on(self) -> bool:
        return self._gate.world.power.reported_on(self._machine)

    def refuses_as_busy(self) -> bool:
        return self._gate.world.power.refuses_as_busy(self._machine)

    def under_way(self) -> str:
        going = {"soft": "off"}.get(self._command, self._command)
        if self._gate.world.timeline.now - self._commanded_at > (self.spec.power_seconds + _FORGETS) * SECOND:
            return ""
        return going if going in ("on", "off") and (going == "on") is not self.chassis_on() else ""

    def control(self, command: str) -> None:
        world = self._gate.world
        name = self._machine.name
        self._command, self._commanded_at = command, world.timeline.now
        if self.spec.power_seconds <= USUAL_SECONDS:
            world.chassis(name, command)
            return
        after = self.spec.power_seconds - USUAL_SECONDS
        world.timeline.after(after, lambda: world.chassis(name, command), f"BMC of {name}: {command}")

    def boot_flags(self) -> bytes | None:
        return self._machine.boot_flags if self.spec.boot_options else None

    def now(self) -> float:
        return self._gate.world.utc()

    def sel(self) -> Sequence[SelEntry]:
        return self._log

    def pause(self, seconds: float) -> None:
        self._gate.park(seconds)

    def log_event(self, kind: str, data: dict[str, Any]) -> None:
        """Log an event of the world if the BMC sees it."""
        if data.get("node") != self._machine.name:
            return
        if kind in ("power_off", "power_on"):
            self._log.append(SelEntry(self.now(), POWER_UNIT, 0x30, SENSOR_SPECIFIC, asserted=kind == "power_off"))
        elif kind == "watchdog_reset" and self.spec.owns_watchdog:
            data_bytes = bytes((_HARD_RESET, 0xFF, 0xFF))
            self._log.append(SelEntry(self.now(), WATCHDOG_2, 0x71, SENSOR_SPECIFIC, data_bytes))
