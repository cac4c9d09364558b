"""Ceph's units on the nodes: ceph-mon@NAME, ceph-mgr@NAME, ceph-osd@N, and the targets above them.

systemd restarts a killed daemon after 10 s (Restart=on-failure). After more than three starts (a mon: five) within half
an hour it stays failed until ``systemctl reset-failed``. Source: Ceph's unit files as Debian's 16.2.15 ships them
(RestartSec=10, StartLimitBurst, StartLimitInterval=30min); systemd.unit(5).
"""

from collections.abc import Callable

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.world.ceph.model import description, kind_of
from pytest_pveha.sim.world.ceph.osds import REPORTED, Osds
from pytest_pveha.sim.world.model import Node, UnitState
lazy from pytest_pveha.sim.world.ceph.cluster_map import CephMap

_BURST = {"ceph-mon": 5, "ceph-mgr": 3, "ceph-osd": 3}
_AGAIN = 10.0
_INTERVAL = 1800 * SECOND
_STARTS = {"ceph-mon": (1.0, 2.0), "ceph-mgr": (2.0, 5.0), "ceph-osd": (2.0, 6.0)}
"""Seconds from a daemon's start until it takes part: an OSD reads its store first."""
_BOOTS = {"ceph-mon": (3.0, 5.0), "ceph-mgr": (4.0, 6.0), "ceph-osd": (8.0, 14.0)}
"""Seconds from the userland's start until the units start: OSDs are activated first (ceph-volume)."""
_STOPS = (0.3, 0.9)
"""Seconds that an OSD takes to stop: it tells the mons and waits for their answer (osd_fast_shutdown_notify_mon)."""
_UNHEARD = 5.0
"""osd_mon_shutdown_timeout: how long it waits at most, and serves its clients meanwhile."""


class CephDaemonUnits:
    """The units of one cluster's daemons."""

    def __init__(self, ceph: CephMap, osds: Osds) -> None:
        self._ceph = ceph
        self._osds = osds
        self._world = ceph.world
        self._starts: dict[tuple[str, str], list[int]] = {}
        self.limited: set[tuple[str, str]] = set()
        """Units that were started too often."""
        self.restarts: dict[tuple[str, str], int] = {}

    def names(self, host: str) -> list[str]:
        """Return the units of the daemons on that node."""
        ceph = self._ceph
        mons = [mon.unit for mon in ceph.mons.all.values() if mon.node == host]
        managers = [f"ceph-mgr@{host}"] if host in ceph.managers.hosts else []
        return [*mons, *managers, *(f"ceph-osd@{osd}" for osd in ceph.crush.hosts().get(host, ()))]

    def begin(self, node: Node) -> None:
        """Let the node's daemons run, as if for days."""
        for name in self.names(node.name):
            node.units[name] = UnitState(name, True, self._world.new_pid(node), (node.booted_at or 0) + 12 * SECOND)

    def boot(self, node: Node) -> None:
        """Start the enabled units after the node's boot, one kind after the other."""
        self._ceph.network.boot(node.name)
        self._starts = {key: times for key, times in self._starts.items() if key[0] != node.name}
        self.limited = {key for key in self.limited if key[0] != node.name}
        for kind, bounds in _BOOTS.items():
            if not self._world.points.ask("ceph_starts_at_boot", True, node, kind):
                continue
            seconds = self._ceph.rng.uniform(*bounds)
            for name in self.names(node.name):
                if kind_of(name) == kind and self._world.systemd.starts_at_boot(node, name):
                    self._world.on(node, seconds, self._starter(node, name), f"{node.name}: {name} starts")

    def _starter(self, node: Node, name: str) -> Callable[[], None]:
        def start() -> None:
            if not node.units[name].active:
                self.start(node, name)

        return start

    def start(self, node: Node, name: str) -> bool:
        """Start the daemon; return whether it runs. It doesn't if it was started too often."""
        key = (node.name, name)
        now = self._world.timeline.now
        recent = [at for at in self._starts.get(key, ()) if now - at < _INTERVAL]
        if key in self.limited or len(recent) >= _BURST[kind_of(name)]:
            self.limited.add(key)
            node.units[name].failed = True
            self._world.log(node, "systemd", f"{name}.service: Start request repeated too quickly.", 1)
            self._world.log(node, "systemd", f"{name}.service: Failed with result 'start-limit-hit'.", 1)
            return False
        self._starts[key] = [*recent, now]
        self._world.up(node, name)
        self._world.log(node, "systemd", f"Started {name}.service - {description(name)}.", 1)
        if not self._ceph.can_run(name):
            self._world.on(node, 1.0, lambda: self._dies(node, name), f"{node.name}: {name} dies")
            return True
        if kind_of(name) == "ceph-osd":
            osd = self._ceph.osds[int(name.partition("@")[2])]
            osd.starting = True
            osd.rejoins = False
            self._osds.returns(osd, self._ceph.rng.uniform(*_STARTS["ceph-osd"]))
            self._world.points.tell("osd_started", node, osd)
        self._ceph.disturbed()
        return True

    def stop(self, node: Node, name: str, ended: Callable[[], None]) -> None:
        """Ask the daemon to end; call ``ended`` when it has."""
        self._world.log(node, "systemd", f"Stopping {name}.service - {description(name)}...", 1)
        if kind_of(name) != "ceph-osd":
            ended()
            self._ceph.disturbed()
            return
        osd = self._ceph.osds[int(name.partition("@")[2])]
        mons = self._ceph.mons
        told = mons.commits() and mons.reached_from(node.name)
        seconds = 0.0 if not osd.up else self._ceph.rng.uniform(*_STOPS) if told else _UNHEARD

        def missed() -> None:
            if not self._ceph.alive(osd) and "nodown" not in self._ceph.flags:
                self._osds.down([osd])

        def reported() -> None:
            wait = self._ceph.rng.uniform(*REPORTED)
            self._world.timeline.after(wait, missed, f"{osd.name} is reported to new mons")

        def gone() -> None:
            ended()
            if mons.commits():
                missed()
            else:
                mons.when_working(reported)
            self._ceph.disturbed()

        if seconds:
            self._world.on(node, seconds, gone, f"{node.name}: {name} ends")
        else:
            gone()

    def killed(self, node: Node, name: str) -> None:
        """Follow the death of the daemon's process: systemd restarts it, unless it is masked by then."""
        self._world.log(node, "systemd", f"{name}.service: Main process exited, code=killed, status=9/KILL", 1)
        self._world.log(node, "systemd", f"{name}.service: Failed with result 'signal'.", 1)
        self._ceph.disturbed()
        self._again(node, name)

    def _dies(self, node: Node, name: str) -> None:
        """End a daemon that can't run."""
        unit = node.units[name]
        if unit.active and not self._ceph.can_run(name):
            unit.active, unit.pid, unit.failed, unit.since = False, 0, True, self._world.timeline.now
            self._world.log(node, "systemd", f"{name}.service: Main process exited, code=exited, status=1/FAILURE", 1)
            self._ceph.disturbed()
            self._again(node, name)

    def _again(self, node: Node, name: str) -> None:
        def restart() -> None:
            if node.units[name].failed and not self._world.systemd.masked(node, name):
                self.restarts[node.name, name] = self.restarts.get((node.name, name), 0) + 1
                self.start(node, name)

        self._world.on(node, _AGAIN, restart, f"{node.name}: systemd restarts {name}")

    def reset_failed(self, node: Node, name: str) -> None:
        """Forget how often the unit was started."""
        self.limited.discard((node.name, name))
        self._starts.pop((node.name, name), None)

    def crash(self, osd: int) -> None:
        """Kill the daemon of an OSD whose disk is broken."""
        node = self._world.nodes[self._ceph.osds[osd].host]
        name = f"ceph-osd@{osd}"
        if node.running and node.units[name].active:
            self._world.systemd.daemons.signal(node, name, "KILL")

    def revive(self, osd: int) -> None:
        """Start the OSD's daemon again by hand."""
        node = self._world.nodes[self._ceph.osds[osd].host]
        name = f"ceph-osd@{osd}"
        self.reset_failed(node, name)
        if node.running and not node.units[name].active:
            node.units[name].failed = False
            self.start(node, name)
