"""What the two HA daemons have in common: their rounds, their state, and how they end."""

from collections.abc import Callable

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.timeline import ScheduledEvent
from pytest_pveha.sim.world.model import Node
lazy from pytest_pveha.sim.world.core import Core

Then = Callable[[], None]
Say = Callable[[str], None]


SLOW = 30.0
"""Seconds after which a daemon logs that its round took too long (pve-ha-manager, Env/PVE2.pm, loop_end_hook)."""


class Daemon:
    """A daemon of one node, from its start to its end or its node's death."""

    ident = ""

    def __init__(self, world: Core, node: Node, pid: int, state: str) -> None:
        self._world = world
        self._node = node
        self._rng = world.rng(f"{self.ident} {node.name}")
        self._next: ScheduledEvent | None = None
        self._then: list[Then] = []
        self.pid = pid
        self.state = state
        self.mode = ""
        """The LRM's mode, such as ``maintenance``."""
        self.timestamp = 0
        """When the LRM last wrote its status, in epoch seconds by its node's clock."""
        self.stopping = False
        self.ended = False

    @property
    def halted(self) -> bool:
        """Whether its process is halted, as by SIGSTOP."""
        return self._node.stopped(self.ident)

    @property
    def alive(self) -> bool:
        """Whether it runs and isn't halted."""
        return not self.ended and not self.halted

    @property
    def watched(self) -> bool:
        """Whether the node resets if the daemon dies without closing the watchdog."""
        raise NotImplementedError

    def schedule(self, seconds: float) -> None:
        """Plan the next round after that many seconds, in place of any other."""
        if self._next is not None:
            self._next.cancel()
        if self.alive:
            self._next = self._world.on(self._node, seconds, self.round, f"{self.ident} round")

    def round(self) -> None:
        """Run one round, and plan the next one."""
        raise NotImplementedError

    def hurry(self) -> None:
        """Bring the next round forward to within a few seconds."""
        raise NotImplementedError

    def write_status(self) -> None:
        """Show the daemon's state to the cluster; only the LRM has a status file."""

    def _stall(self, go_on: Then) -> None:
        """Let the round wait until the cluster file system has its new membership."""
        began = self._world.timeline.now

        def act() -> None:
            go_on()
            seconds = (self._world.timeline.now - began) / SECOND
            if self.alive and seconds > SLOW:
                self._say(f"loop took too long ({seconds:.0f} seconds)")

        self._node.stalled.append(act)

    def stop(self, then: Then | None = None) -> None:
        """Ask the daemon to end in good order; call ``then`` when it has, which may take a while."""
        if then is not None:
            self._then.append(then)
        if not self.stopping:
            self.stopping = True
            self._say("received signal TERM")
            self._asked_to_stop()

    def kill(self) -> None:
        """Kill the daemon, as by SIGKILL: its locks stay, and its watchdog isn't closed."""
        if self.watched:
            self._node.watchdog.broken(self.pid)
        self._gone()

    def pause(self) -> None:
        """Halt the daemon: it runs no round until it resumes."""
        if self._next is not None:
            self._next.cancel()

    def resume(self) -> None:
        """Resume the daemon where it stood."""
        self.schedule(0.01)

    def _asked_to_stop(self) -> None:
        raise NotImplementedError

    def _end(self) -> None:
        """End in good order."""
        self._say("server stopped")
        self._gone()

    def _gone(self) -> None:
        self.ended = True
        if self._next is not None:
            self._next.cancel()
        if self._node.crm is self:
            self._node.crm = None
        if self._node.lrm is self:
            self._node.lrm = None
        waiting = self._then
        self._then = []
        for act in waiting:
            act()

    def _change(self, state: str) -> None:
        if state != self.state:
            self._say(f"status change {self.state} => {state}")
            self._world.truth("daemon_state", {"node": self._node.name, "daemon": self.ident, "new": state})
            self.state = state

    def _say(self, text: str, pid: int | None = None) -> None:
        self._world.log(self._node, self.ident, text, self.pid if pid is None else pid)
