"""Updates of a lasting site. Each line in a node's file is one that it has installed."""

from pathlib import Path

from pytest_pveha.sim.world.model import Node
from pytest_pveha.sim.world.world import World

BROKEN_WATCHDOG = "broken-watchdog"
"""While this file exists, no updated node's watchdog resets it."""


def _updates_of(node: Node) -> int:
    file = Path(f"updates-of-{node.name}")
    return len(file.read_text()) if file.exists() else 0


def take_updates(world: World) -> None:
    """Let each update bring a new pve-manager, and the first one also a kernel, which runs after the next boot."""
    booted_with: dict[str, int] = {}

    def kernel(updates: int) -> str:
        return f"6.17.{2 + min(updates, 1)}-1-pve"

    def watchdog_delay(usual: float, node: Node) -> float | None:
        return None if _updates_of(node) and Path(BROKEN_WATCHDOG).exists() else usual

    world.points.replace("node_version", lambda first, node: f"9.1.{9 + _updates_of(node)}")
    world.points.replace("running_kernel", lambda first, node: kernel(booted_with.get(node.name, 0)))
    world.points.replace("kernels", lambda running, node: tuple({*running, kernel(_updates_of(node))}))
    world.points.replace("watchdog_delay", watchdog_delay)
    world.points.on("node_booted", lambda node: booted_with.update({node.name: _updates_of(node)}))
