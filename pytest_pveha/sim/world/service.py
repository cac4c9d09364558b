"""The states of an HA service, and which count as work for its node. Source: pve-ha-manager 5.2, Tools.pm."""

from collections.abc import Container, Mapping

from pytest_pveha.sim.world.model import Facts

MOVING = ("migrate", "relocate")
NOT_ACTIVE = ("stopped", "freeze", "error", "request_start")
"""States in which a service needs nothing from its node's LRM."""
KEPT_WHEN_DISARMED = ("state", "node", "uid", "maintenance_node")
MAX_RESTART = MAX_RELOCATE = 1


def active_count(services: Mapping[str, Facts], node: str) -> int:
    """Return how many services keep the node's LRM busy, or will as the target of a move."""
    return sum(
        service["state"] not in NOT_ACTIVE and node in (service["node"], service.get("target"))
        for service in services.values()
    )


def fenced_count(services: Mapping[str, Facts], node: str) -> int:
    """Return how many services wait for the node to be fenced."""
    return sum(service["state"] == "fence" and service["node"] == node for service in services.values())


def used_nodes(service: Facts, online: Container[str]) -> tuple[str | None, str | None]:
    """Return the online nodes that a service puts load on: its own, and the target of its move."""
    state = service["state"]
    node = service["node"]
    target = service.get("target")
    if state in ("stopped", "request_start"):
        return None, None
    here = node if state != "request_start_balance" and node in online else None
    going = state in (*MOVING, "request_start_balance")
    return here, target if going and target in online else None
