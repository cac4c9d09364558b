"""A service whose members pass one address among them, as with VRRP or a leader's election."""

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.spec import ServiceSpec
lazy from pytest_pveha.sim.world.world import World

TAKEOVER = 3.0
"""Seconds until a member takes over from a silent one: three missed advertisements, as in VRRP (RFC 5798)."""


class ClusteredService:
    """One member holds the address, and keeps it for as long as it answers."""

    def __init__(self, world: World, spec: ServiceSpec) -> None:
        self._world = world
        self._spec = spec
        self._holder = spec.members[0]
        self._takeover: int | None = None
        """When another member takes over (ns), while the holder is silent."""

    def answering(self) -> bool:
        """Return whether the address answers now. Call it after every event."""
        world = self._world
        timeline = self._world.timeline
        up = [vmid for vmid in self._spec.members if world.guest_answering(vmid)]
        if self._holder not in up and self._takeover is None:
            seconds = world.points.ask("takeover_seconds", TAKEOVER, self._spec.name)
            self._takeover = timeline.now + round(seconds * SECOND)
            timeline.at(self._takeover, lambda: None, "a member may take over a service")
        if self._holder not in up and up and timeline.now >= (self._takeover or 0):
            self._holder = up[0]
        if self._holder in up:
            self._takeover = None
        return self._holder in up and len(up) >= self._spec.needs
