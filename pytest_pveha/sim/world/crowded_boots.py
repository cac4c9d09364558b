"""Guests that boot on one node at the same time slow each other, for as long as their boots overlap."""

from dataclasses import dataclass

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.timeline import ScheduledEvent
from pytest_pveha.sim.world.guest_services import has_network
from pytest_pveha.sim.world.model import Guest, GuestProcess
lazy from pytest_pveha.sim.world.core import Core


@dataclass(slots=True)
class _Boot:
    guest: Guest
    process: GuestProcess
    events: list[ScheduledEvent]
    """The steps of the boot. The last one ends it."""
    slowness: float = 1.0


class CrowdedBoots:
    """Moves the remaining steps of a node's boots whenever one begins or ends."""

    def __init__(self, world: Core) -> None:
        self._world = world
        self._boots: dict[str, list[_Boot]] = {name: [] for name in world.nodes}

    def join(self, node: str, guest: Guest, process: GuestProcess, events: list[ScheduledEvent]) -> None:
        """Add a boot that begins now. Its ``events`` are scheduled as if it were alone."""
        others = [boot for boot in self._boots.get(node, ()) if boot.process is not process]
        self._boots[node] = [*others, _Boot(guest, process, events)]
        self.settle(node)

    def settle(self, node: str) -> None:
        """Forget the boots that have ended, and give the others their new pace."""
        timeline = self._world.timeline
        running = [boot for boot in self._boots.get(node, ()) if boot.guest.processes.get(node) is boot.process]
        boots = self._boots[node] = [boot for boot in running if boot.events[-1].when > timeline.now]
        slowness = 1 + self._world.spec.boots_slow_down * (len(boots) - 1)
        for boot in boots:
            if boot.slowness != slowness:
                self._stretch(boot, slowness / boot.slowness)
                boot.slowness = slowness

    def _stretch(self, boot: _Boot, factor: float) -> None:
        timeline = self._world.timeline
        moved = []
        boot.process.had_network = has_network(self._world, boot.guest)
        for event in boot.events:
            if event.when > timeline.now:
                event.cancel()
                when = timeline.now + round((event.when - timeline.now) * factor)
                moved.append(timeline.at(when, event.act, event.what))
        boot.events = moved
        boot.process.boot_seconds = (moved[-1].when - boot.process.booted_at) / SECOND
