"""The programs of a guest's operating system, Linux or Windows, and what they print. The canary's is in canaries.py."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from pytest_pveha.sim.world import guest_services
from pytest_pveha.sim.world.model import Guest

if TYPE_CHECKING:
    from pytest_pveha.sim.world.core import Core

CLIENTS: Final = frozenset({"curl", "pg_isready", "sqlcmd"})
"""Programs that succeed, whatever their arguments, while the guest's application works."""
LINUX: Final = CLIENTS | {"/bin/sh", "env", "true", "cat", "dd", "sha256sum", "systemctl", "grep", "perl"}
WINDOWS: Final = CLIENTS | {"certutil", "netstat"}


def installed(world: Core, guest: Guest) -> frozenset[str]:
    """Return the programs that the guest can run."""
    if not guest.spec.programs:
        return frozenset()
    return WINDOWS if guest_services.is_windows(world, guest) else LINUX


def run(world: Core, guest: Guest, words: Sequence[str]) -> tuple[int, str, str]:
    """Run an installed program in the guest; return its status, output and errors."""
    ask = world.points.ask
    is_booting = not guest_services.has_booted(world, guest)
    match list(words):
        case ["env", program, *_]:
            missing = 127, "", f"env: '{program}': No such file or directory\n"
            return run(world, guest, words[1:]) if program in LINUX else missing
        case ["true"]:
            return 0, "", ""
        case ["dd", "if=/dev/urandom", *_]:
            error = ask("guest_disk_error", "", guest)
            return (1, "", f"dd: {error}\n") if error else (0, "", "")
        case ["cat", "/proc/sys/kernel/random/boot_id"]:
            return 0, f"{max(process.booted_at for process in guest.processes.values()):032x}\n", ""
        case ["sha256sum", path]:
            return 0, f"{_checksum(guest, path)}  {path}\n", ""
        case ["certutil", "-hashfile", path, "SHA256"]:
            return 0, f"SHA256 hash of {path}:\r\n{_checksum(guest, path)}\r\nCertUtil: completed.\r\n", ""
        case ["systemctl", "is-system-running"] if is_booting:
            return 1, "starting\n", ""
        case ["systemctl", "is-system-running"]:
            return (1, "degraded\n", "") if guest_services.failed_units(world, guest) else (0, "running\n", "")
        case ["systemctl", "list-units", *_]:
            units = guest_services.failed_units(world, guest)
            return 0, "".join(f"{unit} loaded failed failed {unit}\n" for unit in units), ""
        case ["grep", _, _, "/proc/net/tcp", *_]:
            rows = (
                f"{number:4}: 00000000:{port:04X} 00000000:0000 0A 00000000:00000000\n"
                for number, port in enumerate(guest_services.listening(world, guest))
            )
            return 0, "  sl  local_address rem_address   st tx_queue rx_queue\n" + "".join(rows), ""
        case ["netstat", "-an"]:
            ports = guest_services.listening(world, guest)
            return 0, "".join(f"  TCP    0.0.0.0:{port}    0.0.0.0:0    LISTENING\r\n" for port in ports), ""
        case [program, *_] if program in CLIENTS:
            error = ask("application_error", "connection refused" if is_booting else "", guest)
            return (2, "", f"{error}\n") if error else (0, "", "")
    return 2, "", f"{words[0]}: these arguments are not simulated\n"


def _checksum(guest: Guest, path: str) -> str:
    return hashlib.sha256(f"{guest.content or guest.sid} {path}".encode()).hexdigest()
