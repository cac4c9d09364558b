"""What every part of the world uses: its spec, time, nodes, guests, journals and tasks.

Parts are built on ``Core`` or on a layer above it (``Cluster``, then ``Hosting``), and know no higher layer. What they
need from above is an abstract method here, which ``World`` implements.
"""

import base64
import hashlib
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable
from random import Random
from typing import Any, Protocol

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.hook_points import DefectRecorder, Points
from pytest_pveha.sim.spec import GuestSpec, SiteSpec
from pytest_pveha.sim.timeline import ScheduledEvent, Timeline
from pytest_pveha.sim.world import access
from pytest_pveha.sim.world.model import Guest, JournalLine, Node, PveTask, UnitState
from pytest_pveha.sim.world.watchdog import Watchdog

_UNIT_OF = {"pmxcfs": "pve-cluster", "kernel": "", "pve-guests": "pve-guests", "systemd-logind": "systemd-logind"}
"""Journal identifier → its systemd unit, where the two differ. The kernel's lines belong to no unit."""


class Recorder(DefectRecorder, Protocol):
    """What the parts of the world tell its ``TruthRecorder``, which explains these methods."""

    def tell(self, kind: str, facts: dict[str, Any]) -> None: ...

    def request(self, sid: str, wants: str) -> None: ...

    def setting(self, name: str, old: object, new: object) -> None: ...

    def task_begins(self, task: PveTask) -> None: ...

    def task_is_cut(self, task: PveTask) -> None: ...

    def has_version(self, node: Node, version: str) -> None: ...

    def glance(self) -> None: ...

    def look_at(self, guest: Guest) -> None: ...


class Core(ABC):
    """The lowest layer of a simulated world."""

    witness: Recorder

    def __init__(self, spec: SiteSpec, timeline: Timeline) -> None:
        self.spec = spec
        self.access = access.of(spec)
        self.timeline = timeline
        self.points = Points()
        """Planted defects listen to events here, and replace answers."""
        self._rngs: dict[str, Random] = {}
        self.nodes: dict[str, Node] = {}
        for node in spec.nodes:
            offset = self.rng(f"clock {node.name}").uniform(-0.008, 0.008)
            self.nodes[node.name] = Node(node.name, node.nodeid, node, offset + node.clock, Watchdog(self, node.name))
        self._default_storage = spec.default_storage
        self.guests = {guest.vmid: _guest(guest) for guest in spec.guests}
        self.retired = Counter[int]()
        """VMID → how many of the site's own guests with that number were destroyed."""
        self.used_numbers: set[int] = set()
        """The guest numbers that nodes with 9.3 have given out."""
        self.excluded_from: dict[str, str] = {}
        """Backup job → the numbers of the guests that it leaves out, with commas."""
        self.backup_jobs: dict[str, float] = {}
        """Each backup job, and when it runs next (epoch s). Planted defects add jobs and begin their tasks."""

    # implemented by higher layers

    @abstractmethod
    def quorate(self, node: Node) -> bool:
        """Return whether the node may write to the cluster file system."""

    @abstractmethod
    def follow_quorum(self, node: Node, had: bool) -> None:
        """Tell the node's cluster file system about a new ring; ``had`` says whether the node had quorum before."""

    @abstractmethod
    def network_changed(self) -> None:
        """Let corosync, storages and Ceph find out who reaches whom."""

    @abstractmethod
    def disturb_ceph(self) -> None:
        """Let Ceph, if there is one, find out which of its daemons are there and hear each other."""

    @abstractmethod
    def reset(self, node: Node, why: str) -> None:
        """Kill the node at once and boot it again."""

    @abstractmethod
    def shutdown(self, node: str, reboot: bool) -> None:
        """Shut the node's system down in good order, by the site's shutdown policy."""

    def truth(self, kind: str, facts: dict[str, Any]) -> None:
        """Write a line to the log of what truly happened."""
        self.witness.tell(kind, facts)

    # time and chance

    def utc(self, node: Node | None = None) -> float:
        """Return the epoch seconds now, by the node's own clock if one is given."""
        return self.utc_of(self.timeline.now, node)

    def utc_of(self, t_ns: int, node: Node | None = None) -> float:
        """Return the epoch seconds of a moment, by the node's own clock if one is given."""
        return self.spec.epoch_utc + t_ns / SECOND + (node.clock_offset if node else 0.0)

    def on(self, node: Node, seconds: float, act: Callable[[], None], what: str) -> ScheduledEvent:
        """Enter an event that happens only if the node has not died by then."""
        life = node.life

        def alive() -> None:
            if node.life == life:
                act()

        return self.timeline.after(seconds, alive, what)

    def rng(self, purpose: str) -> Random:
        """Return the random source for a purpose, seeded by the spec."""
        if purpose not in self._rngs:
            self._rngs[purpose] = Random(f"{self.spec.seed}:{purpose}")
        return self._rngs[purpose]

    def uid(self) -> str:
        """Return a new uid in the HA manager's form: 22 characters of base64."""
        digest = hashlib.md5(self.rng("uid").randbytes(16), usedforsecurity=False).digest()
        return base64.b64encode(digest).decode()[:22]

    # nodes and guests

    def view_members(self, node: Node) -> frozenset[int]:
        """Return the node ids that the node calls online: in its ring, with a cluster file system that has joined."""
        if not node.cfs_joined:
            return frozenset({node.nodeid}) if node.corosync_up else frozenset()
        joined = {other.nodeid for other in self.nodes.values() if other.cfs_joined or node.syncing}
        return node.members & joined

    def members(self, node: Node) -> frozenset[str]:
        """Return the names of the nodes that the node calls online."""
        ids = self.view_members(node)
        return frozenset(other.name for other in self.nodes.values() if other.nodeid in ids)

    def version_of(self, node: Node) -> str:
        """Return the version of the node's pve-manager."""
        version = self.points.ask("node_version", node.spec.version or self.spec.version, node)
        self.witness.has_version(node, version)
        return version

    def kernel_of(self, node: Node) -> str:
        """Return the version of the kernel that the node runs."""
        return self.points.ask("running_kernel", "6.17.2-1-pve", node)

    def guest_of(self, sid: str) -> Guest:
        """Return the guest with that HA service id."""
        return self.guests[int(sid.partition(":")[2])]

    def storage_of(self, guest: Guest) -> str:
        """Return the name of the storage that the guest's disk lies on."""
        return guest.spec.storage or self._default_storage

    # journals and tasks

    def log(self, node: Node, ident: str, text: str, pid: int | None = None, unit: str = "", command: str = "") -> None:
        """Add a line to the node's journal, by the unit's main process unless a pid is given.

        Args:
            unit: the unit that the line belongs to; by default the one known to use ``ident``, or called so.
        """
        if not self.points.ask("journal_stores", True, node):
            return
        unit = unit or _UNIT_OF.get(ident, ident)
        main = node.units.get(unit)
        number = pid if pid is not None else main.pid if main else 0
        node.journal.append(JournalLine(self.timeline.now, unit, number, text, ident, node.boot_id, command=command))

    def new_pid(self, node: Node) -> int:
        """Return a pid that the node has not used since its boot."""
        node.next_pid += self.rng(f"pid {node.name}").randint(1, 20)
        return node.next_pid

    def up(self, node: Node, unit: str) -> None:
        """Start a unit's daemon, with a new pid."""
        node.units[unit] = UnitState(unit, True, self.new_pid(node), self.timeline.now)

    def open_task(self, node: Node, kind: str, subject: str, user: str) -> PveTask:
        """Start a task on the node."""
        pid = self.new_pid(node)
        start = int(self.utc(node))
        pstart = (self.timeline.now - (node.booted_at or 0)) * 100 // SECOND
        upid = f"UPID:{node.name}:{pid:08X}:{pstart:08X}:{start:08X}:{kind}:{subject}:{user}:"
        task = PveTask(upid, node.name, pid, pstart, start, kind, subject, user)
        node.tasks.append(task)
        self.witness.task_begins(task)
        return task

    def close_task(self, task: PveTask, status: str) -> None:
        """End a task with that exit status."""
        task.endtime = int(self.utc(self.nodes[task.node]))
        task.exitstatus = status
        task.log.append("TASK OK" if status == "OK" else f"TASK ERROR: {status}")


def _guest(spec: GuestSpec) -> Guest:
    guest = Guest(spec.vmid, spec.name, spec.kind, spec, spec.node)
    guest.disk_node = spec.node
    guest.start_failures = spec.start_failures
    return guest
