"""What a simulated copy of the site needs besides the inventory: HA's rules, storages, links, and every guest."""

import re
from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from pytest_pveha.base.errors import SiteError
from pytest_pveha.cli.describe.draft import Draft
from pytest_pveha.cli.describe.site_access import Source
from pytest_pveha.handles.ceph import shell
from pytest_pveha.handles.cluster.ha_config import avoids
from pytest_pveha.handles.guests.guest_devices import has_agent
from pytest_pveha.handles.network import bonds, underlying_nics
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes import watchdog
from pytest_pveha.handles.storage.storages import Defined
from pytest_pveha.terms.guest_id import GuestId

_TYPES = {
    "rbd": "rbd",
    "cephfs": "cephfs",
    "nfs": "nfs",
    "cifs": "nfs",
    "iscsi": "iscsi",
    "iscsidirect": "iscsi",
    "zfspool": "zfs",
    "lvm": "lvm",
    "lvmthin": "lvm",
    "dir": "dir",
    "btrfs": "dir",
}
"""Proxmox VE's types of storage → those that the simulator plays."""
_ALWAYS = ("local", "local-lvm")
"""Storages that every simulated site has."""
_GIB = 2**30
_MIB = 2**20


def simulated_copy(source: Source, draft: Draft) -> dict[str, Any]:
    """Return the block ``simulator`` of a copy of this site. What can't be read or played is left out."""
    block: dict[str, Any] = {}
    for read in (_version, _links, _options, _memory, _watchdog):
        with suppress(SiteError):
            block |= read(source)
    storages = {name: _storage(storage) for name, storage in source.storages.items() if _played(storage)}
    guests = [_guest(source, sid, {*storages, *_ALWAYS}) for sid in source.guests]
    optional = {
        "bonds": _bonds(source, draft),
        "storages": storages,
        "rules": _rules(source),
        "groups": _groups(source),
        "replication": _replication(source, guests, storages),
        "ceph": _ceph(source) if draft.get("ceph") is not None else {},
    }
    return {**block, **{name: value for name, value in optional.items() if value}, "guests": guests}


def _version(source: Source) -> dict[str, Any]:
    version = source.object("/version").word("version")
    return {"version": version} if re.fullmatch(r"\d+(\.\d+){1,2}", version) else {}


def _links(source: Source) -> dict[str, Any]:
    return {"links": min(map(len, source.cluster.ring_addresses(source.deadline()).values())) or 1}


def _options(source: Source) -> dict[str, Any]:
    """Return the cluster's shutdown policy and scheduler, as far as the simulator knows their values."""
    options = source.cluster.options(source.deadline(), "ha", "crs")
    found = {}
    for name, option, key, known in (
        ("shutdown_policy", "ha", "shutdown_policy", ("conditional", "freeze", "failover", "migrate")),
        ("crs", "crs", "ha", ("basic", "static")),
    ):
        parts = options.get(option)
        if isinstance(parts, dict) and parts.get(key) in known:
            found[name] = parts[key]
    return found


def _memory(source: Source) -> dict[str, Any]:
    """Return the memory of the smallest node."""
    memory = source.cluster.memory(source.deadline())
    return {"node_memory": f"{min(total for total, _ in memory.values()) // _GIB or 1} GiB"} if memory else {}


def _watchdog(source: Source) -> dict[str, Any]:
    """Return the watchdog of the first node that answers. The simulator's one hardware watchdog plays any."""
    driver = source.any_node(lambda node: watchdog.identity(node, source.deadline()))
    return {} if driver == watchdog.SOFTWARE else {"watchdog": "iTCO_wdt"}


def _bonds(source: Source, draft: Draft) -> dict[str, Any]:
    """Return the bonds of the first node that answers. The simulator gives all nodes the same ones."""
    try:
        return source.any_node(lambda node: _bonds_of(node, source, draft.get("networks", "guest", "interface")))
    except SiteError:
        return {}


def _bonds_of(node: Node, source: Source, bridge: str | None) -> dict[str, Any]:
    """Return the node's bonds, each with the corosync links and the guests' network that it carries."""
    rings = source.cluster.ring_addresses(source.deadline()).get(node.name, ())
    networks = {**{f"corosync{link}": address for link, address in enumerate(rings)}, "guest": bridge or ""}
    below = underlying_nics.cards_below(node, source.deadline())  # address or bridge → the NICs that it runs over
    found = {}
    for bond in bonds.bonds(node, source.deadline()):
        members = [member.name for member in bond.members]
        if len(members) > 1:
            mode = {"lacp_rate": bond.rate} if bond.lacp else {"mode": "active-backup"}
            carries = [name for name, link in networks.items() if below.get(link) == frozenset(members)]
            found[bond.name] = {"members": members, **mode, "carries": carries}
    return found


def _played(storage: Defined) -> bool:
    return storage.type in _TYPES and storage.name not in _ALWAYS and not storage.disabled


def _storage(storage: Defined) -> dict[str, Any]:
    """Return the simulator's entry for the storage, with the type that comes closest."""
    kind = _TYPES[storage.type]
    if storage.shared_by_word:  # the machines behind it aren't known, and the simulator's own server may play them
        if kind != "lvm":
            return {"type": "nfs"}
        return {"type": "iscsi" if storage.base else "san"}
    return {"type": kind}


def _guest(source: Source, sid: str, storages: set[str]) -> dict[str, Any]:
    """Return the guest's entry for the simulator, with its HA settings and its first disk's simulated storage."""
    row = source.guests[sid]
    resource = source.ha.resources.get(sid)
    guest: dict[str, Any] = {"id": sid, "node": row.node}
    labels = {"name": row.name, "tags": list(row.tags), "pool": row.pool}
    guest |= {key: value for key, value in labels.items() if value}
    if row.memory >= _MIB:
        guest["memory"] = f"{row.memory // _MIB} MiB"
    if GuestId.of(sid).is_vm and sid in source.hardware and not has_agent(source.hardware[sid].config):
        guest["agent"] = False
    if resource is None:
        guest["ha"] = False
    else:
        guest |= _ha_settings(source, resource)
    if images := _images(source, sid, storages):
        guest["settings"] = images
    disks = [disk.name for disk in source.disks_of(sid) if disk.name in storages]
    return {**guest, "storage": disks[0]} if disks else guest


def _images(source: Source, sid: str, storages: set[str]) -> dict[str, str]:
    """Return the guest's CD drives that hold an ISO image. One on a local storage keeps the guest on its node."""
    images = {}
    for drive in source.hardware[sid].drives if sid in source.hardware else ():
        if drive.medium and drive.storage in storages and ":iso/" in drive.volume:
            images[drive.key] = f"{drive.volume},media=cdrom"
    return images


def _ha_settings(source: Source, resource: Mapping[str, str]) -> dict[str, Any]:
    """Return an HA resource's requested state, limits of restarts, failback and group in the simulator's form."""
    settings: dict[str, Any] = {}
    if resource.get("state") in ("stopped", "disabled", "ignored"):
        settings["state"] = resource["state"]
    settings |= {key: int(resource[key]) for key in ("max_restart", "max_relocate") if key in resource}
    if resource.get("failback") == "0":
        settings["failback"] = False
    if resource.get("group", "") in (source.ha.groups or {}):
        settings["group"] = resource["group"]
    return settings


def _rules(source: Source) -> dict[str, Any]:
    """Return HA's affinity rules in the simulator's form, without those of unknown kinds or without known guests."""
    rules: dict[str, Any] = {}
    for name in source.ha.followed:
        rule = (source.ha.rules or {})[name]
        guests = [sid for sid in rule.get("resources", "").split(",") if sid in source.guests]
        affinity = "node" if rule.get("type") == "node-affinity" else rule.get("affinity", "")
        if not guests or affinity not in ("node", "positive", "negative"):
            continue
        copy: dict[str, Any] = {"affinity": affinity, "guests": guests}
        if affinity == "node":
            copy["nodes"] = _priorities(rule.get("nodes", ""))
            if rule.get("strict") == "1":
                copy["strict"] = True
            if avoids(rule):
                copy["avoid"] = True
        rules[_slug(name)] = copy
    return rules


def _groups(source: Source) -> dict[str, Any]:
    groups: dict[str, Any] = {}
    for name, group in (source.ha.groups or {}).items():
        options = {key: True for key in ("restricted", "nofailback") if group.get(key) == "1"}
        groups[name] = {"nodes": _priorities(group.get("nodes", "")), **options}
    return groups


def _priorities(nodes: str) -> dict[str, int]:
    return {node: int(priority or 0) for node, _, priority in (word.partition(":") for word in nodes.split(","))}


def _replication(source: Source, guests: list[dict[str, Any]], storages: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return the jobs of guests on ZFS."""
    on_zfs = {
        GuestId.of(guest["id"]).number: guest["id"]
        for guest in guests
        if storages.get(guest.get("storage", ""), {}).get("type") == "zfs"
    }
    return [
        {"guest": on_zfs[str(job.vmid)], "target": job.target, "schedule": job.schedule}
        for job in source.jobs.values()
        if str(job.vmid) in on_zfs
    ]


def _ceph(source: Source) -> dict[str, Any]:
    """Return the number of OSDs on a node, and the pools of RBD storages."""
    try:
        osd_map = source.any_node(lambda node: shell.osd_map(node, source.deadline()))
        places = source.any_node(lambda node: shell.places(node, source.deadline()))
    except SiteError:
        return {}
    osd_count_by_host = Counter(place.host for place in places.values())
    rbd_pools = {storage.pool for storage in source.storages.values() if storage.type == "rbd"}
    pools = [
        {"name": pool.name, "pgs": pool.pg_num, "size": pool.size, "min_size": pool.min_size}
        for pool in osd_map.pools.values()
        if pool.name in rbd_pools and not pool.erasure
    ]
    osds = {"osds_per_node": max(osd_count_by_host.values())} if osd_count_by_host else {}
    return {**osds, **({"pools": pools} if pools else {})}


def _slug(name: str) -> str:
    return re.sub(r"[^a-z0-9._-]", "-", name.lower())
