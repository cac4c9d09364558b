"""The programs of a guest's operating system, Linux or Windows, and what they print. The canary's is in canaries.py."""

import hashlib
import re
from collections.abc import Sequence
from typing import Final

from pytest_pveha.sim.world import guest_listings, guest_services
from pytest_pveha.sim.world.configs import config_of
from pytest_pveha.sim.world.model import Guest
from pytest_pveha.sim.world.network import Network
lazy from pytest_pveha.sim.world.core import Core

CLIENTS: Final = frozenset({"curl", "pg_isready", "sqlcmd"})
"""Programs that succeed, whatever their arguments, while the guest's application works."""
_SERVICE_TOOLS: Final = frozenset({"systemctl", "ss", "docker"})
LINUX: Final = CLIENTS | _SERVICE_TOOLS | {"/bin/sh", "env", "true", "cat", "dd", "sha256sum", "grep", "perl"}
WINDOWS: Final = CLIENTS | {"certutil", "netstat", "netsh", "powershell"}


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
            has_failed = any(unit.state == "failed failed" for unit in guest_services.units(world, guest))
            return (1, "degraded\n", "") if has_failed else (0, "running\n", "")
        case ["systemctl", "enable", *names]:
            unknown = guest_services.enable(world, guest, names)
            return (1, "", f"Failed to enable unit: Unit {unknown[0]} does not exist\n") if unknown else (0, "", "")
        case ["systemctl", "list-units", *_]:
            return 0, guest_listings.list_units(world, guest), ""
        case ["systemctl", "show", *more]:
            return 0, guest_listings.show_units(world, guest, more[more.index("--") + 1 :]), ""
        case ["grep", _, _, "/proc/net/tcp", *_]:
            return 0, guest_listings.proc_net(world, guest), ""
        case ["ss", *_]:
            return 0, guest_listings.ss(world, guest), ""
        case ["/bin/sh", "-c", script] if script.startswith("ss "):
            listings = (guest_listings.ss, guest_listings.addresses, guest_listings.mounts, guest_listings.processes)
            return 0, "".join(listing(world, guest) for listing in listings), ""
        case ["/bin/sh", "-c", script] if script.endswith("/proc/1/mounts"):
            return 0, guest_listings.mounts(world, guest), ""
        case ["/bin/sh", "-c", script, _, names] if "/etc/fstab" in script:
            return 0, guest_listings.named_at_boot(world, guest, names.splitlines()), ""
        case ["/bin/sh" | "powershell", *_, script] if "SERVER_ADDRESS" in script or "DHCPServer" in script:
            return 0, _lease(world, guest), ""
        case ["docker", "ps", *_]:
            return 0, "".join(f"{name}\n" for name in guest_services.containers(world, guest)), ""
        case ["docker", "container", "inspect", *_]:
            return 0, guest_listings.inspect_containers(world, guest), ""
        case ["netstat", "-ano"]:
            return 0, guest_listings.netstat(world, guest), ""
        case ["netsh", *_]:
            return 0, guest_listings.netsh(world, guest), ""
        case ["powershell", *_, script] if "Win32_Service" in script:
            return 0, guest_listings.windows_services(world, guest), ""
        case [program, *_] if program in CLIENTS:
            error = ask("application_error", "connection refused" if is_booting else "", guest)
            return (2, "", f"{error}\n") if error else (0, "", "")
    return 2, "", f"{words[0]}: these arguments are not simulated\n"


def _lease(world: Core, guest: Guest) -> str:
    """Return the address of the guest's DHCP server, and that server's line in its neighbour table."""
    address = guest.spec.dhcp_server
    for server in world.guests.values():
        if server.sid == address:
            address = Network.guest_address(server.vmid)
            macs = re.findall(r"(?:\w\w:){5}\w\w", config_of(world, server).get("net0", ""))
            return f"{address}\n" + "".join(f"{address} 0x1 0x2 {mac} * eth0\n" for mac in macs)
    return f"{address}\n"


def _checksum(guest: Guest, path: str) -> str:
    return hashlib.sha256(f"{guest.content or guest.sid} {path}".encode()).hexdigest()
