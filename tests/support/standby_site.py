"""A standby of one node. It takes over a VM and a container, and has a VM of its own with the same number."""

from typing import Any

BLOCKS: dict[str, Any] = {
    "nodes": {"pve1": {}},
    "guests": [],
    "backup": {
        "storage": "offsite",
        "restore": {"ids": [9000, 9009], "storage": "local-lvm", "guests": {"vm:101": {"command": ["pg_isready"]}}},
    },
    "standby": {
        "first_site": "Berlin",
        "guests": {
            "vm:101": {"name": "shop-db", "tier": "gold"},
            "ct:102": {"name": "dns", "tier": "gold"},
            "vm:103": {"name": "shop-web", "tier": "gold"},
        },
    },
    "objectives": {"tiers": {"gold": {"rto": "30 min", "rpo": "48 h"}}},
}
PLAYED: dict[str, Any] = {
    "backup": {"speed": "1 GiB"},
    "guests": [{"id": "vm:103", "name": "jump-host", "ha": False, "memory": "1 GiB"}],
    "first_site": [{"id": "ct:102", "settings": {"startup": "order=1"}}],
}
RELEASED_CONSENT: dict[str, Any] = {
    "destructive": True,
    "cluster": "munich",
    "granted_by": "J. Doe",
    "ticket": "CHG-1",
    "not_before": "2026-01-01T00:00:00Z",
    "not_after": "2026-01-02T00:00:00Z",
    "faults": ["restore"],
    "targets": "all",
}
"""It grants no closed network."""
