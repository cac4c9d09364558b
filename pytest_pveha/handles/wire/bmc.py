"""What a BMC says, whatever the protocol."""

from abc import ABC, abstractmethod
from dataclasses import dataclass, field
from typing import Literal, overload

from pytest_pveha.base.clock import READ, Clock, Deadline, Instant
from pytest_pveha.base.errors import ProtocolError, SiteError

PowerCommand = Literal["off", "on", "cycle", "reset", "soft"]

AfterOutage = Literal["off", "on", "as before"]
"""The state of a machine when the mains return."""

Event = Literal["power off", "power on", "watchdog reset", "watchdog power off", "watchdog power cycle", "other"]
"""What happened to the machine. "other" if the log leaves any doubt."""


@dataclass(frozen=True, slots=True)
class PowerReading:
    """What a BMC said about its machine's power, and between which two moments."""

    on: bool
    asked_at: Instant
    answered_at: Instant
    via: str
    dark_outlets: tuple[str, ...] = ()
    """The machine's outlets that weren't seen on, if it has several."""

    @property
    def wholly_on(self) -> bool:
        """Whether the machine is on, and all its outlets are."""
        return self.on and not self.dark_outlets


class ReadsPower(ABC):
    """Without a deadline, ``power_state`` returns "on" or "off", as a user's test expects."""

    _clock: Clock

    @abstractmethod
    def _read_power(self, deadline: Deadline) -> PowerReading: ...

    @overload
    def power_state(self) -> Literal["on", "off"]: ...
    @overload
    def power_state(self, deadline: Deadline) -> PowerReading: ...
    def power_state(self, deadline: Deadline | None = None) -> Literal["on", "off"] | PowerReading:
        """Return whether the machine has power."""
        if deadline is not None:
            return self._read_power(deadline)
        return "on" if self._read_power(self._clock.deadline(READ)).on else "off"


@dataclass(frozen=True, slots=True)
class NodeCommands:
    """The commands by which a node of the cluster reaches this BMC, each in the variants to try."""

    on: tuple[tuple[str, ...], ...]
    reset: tuple[tuple[str, ...], ...]
    """Empty if the BMC has no reset."""
    status: tuple[tuple[str, ...], ...]
    off: tuple[tuple[str, ...], ...]
    tells: tuple[tuple[tuple[str, ...], ...], ...]
    """Questions about the BMC itself and our session, to be asked in this order."""
    secret: str = field(repr=False)
    """The text of the file that the commands read, for root alone."""
    program: str = ""
    """A program that the commands need and that nodes may lack. There they end with the status NOT_INSTALLED."""


NODE_BUSY = 0xC0
BUSY_STATUSES = frozenset({408, 409, 429, 500, 502, 503, 504, NODE_BUSY, 0xC3, 0xD2})
"""HTTP statuses, and IPMI's completion codes for busy, timeout and initialization (IPMI 2.0, table 5-2)."""


def is_busy(error: SiteError) -> bool:
    """Return whether the BMC refused a request that it may accept a little later."""
    return isinstance(error, ProtocolError) and error.status in BUSY_STATUSES


NOT_INSTALLED = 69
"""EX_UNAVAILABLE of sysexits.h."""


@dataclass(frozen=True, slots=True)
class SelEntry:
    """An entry of a BMC's system event log."""

    number: str
    """The entry's number in the BMC."""
    at: float | None
    """Seconds since 1970 by the BMC's own clock, which is often wrong; None if that clock wasn't set yet."""
    event: Event
    sensor: str
    """What the entry is about, such as ``Watchdog 2``."""
    text: str
    """The entry in words."""


@dataclass(frozen=True, slots=True)
class BmcAccess:
    """What the user of this run may do at a BMC."""

    user: str
    level: str
    """The privilege or role that the BMC grants, in its own words; empty if it doesn't say."""
    may_switch: bool | None
    """Whether the user may send power commands; None if the BMC doesn't say."""
    others: tuple[str, ...] | None
    """Other users that may log in, by name (which may be empty); None if the BMC doesn't tell this user."""


NO_OVERRIDE = "none"
"""The word for a BMC that leaves the boot order to the firmware."""

_VALID = 0x80
_LASTING = 0x40
_DEVICES = {
    0b0000: "no device", 0b0001: "pxe", 0b0010: "disk", 0b0011: "disk, safe mode", 0b0100: "diagnostics", 0b0101: "cd",
    0b0110: "bios setup", 0b0111: "remote floppy", 0b1000: "remote cd", 0b1001: "remote media", 0b1011: "remote disk",
    0b1111: "floppy",
}  # fmt: skip


def boot_flags(flags: bytes) -> str:
    """Return what an IPMI BMC will make the next boot do, in words with the bytes behind them.

    Source: IPMI 2.0 §28.13, table 28-14, parameter 5, boot flags.
    """
    if len(flags) < 2 or not flags[0] & _VALID:
        return NO_OVERRIDE
    device = _DEVICES.get(flags[1] >> 2 & 0x0F, "a reserved device")  # bits 5 to 2 select the boot device
    return override(device, lasting=bool(flags[0] & _LASTING), more=f"IPMI {flags.hex()}")


def override(target: str, *, lasting: bool, more: str) -> str:
    """Return an override in words."""
    return f"{target} at {'every' if lasting else 'the next'} boot ({more})"
