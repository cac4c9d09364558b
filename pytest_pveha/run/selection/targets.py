"""The targets of parametrised tests: which roles, nodes, guests, links, feeds, switches and storages the inventory has.

The ids of tests contain these names. Nothing here asks the site.
"""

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
    nodes = _nodes(inventory, scope)
    if scope in ("all", "one-per-room"):
        # ``other-N`` is the role of the N-th node that isn't CRM master
        others = [f"other-{number}" for number in range(1, len(nodes))]
    else:
        others = ["other-1"] if len(inventory.model.nodes) > 1 else []
    sides = minorities(len(inventory.model.nodes), others if scope == "all" else others[:1], roles)
    # this scope cuts off only single nodes
    if scope == "covering":
        sides = [side for side in sides if side in ("other-1", "crm-master")]
    standby = inventory.model.standby
    return {
        "victim": _victims(roles, others),
        "minority": sides,
        "node": nodes,
        "guest": _guests(inventory, scope),
        "link": [str(link) for link in corosync_links(inventory)],
        "room": _rooms(roles),
        "feed": feeds(inventory),
        "switch": switches(inventory),
        "served": list(inventory.model.served),
        "whole_tier": whole_tiers(inventory),
        "standby_tier": standby.tiers if standby else [],
        "standby_drill": [ALL_TIERS] if standby else [],
    }


def _nodes(inventory: InventoryFile, scope: str) -> list[str]:
    """Return all nodes, one of each room, or only one. Nodes that the consent grants are preferred."""
    if scope == "all":
        return list(inventory.model.nodes)
    granted_first = sorted(inventory.model.nodes, key=lambda name: not grants(inventory, target=name))
    if scope != "one-per-room":
        return granted_first[:1]
    first_of_room: dict[str, str] = {}
    for name in granted_first:
        first_of_room.setdefault(inventory.model.nodes[name].room or name, name)
    return list(first_of_room.values())


def _guests(inventory: InventoryFile, scope: str) -> list[str]:
    """Return all HA guests, or one VM and one container of each tier. Guests that the consent grants are preferred."""
    guests = inventory.model.ha_guests
    if scope == "all":
        return [guest.id for guest in guests]
    chosen = of_each_tier(guests, lambda sid: grants(inventory, target=sid))
    return [guest.id for guest in guests if guest.id in chosen]


def _rooms(roles: Sequence[str]) -> list[str]:
    if set(roles) == set(ROLES):
        return list(ROOM_ROLES)
    return [role for role in ROOM_ROLES if role.startswith(tuple(roles))]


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
    if not largest:
        return []
    sides = [*others, "crm-master"]
    for size in range(2, largest + 1):
        sides += [f"crm-master+{size - 1}", f"others-{size}"]
    return [side for side in sides if side.startswith(tuple(roles))]


def feeds(inventory: InventoryFile) -> list[str]:
    """Return the feeds that are the only one of some nodes, but not of all: the cluster can survive their loss."""
    nodes = inventory.model.nodes.values()
    names = dict.fromkeys(feed for node in nodes for feed in node.feed)
    return [feed for feed in names if 0 < sum(node.feed == (feed,) for node in nodes) < len(nodes)]


def switches(inventory: InventoryFile) -> list[str]:
    """Return the switches that are the only path of a corosync link or to the quorum device."""
    names = [of_link[0] for of_link in _switches_of_links(inventory) if len(of_link) == 1]
    device = inventory.model.quorum_device
    if device and device.switch:
        names.append(device.switch)
    return list(dict.fromkeys(names))


def _switches_of_links(inventory: InventoryFile) -> list[tuple[str, ...]]:
    """Return, for each corosync link under ``networks``, the switches that it goes over."""
    return [network.switch for name, network in inventory.model.networks.items() if str(name).startswith("corosync")]


def whole_tiers(inventory: InventoryFile) -> list[str]:
    """Return the tiers that are restored completely."""
    backup = inventory.model.backup
    if backup is None or backup.restore is None:
        return []
    with_guests = {guest.tier for guest in inventory.model.ha_guests}
    return [tier for tier in backup.restore.whole_tiers if tier in with_guests]


def names_switches(inventory: InventoryFile) -> bool:
    """Return whether the inventory names a switch that corosync or the quorum device needs."""
    device = inventory.model.quorum_device
    return any(_switches_of_links(inventory)) or bool(device and device.switch)


def corosync_links(inventory: InventoryFile) -> list[int]:
    """Return the numbers of the corosync links: those of the simulated site, or those that ``networks`` names."""
    if inventory.model.simulator is not None:
        return list(range(inventory.model.simulator.links))
    names = [name for name in inventory.model.networks if name.startswith("corosync")]
    return sorted(int(name.removeprefix("corosync")) for name in names)


def only_ring_switch(inventory: InventoryFile) -> str | None:
    """Return the switch that alone carries every corosync link; None if there is none, or a link names no switch."""
    paths = set(_switches_of_links(inventory))
    if len(paths) != 1:
        return None
    (shared,) = paths
    return shared[0] if len(shared) == 1 else None


def left_out(inventory: InventoryFile, scope: str) -> list[str]:
    """Return the targets that this scope leaves out, such as ``node pve2``."""
    every = targets(inventory, "all", ROLES)
    taken = targets(inventory, scope, ROLES)
    missing = []
    for fixture in ("victim", "minority", "node", "guest"):
        missing += [f"{fixture} {target}" for target in every[fixture] if target not in taken[fixture]]
    return missing
