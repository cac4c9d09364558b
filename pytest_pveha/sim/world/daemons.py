"""What systemctl does to the daemons of a node, and what that means for the cluster.

The two HA daemons have their own ways to end, halt and die. A node without corosync or cluster file system is as if
isolated. Sources: pve-ha-manager 5.2 (LRM.pm, CRM.pm, watchdog-mux.c), corosync(8), pmxcfs(8).
"""

from collections.abc import Callable
from typing import Protocol

from pytest_pveha.sim.world.ceph.model import kind_of
from pytest_pveha.sim.world.daemon import Daemon, Then
from pytest_pveha.sim.world.qdevice import QDEVICE
lazy from pytest_pveha.sim.world.cluster import Cluster
lazy from pytest_pveha.sim.world.model import Node

Condition = Callable[[], bool]
_RESTARTED = {"pve-cluster": 1.0}
"""Units that systemd restarts after a kill (Restart=on-failure), and the seconds until then."""


class CephUnits(Protocol):
    """Ceph's units on the nodes, which have rules of their own."""

    limited: set[tuple[str, str]]
    """Node and unit of those that were started too often."""

    def names(self, host: str) -> list[str]:
        """Return the units on that node."""

    def boot(self, node: Node) -> None:
        """Start what is enabled."""

    def start(self, node: Node, name: str) -> bool:
        """Start a unit; return whether it runs."""

    def stop(self, node: Node, name: str, then: Then) -> None:
        """Stop a unit, then call ``then``."""

    def killed(self, node: Node, name: str) -> None:
        """Follow the death of a unit's main process."""

    def reset_failed(self, node: Node, name: str) -> None:
        """Forget how often a unit was started."""


def done() -> bool:
    """Return True: there is nothing to wait for."""
    return True


class Daemons:
    """The daemons of one world's nodes, as their units start, stop and kill them."""

    def __init__(self, world: Cluster) -> None:
        self._world = world
        self.starters: dict[str, Callable[[Node], None]] = {}
        """How those daemons start that need more than a process, by unit."""
        self.ceph: CephUnits | None = None
        """Ceph's units, if the site has a Ceph."""

    def start(self, node: Node, name: str) -> bool:
        """Start the daemon; return whether it runs."""
        if node.units[name].active:
            return True
        if (ceph := self._ceph(name)) is not None:
            return ceph.start(node, name)
        if name == "watchdog-mux":
            if not node.watchdog.start():
                node.units[name].failed = True
                return False
            self._world.up(node, name)
        elif name in self.starters:
            self.starters[name](node)
        else:
            self._world.up(node, name)
        if name == QDEVICE:
            self._world.corosync.device.follow()
        if name == "pveproxy":
            node.api_up = True
        self._world.points.tell("unit_started", node, name)
        self._world.witness.look()  # most units start without an event of their own
        return True

    def stop(self, node: Node, name: str, then: Then = lambda: None) -> Condition:
        """Ask the daemon to end; return a condition that holds once it has. Then ``then`` is called, too."""
        unit = node.units[name]
        if not unit.active:
            unit.failed = False
            then()
            return done
        self._resume(node, name)  # systemd sends SIGCONT to what it stops
        self._world.points.tell("unit_stops", node, name)
        if (ha := _ha(node, name)) is not None:
            return self._stop_ha(node, ha, then)
        if (ceph := self._ceph(name)) is not None:
            return self._stop_ceph(ceph, node, name, then)
        if name == "corosync":
            self._world.corosync.stop(node)
            self._without_cluster(node)
        elif name == "pve-cluster":
            self._unmount(node)
        elif name == "watchdog-mux":
            node.watchdog.stop()
        elif name == "pveproxy":
            node.api_up = False
        self._down(node, name, failed=False)
        then()
        return done

    def _ceph(self, name: str) -> CephUnits | None:
        """Return Ceph's units if the unit is one of them, else None."""
        return self.ceph if kind_of(name) else None

    def _stop_ceph(self, ceph: CephUnits, node: Node, name: str, then: Then) -> Condition:
        unit = node.units[name]

        def ended() -> None:
            if unit is node.units[name] and unit.active:
                self._down(node, name, failed=False)
            then()

        ceph.stop(node, name, ended)
        return lambda: not unit.active

    def _stop_ha(self, node: Node, daemon: Daemon, then: Then) -> Condition:
        """Stop an HA daemon. The LRM first freezes or stops its services, and a master ends in its next round."""
        unit = node.units[daemon.ident]

        def ended() -> None:
            if unit.active:
                self._down(node, unit.name, failed=False)
            then()

        daemon.stop(ended)
        return lambda: not unit.active

    def signal(self, node: Node, name: str, signal: str) -> None:
        """Send the daemon's main process a signal: KILL, STOP, CONT, TERM or INT; others do nothing."""
        unit = node.units[name]
        if not unit.active:
            return
        if signal == "STOP":
            self._halt(node, name)
        elif signal == "CONT":
            self._resume(node, name)
        elif signal == "KILL":
            self._kill(node, name)
        elif signal in ("TERM", "INT"):
            self.stop(node, name)

    # signals

    def _halt(self, node: Node, name: str) -> None:
        if name in node.halted:
            return
        node.halted.add(name)
        if (ha := _ha(node, name)) is not None:
            ha.pause()
        elif name == "watchdog-mux":
            node.watchdog.halt()
        elif name == "corosync":
            node.syncing = True  # writes to the cluster file system wait for corosync
            self._world.corosync.disturbed()
        elif kind_of(name):
            self._world.disturb_ceph()

    def _resume(self, node: Node, name: str) -> None:
        if name not in node.halted:
            return
        node.halted.discard(name)
        if (ha := _ha(node, name)) is not None:
            ha.resume()
        elif name == "watchdog-mux":
            node.watchdog.resume()
        elif name == "corosync":
            self._world.log(node, "corosync", "  [TOTEM ] Process pause detected, flushing membership messages.")
            self._world.corosync.woken(node)
        elif kind_of(name):
            self._world.disturb_ceph()

    def _kill(self, node: Node, name: str) -> None:
        node.halted.discard(name)
        self._down(node, name, failed=True)
        if self._ceph(name) is None:
            self._world.log(node, "systemd", f"{name}.service: Failed with result 'signal'.", 1)
        if (ha := _ha(node, name)) is not None:
            ha.kill()
        elif name == "watchdog-mux":
            node.watchdog.die()
        elif name == "corosync":
            self._world.corosync.forget(node)
            self._without_cluster(node)
            self._world.corosync.disturbed()
        elif name == "pve-cluster":
            self._unmount(node)
        elif name == "pveproxy":
            node.api_up = False
        elif (ceph := self._ceph(name)) is not None:
            ceph.killed(node, name)
        if name in _RESTARTED:
            again = f"{node.name}: systemd restarts {name}"
            self._world.on(node, _RESTARTED[name], lambda: self._restart(node, name), again)
        self._world.points.tell("unit_killed", node, name)

    def _restart(self, node: Node, name: str) -> None:
        if node.units[name].failed:
            self.start(node, name)

    # the cluster file system

    def _without_cluster(self, node: Node) -> None:
        """Make the cluster file system read-only, with what the node last saw, since corosync is gone."""
        if node.cfs_joined:
            node.cfs_joined = False
            node.frozen = node.frozen or self._world.pmxcfs.snapshot()
            self._world.log(node, "pmxcfs", "[status] notice: node lost quorum")

    def _unmount(self, node: Node) -> None:
        if node.cfs_joined:
            node.frozen = node.frozen or self._world.pmxcfs.snapshot()
        node.cfs_joined = False
        node.cfs_started = None

    def _down(self, node: Node, name: str, *, failed: bool) -> None:
        unit = node.units[name]
        unit.active, unit.pid, unit.since, unit.failed = False, 0, self._world.timeline.now, failed
        self._world.truth("unit", {"node": node.name, "unit": name, "state": "failed" if failed else "inactive"})
        if name == QDEVICE:
            self._world.corosync.device.follow()


def _ha(node: Node, name: str) -> Daemon | None:
    """Return the HA daemon that the unit runs, None for other units."""
    return {"pve-ha-lrm": node.lrm, "pve-ha-crm": node.crm}.get(name)
