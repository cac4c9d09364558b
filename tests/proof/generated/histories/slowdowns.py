"""Updates that slow one step by 30 %, and by at least 20 s. They break nothing. This runs in the site's process."""

from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Any

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.world.model import Guest, Node
from pytest_pveha.sim.world.world import World
from tests.proof.generated.histories import changes
from tests.support.lasting_site import wait

_LOCK = 120
"""No fence comes sooner, although HA may try earlier."""


@dataclass(frozen=True)
class Slowdown:
    package: str
    figure: str
    """What the job must name first."""
    point: str
    answer: Callable[[World], Callable[..., Any]]


def slowed(seconds: float) -> float:
    return max(seconds * 1.3, seconds + 20)


def _later_fences(world: World) -> Callable[[bool, Node], bool]:
    lost: dict[str, int] = {}
    due: dict[str, float] = {}

    def forget(node: Node) -> None:
        lost.pop(node.name, None)
        due.pop(node.name, None)

    world.points.on("power_lost", lambda node: lost.setdefault(node.name, world.timeline.now))
    world.points.on("node_joined", forget)

    def may_be_fenced(usually: bool, node: Node) -> bool:
        if not usually or node.name not in lost:
            return usually
        seconds = (world.timeline.now - lost[node.name]) / SECOND
        return seconds >= due.setdefault(node.name, slowed(max(seconds, _LOCK)))

    return may_be_fenced


def _of_vms(world: World) -> Callable[..., float]:
    def answer(seconds: float, guest: Guest, *_: object) -> float:
        return slowed(seconds) if guest.kind == "vm" else seconds

    return answer


SLOWDOWNS = {
    "fence": Slowdown("pve-ha-manager", "fencing by HA", "may_be_fenced", _later_fences),
    "start": Slowdown("qemu-server", "start task", "start_seconds", _of_vms),
    "boot": Slowdown("pve-qemu-kvm", "boot", "boot_seconds", _of_vms),
    "migration": Slowdown("qemu-server", "migration", "migration_seconds", _of_vms),
}
_undo = ExitStack()


def begin(world: World, name: str) -> None:
    slowdown = SLOWDOWNS[name]
    _undo.enter_context(changes.updated(world, slowdown.package))
    _undo.enter_context(changes.answered(world, slowdown.point, slowdown.answer(world)))
    wait(world, 60)


def end(world: World) -> None:
    """Install the version with the correction."""
    _undo.close()
    wait(world, 60)
