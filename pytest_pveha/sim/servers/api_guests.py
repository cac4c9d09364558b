"""Guests of a node: their state and configuration, and requests to them.

Field by field as recorded on a PVE 9.1.9 control plane; error texts as there.
"""

from typing import Any

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.servers.api_cluster import guest_memory
from pytest_pveha.sim.servers.api_registry import PARAMETERS, ApiError, Call, asked, route
from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.servers.storage_facts import configured
from pytest_pveha.sim.world import migratable, versions
from pytest_pveha.sim.world.configs import digest_of
from pytest_pveha.sim.world.model import Guest
from pytest_pveha.sim.world.requests import SHUTDOWN_TIMEOUT

_NUMBERS = {"onboot", "swap", "unprivileged"}
"""Keys that PVE writes as numbers; ``memory`` of a VM is a text (recorded on 9.1.9)."""


@route("GET", "/nodes/{node}/{kind:qemu|lxc}")
def guests(call: Call, node: str, kind: str) -> list[dict[str, Any]]:
    """Return the guests whose configuration is on this node."""
    full = call.params.get("full") == "1"
    return [
        _guest_entry(call.facts, guest) | (_balloon(call, guest) | _of_qemu(call, guest) if full else {})
        for guest in call.shown(on=call.node)
        if _folder(guest) == kind
    ]


def _balloon(call: Call, guest: Guest) -> dict[str, Any]:
    """Return what the VM's balloon driver counts since the VM's boot (qemu-server, vmstatus; virtio, 5.5.6.3)."""
    process = guest.processes.get(call.node.name)
    if process is None or not process.agent_up:
        return {}
    seconds = (call.world.timeline.now - process.booted_at) // SECOND
    memory = {"actual": guest.spec.memory_bytes, "max_mem": guest.spec.memory_bytes}
    return {"ballooninfo": {**memory, "major_page_faults": 900, "minor_page_faults": 200_000 + 50 * seconds}}


def _of_qemu(call: Call, guest: Guest) -> dict[str, Any]:
    """Return the QEMU's state and what it counts of its disks. A node's full list has both (qemu-server, vmstatus)."""
    process = guest.processes.get(call.node.name)
    if process is None or guest.kind != "vm":
        return {}
    writes = call.world.points.ask("failed_requests", process.failed, guest, process)
    failed = {"failed_rd_operations": 0, "failed_wr_operations": writes, "failed_flush_operations": 0}
    machine = migratable.running_machine(call.world, guest, call.node)
    written = 157514 if process.answering else 0
    if not process.answering and process.booted_at > process.started_at:  # it reboots from inside, as for an update
        written = 20 * (call.world.timeline.now - process.booted_at) // SECOND
    return {
        "qmpstatus": "paused" if guest.paused else "running",
        "running-machine": machine if "+" in machine else f"{machine}+pve0",
        "blockstat": {"scsi0": {**failed, "account_failed": 1, "wr_operations": written}},
    }


@route("GET", "/nodes/{node}/{kind:qemu|lxc}/{vmid}/status/current", ("VM.Audit",), "/vms/{vmid}")
def guest_status(call: Call, node: str, kind: str, vmid: str) -> dict[str, Any]:
    """Return the state of one guest as its node sees it now."""
    guest = guest_at(call, kind, vmid)
    entry = _guest_entry(call.facts, guest)
    shown = call.facts.service_shown(guest.sid)
    ha: dict[str, Any] = {"managed": 0} if shown is None else {"managed": 1, "state": shown}
    entry |= {"ha": ha}
    if kind == "qemu":
        entry |= {"clipboard": None, "qmpstatus": entry["status"]}
        entry |= {"agent": 1} if guest.spec.agent else {}
        entry |= _of_qemu(call, guest)
    return entry


@route("GET", "/nodes/{node}/{kind:qemu|lxc}/{vmid}/config", ("VM.Audit",), "/vms/{vmid}")
def guest_config(call: Call, node: str, kind: str, vmid: str) -> dict[str, Any]:
    """Return one guest's configuration, with its pending changes (pve-guest-common, load_current_config)."""
    guest = guest_at(call, kind, vmid)
    config = configured(call.facts, guest)
    if call.params.get("current") != "1":
        config |= _pending(call, guest)
    numbers = {key: int(config[key]) for key in _NUMBERS & config.keys() if config[key].isdigit()}
    raw = [[key, value] for key, value in config.items() if key.startswith("lxc.")]
    plain = {key: value for key, value in config.items() if not key.startswith("lxc.")}
    return {**plain, **numbers, **({"lxc": raw} if raw else {}), "digest": digest_of(config)}


@route("GET", "/nodes/{node}/{kind:qemu|lxc}/{vmid}/pending", ("VM.Audit",), "/vms/{vmid}")
def guest_pending(call: Call, node: str, kind: str, vmid: str) -> list[dict[str, str]]:
    """Return each setting with its present and its pending value (pve-guest-common, config_with_pending_array)."""
    guest = guest_at(call, kind, vmid)
    config = configured(call.facts, guest)
    rows = {key: {"key": key, "value": value} for key, value in config.items() if not key.startswith("lxc.")}
    for key, value in _pending(call, guest).items():
        rows.setdefault(key, {"key": key})["pending"] = value
    return list(rows.values())


def _pending(call: Call, guest: Guest) -> dict[str, str]:
    return call.world.points.ask("pending_changes", dict[str, str](), guest)


@route(
    "POST",
    "/nodes/{node}/{kind:qemu|lxc}/{vmid}/status/{command:start|stop|shutdown}",
    ("VM.PowerMgmt",),
    "/vms/{vmid}",
)
def guest_command(call: Call, node: str, kind: str, vmid: str, command: str) -> str:
    """Start or stop the guest; return the task's UPID. For an HA guest the task only writes the request down."""
    guest = guest_at(call, kind, vmid)
    requests = call.world.requests
    if command == "shutdown":
        timeout = call.number("timeout")
        patience = SHUTDOWN_TIMEOUT if timeout is None else float(timeout)
        force = call.params.get("forceStop") == "1"
        return asked(lambda: requests.shut_down(guest.vmid, call.user, patience, force=force))
    act = requests.start if command == "start" else requests.stop
    return asked(lambda: act(guest.vmid, call.user))


@route("GET", "/nodes/{node}/qemu/{vmid}/migrate", ("VM.Migrate",), "/vms/{vmid}")
def vm_preconditions(call: Call, node: str, vmid: str) -> dict[str, Any]:
    """Return what hinders the VM's migration (qemu-server 9.2.6, API2/Qemu.pm), except mappings and HA's rules."""
    world = call.world
    guest = _unlocked(call, "qemu", vmid)
    storage = world.storages.of(guest)
    others: dict[str, dict[str, list[str]]] = {name: {} for name in world.nodes if name != call.node.name}
    for name in others.keys() - set(storage.nodes or others):
        others[name]["unavailable_storages"] = [storage.name]
    answer = {
        "running": int(call.node.name in guest.processes),
        "allowed_nodes": [name for name, reasons in others.items() if not reasons],
        "not_allowed_nodes": others,
        "local_disks": [
            {
                "volid": one.volid,
                "cdrom": int(one.cdrom),
                "is_unused": int(one.key.startswith("unused")),
                "size": one.size,
            }
            for one in migratable.local_volumes(world, world.storages, guest)
        ],
        "local_resources": migratable.local_resources(world, guest, call.node),
        "mapped-resources": [],
        "mapped-resource-info": {},
    }
    if versions.has(world.spec.version, versions.PRECONDITIONS):
        answer["has-dbus-vmstate"] = 1
    return answer


@route("GET", "/nodes/{node}/lxc/{vmid}/migrate", ("VM.Migrate",), "/vms/{vmid}", since=versions.PRECONDITIONS)
def container_preconditions(call: Call, node: str, vmid: str) -> dict[str, Any]:
    """Allow all nodes. Proxmox looks only at HA's rules here, which aren't played (pve-container 6.1.10)."""
    running = call.node.name in _unlocked(call, "lxc", vmid).processes
    others = [name for name in call.world.nodes if name != call.node.name]
    return {"running": int(running), "allowed-nodes": others, "not-allowed-nodes": {}}


def _unlocked(call: Call, kind: str, vmid: str) -> Guest:
    guest = guest_at(call, kind, vmid)
    if guest.lock:
        raise ApiError(500, migratable.lock_error(guest))
    return guest


@route("POST", "/nodes/{node}/{kind:qemu|lxc}/{vmid}/migrate", ("VM.Migrate",), "/vms/{vmid}")
def guest_migrate(call: Call, node: str, kind: str, vmid: str) -> str:
    """Move the guest; return the task's UPID. For an HA guest the task only queues the request."""
    guest = guest_at(call, kind, vmid)
    target = call.needed("target")
    online = call.params.get("online") == "1"
    return asked(lambda: call.world.requests.migrate(guest.vmid, target, call.user, online=online))


def _folder(guest: Guest) -> str:
    return "qemu" if guest.kind == "vm" else "lxc"


def guest_at(call: Call, kind: str, vmid: str) -> Guest:
    """Return the guest if its configuration is on this node; PVE knows no other."""
    if not vmid.isdigit():
        raise ApiError(400, PARAMETERS, {"vmid": f"type check ('integer') failed - got '{vmid}'"})
    guest = call.facts.world.guests.get(int(vmid))
    if guest is None or call.facts.view.config_node(guest) != call.node.name or _folder(guest) != kind:
        folder = "qemu-server" if kind == "qemu" else "lxc"
        raise ApiError(500, f"Configuration file 'nodes/{call.node.name}/{folder}/{vmid}.conf' does not exist")
    return guest


def _guest_entry(facts: NodeFacts, guest: Guest) -> dict[str, Any]:
    uptime = facts.process_uptime(guest)
    entry: dict[str, Any] = {
        "cpu": 0,
        "cpus": 1,
        "disk": 0,
        "maxdisk": 0,
        "maxmem": guest.spec.memory_bytes,
        **guest_memory(facts, guest, running=uptime is not None),
        "name": guest.name,
        "netin": 0,
        "netout": 0,
        "status": "stopped" if uptime is None else "running",
        "uptime": int(uptime or 0),
        "vmid": guest.vmid,
    }
    if guest.kind == "vm":
        entry["serial"] = 1
    else:
        entry["type"] = "lxc"
    if uptime is not None:
        pressures = ("cpufull", "cpusome", "iofull", "iosome", "memoryfull", "memorysome")
        entry |= {f"pressure{name}": 0 for name in pressures}
        entry["pid"] = guest.processes[facts.node.name].pid
    return entry
