"""The site's rooms, and which of them is the tiebreaker's."""

from collections.abc import Mapping, Sequence

from pytest_pveha.inventory import InventoryFile


def third_room(rooms: Mapping[str, Sequence[str]]) -> str:
    """Return the room with the single node that is the tiebreaker between two larger rooms; empty if there is none."""
    lone = [room for room, nodes in rooms.items() if len(nodes) == 1]
    return lone[0] if len(rooms) == 3 and len(lone) == 1 else ""


def room_count(inventory: InventoryFile) -> int:
    """Return the number of rooms with nodes, without the room of a tiebreaker node.

    Returns 0 if each node has a room of its own, or if a node names no room.
    """
    rooms = rooms_of(inventory)
    if any(node.room is None for node in inventory.model.nodes.values()) or all(
        len(nodes) == 1 for nodes in rooms.values()
    ):
        return 0
    return len(rooms) - bool(has_tiebreaker_node(inventory))


def stretched_rooms(inventory: InventoryFile) -> dict[str, list[str]]:
    """Return the nodes of each room; empty unless the loss of a room differs from that of a node or of the site."""
    if room_count(inventory) < 2:
        return {}
    return rooms_of(inventory)


def rooms_of(inventory: InventoryFile) -> dict[str, list[str]]:
    """Return the nodes of each room that the inventory names."""
    rooms: dict[str, list[str]] = {}
    for name, node in inventory.model.nodes.items():
        if node.room:
            rooms.setdefault(node.room, []).append(name)
    return rooms


def has_tiebreaker_node(inventory: InventoryFile) -> bool:
    """Return whether a node that stands alone in a third room is the tiebreaker."""
    return inventory.model.quorum_device is None and bool(third_room(rooms_of(inventory)))
