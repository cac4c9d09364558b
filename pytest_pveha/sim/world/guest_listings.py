"""How a guest's programs print its units and sockets.

Formats: systemd 257 and iproute2 6.15 in a Debian 13 container (tests/unit/handles/recorded_guests). Those of Windows
follow Microsoft's manuals.
"""

import fnmatch
import json
from collections.abc import Sequence
from ipaddress import IPv4Address
from typing import Final

from pytest_pveha.sim.world.guest_services import SESSION, Unit, containers, first_dynamic_port, sockets, units
from pytest_pveha.sim.world.model import Guest
lazy from pytest_pveha.sim.world.core import Core
lazy from pytest_pveha.sim.world.network import Network

_FIRST_INODE: Final = 20000
_LAST_DYNAMIC_PORT: Final = 60999
_SESSION_PID: Final = 7000
_PROPERTIES: Final = {
    "by hand": "UnitFileState=disabled\nWantedBy=",
    "on demand": "UnitFileState=static\nBusName=org.example.Demand",
}
_ENABLED: Final = "UnitFileState=enabled\nWantedBy=multi-user.target"


def list_units(world: Core, guest: Guest) -> str:
    """Return the loaded units. systemd forgets one that is neither enabled nor running."""
    loaded = [unit for unit in units(world, guest) if (unit.starts, unit.state) != ("by hand", "inactive dead")]
    return "".join(f"{unit.name} loaded {unit.state} {unit.name}\n" for unit in loaded)


def show_units(world: Core, guest: Guest, names: Sequence[str]) -> str:
    by_name = {unit.name: unit for unit in units(world, guest)}
    blocks = []
    for name in names:
        matching = [_shown(by_name[match]) for match in fnmatch.filter(by_name, name)]
        blocks += matching if matching or "*" in name else [f"Id={name}\nUnitFileState=\n"]
    return "\n".join(blocks)


def _shown(unit: Unit) -> str:
    lines = [f"Id={unit.name}", _PROPERTIES.get(unit.starts, _ENABLED), "Slice=system.slice"]
    lines += [f"NRestarts={unit.restarts}", f"ExecMainStartTimestampMonotonic={1 + unit.restarts}"]
    active, sub = unit.state.split()
    lines += [f"ActiveState={active}", f"SubState={sub}"]
    if unit.listens:
        lines.append(f"Listen=[::]:{unit.listens} (Stream)")
    return "\n".join(lines) + "\n"


def proc_net(world: Core, guest: Guest) -> str:
    """Return the listening sockets of /proc/net/tcp and udp, and the range of dynamic ports."""
    rows = ["  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode"]
    for number, socket in enumerate(sockets(world, guest)):
        local = f"{IPv4Address(socket.address).packed[::-1].hex().upper()}:{socket.port:04X}"
        state = "0A" if socket.protocol == "tcp" else "07"
        counters = "00000000:00000000 00:00000000 00000000     0        0"
        rows.append(f"{number:4}: {local} 00000000:0000 {state} {counters} {_FIRST_INODE + number} 1")
    return "\n".join([*rows, f"{first_dynamic_port(world, guest)}\t{_LAST_DYNAMIC_PORT}\n"])


def ss(world: Core, guest: Guest) -> str:
    rows = ["Netid State Recv-Q Send-Q Local Address:Port Peer Address:Port\n"]
    for number, socket in enumerate(sockets(world, guest)):
        state = "LISTEN" if socket.protocol == "tcp" else "UNCONN"
        group = "user.slice/user-0.slice" if socket.owner == SESSION else "system.slice"
        details = f"ino:{_FIRST_INODE + number} sk:1" + (f" cgroup:/{group}/{socket.owner}" if socket.owner else "")
        rows.append(f"{socket.protocol} {state} 0 128 {socket.address}:{socket.port} 0.0.0.0:* {details} <->\n")
    return "".join(rows)


def processes(world: Core, guest: Guest) -> str:
    """Return the lines of /proc for our own ``grep``, and for a login and Docker, which have run for a day."""
    names = {unit.name for unit in units(world, guest)}
    running = []
    if SESSION in names:
        running += [(name, f"user.slice/user-0.slice/{SESSION}") for name in ("bash", "worker")]
    if "docker.service" in names:
        running.append(("dockerd", "system.slice/docker.service"))
    rows = [f"/proc/self/stat:9000 (grep) R 1 {'0 ' * 17}8640000 0\n"]
    for pid, (name, group) in enumerate(running, _SESSION_PID):
        rows.append(f"/proc/{pid}/stat:{pid} ({name}) S 1 {'0 ' * 17}100 0\n/proc/{pid}/cgroup:0::/{group}\n")
    return "".join(rows)


def addresses(world: Core, guest: Guest) -> str:
    """Return the lines of ``ip -o -4 address``."""
    added: tuple[str, ...] = world.points.ask("floating_in_guest", (), guest)
    all_addresses = [f"{Network.guest_address(guest.vmid)}/16", *(f"{address}/32" for address in added)]
    lifetime = "valid_lft forever preferred_lft forever"
    return "".join(f"2: eth0    inet {address} scope global eth0\\       {lifetime}\n" for address in all_addresses)


def mounts(world: Core, guest: Guest) -> str:
    """Return the source, path and type of each file system, as our ``grep`` prints them."""
    paths = ["/", *world.points.ask("mounted_in_guest", (), guest)]
    return "".join(f"/proc/1/mounts:/dev/sda{number} {path} ext4 \n" for number, path in enumerate(paths, 1))


def named_at_boot(world: Core, guest: Guest, names: Sequence[str]) -> str:
    """Return what our search of the guest's files prints."""
    named = world.points.ask("named_at_boot", (), guest)
    return "".join(f"{name}\n" for name in names if name in named) + "searched\n"


def inspect_containers(world: Core, guest: Guest) -> str:
    """Return what our template prints: each container's name, program, arguments, image, policy, labels and state."""
    rows: list[list[object]] = []
    for name, one in containers(world, guest).items():
        state = [one.status, f"start {one.restarts}", one.restarts]
        rows.append([f"/{name}", "/app", [], "app:1", one.policy, {}, *state])
    return "".join(f"{json.dumps(row)}\n" for row in rows)


def netstat(world: Core, guest: Guest) -> str:
    pids = {unit.name: _pid(number, unit) for number, unit in enumerate(units(world, guest))}
    rows = []
    for socket in sockets(world, guest):
        peer = "0.0.0.0:0    LISTENING" if socket.protocol == "tcp" else "*:*"
        local = f"{socket.address}:{socket.port}"
        pid = pids.get(socket.owner, 4)
        rows.append(f"  {socket.protocol.upper()}    {local}    {peer}    {pid}\r\n")
    return "".join(rows)


def netsh(world: Core, guest: Guest) -> str:
    first = first_dynamic_port(world, guest)
    return f"Protocol tcp Dynamic Port Range\r\nStart Port      : {first}\r\nNumber of Ports : {65536 - first}\r\n"


def windows_services(world: Core, guest: Guest) -> str:
    """Return what our script prints: each service's name, state, start mode, process, trigger and origin."""
    rows = []
    for number, unit in enumerate(units(world, guest)):
        state = "Running" if unit.state == "active running" else "Stopped"
        mode = "Manual" if unit.starts in ("by hand", "on demand") else "Auto"
        has_trigger = unit.starts == "on demand"
        is_of_windows = unit.name in ("RpcSs", "LanmanServer")
        service = f"service|{unit.name}|{state}|{mode}|{_pid(number, unit)}|{has_trigger}|{is_of_windows}"
        rows.append(f"session|{_SESSION_PID}" if unit.name == SESSION else service)
    return "".join(f"{row}\r\n" for row in rows)


def _pid(number: int, unit: Unit) -> int:
    return _SESSION_PID if unit.name == SESSION else 1000 + 4 * number + 400 * unit.restarts
