"""The settings of a site that a run or a colleague may change, each under a name of its own."""

from collections.abc import Iterator

from pytest_pveha.sim.world.model import Store
from pytest_pveha.sim.world.rules import failback
lazy from pytest_pveha.sim.world.ceph import Ceph
lazy from pytest_pveha.sim.world.cluster import Cluster


def settings_of(world: Cluster, ceph: Ceph | None) -> dict[str, object]:
    """Return every setting that differs from its default."""
    store = world.pmxcfs.store
    every = (*_of_resources(store), *_of_cluster(store), *_of_nodes(world), *_of_ceph(ceph))
    found = {name: value for name, value in every if value}
    found |= {f"guest {guest.sid}": True for guest in world.guests.values()}
    return found | {f"exclusions of backup job {job}": ids for job, ids in world.excluded_from.items() if ids}


def silent_sources(world: Cluster, ceph: Ceph | None) -> tuple[object, ...]:
    """Return the data behind those settings that change without a line in the record. Comparing it is cheap."""
    store = world.pmxcfs.store
    flags = [osd.flags for osd in ceph.osds.values()] if ceph else []
    requested = store.manager.get("node_request"), store.manager.get("disarm")
    return (
        *(store.resources, store.rules, store.groups, store.options, store.commands),
        *(requested, flags, world.excluded_from, len(world.guests)),
    )


def _of_resources(store: Store) -> Iterator[tuple[str, object]]:
    for sid, resource in store.resources.items():
        # whether HA starts or stops the guest is a request, and no setting
        yield f"HA of {sid}", resource["state"] if resource["state"] in ("ignored", "disabled") else "managed"
        yield f"no failback of {sid}", not failback(sid, store.resources, store.groups)
        for key in resource.keys() - {"sid", "type", "state", "failback"}:
            yield f"{key} of {sid}", str(resource[key])


def _of_cluster(store: Store) -> Iterator[tuple[str, object]]:
    for kind, entries in (("rule", store.rules), ("group", store.groups)):
        for name, entry in entries.items():
            for key in entry.keys() - {"order"}:
                words = sorted(str(entry[key]).split(",")) if entry[key] else []
                yield f"{key} of {kind} {name}", ",".join(words)
    for key, value in store.options.items():
        yield f"option {key}", str(value)
    yield "HA disarmed", "disarm" in store.manager


def _of_nodes(world: Cluster) -> Iterator[tuple[str, object]]:
    for name, node in world.nodes.items():
        kernel = world.network.traffic.kernels[name]
        yield f"maintenance of {name}", _in_maintenance(world.pmxcfs.store, name)
        tables = world.network.tables(node).items()
        yield f"packet filters of {name}", sorted(title for title, table in tables if not table.is_unused)
        yield f"traffic control of {name}", bool(kernel.filters or kernel.streams)
        yield f"added bridges of {name}", sorted(kernel.bridges)


def _in_maintenance(store: Store, node: str) -> bool:
    """Return whether the node is in maintenance once the master has read the commands that wait."""
    wanted = bool(store.manager.get("node_request", {}).get(node, {}).get("maintenance"))
    for command in store.commands:
        if command.endswith(f"-node-maintenance {node}"):
            wanted = command.startswith("enable")
    return wanted


def _of_ceph(ceph: Ceph | None) -> Iterator[tuple[str, object]]:
    if ceph is None:
        return
    for flag in ceph.flags:
        yield f"Ceph's flag {flag}", True
    for number, osd in ceph.osds.items():
        yield f"osd.{number} out", not osd.weight
        for flag in osd.flags:
            yield f"{flag} of osd.{number}", True
