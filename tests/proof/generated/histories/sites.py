"""The healthy sites on which histories begin. They are few and small, because each must first be accepted."""

from typing import Any

from tests.support.spared_site import SPARE

PROMISED = ("vm:101", "ct:102")
WITHOUT_HA = "vm:103"
RUNBOOK = "runbook.md"

_BACKUP = {
    "storage": "pbs1",
    "restore": {"ids": [9000, 9009], "checksum_file": "/srv/fixed.bin"},
}
_ORGANISATION = {
    "runbook": RUNBOOK,
    "acknowledged_by": "the night team",
    "acknowledged_on": "2026-01-01",
    "on_call": "Operations",
    "revalidate_every": "60 days",
}


def _site(name: str, nodes: int, storage: str, blocks: dict[str, Any], **simulator: Any) -> dict[str, Any]:
    guests = [
        {"id": "vm:101", "node": "pve1", "storage": storage},
        {"id": "ct:102", "node": "pve2", "storage": storage},
        {"id": WITHOUT_HA, "node": f"pve{nodes}", "storage": storage, "ha": False},
    ]
    return {
        "site": {"name": name, "probes_per_second": 3},
        "cluster": {"name": name},
        "nodes": {f"pve{number}": {} for number in range(1, nodes + 1)},
        "guests": [{"id": guest, "tier": "gold"} for guest in PROMISED],
        "find_guests": {"tier": "gold"},
        "backup": _BACKUP,
        "objectives": {"tiers": {"gold": {"rto": "8 min", "rpo": "1 h"}}, "restore_rto": "15 min"},
        "evidence": {"operator": "A. Person"},
        "simulator": {
            "boot_seconds": 40,
            "shutdown_policy": "migrate",
            "backup": {"speed": "1 GiB"},
            "guests": guests,
            **simulator,
        },
        **SPARE,
        **blocks,
    }


SITES = {
    "office": _site("office", 3, "nas", {}, storages={"nas": {"type": "nfs"}}),
    "pair": _site(
        "pair",
        2,
        "local-zfs",
        {"quorum_device": {"host": "192.0.2.9"}, "replication": {"max_age": "1 h"}, "organisation": _ORGANISATION},
        storages={"local-zfs": {"type": "zfs"}},
        replication=[
            {"guest": "vm:101", "target": "pve2"},
            {"guest": "ct:102", "target": "pve1"},
            {"guest": WITHOUT_HA, "target": "pve1"},
        ],
    ),
    "unspared": _site(
        "unspared",
        2,
        "nas",
        {"quorum_device": {"host": "192.0.2.9"}, "production": "all"},
        storages={"nas": {"type": "nfs"}},
    ),
}
