"""The targets of parametrised tests: which roles, nodes, guests, links, feeds, switches and storages the inventory has.

The ids of tests contain these names. Nothing here asks the site.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence

from pytest_pveha.inventory import InventoryFile, grants
from pytest_pveha.inventory.standby import ALL_TIERS
from pytest_pveha.run.selection.rotation import of_each_tier
from pytest_pveha.scenario.target_needs import Kind

ROLES = ("other", "crm-master")
"""The roles of a test without the marker ``roles``.

The master comes last: after its loss another node is master, and would be hit a second time under that role.
"""
ROOM_ROLES = ("other-room", "room-with-master")
ROLE = re.compile(r"each|fullest|other(?:-\d+|-room)?|others(?:-\d+)?|crm-master(?:\+\d+)?|room(?:-with-master)?")
"""What the marker ``roles`` may name: a role, or the ids of several."""

KINDS: Mapping[str, Kind] = {
    **dict.fromkeys(("victim", "minority", "room", "node", "feed"), "node"),
    **dict.fromkeys(("guest", "whole_tier"), "guest"),
    "served": "storage",
}
"""The fixtures whose target a test may need something of, with its kind."""


def targets(inventory: InventoryFile, scope: str, roles: Sequence[str]) -> dict[str, list[str]]:
    """Return the ids that each parametrised fixture gets in this scope. A site without HA has no CRM master."""
    if "each" in roles:
        roles = ROLES if scope == "all" else ("other",)
    if not inventory.model.cluster.proxmox:
        roles = tuple(role for role in roles if role != "crm-master")
    nodes = list(inventory.model.nodes)
    guests = [guest.id for guest in inventory.model.ha_guests]
    in_every_scope = {
        "link": [str(link) for link in range(corosync_links(inventory))],
        "room": [role for role in ROOM_ROLES if role.startswith(tuple(roles)) or set(roles) == set(ROLES)],
        "feed": feeds(inventory),
        "switch": switches(inventory),
        "served": list(inventory.model.served),
        "whole_tier": whole_tiers(inventory),
        "standby_tier": inventory.model.standby.tiers if inventory.model.standby else [],
        "standby_drill": [ALL_TIERS] if inventory.model.standby else [],
    }
    if scope == "all":
        others = [f"other-{number}" for number in range(1, len(nodes))]
        return {
            "victim": _victims(roles, others),
            "minority": minorities(len(nodes), others, roles),
            "node": nodes,
            "guest": guests,
            **in_every_scope,
        }
    nodes.sort(key=lambda name: not grants(inventory, target=name))
    taken = of_each_tier(inventory.model.ha_guests, lambda sid: grants(inventory, target=sid))
    guests = [sid for sid in guests if sid in taken]
    if scope == "one-per-room":
        first_of_room: dict[str, str] = {}
        for name in nodes:
            first_of_room.setdefault(inventory.model.nodes[name].room or name, name)
        others = [f"other-{number}" for number in range(1, len(first_of_room))]
        return {
            "victim": _victims(roles, others),
            "minority": minorities(len(nodes), others[:1], roles),
            "node": list(first_of_room.values()),
            "guest": guests,
            **in_every_scope,
        }
    sides = minorities(len(nodes), ["other-1"], roles)
    return {
        "victim": _victims(roles, ["other-1"] if len(nodes) > 1 else []),
        "minority": [side for side in sides if side in ("other-1", "crm-master")] if scope == "covering" else sides,
        "node": nodes[:1],
        "guest": guests,
        **in_every_scope,
    }


def _victims(roles: Iterable[str], others: list[str]) -> list[str]:
    victims: list[str] = []
    for role in sorted(roles, key=lambda role: role == "crm-master"):
        victims += others if role == "other" else [role]
    return victims


def minorities(nodes: int, others: list[str], roles: Sequence[str]) -> list[str]:
    """Return the sets of nodes that a cut can separate while the others stay quorate.

    These are the single nodes, and for each larger size one set with the CRM master and one without it.
    """
    largest = (nodes - 1) // 2
    larger = [side for size in range(2, largest + 1) for side in (f"crm-master+{size - 1}", f"others-{size}")]
    sides = [*others, "crm-master", *larger] if largest else []
    return [side for side in sides if side.startswith(tuple(roles))]


def feeds(inventory: InventoryFile) -> list[str]:
    """Return the feeds that are the only one of some nodes, but not of all: the cluster can survive their loss."""
    nodes = inventory.model.nodes.values()
    names = dict.fromkeys(feed for node in nodes for feed in node.feed)
    return [feed for feed in names if 0 < sum(node.feed == (feed,) for node in nodes) < len(nodes)]


def switches(inventory: InventoryFile) -> list[str]:
    """Return the switches that are the only path of a corosync link or to the quorum device."""
    names = [
        network.switch[0]
        for name, network in inventory.model.networks.items()
        if str(name).startswith("corosync") and len(network.switch) == 1
    ]
    device = inventory.model.quorum_device
    return list(dict.fromkeys([*names, *([device.switch] if device and device.switch else [])]))


def whole_tiers(inventory: InventoryFile) -> list[str]:
    """Return the tiers that are restored completely."""
    backup = inventory.model.backup
    if backup is None or backup.restore is None:
        return []
    with_guests = {guest.tier for guest in inventory.model.ha_guests}
    return [tier for tier in backup.restore.whole_tiers if tier in with_guests]


def names_switches(inventory: InventoryFile) -> bool:
    """Return whether the inventory names a switch that corosync or the quorum device needs."""
    networks, device = inventory.model.networks, inventory.model.quorum_device
    rings = [network for name, network in networks.items() if str(name).startswith("corosync")]
    return any(network.switch for network in rings) or bool(device and device.switch)


def corosync_links(inventory: InventoryFile) -> int:
    """Return the number of corosync links: that of the simulated site, or of the links that ``networks`` names."""
    if inventory.model.simulator is not None:
        return inventory.model.simulator.links
    return sum(str(name).startswith("corosync") for name in inventory.model.networks)


def only_ring_switch(inventory: InventoryFile) -> str:
    """Return the switch that alone carries every corosync link; empty if there is none, or a link names no switch."""
    over = {network.switch for name, network in inventory.model.networks.items() if str(name).startswith("corosync")}
    alone = over.pop() if len(over) == 1 else ()
    return alone[0] if len(alone) == 1 else ""


def left_out(inventory: InventoryFile, scope: str) -> list[str]:
    """Return the targets that this scope leaves out, such as ``node pve2``."""
    kinds = ("victim", "minority", "node", "guest")
    every, taken = targets(inventory, "all", ROLES), targets(inventory, scope, ROLES)
    return [f"{name} {target}" for name in kinds for target in every[name] if target not in taken[name]]
