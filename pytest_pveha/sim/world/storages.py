"""Storages: which one has a guest's disk, when writes to it hung, and which writes are left after a failover.

No write is an event: readers compute what was written from the intervals here. Each node notices a silent server by
itself: its guests' writes hang, and fail after the path's timeout, if there is one. When its writes fail, a guest's
ext4 is read-only until the guest starts again (ext4(5), errors=remount-ro).

Sources: nfs(5), timeo, retrans, hard and soft; the kernel's net/sunrpc/xprt.c (a major timeout is timeo × (retrans + 1)
over TCP); iscsid.conf, node.session.timeo.replacement_timeout; TCP sends again after 0.2 s, and twice as late each time
(RFC 6298), so a hard mount goes on at the first of these moments after the server is back.
"""

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import lru_cache, partial

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.spec import SERVED, StorageSpec
from pytest_pveha.sim.world.lvm_devices import LvmDevices
from pytest_pveha.sim.world.model import Guest, Node
from pytest_pveha.sim.world.sans import San
lazy from pytest_pveha.sim.world.cluster import Cluster
lazy from pytest_pveha.sim.world.replication import Replication

Stall = tuple[int, int | None]
"""When writes began to hang and when that ended (ns); None while they still hang."""

Drag = tuple[int, int | None, float]
"""When writes became slower and when that ended (ns; None while they still are), and by how many seconds."""

PORTS = {"nfs": 2049, "iscsi": 3260}
_ON_A_BUS = re.compile(r"(?:scsi|virtio|sata|ide)\d+")
_RTO = 0.2
_LOGIN = (0.5, 2.5)
"""Seconds until iscsid, which retries every few, has logged in again."""
_FAILED = 3
"""Failed requests after which a guest's file system becomes read-only."""
_FAILOVER = 16.0
"""Seconds in which a storage serves nobody while its other controller or server takes over."""


@dataclass(slots=True)
class Wait:
    """A time (ns) in which a node's requests to a storage weren't answered."""

    since: int
    until: int | None = None
    failed: int | None = None
    """From when they failed."""


class Storage:
    """One storage of the cluster."""

    def __init__(self, world: Cluster, spec: StorageSpec) -> None:
        self._world = world
        self.spec = spec
        self.name = spec.name
        self.kind = spec.kind
        self.shared = spec.shared
        self.served = spec.kind in SERVED
        self.san: San | None = None
        self.server_up = True
        """Whether its server runs."""
        self.stale: set[str] = set()
        """Nodes that still mount a file system which no longer exists (ESTALE)."""
        self.cut_off: set[str] = set()
        """Nodes that don't reach its OSDs."""
        self.stalls: tuple[Stall, ...] = ()
        self._reasons: set[str] = set()
        self.drags: tuple[Drag, ...] = ()

    @property
    def nodes(self) -> tuple[str, ...]:
        """The nodes that may use it by its configuration; empty: all."""
        every: tuple[str, ...] = ()
        return self._world.points.ask("storage_nodes", every, self)

    @property
    def stalled(self) -> bool:
        """Whether writes to it hang now."""
        return bool(self._reasons)

    def stall(self, reason: str = "") -> None:
        """Let writes hang until every reason is gone."""
        if not self._reasons:
            self.stalls += ((self._world.timeline.now, None),)
            self._world.truth("storage_stalls", {"storage": self.name, "reason": reason})
        self._reasons.add(reason)

    def resume(self, reason: str = "") -> None:
        """Remove one reason; without any left, writes go on."""
        if reason not in self._reasons:
            return
        self._reasons.discard(reason)
        if not self._reasons:
            self.stalls = (*self.stalls[:-1], (self.stalls[-1][0], self._world.timeline.now))
            self._world.truth("storage_resumes", {"storage": self.name})

    def drag(self, seconds: float) -> None:
        """Make writes that many seconds slower; 0: as usual."""
        now = self._world.timeline.now
        last = self.drags[-1] if self.drags else (0, 0, 0.0)
        if (last[2] if last[1] is None else 0.0) == seconds:
            return
        if last[1] is None:
            self.drags = (*self.drags[:-1], (last[0], now, last[2]))
        if seconds:
            self.drags += ((now, None, seconds),)

    @property
    def gives_up(self) -> float | None:
        """Seconds after which writes to a silent server fail; None: never."""
        if self.kind == "iscsi":
            return self._world.points.ask("path_timeout", self.spec.path_timeout, self)
        return self.spec.timeo / 10 * (self.spec.retrans + 1) if self.kind == "nfs" and self.spec.soft else None


class Storages:
    """Every storage of one world, by name."""

    def __init__(self, world: Cluster, replication: Replication) -> None:
        self._world = world
        self._replication = replication
        self._rng = world.rng("storages")
        self.lvm = LvmDevices(world)
        self._named = {name: Storage(world, spec) for name, spec in world.spec.every_storage.items()}
        self._served = [storage for storage in self._named.values() if storage.served]
        disk = 1
        for storage in self._served:
            if storage.kind == "san":
                storage.san = San(world, storage.spec, self.follow, partial(self.fail_requests, storage), disk)
            disk += storage.spec.paths * (not storage.spec.nvme) if storage.san else storage.kind == "iscsi"
        self._waits: dict[tuple[str, str], list[Wait]] = {}
        self._silent: dict[tuple[str, str], int] = {}
        """When the path of a (storage, node) was lost."""
        self._unheard: dict[tuple[str, str], int] = {}
        """Those of them whose server still doesn't answer."""
        self._stalls: dict[int, tuple[Stall, ...]] = {}
        self._refusals: dict[int, tuple[Stall, ...]] = {}
        self._losses: dict[int, tuple[tuple[int, int], ...]] = {}
        world.points.on("node_lost", partial(self._follow_node, self.server_dies))
        world.points.on("node_booted", partial(self._follow_node, self.server_returns))

    def __getitem__(self, name: str) -> Storage:
        return self._named[name]

    def __iter__(self) -> Iterator[Storage]:
        return iter(self._named.values())

    def of(self, guest: Guest) -> Storage:
        """Return the storage that has the guest's disk."""
        return self._named[self._world.storage_of(guest)]

    # guests' writes

    def stalls(self, guest: Guest) -> tuple[Stall, ...]:
        """Return when the guest's writes hung, wherever it ran, in order and without overlaps."""
        return _merged((*self.of(guest).stalls, *self._stalls.get(guest.vmid, ())))

    def dragged(self, guest: Guest, at: int) -> float:
        """Return by how many seconds a write that began then was slower."""
        for since, until, seconds in reversed(self.of(guest).drags):
            if since <= at:
                return seconds if until is None or at < until else 0.0
        return 0.0

    def refusals(self, guest: Guest) -> tuple[Stall, ...]:
        """Return when the guest's writes failed, since errors of its disk had made its file system read-only."""
        return self._refusals.get(guest.vmid, ())

    def losses(self, guest: Guest) -> tuple[tuple[int, int], ...]:
        """Return the spans (ns) of acknowledged writes that failovers lost: from the copy's time to its start."""
        return self._losses.get(guest.vmid, ())

    def kept(self, guest: Guest) -> int:
        """Return up to when (ns) the guest's acknowledged writes survived its last failover; now, if it lost none."""
        losses = self.losses(guest)
        return losses[-1][0] if losses else self._world.timeline.now

    def lost(self, guest: Guest, kept: int) -> None:
        """Record that the guest starts from a copy, without its writes since ``kept``."""
        span = (kept, self._world.timeline.now)
        self._losses[guest.vmid] = (*self.losses(guest), span)
        self._world.truth("writes_lost", {"vmid": guest.vmid, "kept": kept})

    # servers and paths

    def server_dies(self, name: str) -> None:
        """Kill the storage's server: it answers no node."""
        self._named[name].server_up = False
        self._world.truth("storage_server", {"storage": name, "up": False})
        self.follow()

    def server_returns(self, name: str) -> None:
        """Start the storage's server again."""
        self._named[name].server_up = True
        self._world.truth("storage_server", {"storage": name, "up": True})
        self.follow()

    def serving_node(self, storage: Storage) -> Node | None:
        """Return the node that has the address of the storage's server; None if that is another machine."""
        network = self._world.network
        server = storage.spec.server
        nodes = self._world.nodes.values()
        return next((node for node in nodes if server in (network.management(node), *network.addresses(node))), None)

    def _follow_node(self, change: Callable[[str], None], node: Node) -> None:
        """Let the servers that run on the node end or return with it."""
        for storage in self._served:
            if storage.server_up != node.running and self.serving_node(storage) is node:
                change(storage.name)

    def fail_over(self, name: str, *, back: bool = False) -> None:
        """Let the storage's other controller or server take over, or give the work back without a pause."""
        storage = self._named[name]
        if storage.san is not None:
            storage.san.failed_over = not back
        if not back:
            self.server_dies(name)
            seconds = self._world.points.ask("failover_seconds", _FAILOVER, storage)
            self._world.timeline.after(seconds, partial(self.server_returns, name), f"{name} has failed over")
        self.follow()

    def waits(self, name: str, node: Node) -> list[Wait]:
        """Return when the node's requests to that storage weren't answered."""
        return self._waits.setdefault((name, node.name), [])

    def reaches(self, node: Node, storage: Storage) -> bool:
        """Return whether the storage's server answers the node now."""
        if not storage.served:
            return True
        if storage.san is not None:
            return node.running and storage.san.flows(node)
        network = self._world.network
        address = storage.spec.server
        port = PORTS[storage.kind]
        server = self.serving_node(storage)
        if server is not None and server is not node:
            mine = f"{address.rpartition('.')[0]}.{10 + node.nodeid}"
            return storage.server_up and node.running and network.carries(node, server, mine, address, port)
        return storage.server_up and network.reaches(node, address, port=port)

    def active(self, node: Node, storage: Storage) -> bool:
        """Return what the node's status API calls active (pve-storage 9.1: NFSPlugin.pm, ISCSIPlugin.pm)."""
        there = node.running and self.reaches(node, storage) and node.name not in storage.stale
        return self._world.points.ask("storage_active", there, storage, node)

    def hangs(self, node: Node) -> float:
        """Return the seconds that the node waits for silent servers when it asks for the status of all storages."""
        patience = {"nfs": 10.0, "iscsi": 2.0, "san": 30.0}  # NFSPlugin.pm, ISCSIPlugin.pm: check_connection; vgs hangs
        return sum(patience[storage.kind] for storage in self._served if not self.reaches(node, storage))

    def follow(self) -> None:
        """Find lost and restored paths after a change of servers, filters or nodes."""
        if not self._served:
            return
        now = self._world.timeline.now
        for storage in self._served:
            for node in self._world.nodes.values():
                path = (storage.name, node.name)
                if storage.san is not None:
                    storage.san.follow(node, array_runs=storage.server_up)
                if not node.running:
                    self._waits.pop(path, None)
                    storage.stale.discard(node.name)
                    self._silent.pop(path, None)
                    self._unheard.pop(path, None)
                elif not self.reaches(node, storage):
                    if path not in self._unheard:
                        self._unheard[path] = now
                        self._lose(storage, node)
                elif path in self._unheard:
                    del self._unheard[path]
                    self._world.on(node, self._until_back(path, storage), partial(self._back, path), "a path is back")

    def cut_off(self, storage: Storage, nodes: set[str]) -> None:
        """Let the writes of these nodes' guests to a storage on Ceph hang, and those of the other nodes go on."""
        before = storage.cut_off
        storage.cut_off = nodes
        for name in sorted(before - nodes):
            for guest in self._on(storage, self._world.nodes[name]):
                self._close(self._stalls, guest)
        for name in sorted(nodes):
            for guest in self._on(storage, self._world.nodes[name]):
                if not self._is_open(self._stalls, guest):
                    self._open(self._stalls, guest)

    def _lose(self, storage: Storage, node: Node) -> None:
        path = (storage.name, node.name)
        if path in self._silent:
            return  # the path wasn't back yet
        since = self._silent[path] = self._world.timeline.now
        self.waits(storage.name, node).append(Wait(since))
        for guest in self._on(storage, node):
            self._open(self._stalls, guest)
        self._tell_hanging_guests(storage, node)
        patience = storage.gives_up
        if patience is not None:
            self._world.on(
                node, patience, partial(self.give_up, storage, node, since), f"{storage.name}: requests fail"
            )
        self._world.points.tell("storage_lost", storage, node)
        if storage.kind == "nfs":
            text = f"nfs: server {storage.spec.server} not responding, still trying"
            self._world.on(node, storage.spec.timeo / 10, partial(self._say, path, since, text), "the kernel complains")

    def _tell_hanging_guests(self, storage: Storage, node: Node) -> None:
        """Record the node's guests that have a drive on a storage whose server is another node."""
        server = self.serving_node(storage)
        if server is None or server is node:
            return
        for guest in self._world.guests.values():
            drives = [value for key, value in guest.spec.settings if _ON_A_BUS.fullmatch(key)]
            has_drive = self.of(guest) is storage or any(drive.startswith(f"{storage.name}:") for drive in drives)
            if has_drive and node.name in guest.processes:
                facts = {"vmid": guest.vmid, "node": node.name, "storage": storage.name, "server": server.name}
                self._world.truth("guest_hangs", facts)

    def _say(self, path: tuple[str, str], since: int, text: str) -> None:
        if self._silent.get(path) == since:
            self._world.log(self._world.nodes[path[1]], "kernel", text)

    def _until_back(self, path: tuple[str, str], storage: Storage) -> float:
        """Return the seconds until the node notices that the server answers again."""
        if storage.san is not None:
            return 0.0
        if storage.kind == "iscsi":
            return self._rng.uniform(*_LOGIN)
        away = (self._world.timeline.now - self._silent[path]) / SECOND
        again = _RTO
        step = _RTO
        while again <= away:
            step *= 2
            again += step
        return min(again - away, 120.0)

    def _back(self, path: tuple[str, str]) -> None:
        if path in self._unheard or path not in self._silent:
            return
        del self._silent[path]
        storage = self._named[path[0]]
        node = self._world.nodes[path[1]]
        self._waits[path][-1].until = self._world.timeline.now
        self._world.points.tell("storage_back", storage, node)
        for guest in self._on(storage, node):
            self._close(self._stalls, guest)
            if node.name in storage.stale:
                self._refuse(guest, node)

    def hung(self, storage: Storage, node: Node, since: int) -> list[Guest]:
        """Return the node's guests whose requests to the storage have hung since that moment (ns)."""
        return self._on(storage, node) if self._silent.get((storage.name, node.name)) == since else []

    def give_up(self, storage: Storage, node: Node, since: int) -> None:
        """Let requests fail that have hung since that moment (ns)."""
        for wait in self.waits(storage.name, node):
            if (wait.since, wait.until, wait.failed) == (since, None, None):
                wait.failed = self._world.timeline.now - 1
        for guest in self.hung(storage, node, since):
            self._close(self._stalls, guest)
            self._refuse(guest, node)

    def fail_requests(self, storage: Storage, node: Node) -> None:
        """Let the requests fail that hang on the node now."""
        self.give_up(storage, node, self._silent.get((storage.name, node.name), -1))

    def _refuse(self, guest: Guest, node: Node) -> None:
        if not self._is_open(self._refusals, guest):
            self._open(self._refusals, guest)
            guest.processes[node.name].failed += _FAILED
            self._world.truth("guest_read_only", {"vmid": guest.vmid, "node": node.name})

    def _on(self, storage: Storage, node: Node) -> list[Guest]:
        return [g for g in self._world.guests.values() if node.name in g.processes and self.of(g) is storage]

    # guests that start and stop

    def why_not(self, guest: Guest, node: Node) -> str | None:
        """Return why the node can't use the guest's disk, in PVE's words; None if it can."""
        if guest.created and not guest.spec.disk_bytes and "-kernel " in (guest.config or {}).get("args", ""):
            return None
        storage = self.of(guest)
        for needed in (storage, *self._further(guest)):
            if needed.served and not self.active(node, needed):
                return f"storage '{needed.name}' is not online"
        if busy := self.lvm.refusal(storage.spec, node, guest.vmid):
            return busy
        if too_old := self._needs_newer_machine(guest):
            return too_old
        if storage.shared or guest.disk_node == node.name:
            return None
        if storage.kind == "zfs":
            return self._replication.why_not(guest, node)
        return f"no such logical volume pve/vm-{guest.vmid}-disk-0"

    def _further(self, guest: Guest) -> list[Storage]:
        """Return the storages that the guest's settings name, as for a CD image or a hook script."""
        volumes = [part.rpartition("=")[2] for _, value in guest.spec.settings for part in value.split(",")]
        return [storage for storage in self._served if any(one.startswith(f"{storage.name}:") for one in volumes)]

    def _needs_newer_machine(self, guest: Guest) -> str | None:
        """Return why a new VM can't use a volume chain's qcow2 (qemu-server 9.2.6, QemuServer.pm)."""
        config = guest.config or {}
        pinned = re.search(r"-(\d+)\.\d+", config.get("machine", ""))
        if not guest.created or pinned is None or int(pinned[1]) >= 10:
            return None
        for key, drive in config.items():
            storage = self._named.get(drive.partition(":")[0]) if _ON_A_BUS.fullmatch(key) else None
            if storage is not None and storage.spec.volume_chain and "format=raw" not in drive:
                return (
                    f"storage for '{drive.partition(',')[0]}.qcow2' is configured for snapshots as a volume chain - "
                    "this requires QEMU machine version >= 10.0"
                )
        return None

    def starts(self, guest: Guest, node: Node) -> None:
        """Start the guest on the node with the data that its storage has there."""
        if not self.of(guest).shared and (guest.vmid, node.name) in self._replication.copies:
            self.lost(guest, self._replication.fail_over(guest, node))
            guest.disk_node = node.name

    def left(self, guest: Guest) -> None:
        """End the hung and refused writes of a guest's process that is gone."""
        for spans in (self._stalls, self._refusals):
            if self._is_open(spans, guest):
                self._close(spans, guest)

    def _open(self, spans: dict[int, tuple[Stall, ...]], guest: Guest) -> None:
        spans[guest.vmid] = (*spans.get(guest.vmid, ()), (self._world.timeline.now, None))

    def _close(self, spans: dict[int, tuple[Stall, ...]], guest: Guest) -> None:
        if self._is_open(spans, guest):
            *before, (since, _) = spans[guest.vmid]
            spans[guest.vmid] = (*before, (since, self._world.timeline.now))

    @staticmethod
    def _is_open(spans: dict[int, tuple[Stall, ...]], guest: Guest) -> bool:
        known = spans.get(guest.vmid, ())
        return bool(known) and known[-1][1] is None


@lru_cache(maxsize=256)  # every write of a guest asks
def _merged(spans: tuple[Stall, ...]) -> tuple[Stall, ...]:
    merged: list[Stall] = []
    for since, until in sorted(spans, key=lambda span: span[0]):
        last = merged[-1][1] if merged else 0
        if merged and (last is None or since <= last):
            merged[-1] = (merged[-1][0], None if last is None or until is None else max(last, until))
        else:
            merged.append((since, until))
    return tuple(merged)
