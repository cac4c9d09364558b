"""The shell of a Linux guest. It knows what testinfra asks about services and ports, and a table of numbers in psql."""

import re
from typing import Final

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.world import guest_programs, guest_services
from pytest_pveha.sim.world.model import Guest
lazy from pytest_pveha.sim.world.core import Core
lazy from pytest_pveha.sim.world.storages import Storages

MARK: Final = "pveha-shell\n"
"""What a user's line is preceded by, in the script and in its output."""

_OS_RELEASE: Final = 'ID=debian\nVERSION_ID="12"\nVERSION_CODENAME=bookworm\n'
_INSERT: Final = re.compile(r"\bpsql\b.*\binsert into\b.*\bvalues *\((\d+)\)", re.IGNORECASE)
_SELECT: Final = re.compile(r"\bpsql\b.*\bselect\b.*\bfrom\b", re.IGNORECASE)


class GuestShells:
    """The shells of all guests, with each guest's table."""

    def __init__(self, world: Core, storages: Storages) -> None:
        self._world = world
        self._storages = storages
        self._rows: dict[int, dict[str, int]] = {}
        """VMID → each number in its table → when that was committed (ns)."""

    def crashed(self, guest: Guest) -> None:
        """Drop the rows that a cache has kept from the disk."""
        forgotten = self._world.points.ask("forgotten_seconds", 0.0, guest) if guest.vmid in self._rows else 0.0
        now = self._world.timeline.now
        if forgotten:
            self._drop(guest, now - round(forgotten * SECOND), now)

    def run(self, guest: Guest, line: str) -> tuple[int, str, str]:
        """Run a user's line; return its status, output and errors."""
        status, output, errors = self._line(guest, line)
        return status, MARK + output, errors

    def _line(self, guest: Guest, line: str) -> tuple[int, str, str]:
        world = self._world
        if _INSERT.search(line) or _SELECT.search(line):
            return self._psql(guest, line)
        match line.split():
            case ["uname", "-s"]:
                return 0, "Linux\n", ""
            case ["uname", "-m"]:
                return 0, "x86_64\n", ""
            case ["hostname"]:
                return 0, f"{world.points.ask('guest_name', guest.name, guest)}\n", ""
            case ["cat", "/etc/os-release"]:
                return 0, _OS_RELEASE, ""
            case ["cat", *_, "/proc/sys/kernel/random/boot_id" as path]:
                return guest_programs.run(world, guest, ["cat", path])
            case ["test", "-d", "/run/systemd/system/"] | ["true"]:
                return 0, "", ""
            case ["command", "-v", program] if program in ("command", *guest_programs.LINUX):
                return 0, f"{program}\n", ""
            case ["systemctl", "is-active" | "is-enabled" as question, name]:
                return self._unit(guest, question, name)
            case ["ss", "--numeric", "--listening", "--tcp"]:
                rows = [f"LISTEN 0 128 {at} 0.0.0.0:*\n" for at in self._listening(guest)]
                return 0, "".join(["State Recv-Q Send-Q Local Address:Port Peer Address:Port\n", *rows]), ""
            case [program, *_] if program in guest_programs.CLIENTS:
                return guest_programs.run(world, guest, [program])
        return 127, "", f"{line}\n"

    def _listening(self, guest: Guest) -> list[str]:
        """Return the TCP sockets as ss prints them. A star stands for all addresses of IPv4 and IPv6."""
        sockets = [socket for socket in guest_services.sockets(self._world, guest) if socket.protocol == "tcp"]
        return [f"{socket.address.replace('0.0.0.0', '*')}:{socket.port}" for socket in sockets]

    def _unit(self, guest: Guest, question: str, name: str) -> tuple[int, str, str]:
        """Answer for a unit that is simulated. The real guest may well have any other."""
        units = {unit.name: unit for unit in guest_services.units(self._world, guest)}
        unit = units.get(name) or units.get(f"{name}.service")
        if unit is None:
            return 127, "", f"its services are {', '.join(units)}\n"
        if question == "is-enabled":
            return (1, "disabled\n", "") if unit.starts in guest_services.NOT_AT_BOOT else (0, "enabled\n", "")
        state = unit.state.split()[0]
        return 0 if state == "active" else 3, f"{state}\n", ""

    def _psql(self, guest: Guest, line: str) -> tuple[int, str, str]:
        status, _, errors = guest_programs.run(self._world, guest, ["pg_isready"])
        if status:
            return status, "", f"psql: error: {errors}"
        rows = self._rows.setdefault(guest.vmid, {})
        if inserted := _INSERT.search(line):
            rows[inserted[1]] = self._world.timeline.now
            return 0, "INSERT 0 1\n", ""
        for kept, started in self._storages.losses(guest):
            self._drop(guest, kept, started)
        return 0, "".join(f"{number}\n" for number in self._rows[guest.vmid]), ""

    def _drop(self, guest: Guest, after: int, until: int) -> None:
        rows = self._rows[guest.vmid]
        self._rows[guest.vmid] = {number: at for number, at in rows.items() if not after < at <= until}
