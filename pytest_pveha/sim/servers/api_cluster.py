"""``/version`` and ``/cluster``, but for HA: status, resources, corosync's configuration, options, recent tasks.

Field by field as recorded on a PVE 9.1.9 control plane.
"""

from typing import Any

from pytest_pveha.sim.servers.api_registry import AUDIT, PARAMETERS, ApiError, Call, route
from pytest_pveha.sim.servers.api_tasks import task_entry
from pytest_pveha.sim.servers.facts import CPUS, REPOSITORY_ID, NodeFacts
from pytest_pveha.sim.servers.node_memory import used
from pytest_pveha.sim.world import versions
from pytest_pveha.sim.world.corosync import TOKEN
from pytest_pveha.sim.world.model import Guest, Node
from pytest_pveha.sim.world.rules import listed

DISK = {"disk": 28635582464, "maxdisk": 270553174016}


@route("GET", "/version")
@route("GET", "/nodes/{node}/version")
def version(call: Call, node: str = "") -> dict[str, Any]:
    """Return the manager's version."""
    world = call.facts.world
    version = world.version_of(world.nodes[node] if node else call.facts.node)
    return {"release": call.facts.release, "repoid": REPOSITORY_ID, "version": version}


@route("GET", "/cluster/status", AUDIT)
def cluster_status(call: Call) -> list[dict[str, Any]]:
    """Quorum and nodes as this node sees them; ``quorate`` and ``online`` are integers here."""
    facts = call.facts
    head = {
        "id": "cluster",
        "name": facts.world.spec.cluster,
        "nodes": len(facts.world.nodes),
        "quorate": int(facts.view.quorate),
        "type": "cluster",
        "version": len(facts.world.nodes),
    }
    return [head, *(_status_entry(facts, node) for node in facts.world.nodes.values())]


def _status_entry(facts: NodeFacts, node: Node) -> dict[str, Any]:
    return {
        "id": f"node/{node.name}",
        "ip": facts.address(node),
        "level": "",
        "local": int(node is facts.node),
        "name": node.name,
        "nodeid": node.nodeid,
        "online": int(node.nodeid in facts.view.members),
        "type": "node",
    }


"""Bytes of memory that a node without guests uses."""
_FIGURES = frozenset({"cpu", "disk", "maxcpu", "maxdisk", "maxmem", "mem", "uptime"})


@route("GET", "/cluster/resources")
def cluster_resources(call: Call) -> list[dict[str, Any]]:
    """Return what the nodes last broadcast; ``type`` filters."""
    wanted = call.params.get("type")
    resources: list[dict[str, Any]] = []
    if wanted in (None, "vm"):
        resources += [_guest_resource(call, guest) for guest in call.shown()]
    if wanted in (None, "node"):
        resources += [_seen(call, _node_resource(call.facts, node)) for node in call.facts.world.nodes.values()]
    if wanted in (None, "storage"):
        resources += [_storage_resource(call.facts, node) for node in call.facts.world.nodes.values()]
    return resources


def _guest_resource(call: Call, guest: Guest) -> dict[str, Any]:
    """Return its row, with its pool only if the token may see that (pve-manager 9.2, API2/Cluster.pm, resources)."""
    facts = call.facts
    spec = guest.spec
    running, uptime = facts.guest_shown(guest)
    kind = "qemu" if guest.kind == "vm" else "lxc"
    entry = {
        "cpu": 0.05 if running else 0,
        "disk": 0,
        "diskread": 0,
        "diskwrite": 0,
        "id": f"{kind}/{guest.vmid}",
        "maxcpu": 1,
        "maxdisk": 0,
        "maxmem": spec.memory_bytes,
        **guest_memory(facts, guest, running=running),
        "name": guest.name,
        "netin": 0,
        "netout": 0,
        "node": facts.view.config_nodes[guest.vmid],
        "status": "running" if running else "stopped",
        "template": int(spec.template),
        "type": kind,
        "uptime": int(uptime),
        "vmid": guest.vmid,
    }
    if running and guest.paused:
        entry["status"] = "paused"
    if guest.lock:
        entry["lock"] = guest.lock
    if (shown := facts.service_shown(guest.sid)) is not None:
        entry["hastate"] = shown
    tags = spec.tags if guest.config is None else guest.config.get("tags")
    if tags:
        entry["tags"] = tags
    if spec.pool and call.may("Pool.Audit", f"/pool/{spec.pool}"):
        entry["pool"] = spec.pool
    return entry


@route("GET", "/cluster/nextid")
def next_id(call: Call) -> str:
    """Return the lowest free guest number, or the requested one if it is free."""
    used = {str(vmid) for vmid in call.facts.view.config_nodes}
    wanted = call.params.get("vmid")
    if wanted in used:
        raise ApiError(400, PARAMETERS, {"vmid": f"VM {wanted} already exists"})
    return wanted or next(str(number) for number in range(100, 10**9) if str(number) not in used)


def _seen(call: Call, row: dict[str, Any]) -> dict[str, Any]:
    """Return the node as the token may see it (pve-manager 9.2, API2Tools.pm, extract_node_stats)."""
    if call.may("Sys.Audit", f"/nodes/{row['node']}"):
        return row
    return {key: value for key, value in row.items() if key not in _FIGURES}


def _node_resource(facts: NodeFacts, node: Node) -> dict[str, Any]:
    state = facts.ha_status["manager_status"]["node_status"].get(node.name)
    return {"cgroup-mode": 2, **({"hastate": state} if state else {}), **node_entry(facts, node)}


def node_entry(facts: NodeFacts, node: Node) -> dict[str, Any]:
    """Return a node's entry in ``/nodes`` and ``/cluster/resources``."""
    status = facts.node_shown(node)
    entry: dict[str, Any] = {
        "id": f"node/{node.name}",
        "level": "",
        "node": node.name,
        "status": status,
        "type": "node",
        "maxcpu": facts.world.points.ask("node_cpus", CPUS, node),
        "maxdisk": DISK["maxdisk"],
        "maxmem": facts.world.points.ask("node_memory", node.spec.memory_bytes, node),
    }
    if status == "online":
        entry |= {"cpu": 0.05, "disk": DISK["disk"], "mem": used(facts, node), "uptime": int(facts.uptime(node))}
    return entry


def guest_memory(facts: NodeFacts, guest: Guest, *, running: bool) -> dict[str, int]:
    """Return the guest's use of memory, by its own count and by its node's. A container has only the first."""
    own_count = guest.spec.own_count if running else 0
    if not versions.has(facts.world.spec.version, versions.HOST_MEMORY):
        return {"mem": own_count}
    return {"mem": own_count, "memhost": guest.spec.uses if running and guest.kind == "vm" else 0}


def _storage_resource(facts: NodeFacts, node: Node) -> dict[str, Any]:
    online = facts.node_shown(node) == "online"
    return {
        "content": "images,vztmpl,snippets,backup,rootdir,iso",
        "id": f"storage/{node.name}/local",
        "node": node.name,
        "plugintype": "dir",
        "shared": 0,
        "status": "available" if online else "unknown",
        "storage": "local",
        "type": "storage",
        "maxdisk": DISK["maxdisk"],
        **({"disk": DISK["disk"]} if online else {}),
    }


@route("GET", "/cluster/config/nodes", AUDIT)
def config_nodes(call: Call) -> list[dict[str, str]]:
    """Return the node list of corosync.conf; every value is a string."""
    return [
        {
            "name": node.name,
            "node": node.name,
            "nodeid": str(node.nodeid),
            "quorum_votes": "1",
            **{f"ring{link}_addr": call.facts.address(node, link) for link in range(call.world.spec.links)},
        }
        for node in call.facts.world.nodes.values()
    ]


@route("GET", "/cluster/config/totem", AUDIT)
def config_totem(call: Call) -> dict[str, Any]:
    """Return the totem section of corosync.conf."""
    spec = call.facts.world.spec
    token = call.world.corosync.configured_token
    return {
        "cluster_name": spec.cluster,
        "config_version": str(len(spec.nodes)),
        "interface": {str(link): {"linknumber": str(link)} for link in range(spec.links)},
        "ip_version": "ipv4-6",
        "link_mode": "passive",
        "secauth": "on",
        **({"token": str(round(token * 1000))} if token != TOKEN else {}),
        "token_coefficient": str(spec.token_coefficient),
        "version": "2",
    }


@route("GET", "/cluster/config/qdevice", AUDIT)
def config_qdevice(call: Call) -> dict[str, str]:
    """Return the state of the node's own quorum device daemon; empty without one."""
    return call.facts.qdevice


@route("GET", "/cluster/options")
def options(call: Call) -> dict[str, Any]:
    """Return the datacenter's options: those that were set, and the fixed ones. Without Sys.Audit only the tags."""
    if not call.may("Sys.Audit"):
        return {"allowed-tags": []}
    return {"allowed-tags": [], "description": "", "mac_prefix": "BC:24:11", **call.facts.view.options}


_OBJECTS = ("ha", "crs", "migration", "next-id")


@route("PUT", "/cluster/options", ("Sys.Modify",), lock="file-datacenter_cfg")
def set_options(call: Call) -> None:
    """Set or delete datacenter options; those with parts come as property strings."""
    call.only(*_OBJECTS, "max_workers", "description", "delete")
    options = call.world.pmxcfs.store.options
    for key in listed(call.params.get("delete", "")):
        options.pop(key, None)
    for key in call.params.keys() - {"delete"}:
        options[key] = _properties(call.params[key]) if key in _OBJECTS else call.params[key]
    if (workers := call.number("max_workers")) is not None:
        options["max_workers"] = workers


def _properties(text: str) -> dict[str, Any]:
    pairs = (word.partition("=") for word in listed(text))
    return {key: int(value) if value.isdigit() else value for key, _, value in pairs}


@route("GET", "/cluster/tasks")
def cluster_tasks(call: Call) -> list[dict[str, Any]]:
    """Return the recent tasks of all nodes, newest first. Without the right to audit, a token sees none, not even its
    own.

    PVE compares the token's full name with the bare user's (pve-manager 9.2.11, PVE/API2/Cluster.pm).
    """
    rows = list(map(task_entry, call.facts.view.tasks))
    for row in rows:
        row["saved"] = "1" if "endtime" in row else "0"
    return rows if call.may("Sys.Audit") else [row for row in rows if row["user"] == call.user]
