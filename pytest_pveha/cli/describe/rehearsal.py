"""Turn the inventory of a real site into that of a simulated copy, with the same names."""

from collections.abc import Mapping
from typing import Any

_SUFFIX = "-rehearsal"
_LONGEST = 63
"""Most characters of a site's name."""
_KEPT = (
    "feeds",
    "find_guests",
    "objectives",
    "production",
    "ceph",
    "quorum_device",
    "replication",
    "standby",
    "organisation",
    "levels",
    "waivers",
)
"""Blocks that are copied unchanged."""
_NETWORKS = {f"corosync{link}": f"10.99.{link}.0/24" for link in range(8)}
_NETWORKS |= {"ceph_public": "10.98.0.0/24", "ceph_cluster": "10.98.1.0/24"}
"""The addresses of the simulator's networks."""


def rehearsal(written: Mapping[str, Any], simulator: Mapping[str, Any] | None) -> dict[str, Any]:
    """Return the inventory of a simulated copy of the site, without its real addresses and secrets.

    Args:
        written: the site's inventory. Here and in the result, the guests are a mapping by id.
        simulator: the block that the site's record has; None if there is no record.
    """
    nodes = written["nodes"]
    block = _simulator_block(written, simulator)
    site = {**written["site"], "name": f"{written['site']['name'][: _LONGEST - len(_SUFFIX)]}{_SUFFIX}"}
    copy: dict[str, Any] = {
        "site": site,
        "cluster": _only(written["cluster"], "name", "restarts_after_panic"),
        "nodes": {name: _node(node) for name, node in nodes.items()},
        "switches": {name: _operated(switch) for name, switch in written.get("switches", {}).items()},
        "networks": _networks(written.get("networks", {})),
        "guests": {sid: _guest(guest) for sid, guest in written.get("guests", {}).items()},
        "services": {name: _guest(service) for name, service in written.get("services", {}).items()},
        **{name: written[name] for name in _KEPT if name in written},
        "test_guests": _only(written.get("test_guests", {}), "ids"),
        "storages": _storages(written.get("storages", {})),
        "backup": _backup(written.get("backup", {}), block),
        "alerts": _only(written.get("alerts", {}), "every"),
        "consent": _without(written.get("consent", {}), "approval", "after_first_loss"),
        "evidence": _without(written.get("evidence", {}), "signing_key", "signer"),
        "simulator": block,
    }
    return {name: value for name, value in copy.items() if value or name in written}


def _simulator_block(written: Mapping[str, Any], recorded: Mapping[str, Any] | None) -> dict[str, Any]:
    """Return the simulator's block, with the same BMCs, PDUs and operator as the inventory has."""
    nodes = written["nodes"]
    block: dict[str, Any] = dict(recorded) if recorded else {"links": _links(written)}
    if without := [name for name, node in nodes.items() if "bmc" not in node]:
        block["bmcs"] = [{"node": name, "state": "absent"} for name in without]
    if any("pdu" in node for node in nodes.values()):
        block["pdus"] = True
        if without := [name for name, node in nodes.items() if "pdu" not in node]:
            block["without_pdu"] = without
    if any("operator" in place for place in (*nodes.values(), *written.get("switches", {}).values())):
        block["operator"] = {}
    return block


def _only(block: Mapping[str, Any], *keys: str) -> dict[str, Any]:
    return {key: value for key, value in block.items() if key in keys}


def _without(block: Mapping[str, Any], *keys: str) -> dict[str, Any]:
    return {key: value for key, value in block.items() if key not in keys}


def _storages(storages: Mapping[str, Any]) -> dict[str, Any]:
    """Return the storages without their health commands, which ask the real site. Drop those that had nothing else."""
    kept = {name: _without(block, "healthy", "healthy_within") for name, block in storages.items()}
    return {name: block for name, block in kept.items() if block or "healthy" not in storages[name]}


def _backup(backup: Mapping[str, Any], simulator: Mapping[str, Any]) -> dict[str, Any]:
    """Return the block for the simulator's backup server, which needs a storage of its own."""
    copy = _without(backup, "pbs")
    if copy and copy["storage"] in {*simulator.get("storages", ()), copy.get("restore", {}).get("storage")}:
        copy["storage"] += "-backups"
    return copy


def _links(written: Mapping[str, Any]) -> int:
    return len([name for name in written.get("networks", {}) if name.startswith("corosync")]) or 1


def _node(node: Mapping[str, Any]) -> dict[str, Any]:
    """Return the node without its addresses and logins, which the simulator supplies."""
    copy = {key: node[key] for key in ("room", "feed") if key in node}
    if node.get("bmc", {}).get("driver") == "redfish":
        copy["bmc"] = {"driver": "redfish"}
    elif "bmc" in node and "operator" in node:  # a simulated node that names only its operator has no BMC
        copy["bmc"] = {"driver": "ipmi"}
    return {**copy, **_operated(node)}


def _operated(place: Mapping[str, Any]) -> dict[str, Any]:
    """Return the operator of a node or switch without the paging command, so that a rehearsal pages no one."""
    return {"operator": _without(place["operator"], "page")} if "operator" in place else {}


def _networks(networks: Mapping[str, Any]) -> dict[str, Any]:
    """Return the networks as the simulator has them. It numbers its corosync links from 0, without gaps."""
    links = sorted(name for name in networks if name.startswith("corosync"))
    renamed = {name: f"corosync{position}" for position, name in enumerate(links)}
    copy = {}
    for name, network in networks.items():
        simulated_name = renamed.get(name, name)
        copy[simulated_name] = _network(simulated_name, network)
    return copy


def _network(name: str, network: Mapping[str, Any]) -> dict[str, Any]:
    return {**network, "cidr": _NETWORKS[name]} if name in _NETWORKS and "cidr" in network else dict(network)


def _guest(guest: Mapping[str, Any]) -> dict[str, Any]:
    """Return the guest or service with those of its probes that the simulator answers, at its own addresses."""
    copy = _without(guest, "probes")
    probes: list[dict[str, Any]] = []
    for probe in guest.get("probes", ()):
        if "tcp" in probe:
            probes.append({"tcp": _without(probe["tcp"], "host")})
        elif "http" in probe:
            probes.append({"http": {**probe["http"], "url": "http://127.0.0.1/"}})
        elif "command" in probe:  # the simulator would ask a page anyway, and its words may name the real site
            probes.append({"http": {**_without(probe["command"], "run", "expect"), "url": "http://127.0.0.1/"}})
        elif "icmp" not in probe:
            probes.append(dict(probe))
    return {**copy, "probes": probes} if probes else copy
