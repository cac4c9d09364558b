"""A node's baseboard management controller (BMC), which switches the machine's power."""

from __future__ import annotations

from typing import Protocol

from pytest_pveha.clock import Deadline
from pytest_pveha.handles.wire.bmc import (
    NOT_INSTALLED,
    AfterOutage,
    BmcAccess,
    NodeCommands,
    PowerCommand,
    PowerReading,
    SelEntry,
    is_busy,
)
from pytest_pveha.handles.wire.bmc_login import ONCE, LoginRefused
from pytest_pveha.handles.wire.name_lookup import ways

LAN_CHANNELS = range(1, 12)
"""IPMI channels that may be a LAN (IPMI 2.0 §6.3). Without a number, ``ipmitool lan print`` shows only the first."""

__all__ = [
    "LAN_CHANNELS",
    "NOT_INSTALLED",
    "ONCE",
    "AfterOutage",
    "Bmc",
    "BmcAccess",
    "LoginRefused",
    "NodeCommands",
    "PowerCommand",
    "PowerOnly",
    "PowerReading",
    "SelEntry",
    "is_busy",
    "sockets",
]


class Bmc(Protocol):
    """The client of a BMC, whatever its protocol. Every method raises SiteError if the BMC can't be asked.

    IPMI and Redfish give each request of a call the time until its deadline. Only ``sel`` must end by then.
    """

    def power_state(self, deadline: Deadline) -> PowerReading:
        """Return whether the machine has power."""

    def fresh_power_state(self, deadline: Deadline) -> PowerReading:
        """Return the same over a new session: what confirms a command must not depend on the session that sent it."""

    def set_power(self, command: PowerCommand, deadline: Deadline) -> None:
        """Send a command once, and return when the BMC has accepted it. The effect comes later and must be observed."""

    def identity(self, deadline: Deadline) -> dict[str, str]:
        """Return who the BMC says it is, without what it doesn't tell.

        The keys: mac; by IPMI guid (the system's) and device_guid (its own); by Redfish uuid and serial (the system's);
        and more.
        """

    def sel(self, deadline: Deadline) -> tuple[SelEntry, ...]:
        """Return the system event log, oldest entry first, with times by the BMC's own clock."""

    def access(self, deadline: Deadline) -> BmcAccess:
        """Return what our user may do, and which other users may log in."""

    def boot_override(self, deadline: Deadline) -> str | None:
        """Return what the BMC will make the next boot do, in words, or ``none``; None if it doesn't say."""

    def after_outage(self, deadline: Deadline) -> AfterOutage | None:
        """Return whether the machine will be on when the mains return; None if the BMC doesn't say."""

    def from_a_node(self, secret: str, deadline: Deadline) -> NodeCommands:
        """Return the commands for a node's shell; ``secret`` is the file there, for root alone, with the login.

        Raises LoginRefused if the BMC refused this login before: no node may try it again.
        """

    def close(self) -> None:
        """Close all sessions and end all processes."""


class PowerOnly:
    """Base of a client that reads and switches power, and can tell nothing else. No test is refused for that.

    Args:
        program: what switches the power, for messages.
    """

    def __init__(self, program: str) -> None:
        self.program = program

    def identity(self, deadline: Deadline) -> dict[str, str]:
        return {}

    def sel(self, deadline: Deadline) -> tuple[SelEntry, ...]:
        return ()

    def access(self, deadline: Deadline) -> BmcAccess:
        return BmcAccess("", "", None, None)

    def boot_override(self, deadline: Deadline) -> str | None:
        return None

    def after_outage(self, deadline: Deadline) -> AfterOutage | None:
        return None

    def close(self) -> None:
        """Do nothing: there is no session."""


def sockets(host: str, port: int) -> frozenset[tuple[str, int]]:
    """Return the addresses and port behind a name: two names of one BMC have the same. Empty if the name has none."""
    try:
        return frozenset((str(to[0]), port) for _, to in ways(host, port))
    except OSError:
        return frozenset()
