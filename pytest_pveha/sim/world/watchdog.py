"""watchdog-mux: resets a node whose LRM hasn't fed it for 60 s, after another 10 s of hardware watchdog.

If a client dies without closing, or the multiplexer itself dies or halts, only the hardware's 10 s pass. Source:
pve-ha-manager's watchdog-mux.c; measured on a PVE 9.1.9 control plane: 68 s from the cut of the network.
"""

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.timeline import ScheduledEvent
from pytest_pveha.sim.world import versions
lazy from pytest_pveha.sim.world.core import Core
lazy from pytest_pveha.sim.world.model import Node

WARNING = 50
EXPIRY = 60
_IDENT = "watchdog-mux"


class Watchdog:
    """The multiplexer of one node, with the LRM as its client."""

    def __init__(self, world: Core, name: str) -> None:
        self._world = world
        self._name = name
        self.active = False
        self._client = 0
        self._fed = 0
        self._warned = False
        self._expired = False
        self._gone = False
        self._halted = False
        self._late = False
        self._look_event: ScheduledEvent | None = None

    @property
    def _node(self) -> Node:
        return self._world.nodes[self._name]

    def _has(self, feature: tuple[int, ...]) -> bool:
        return versions.has(self._world.spec.version, feature)

    def _say_since(self, feature: tuple[int, ...], text: str) -> None:
        if self._has(feature):
            self._world.log(self._node, _IDENT, text)

    def _named(self, client: int) -> str:
        return f"client (PID {client})" if self._has(versions.NAMES_CLIENTS) else "client"

    def open(self, client: int) -> None:
        """Watch the LRM with that pid from now on."""
        self.active, self._client, self._fed, self._warned = True, client, self._world.timeline.now, False
        self._say_since(versions.NAMES_CLIENTS, f"added new client (PID {client}) to watch")
        self._arm()

    def feed(self) -> None:
        """Note that the client lives; too late once the multiplexer has given up."""
        self._fed = self._world.timeline.now
        if self._warned and not self._expired:
            self._warned = False
            self._say_since(versions.WARNS, f"{self._named(self._client)} watchdog was updated before expiring")
            self._arm()

    def close(self) -> None:
        """Stop watching the client, which has closed in good order."""
        if self.active and not self._expired and not self._gone:
            self.active = False
            text = f"client (PID {self._client}) has disconnected cleanly. Removing it gracefully from the watch"
            self._say_since(versions.NAMES_CLIENTS, text)
            self._say_since(versions.NAMES_CLIENTS, "all watchdog client connections to the multiplexer closed")

    def forget(self) -> None:
        """Forget everything, since the node is dead."""
        self.active = self._warned = self._expired = self._gone = self._halted = self._late = False

    def broken(self, client: int) -> None:
        """Reset the node within ten seconds: a client's process died without closing."""
        if self._gone or self._expired:
            return
        self._give_up(f"{self._named(client)} did not stop watchdog")
        self._starve()

    def neglect(self, client: int) -> ScheduledEvent:
        """Reset the node in 70 s, as the client no longer feeds, unless the returned event is cancelled by then."""

        def expire() -> None:
            if not self._gone and not self._expired:
                self._give_up(f"{self._named(client)} watchdog expired")
                self._starve()

        return self._world.on(self._node, EXPIRY, expire, "watchdog-mux gives up")

    def stop(self) -> None:
        """End the multiplexer; with a client connected, the hardware watchdog keeps running."""
        self._world.log(self._node, _IDENT, "got terminate request")
        if self.active:
            self._world.log(self._node, _IDENT, "exit watchdog-mux with active connections")
            self.die()
        else:
            self._gone = True

    def die(self) -> None:
        """Kill the multiplexer: nobody feeds the hardware, and the node resets within ten seconds."""
        if not self._gone:
            self._gone = True
            self._starve()

    def start(self) -> bool:
        """Restart the multiplexer; return whether it runs. It refuses while the mark of earlier clients is there."""
        if self.active:
            self._world.log(self._node, _IDENT, "watchdog active - unable to restart watchdog-mux")
            return False
        self._gone = False
        self.say_driver()
        return True

    def say_driver(self) -> None:
        """Log the driver of the watchdog device that the multiplexer has opened."""
        self._world.log(self._node, _IDENT, f"Watchdog driver '{self._node.spec.watchdog_identity}', version 0")

    def halt(self) -> None:
        """Halt the multiplexer; unless it resumes in time, the node resets."""
        self._halted = True
        self._starve()

    def resume(self) -> None:
        """Resume the multiplexer, which checks its client at once."""
        self._halted = False
        if self.active:
            self._arm()

    def revive(self) -> None:
        """Restart the multiplexer as if nothing had happened: only after someone 'repaired' its unit."""
        self._gone = False
        self.say_driver()

    def _give_up(self, why: str) -> None:
        """Stop feeding the hardware; since PVE 9 the multiplexer then ends, and its client goes on without it."""
        self._expired = True
        self._world.log(self._node, _IDENT, f"{why} - disable watchdog updates")
        if self._has(versions.WARNS):
            self._world.on(self._node, 1.0, self._end, "watchdog-mux ends")

    def _end(self) -> None:
        if self._expired and not self._gone and not self._halted:
            self._gone = True
            self._world.log(self._node, _IDENT, "exit watchdog-mux with active connections")
            unit = self._node.units["watchdog-mux"]
            unit.active, unit.pid, unit.since = False, 0, self._world.timeline.now

    def _starve(self) -> None:
        # the multiplexer feeds the hardware once a second
        left = self._world.rng(f"mux {self._name}").uniform(9.0, 10.0)
        self._world.on(self._node, left, self._bite_if_hungry, "hardware watchdog")

    def _bite_if_hungry(self) -> None:
        if self._expired or self._gone or self._halted:
            self._bite()

    @property
    def fed(self) -> bool:
        """Whether the multiplexer feeds the hardware: it does as long as it runs, with or without clients."""
        return self._node.units["watchdog-mux"].active

    def _arm(self) -> None:
        if self._look_event is not None:
            self._look_event.cancel()
        left = max(0.001, (self._fed - self._world.timeline.now) / SECOND + WARNING)
        self._look_event = self._world.on(self._node, left, self._look, "watchdog-mux looks at its client")

    def _look(self) -> None:
        if not self.active or self._expired or self._warned or self._halted:
            return
        now = self._world.timeline.now
        if now < self._fed + WARNING * SECOND:
            self._arm()
            return
        self._warned = True
        self._say_since(versions.WARNS, f"{self._named(self._client)} watchdog is about to expire")
        # the multiplexer looks once a second
        tick = self._world.rng(f"mux {self._name}").uniform(0.2, 0.85)
        fed = self._fed
        self._world.on(self._node, EXPIRY - WARNING + tick, lambda: self._expire(fed), "watchdog-mux gives up")

    def _expire(self, fed: int) -> None:
        if not self.active or self._fed != fed or self._halted:
            return
        self._give_up(f"{self._named(self._client)} watchdog expired")
        left = self._world.rng(f"mux {self._name}").uniform(9.9, 10.0)
        self._world.on(self._node, left, self._bite, "hardware watchdog")

    def _bite(self) -> None:
        world = self._world
        delay = world.points.ask("watchdog_delay", 0.0, self._node)
        if delay is None:
            return
        if delay and not self._late:
            self._late = True
            world.on(self._node, delay, self._bite, "slow hardware watchdog")
            return
        self._world.truth("watchdog_reset", {"node": self._name})
        self._world.reset(self._node, "watchdog")
