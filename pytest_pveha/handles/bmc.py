"""A node's baseboard management controller (BMC), which switches the machine's power."""

from typing import Protocol

from pytest_pveha.base.clock import Deadline
from pytest_pveha.handles.wire.bmc import (
    NOT_INSTALLED,
    AfterOutage,
    BmcAccess,
    NodeCommands,
    PowerCommand,
    PowerReading,
    ReadsPower,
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
    "ReadsPower",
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
        """Return the power state over a new session, so that a confirmation doesn't depend on the command's session."""

    def set_power(self, command: PowerCommand, deadline: Deadline) -> None:
        """Send a command once, and return when the BMC has accepted it. The effect comes later and must be observed."""

    def identity(self, deadline: Deadline) -> dict[str, str]:
        """Return the identifiers that the BMC reports. Identifiers that the BMC doesn't report have no key.

        The keys include ``mac``; with IPMI, the system's ``guid`` and the BMC's ``device_guid``; and with Redfish, the
        system's ``uuid`` and ``serial``.
        """

    def sel(self, deadline: Deadline) -> tuple[SelEntry, ...]:
        """Return the system event log, oldest entry first, with times by the BMC's own clock."""

    def access(self, deadline: Deadline) -> BmcAccess:
        """Return our user's privileges, and the other users that may log in."""

    def boot_override(self, deadline: Deadline) -> str | None:
        """Return the override for the next boot in words, or ``"none"``; None if the BMC doesn't report overrides."""

    def after_outage(self, deadline: Deadline) -> AfterOutage | None:
        """Return whether the machine will be on when the mains return; None if the BMC doesn't say."""

    def from_a_node(self, secret: str, deadline: Deadline) -> NodeCommands:
        """Return the shell commands with which a node can use this BMC.

        Args:
            secret: the path of the file on the node that will hold the login. Only root can read that file.

        Raises:
            LoginRefused: the BMC has refused this login before, so no node may try the login again.
        """

    def close(self) -> None:
        """Close all sessions and end all processes."""


class PowerOnly:
    """Base of a client that can only read and switch power. Other queries give empty results, which refuse no test.

    Args:
        program: the name of the program that switches the power, for messages.
    """

    def __init__(self, program: str) -> None:
        self.program = program

    def identity(self, deadline: Deadline) -> dict[str, str]:
        """Return no identifiers: this device can't tell which machine it switches."""
        return {}

    def sel(self, deadline: Deadline) -> tuple[SelEntry, ...]:
        """Return no entries: this device has no system event log that we can read."""
        return ()

    def access(self, deadline: Deadline) -> BmcAccess:
        """Return an empty result: this device reports neither users nor privileges."""
        return BmcAccess("", "", None, None)

    def boot_override(self, deadline: Deadline) -> str | None:
        """Return None: this device doesn't report the next boot device."""
        return None

    def after_outage(self, deadline: Deadline) -> AfterOutage | None:
        """Return None: this device doesn't say whether the machine starts when the mains return."""
        return None

    def close(self) -> None:
        """Do nothing: there is no session."""


def sockets(host: str, port: int) -> frozenset[tuple[str, int]]:
    """Resolve ``host`` to pairs of IP address and port, to recognise two names of one BMC. Empty if that fails."""
    try:
        return frozenset((str(socket_address[0]), port) for _, socket_address in ways(host, port))
    except OSError:
        return frozenset()
