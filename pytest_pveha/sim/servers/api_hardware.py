"""What the nodes' QEMU and hardware offer to VMs: machine types and mapped devices.

Shapes: qemu-server 9.2, API2/Qemu/Machine.pm; pve-manager 9.2, API2/Cluster/Mapping.
"""

from typing import Any

from pytest_pveha.sim.servers.api_registry import ApiError, Call, route
from pytest_pveha.sim.world import migratable


@route("GET", "/nodes/{node}/capabilities/qemu/machines")
def machines(call: Call, node: str) -> list[dict[str, Any]]:
    """Return the machine types of the node's QEMU."""
    versions = migratable.machine_versions(call.world, call.node)
    kinds = {"i440fx": "pc-i440fx", "q35": "pc-q35"}
    return [
        {"id": f"{prefix}-{version}", "type": kind, "version": version}
        for version in versions
        for kind, prefix in kinds.items()
    ]


@route("GET", "/cluster/mapping/{kind:pci|usb|dir}")
def mappings(call: Call, kind: str) -> list[dict[str, Any]]:
    """Return the mappings that the token may see; with ``check-node``, also what is wrong with each on that node."""
    rows = []
    node = call.params.get("check-node")
    if node is not None and not call.world.nodes[node].running:
        raise ApiError(595, "No route to host")
    known: dict[str, dict[str, tuple[str, bool]]] = {}
    for name, devices in call.world.points.ask("mapped_devices", known, kind).items():
        if not call.may("Mapping.Audit|Mapping.Use|Mapping.Modify", f"/mapping/{kind}/{name}"):
            continue
        row: dict[str, Any] = {"id": name, "map": [f"node={node},path={path}" for node, (path, _) in devices.items()]}
        if node is not None:
            path, there = devices.get(node, ("", True))
            wrong = [] if there else [{"severity": "error", "message": f"Invalid configuration: '{path}' not found\n"}]
            row["errors" if kind == "usb" else "checks"] = wrong
        rows.append(row)
    return rows
