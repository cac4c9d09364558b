"""``/nodes`` and each node's own data: load, services, journal; and its shutdown.

Field by field as recorded on a PVE 9.1.9 control plane.
"""

from typing import Any

from pytest_pveha.sim.servers.api_cluster import DISK, node_entry
from pytest_pveha.sim.servers.api_registry import AUDIT, PARAMETERS, ApiError, Call, route
from pytest_pveha.sim.servers.facts import CPUS, DESCRIPTIONS, KERNEL_BUILD, NodeFacts, clock_text, digest
from pytest_pveha.sim.servers.links import links_with_addresses
from pytest_pveha.sim.servers.node_memory import cache_size, used
from pytest_pveha.sim.world import migratable


@route("GET", "/nodes")
def nodes(call: Call) -> list[dict[str, Any]]:
    """Return every node of the cluster, with figures only for those online."""
    return [
        {**node_entry(call.facts, node), "ssl_fingerprint": call.fingerprints.get(node.name, "")}
        for node in call.facts.world.nodes.values()
    ]


@route("GET", "/nodes/{node}/certificates/info")
def certificates(call: Call, node: str) -> list[dict[str, Any]]:
    """Return the cluster's CA, the node's own certificate, and its custom one if it has any."""
    del node
    return call.certificate_files(call.node.name)


@route("GET", "/nodes/{node}/network")
def interfaces(call: Call, node: str) -> list[dict[str, Any]]:
    """Return the interfaces that have an address, with a few of the fields of pve-manager's API2/Network.pm."""
    del node
    rows = []
    for link in links_with_addresses(call.facts):
        kind = "bridge" if link["ifname"].startswith("vmbr") else "eth"
        for address in (row for row in link["addr_info"] if not row.get("secondary")):  # no file has a floating one
            rows.append({"iface": link["ifname"], "type": kind, "cidr": f"{address['local']}/{address['prefixlen']}"})
    return rows


@route("GET", "/nodes/{node}/status", AUDIT, "/nodes/{node}")
def node_status(call: Call, node: str) -> dict[str, Any]:
    """Return the node's hardware, load and uptime."""
    facts = call.facts
    total = facts.world.points.ask("node_memory", facts.node.spec.memory_bytes, facts.node)
    taken = used(facts, facts.node)
    cpus = facts.world.points.ask("node_cpus", CPUS, facts.node)
    return {
        "boot-info": {"mode": "efi", "secureboot": 0},
        "cpu": 0.05,
        "cpuinfo": {
            "cores": cpus,
            "cpus": cpus,
            "flags": migratable.processor_flags(facts.world, facts.node),
            "hvm": "1",
            "mhz": "2300.000",
            "model": "Simulated Processor",
            "sockets": 1,
            "user_hz": 100,
            "vendor": "Simulated",
        },
        "current-kernel": {"machine": "x86_64", "release": facts.kernel, "sysname": "Linux", "version": KERNEL_BUILD},
        "idle": 0,
        "ksm": {"shared": 0},
        "kversion": f"Linux {facts.kernel} {KERNEL_BUILD}",
        "loadavg": ["0.10", "0.10", "0.10"],
        "memory": {"available": total - taken, "free": total - taken, "total": total, "used": taken},
        "pveversion": facts.pveversion,
        "rootfs": {
            "avail": DISK["maxdisk"] - DISK["disk"],
            "free": DISK["maxdisk"] - DISK["disk"],
            "total": DISK["maxdisk"],
            "used": DISK["disk"],
        },
        "swap": {"free": 0, "total": 0, "used": 0},
        "uptime": int(facts.uptime()),
        "wait": 0,
    }


@route("GET", "/nodes/{node}/rrddata", AUDIT, "/nodes/{node}")
def statistics(call: Call, node: str) -> list[dict[str, Any]]:
    """Return the last minute of the node's statistics, with only its memory. Version 8 lacks ZFS's cache."""
    del node
    facts = call.facts
    row = {"time": int(facts.world.utc()) // 60 * 60 - 60, "memused": float(used(facts, facts.node))}
    if not facts.world.spec.version.startswith("8."):
        row["arcsize"] = float(cache_size(facts, facts.node))
    return [row]


@route("POST", "/nodes/{node}/status", ("Sys.PowerMgmt",), "/nodes/{node}")
def node_command(call: Call, node: str) -> None:
    """Reboot the node or power it off in good order, two seconds later."""
    reboot = call.one_of("command", "reboot", "shutdown") == "reboot"
    world = call.world
    name = call.node.name
    world.on(call.node, 2.0, lambda: world.shutdown(name, reboot), f"{name} is told to go down")


@route("GET", "/nodes/{node}/services", AUDIT, "/nodes/{node}")
def services(call: Call, node: str) -> list[dict[str, str]]:
    """Return the units that PVE lists; the watchdog multiplexer and qdevice aren't among them."""
    return [_service(call.facts, unit) for unit in DESCRIPTIONS]


@route("GET", "/nodes/{node}/services/{service}/state", AUDIT, "/nodes/{node}")
def service_state(call: Call, node: str, service: str) -> dict[str, str]:
    """Return one unit's state."""
    if service not in DESCRIPTIONS:
        message = f"value '{service}' does not have a value in the enumeration '{', '.join(DESCRIPTIONS)}'"
        raise ApiError(400, PARAMETERS, {"service": message})
    return _service(call.facts, service)


def _service(facts: NodeFacts, unit: str) -> dict[str, str]:
    state = facts.unit(unit)
    return {
        "active-state": state.active,
        "desc": DESCRIPTIONS[unit],
        "name": unit,
        "service": unit,
        "state": state.sub,
        "unit-state": state.enabled,
    }


@route("GET", "/nodes/{node}/journal", ("Sys.Syslog",), "/nodes/{node}")
def journal(call: Call, node: str) -> list[str]:
    """Return the node's journal, a cursor before and after; ``since``, ``until`` and ``lastentries`` apply."""
    since = call.number("since")
    until = call.number("until")
    lines = [
        f"{clock_text(epoch)} {call.node.name} {line.ident}[{line.pid}]: {line.text}"
        for line, epoch in ((line, call.facts.epoch(line)) for line in call.node.journal)
        if (since is None or epoch >= since) and (until is None or epoch <= until)
    ]
    if last := call.number("lastentries"):
        lines = lines[-last:]
    cursor = f"s={digest(call.node.name)[:32]};i={len(call.node.journal):x}"
    return [cursor, *lines, cursor]
