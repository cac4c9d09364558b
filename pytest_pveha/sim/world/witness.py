"""Writes the site's own record: each event with who caused it, and each change of a guest, a node or a setting.

Planted defects change the world directly, so the witness compares states instead of trusting events. CONTRIBUTING.md
describes its lines.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from copy import deepcopy
from typing import Any

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.world.model import Facts, Guest, Node, PveTask
from pytest_pveha.sim.world.settings import settings_of, silent_sources
from pytest_pveha.sim.world.storages import Storage
lazy from pytest_pveha.sim.world.ceph import Ceph
lazy from pytest_pveha.sim.world.cluster import Cluster

Truth = Callable[[str, dict[str, Any]], None]
"""Writes a line to the log of what truly happened."""

US = "us"
"""The actor of all that comes through the API or a node's shell, including the nodes' timers that a run has set."""
_REPEATS = 30 * SECOND
"""A defect that goes on changing the same answer gets another line after this time."""
_REPORTS_EVERY = 10 * SECOND
_GLANCES = 3


class TruthRecorder:
    """Records what really happens in one world."""

    def __init__(self, world: Cluster, write: Truth, responds: Callable[[int], bool]) -> None:
        """``responds`` tells by a guest's number whether clients reach its application."""
        self._responds = responds
        self._ceph: Ceph | None = None
        self._units: Sequence[str] = ()
        self._world = world
        self.write = write
        self._watching = False
        self._obeying = False
        self._guests: dict[int, Facts] = {}
        self._nodes: dict[str, Facts] = {}
        self._versions: dict[str, str] = {}
        self._settings: dict[str, object] = {}
        self._sources: tuple[object, ...] = ()
        self._commands: list[str] = []
        self._states: dict[str, str] = {}
        self._tasks: dict[str, tuple[str, int]] = {}
        self._changed_answers: dict[tuple[str, ...], int] = {}
        self._glances: deque[int] = deque(maxlen=_GLANCES)
        world.points.observer = self

    @property
    def actor(self) -> str:
        """Who acts now: a planted defect by its name, ``US``, or nobody if the site goes on by itself."""
        return self._world.points.defect or (US if self._obeying else "")

    def begin(self, defects: Iterable[Facts], units: Sequence[str], ceph: Ceph | None) -> None:
        """Record the site as it begins, and watch it from now on. ``units`` are those that each node runs."""
        world = self._world
        self._units = units
        self._ceph = ceph
        guests = {
            guest.sid: {"boot_seconds": guest.spec.boot_seconds, "ports": guest.spec.probes}
            for guest in world.guests.values()
        }
        planted = [defect | {"points": sorted(world.points.used_by.get(defect["name"], ()))} for defect in defects]
        versions = {name: world.version_of(node) for name, node in world.nodes.items()}
        self._settings = settings_of(world, ceph)
        found = {"guests": guests, "versions": versions, "settings": self._settings}
        self.write("site_begins", {"epoch_utc": world.spec.epoch_utc, "defects": planted} | found)
        self._states = {sid: resource["state"] for sid, resource in world.pmxcfs.store.resources.items()}
        self._watching = True
        self.look()

    # what the parts of the world tell

    def tell(self, kind: str, facts: Facts) -> None:
        """Record an event, and what it has changed."""
        self._say(kind, facts)
        guest = self._world.guests.get(facts.get("vmid", 0))
        if guest is None:
            self.look()
        else:
            self.look_at(guest)

    @contextmanager
    def obeying(self) -> Iterator[None]:
        """Ascribe to ``US`` what happens in the context."""
        outer = self._obeying
        self._obeying = True
        try:
            yield
        finally:
            self.look_at_settings()
            self._obeying = outer

    def request(self, sid: str, wants: str) -> None:
        """Record that somebody wants the guest ``started``, ``stopped``, ``paused``, or on the node of that name."""
        if self.actor:
            self._say("request", {"guest": sid, "wants": wants})

    def setting(self, name: str, old: object, new: object) -> None:
        """Record a setting's new value, if it differs. None is the default."""
        if old != new:
            self._say("setting", {"name": name, "old": old, "new": new})

    def task_begins(self, task: PveTask) -> None:
        """Remember who began the task, and when."""
        self._tasks[task.upid] = self.actor, self._world.timeline.now
        if task.type == "qmpause":
            self.request(f"vm:{task.id}", "paused")

    def task_is_cut(self, task: PveTask) -> None:
        """Record that the task has died with its node."""
        owner, began = self._tasks.get(task.upid, ("", 0))
        self._say("task_cut", {"node": task.node, "type": task.type, "owner": owner, "began": began})

    def defect_acts(self, point: str, about: Sequence[object]) -> None:
        """Record that the present defect has changed that answer about these things."""
        named = [thing for thing in about if isinstance(thing, Guest | Node | Storage)]
        subjects = [thing.sid if isinstance(thing, Guest) else thing.name for thing in named]
        key = (self.actor, point, *subjects)
        now = self._world.timeline.now
        if now - self._changed_answers.get(key, -_REPEATS) >= _REPEATS:
            self._changed_answers[key] = now
            self._say("defect_acts", {"point": point, "about": subjects})

    # what it finds by comparing

    def look(self) -> None:
        """Record all that has changed since the last look."""
        if not self._watching:
            return
        for guest in list(self._world.guests.values()):
            self.look_at(guest)
        for node in self._world.nodes.values():
            state = {"name": node.name, "running": node.running, "damage": self._damage(node) if node.running else []}
            if state != self._nodes.get(node.name):
                self._nodes[node.name] = state
                self._say("node_is", state)
        self._compare_settings()
        self.look_at_settings()

    def glance(self) -> None:
        """Look, but no more often than the reports of three nodes come. Each look compares the whole site."""
        now = self._world.timeline.now
        if len(self._glances) < _GLANCES or now - self._glances[0] >= _REPORTS_EVERY:
            self._glances.append(now)
            self.look()

    def look_at(self, guest: Guest) -> None:
        """Record the guest's state if it has changed."""
        if not self._watching:
            return
        state = {
            "guest": f"{guest.kind}:{guest.vmid}",
            "on": sorted(guest.processes),
            "responds": self._responds(guest.vmid),
            "agent": guest.agent_up,
            "paused": guest.paused,
        }
        if state != self._guests.get(guest.vmid):
            self._guests[guest.vmid] = state
            self._say("guest_is", state)

    def has_answered(self, vmid: int, responds: bool) -> None:
        """Record the guest's state if a port has got a new answer. A defect may change that by the clock alone."""
        if vmid in self._guests and vmid in self._world.guests and self._guests[vmid]["responds"] != responds:
            self.look_at(self._world.guests[vmid])

    def has_version(self, node: Node, version: str) -> None:
        """Record the node's version if it has changed. No event tells an update."""
        if self._watching and version != self._versions[node.name]:
            self.write("version_is", {"node": node.name, "version": version})
        self._versions[node.name] = version

    def look_at_settings(self) -> None:
        """Record the changes of HA's configuration, and of other settings that no event tells."""
        if not self._watching or (sources := silent_sources(self._world, self._ceph)) == self._sources:
            return
        self._sources = deepcopy(sources)
        self._compare_settings()
        self._compare_requests()

    def _compare_settings(self) -> None:
        old = self._settings
        new = settings_of(self._world, self._ceph)
        self._settings = new
        if old != new:
            for name in sorted(old.keys() | new.keys()):
                self.setting(name, old.get(name), new.get(name))

    def _compare_requests(self) -> None:
        store = self._world.pmxcfs.store
        known = len(self._commands) if store.commands[: len(self._commands)] == self._commands else 0
        for command in store.commands[known:]:
            match command.split():
                case ["migrate" | "relocate", sid, target]:
                    self.request(sid, target)
                case ["stop", sid, _]:
                    self.request(sid, "stopped")
        self._commands = list(store.commands)
        states = {sid: resource["state"] for sid, resource in store.resources.items()}
        for sid, state in states.items():
            if state not in (self._states.get(sid, state), "ignored"):
                self.request(sid, "started" if state == "started" else "stopped")
        self._states = states

    def _damage(self, node: Node) -> list[str]:
        """Return what doesn't work on a running node."""
        broken = [name for name in self._units if not (name in node.units and node.units[name].active)]
        broken += sorted(node.halted)
        if not node.link_up:
            broken.append("cluster network")
        if not node.bridge_up:
            broken.append("bridge")
        osds = self._ceph.osds.values() if self._ceph else ()
        return broken + [f"osd.{osd.number}" for osd in osds if osd.host == node.name and not osd.up]

    def _say(self, kind: str, facts: Facts) -> None:
        self.write(kind, facts | {"actor": self.actor} if self.actor else facts)
