"""The sites on which planted defects show, by the names that the defects give them."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from tests.support import standby_site
from tests.support import stretched_site as stretched
from tests.support.storage_sites import (
    FAILS_OVER,
    ISCSI,
    NFS,
    PLAYED_PRACTISED,
    PRACTISED,
    REPLICATED,
    SAN,
    STORAGES,
    ZFS,
)
from tests.support.whole_run import Place

Played = tuple[dict[str, Any], dict[str, Any]]
"""What a site has that differs from the default inventory: whole blocks, and keys of the block ``simulator``."""


def played(blocks: dict[str, Any] | None = None, simulator: dict[str, Any] | None = None) -> Played:
    """A site with these."""
    return blocks or {}, simulator or {}


STRANGER = {"id": "vm:107", "name": "build-box", "node": "pve3", "ha": False}
"""The default site's guest without HA."""
SMALL: dict[str, Any] = {"guests": [{"id": "vm:107", "node": "pve2", "ha": False}]}
"""A guest without HA on a node that every site has."""
HA_GUESTS = [f"vm:{number}" for number in range(101, 107)]
"""The default site's guests under HA, two on each node."""
OF_NODE = {"pve1": HA_GUESTS[:2], "pve2": HA_GUESTS[2:4], "pve3": HA_GUESTS[4:]}
AT_HOME = {f"of-{node}": {"affinity": "node", "guests": guests, "nodes": {node: 1}} for node, guests in OF_NODE.items()}
"""Rules by which each guest belongs where it is."""
PAGE = {"http": {"url": "http://shop.example/health"}}
SECURE_PAGE = {"http": {"url": "https://shop.example/health"}}
"""Its handshakes take real time, so few guests have it."""


def guests_on(*nodes: str, **keys: Any) -> list[dict[str, Any]]:
    """A guest on each of these nodes."""
    return [
        {"id": f"vm:{number}", "tier": "gold", "preferred_node": node, **keys} for number, node in enumerate(nodes, 101)
    ]


def two_on_each(kind: str, **keys: Any) -> list[dict[str, Any]]:
    """Six guests of that kind, two on each node."""
    return [
        {"id": f"{kind}:{101 + number}", "tier": "silver", "preferred_node": f"pve{number // 2 + 1}", **keys}
        for number in range(6)
    ]


def nodes(count: int, **blocks: Any) -> dict[str, Any]:
    """So many nodes, each with a guest and in a room of its own."""
    names = [f"pve{number}" for number in range(1, count + 1)]
    return {"nodes": {name: {"room": name} for name in names}, "guests": guests_on(*names), **blocks}


def backups(**restore: Any) -> dict[str, Any]:
    """Backups that may be restored, with these further keys of ``backup.restore``."""
    restore = {"ids": [9000, 9009], "storage": "local-lvm", "checksum_file": "/srv/fixed.bin", **restore}
    return {
        "backup": {"storage": "pbs1", "restore": restore},
        "objectives": {"tiers": {"gold": {"rto": "5 min"}, "silver": {"rto": "8 min"}}, "restore_rto": "15 min"},
    }


CANARIES = guests_on("pve1", "pve2", "pve3", canary=True)
MEMBERS = [
    {"id": f"vm:11{number}", "tier": "gold", "preferred_node": f"pve{number}", "ha": False} for number in (1, 2, 3)
]
"""Guests without HA, one on each node."""
QUERY = {"command": {"run": ["pg_isready", "--host", "db.example"], "every": "2 s"}}
SERVICES = {
    "etcd": {"members": ["vm:111", "vm:112", "vm:113"], "needs": "majority", "rto": "20 s"},
    "dns": {"members": ["vm:112", "vm:101"], "probes": [QUERY], "rto": "20 s"},
    "gateway": {"members": ["vm:113", "vm:101"], "rto": "20 s"},
}
"""Each node holds the address of one."""
FIVE = [f"pve{number}" for number in range(1, 6)]

SITES: dict[str, Played] = {
    "": played(),
    "patient guests": played(
        simulator={"guests": [*({"id": sid, "max_restart": 1000} for sid in HA_GUESTS), STRANGER]}
    ),
    "five nodes": played(
        {"nodes": {name: {"room": "abc"[int(name[3]) % 3]} for name in FIVE}, "guests": guests_on(*FIVE)},
        {"guests": []},
    ),
    "web pages": played({"guests": two_on_each("vm", probes=[PAGE])}),
    "pages with a text": played(
        {"guests": guests_on("pve1", "pve2", "pve3", probes=[{"http": {**PAGE["http"], "contains": "In stock"}}])}
    ),
    "databases": played({"guests": guests_on("pve1", "pve2", "pve3", probes=[{"tcp": {"port": 5432}}, QUERY])}),
    "services": played({"guests": [*guests_on("pve1", "pve2", "pve3"), *MEMBERS], "services": SERVICES}),
    "certificate": played({"guests": [*guests_on("pve1", probes=[SECURE_PAGE]), *two_on_each("vm")[1:]]}),
    "second best node": played(
        simulator={
            "rules": {"near": {"affinity": "node", "guests": ["vm:101", "vm:102"], "nodes": {"pve1": 2, "pve3": 1}}}
        }
    ),
    # containers start whatever memory is left: theirs is a limit only
    "full nodes": played(
        {"guests": two_on_each("ct")},
        {
            "guest_memory": "9 GiB",
            "node_memory": "32 GiB",
            "guests": [{"id": guest["id"], "memory_used": "9 GiB"} for guest in two_on_each("ct")],
        },
    ),
    "containers": played({"guests": two_on_each("ct")}),
    "two links": played(simulator={"links": 2}),
    "ceph": played({"ceph": {}}),
    "ceph on a mesh": played(simulator={"ceph": {"mesh": True, "undeclared": True}}),
    "drbd": played(simulator={"storages": {"mirror": {"type": "drbd"}}}),
    "small PCs": played(simulator={"boot_seconds": 25, "bmcs": [{"state": "absent"}]}),
    "backups": played(backups(node="pve1")),
    "promised backups": played(
        backups(node="pve1")
        | {
            "objectives": {
                "tiers": {"gold": {"rto": "5 min", "restore_rpo": "26 h"}, "silver": {"rto": "8 min"}},
                "restore_rto": "15 min",
            }
        }
    ),
    "live restores": played(backups(live=True)),
    "complete restores": played(
        backups(
            check_inside=True,
            boot_within="1 min",
            checksum_file="fixed.bin",
            guests={"vm:101": {"command": ["pg_isready"]}},
            whole_tiers={"gold": "5 min"},
        )
    ),
    "standby": played(standby_site.BLOCKS, standby_site.PLAYED),
    "bonds": played(
        simulator={
            "bonds": {
                "bond0": {"members": ["eno1", "eno2"], "mode": "active-backup", "carries": ["guest"]},
                "bond1": {"members": ["eno3", "eno4"], "carries": ["corosync0"]},
            }
        }
    ),
    "ceph for guests": played({"ceph": {}, "guests": CANARIES}),
    # a healthy rebuild takes 95 s, that of a host 100 s, and 99 of 100 writes at most 40 ms
    "ceph with objectives": played(
        {
            "ceph": {},
            "objectives": {
                "tiers": {"gold": {"rto": "5 min"}, "silver": {"rto": "8 min"}},
                "rebuild_latency": "100 ms",
                "rebuild_time": "3 min",
                "host_rebuild_time": "3 min",
            },
        },
        {"ceph": {"fill": 0.01, "down_out": "20 s"}},
    ),
    # two of the four are enough, so that two hosts may be lost
    "four copies": played(
        {"ceph": {}, "nodes": {name: {"room": f"room-{name[3]}"} for name in FIVE}, "guests": CANARIES},
        {"ceph": {"size": 4}, "guests": []},
    ),
    "canaries": played({"guests": CANARIES}, {"guests": []}),
    "panic restarts": played(simulator={"kernel_panic": 10}),
    # pve2 runs eighteen guests, and the others start eight at once; one at a time, they take long to go home as well
    "crowded node": played(
        {
            "guests": guests_on("pve1", *["pve2"] * 18, "pve3"),
            "objectives": {"tiers": {"gold": {"rto": "5 min"}}, "settle": "40 min"},
        },
        {
            "guests": [{"id": f"vm:{number}", "start_seconds": 20} for number in range(102, 120)],
            "guest_memory": "2 GiB",
        },
    ),
    # HA takes the first guest home at once, wherever it is moved
    "guest with a home": played(
        simulator={
            "rules": {"home": {"affinity": "node", "guests": ["vm:101"], "nodes": {"pve1": 2, "pve2": 1, "pve3": 1}}}
        }
    ),
    "pdus": played(simulator={"pdus": True}),
    "operator": played(simulator={"operator": {}}),
    "conditional shutdown": played(simulator={"shutdown_policy": "conditional"}),
    "migrating shutdown": played(simulator={"shutdown_policy": "migrate"}),
    "guests that stay": played(
        simulator={"rules": AT_HOME, "guests": [*({"id": sid, "failback": False} for sid in HA_GUESTS), STRANGER]}
    ),
    "pairs": played(
        simulator={
            "rules": {f"pair-{pair[0][3:]}": {"affinity": "positive", "guests": pair} for pair in OF_NODE.values()}
        }
    ),
    "guests at home": played(simulator={"rules": AT_HOME}),
    "all storages": played(simulator={"rules": AT_HOME, "storages": {"local-zfs": {"type": "zfs"}}}),
    "five nodes with a stranger": played(nodes(5), SMALL),
    "stranger on the first node": played(simulator={"guests": [{**STRANGER, "node": "pve1"}]}),
    "idle third node": played({"guests": guests_on("pve1", "pve2")}, {"guests": []}),
    "quorum device": played(nodes(2, quorum_device={"host": "10.99.9.9"}), SMALL),
    "bonded guests": played(
        simulator={"bonds": {"bond0": {"members": ["eno3", "eno4"], "mode": "active-backup", "carries": ["guest"]}}}
    ),
    "nfs": played(STORAGES, NFS),
    "iscsi": played(STORAGES, ISCSI),
    "san": played(FAILS_OVER, SAN),
    "replicas": played(REPLICATED, ZFS),
    "practised": played(PRACTISED, PLAYED_PRACTISED),
    "two rooms": played(stretched.BLOCKS, stretched.PLAYED),
    "two rooms by hand": played(stretched.BY_HAND, stretched.PLAYED_BY_HAND),
    "two rooms and a node": played(stretched.WITH_A_NODE, stretched.PLAYED_WITH_A_NODE),
    "two rooms with ceph": played(stretched.WITH_CEPH, stretched.PLAYED_WITH_CEPH),
}


def planted_on(site: str, defects: Sequence[str], here: Place) -> Path:
    """Write the inventory of that site with these defects. It has canaries, because only they show lost writes."""
    blocks, simulator = SITES[site]
    return here.inventory(blocks, canaries=True, **{"boot_seconds": 40, **simulator, "defects": list(defects)})
