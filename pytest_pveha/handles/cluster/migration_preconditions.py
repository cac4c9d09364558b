"""Proxmox's own answer whether a guest can migrate: ``GET /nodes/NODE/TYPE/VMID/migrate``.

Sources: ``migrate_vm_precondition`` in qemu-server 8.4.10 and 9.2.6 (API2/Qemu.pm), and in pve-container 6.1.10
(API2/LXC.pm). The answer says nothing about CPUs, machine types or bridges.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from pytest_pveha.handles.json_reply import JsonObject


@dataclass(frozen=True, slots=True)
class Preconditions:
    """What Proxmox has against a guest's migration."""

    local_resources: tuple[str, ...] = ()
    """The settings that forbid it, such as ``hostpci0``."""
    local_volumes: tuple[str, ...] = ()
    """The volumes that aren't shared, including replicated ones and those of snapshots."""
    closed: Mapping[str, str] = field(default_factory=dict)
    """Node that can't take the guest → the reason."""


def parse(reply: JsonObject) -> Preconditions:
    """Read the answer about a VM or a container. It lists allowed nodes among the others too, without a reason."""
    nodes = [*reply.part("not_allowed_nodes").parts(), *reply.part("not-allowed-nodes").parts()]
    reasons = {node: ", ".join(_reasons(entry)) for node, entry in nodes}
    resources = reply.words("local_resources") if "local_resources" in reply.values else ()
    return Preconditions(
        local_resources=tuple(sorted(resources)),
        local_volumes=tuple(sorted(disk.word("volid") for disk in reply.rows("local_disks"))),
        closed={node: why for node, why in reasons.items() if why},
    )


def _reasons(entry: JsonObject) -> Iterator[str]:
    """Yield each reason in Proxmox's entry for a node that can't take the guest. An unknown key is a reason itself."""
    for key, value in sorted(entry.values.items()):
        if key in ("unavailable_storages", "unavailable-resources"):
            yield from (f"{name} is unavailable" for name in entry.words(key))
        elif key == "blocking-ha-resources":
            # A node affinity also blocks nodes of a lower priority, but only until we switch failback off.
            blockers = [row for row in entry.rows(key) if row.word("cause") != "node-affinity"]
            yield from (f"{row.word('cause')} with {row.word('sid')}" for row in blockers)
        elif value:
            yield key
