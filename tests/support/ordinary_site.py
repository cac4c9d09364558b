"""An ordinary site of any size, on which we measure how long the presets take."""

from typing import Any

from tests.proof.generated.healthy_site import HARDWARE
from tests.support.spared_site import SPARE


def ordinary_site(nodes: int, guests: int, storage: str = "rbd", links: int = 2) -> dict[str, Any]:
    """Return its inventory. It has backups, but asks for no restore."""
    names = [f"pve{number}" for number in range(1, nodes + 1)]
    site = SPARE | {
        "site": {"name": "ordinary", "probes_per_second": 3},
        "cluster": {"name": "ordinary"},
        "nodes": {name: {} for name in names},
        "find_guests": {"tier": "gold"},
        "backup": {"storage": "pbs1"},
        "objectives": {"tiers": {"gold": {"rto": "8 min"}}, "restore_rto": "15 min"},
        "simulator": {
            "node_memory": "256 GiB",
            "link_speed": 10_000,
            "links": links,
            "storages": {"vms": {"type": storage}},
            "guests": [_guest(number, names[number % nodes]) for number in range(101, 101 + guests)],
        },
    }
    if storage == "rbd":
        site["ceph"] = {}
    return site


def site_to_accept(nodes: int, guests: int) -> dict[str, Any]:
    """Return the same site with all that a complete acceptance needs: restores, room, and migrations for a reboot."""
    site = ordinary_site(nodes, guests)
    site["test_guests"] = {"ids": [9100, 9199]}
    site["backup"]["restore"] = {"ids": [9200, 9299], "storage": "vms"}  # as many as init proposes
    site["simulator"] |= {"node_memory": "1024 GiB", "backup": {"space": "900000 GiB"}, "shutdown_policy": "migrate"}
    return site


def _guest(number: int, node: str) -> dict[str, Any]:
    """Return a guest in one of four VLANs. Every fifth is a container, and VMs have all kinds of hardware."""
    common = {"node": node, "storage": "vms", "memory": "8 GiB", "vlan": 10 + number % 4}
    if number % 5 == 0:
        return {"id": f"ct:{number}", **common}
    settings = {key: value.format(f"vms:vm-{number}") for key, value in HARDWARE[number % len(HARDWARE)].items()}
    return {"id": f"vm:{number}", "settings": settings, **common}
