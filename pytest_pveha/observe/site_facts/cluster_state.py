"""The cluster as the model of a failover and the forecast need it. Each part is read once, at first use."""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import cache, cached_property, partial

from pytest_pveha.base.errors import SiteError, Unreachable
from pytest_pveha.base.passes import in_parallel, once_per_pass
from pytest_pveha.handles.cluster import corosync
from pytest_pveha.handles.cluster.cluster import MAX_WORKERS, GuestRow, Manager, Membership, NodeLoad, QuorumDevice
from pytest_pveha.handles.cluster.ha_config import Rules
from pytest_pveha.handles.cluster.tasks import RecentTask
from pytest_pveha.handles.guests import guest_process
from pytest_pveha.handles.guests.guest_devices import Hardware
from pytest_pveha.handles.nodes.zfs_cache import without_cache
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage.replication import Job, Status
from pytest_pveha.handles.storage.storages import Defined
from pytest_pveha.observe.failover.mobility import against_start
from pytest_pveha.observe.failover.model import FailoverState, GuestOutcome, LostParts, failover
from pytest_pveha.observe.failover.obstacles import ServedNeed
from pytest_pveha.observe.failover.placement import HaState
from pytest_pveha.observe.failover.scheduler import BASIC, STATIC, Load, Size
from pytest_pveha.observe.site_facts.guest_needs import Needs
from pytest_pveha.observe.site_facts.node_shares import NodeShares, node_shares
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.property_strings import options_of
from pytest_pveha.terms.tasks import HARD_STOPS, MIGRATIONS, REMOVALS, START_ALL, STARTS

_NO_MAPPINGS = "Resource mappings aren't listed, so we can't tell where guests find their devices."
_NO_FILES = "Not all bridges, processors and files that guests need could be read (needs SSH)."


@dataclass(frozen=True, slots=True)
class VoteCount:
    """Corosync's votes."""

    nodes: Mapping[str, int]
    """Of the nodes that are online."""
    device: int
    """Of the quorum device, if it votes now."""
    needed: int

    def left(self, lost: Collection[str] = (), *, device: bool = True) -> int:
        """Return the votes without those nodes, and perhaps without the device."""
        return sum(votes for node, votes in self.nodes.items() if node not in lost) + (self.device if device else 0)


class ClusterState:
    """One reading of the cluster. What the model can't do without raises SiteError; the rest goes into ``unknown``.

    Args:
        hardware: the guests' configurations that were read before. Those that are read now are added.
        gone: nodes that are lost already, although the cluster may not have noticed yet.
        needs: ask the nodes for the bridges, processors, mappings and paths of all guests, and for their disks' files.
            Otherwise the former are left to the gate for the inventory's HA guests that use no path of their node.
        after_maintenance: let nodes in maintenance take guests, as they will once it is over.
    """

    def __init__(
        self,
        site: Site,
        hardware: dict[str, Hardware] | None = None,
        gone: Collection[str] = (),
        *,
        needs: bool = False,
        after_maintenance: bool = False,
    ) -> None:
        self.site = site
        self._needs = Needs(site)
        self._asks_for_all = needs
        self._gone = gone
        self._after_maintenance = after_maintenance
        self.unknown: dict[str, None] = {}
        """Sentences about what couldn't be read, in order."""
        self._hardware = {} if hardware is None else hardware
        self._unread: set[str] = set()
        """The guests whose configuration couldn't be read, and the nodes that didn't answer such a read."""
        self._replicas: dict[str, Mapping[str, Status] | None] = {}
        """Node → the status of its replication jobs by their ids; None if that couldn't be read."""
        self._reserves: dict[str, tuple[int, int] | None] = {}
        """Node → the bytes of its swap, and the bytes that KSM saves there; None if that couldn't be read."""
        self._failovers: dict[LostParts, dict[str, GuestOutcome]] = {}

    @classmethod
    def of_pass(cls, site: Site) -> ClusterState:
        """Return the reading that all callers in the open pass share. So a plan predicts each node's loss only once."""
        return once_per_pass((cls.__name__, site.nodes, site.kept_out), lambda: cls(site))

    def optional[T](self, read: Callable[[], T], without: str) -> T | None:
        """Return what is read. If that fails, return None and note the sentence ``without``."""
        try:
            return read()
        except SiteError:
            self.unknown[without] = None
            return None

    @cached_property
    def membership(self) -> Membership:
        return self.site.cluster.membership()

    @cached_property
    def online(self) -> list[str]:
        return sorted(name for name, online in self.membership.online.items() if online and name not in self._gone)

    @cached_property
    def manager(self) -> Manager:
        return self.site.cluster.manager()

    @cached_property
    def guests(self) -> dict[str, GuestRow]:
        """All guests but templates."""
        return {sid: row for sid, row in self.site.cluster.guests().items() if not row.template}

    @cached_property
    def state(self) -> FailoverState:
        """The facts from which the failover model predicts."""
        return FailoverState(
            self.ha, self.guests, self.memory, self.hardware, lambda: self.storages, self._replica_nodes, self._reserve,
            self._lacks, cache(self.site.versions), self._served, self._left_behind, self._has_task,
            self._lost_since_start, self._held_memory, self._mappings,
        )  # fmt: skip

    def failover(self, loss: LostParts) -> Mapping[str, GuestOutcome]:
        """Return what becomes of the guests of these nodes."""
        if loss not in self._failovers:
            self.read_hardware(self.ha.recovered_from(loss.nodes))
            self._failovers[loss] = failover(self.state, loss)
        return self._failovers[loss]

    @cached_property
    def running(self) -> dict[str, str]:
        """The guests that run on online nodes → their nodes."""
        return {sid: node for sid, node in self.state.running.items() if node in self.online}

    @cached_property
    def names(self) -> dict[str, str]:
        """What people call each guest: its name, or its id if the name is missing or ambiguous."""
        count = Counter(row.name for row in self.guests.values())
        named = {sid: row.name if row.name and count[row.name] == 1 else sid for sid, row in self.guests.items()}
        if self.manager.services.keys() - named.keys():
            self.unknown["Some HA guests aren't listed, so their disks and sizes are unknown (needs VM.Audit)."] = None
        return {sid: sid for sid in self.manager.services} | named

    @cached_property
    def loads(self) -> dict[str, NodeLoad]:
        return self.site.cluster.loads()

    @cached_property
    def memory(self) -> dict[str, tuple[int, int]]:
        """Each node's total and used bytes, without the cache that it can free."""
        reported = {name: (load.memory, load.used) for name, load in self.loads.items()}
        site = self.site
        return without_cache(reported, self.guests.values(), site.nodes.named(self.online), site.cluster, site.clock)

    @cached_property
    def _options(self) -> dict[str, str | dict[str, str]]:
        return self.site.cluster.options(None, "crs", "max_workers")

    @cached_property
    def workers(self) -> int:
        """How many guests an LRM starts at a time."""
        workers = str(self._options.get("max_workers", ""))
        return int(workers) if workers.isdecimal() and int(workers) else MAX_WORKERS

    @cached_property
    def _recent_tasks(self) -> tuple[RecentTask, ...] | None:
        return self.optional(lambda: self.site.cluster.recent_tasks(0), "The cluster's tasks couldn't be read.")

    def _has_task(self, sid: str) -> bool | None:
        if self._recent_tasks is None:
            return None
        return any(task.id == GuestId.of(sid).number and task.took is None for task in self._recent_tasks)

    @cached_property
    def start_tasks(self) -> dict[str, int]:
        """VMID → the seconds of its longest start in the cluster's list of recent tasks."""
        took: dict[str, int] = {}
        for task in self._recent_tasks or ():
            if task.type in STARTS and task.took is not None and not task.error:
                took[task.id] = max(task.took, took.get(task.id, 0))
        return took

    @cached_property
    def _past_tasks(self) -> list[RecentTask]:
        """The tasks in the nodes' own lists, oldest first."""
        tasks: list[RecentTask] = []
        for node in self.online:
            read = partial(self.site.cluster.node_tasks, node, 0)
            tasks += self.optional(read, f"The tasks of {node} couldn't be read.") or ()
        return sorted(tasks, key=lambda task: task.began)

    @cached_property
    def recoveries(self) -> set[RecentTask]:
        """The starts of containers that had crashed: they ran on another node or before a boot, and never stopped."""
        running_on: dict[str, str] = {}
        recoveries = set()
        for task in self._past_tasks:
            if task.type in (*MIGRATIONS, *REMOVALS, *HARD_STOPS, "vzshutdown"):
                running_on.pop(task.id, None)
            elif task.type == START_ALL:
                running_on |= {vmid: "an earlier boot" for vmid, node in running_on.items() if node == task.node}
            elif task.type == "vzstart":
                if running_on.get(task.id, task.node) != task.node:
                    recoveries.add(task)
                running_on[task.id] = task.node
        return recoveries

    @cached_property
    def past_starts(self) -> dict[str, list[RecentTask]]:
        """VMID → its finished start tasks in the nodes' own lists, oldest first. A live migration has one too."""
        starts: dict[str, list[RecentTask]] = {}
        for task in self._past_tasks:
            if task.type in REMOVALS and not task.error:  # earlier starts were of a former guest with this VMID
                starts.pop(task.id, None)
            elif task.type in STARTS and task.took is not None:
                starts.setdefault(task.id, []).append(task)
        return starts

    @cached_property
    def ha(self) -> HaState:
        """What HA's choice of a node depends on: usable nodes, services, rules, guests' sizes and the scheduler."""
        manager = self.manager
        rules = self.site.cluster.ha_rules()
        crs = self._options.get("crs", {})
        crs_settings = crs if isinstance(crs, dict) else options_of(crs)
        mode = crs_settings.get("ha") or BASIC
        running_without_ha = {
            sid: row.node for sid, row in self.guests.items() if row.status == "running" and sid not in manager.services
        }
        counts_others = self._counts_guests_without_ha(rules, any_runs=bool(running_without_ha))
        # only a container's configuration has its CPU limit, which the static scheduler counts
        counted = [*running_without_ha, *manager.services] if mode == STATIC else []
        container_hardware = self.read_hardware(sid for sid in counted if GuestId.of(sid).is_container)
        # the node that this run keeps in maintenance still counts as usable
        out_of_service = () if self._after_maintenance else manager.maintenance - {self.site.kept_out}
        return HaState(
            nodes={name: _load(self.loads.get(name)) for name in self.online if name not in out_of_service},
            services=manager.services,
            rules=rules,
            sizes={
                sid: Size(container_hardware[sid].cpu_limit if sid in container_hardware else row.cpus, row.memory)
                for sid, row in self.guests.items()
            },
            others=running_without_ha,
            mode=mode,
            counts_others=counts_others,
            rebalances=mode != BASIC and crs_settings.get("ha-auto-rebalance", "0") != "0",
        )

    def _counts_guests_without_ha(self, rules: Rules, *, any_runs: bool) -> bool | None:
        """Return whether the scheduler counts guests without HA, as since pve-ha-manager 5.1.2; None if we can't tell.

        We infer the version from its features: without rules it is older than 5.0, and with disarming it is at least
        5.1.3. The version doesn't matter unless such a guest runs.
        """
        if rules.rules is None:
            return False
        if not any_runs or self.site.cluster.can_disarm():
            return True
        return None

    def read_hardware(self, sids: Iterable[str]) -> dict[str, Hardware]:
        """Return the disks and devices of those guests that can be read, several at a time."""
        listed = self.guests.keys() if self.online else ()  # read here, not by each worker
        found = in_parallel((sid for sid in sids if sid in listed), self.hardware)
        return {sid: hardware for sid, hardware in found.items() if hardware is not None}

    def hardware(self, sid: str) -> Hardware | None:
        """Return the guest's disks and devices; None if they can't be read. A failed read isn't repeated."""
        row = self.guests.get(sid)
        if sid not in self._hardware and row and row.node in self.online and not {sid, row.node} & self._unread:
            try:
                self._hardware[sid] = self.site.cluster.hardware(sid, row.node)
            except SiteError as error:
                self._unread.add(row.node if isinstance(error, Unreachable) else sid)
                self.unknown[f"The configuration of some guests on {row.node} couldn't be read."] = None
        return self._hardware.get(sid)

    def storages_of(self, sid: str) -> frozenset[str]:
        """Return the storages with the guest's disks, and those that these are built on."""
        hardware = self.hardware(sid)
        names = {drive.storage for drive in (hardware.drives if hardware else ()) if not drive.medium}
        return frozenset(names | {self.storages[name].base for name in names & self.storages.keys()}) - {""}

    @cached_property
    def storages(self) -> dict[str, Defined]:
        without = "The storages aren't listed, so we can't tell where guests find their disks (needs Datastore.Audit)."
        defined = self.optional(self.site.storages.defined, without)
        if not defined:
            self.unknown[without] = None
        return defined or {}

    @cached_property
    def shares(self) -> NodeShares:
        without = "We can't tell whether a node is the server of a storage."
        return self.optional(lambda: node_shares(self.site, self.online), without) or NodeShares()

    def _served(self, sid: str, nodes: Collection[str]) -> list[ServedNeed]:
        hardware = None if self.shares.nodes.isdisjoint(nodes) else self.hardware(sid)
        needs = self.shares.needs(hardware, self.guests[sid].node) if hardware else ()
        return [need for need in needs if need.node in nodes]

    @cached_property
    def jobs(self) -> dict[int, list[Job]] | None:
        """VMID → its replication jobs that are switched on; None if the jobs can't be read."""
        jobs = self.optional(self.site.replication.jobs, "The replication jobs couldn't be read.")
        if jobs is None:
            return None
        switched_on = [job for job in jobs.values() if not (job.disabled or job.removing)]
        return grouped(switched_on, lambda job: job.vmid)

    def replicas(self, sid: str, node: str) -> list[Status] | None:
        """Return the state of the replication jobs of a guest on that node; None if that can't be read."""
        vmid = GuestId.of(sid).vmid
        if self.jobs is None or vmid not in self.jobs:
            return None if self.jobs is None else []
        if node not in self._replicas:
            without = f"The state of replication on {node} couldn't be read."
            self._replicas[node] = self.optional(lambda: self.site.replication.on(node), without)
        states = self._replicas[node]
        return None if states is None else [states[job.id] for job in self.jobs[vmid] if job.id in states]

    def _replica_nodes(self, sid: str) -> list[str] | None:
        jobs = self.replicas(sid, self.running[sid]) if sid in self.running else None
        return None if jobs is None else [job.target for job in jobs if job.last_sync]

    def _reserve(self, node: str) -> tuple[int, int] | None:
        if node not in self._reserves and node in self.online:
            without = f"The swap of {node} couldn't be read."
            self._reserves[node] = self.optional(lambda: self.site.cluster.memory_reserve(node), without)
        return self._reserves.get(node)

    def _held_memory(self, sid: str) -> int | None:
        home = self.running.get(sid, "")
        if home not in self.site.nodes or not self.site.nodes[home].has_shell:
            return None
        with suppress(SiteError):  # its configured size counts then
            return self._needs.once(guest_process.held_memory, self.site.nodes[home], sid)
        return None

    def _mappings(self, kind: str) -> Mapping[str, Mapping[str, Collection[str]]]:
        return self.optional(lambda: self._needs.once(self.site.cluster.mapped, kind), _NO_MAPPINGS) or {}

    def _lacks(self, sid: str, node: str) -> str | None:
        """Return the first thing besides disks that the guest would miss on that node; None if none is known."""
        return self._first(self._missing, sid, node)

    def _lost_since_start(self, sid: str) -> str | None:
        home = self.running.get(sid, "")
        return self._first(self._against_start, sid, home) if self._asks_for_all and home in self.site.nodes else None

    def _against_start(self, hardware: Hardware, home: str, node: str) -> Iterator[str]:
        vanished = self._needs.vanished(hardware, home, self.storages)
        return map(str, against_start(vanished, self._needs.missing(hardware, home, node)))

    def _left_behind(self, sid: str, node: str) -> str | None:
        return self._first(self._left_or_unread, sid, node)

    def _left_or_unread(self, hardware: Hardware, home: str, node: str) -> Iterator[str]:
        """Yield the data and devices that the guest may lack on that node. What we couldn't compare is among them."""
        try:
            yield from self._needs.left_behind(hardware, home, node)
        except SiteError:
            self.unknown[_NO_FILES] = None
            if folders := [used.path for used in hardware.all_paths if used.data]:
                yield f"we couldn't read whether {node} has its data in {listed(folders)}"
            if devices := [used.path for used in hardware.all_paths if used.optional and not used.data]:
                yield f"we couldn't read whether {node} has {listed(devices)}"

    def _missing(self, hardware: Hardware, home: str, node: str) -> Iterator[str]:
        if self.optional(lambda: self._needs.hidden_mappings(hardware), _NO_MAPPINGS):
            self.unknown[_NO_MAPPINGS] = None
        return self._needs.missing(hardware, home, node)

    def _first(self, ask: Callable[[Hardware, str, str], Iterator[str]], sid: str, node: str) -> str | None:
        """Return the first clause that ``ask`` yields for the guest, its home and that node; None if it isn't asked."""
        hardware = self.hardware(sid) if sid in self.running else None
        if hardware is None or (sid in self._left_to_the_gate and not hardware.all_paths):
            return None
        return self.optional(lambda: next(ask(hardware, self.running[sid], node), None), _NO_FILES)

    @cached_property
    def _left_to_the_gate(self) -> frozenset[str]:
        return frozenset(() if self._asks_for_all else self.site.guests.sids)

    @cached_property
    def device(self) -> QuorumDevice | None:
        return self.site.cluster.quorum_device()

    @cached_property
    def votes(self) -> VoteCount:
        """The votes of the online nodes and of a connected quorum device, and how many are needed for quorum."""
        configured = self.site.cluster.votes()
        total = sum(configured.values())
        device = self.device
        device_votes = 0 if device is None else corosync.device_votes(device.algorithm, total)
        needed = (total + device_votes) // 2 + 1
        if len(configured) == 2 and device is None:
            without = "Only SSH shows whether corosync.conf sets two_node; the forecast assumes that it doesn't."
            by_corosync = self.over_ssh(corosync.quorum, without)
            needed = needed if by_corosync is None else by_corosync.quorum
        online = {name: votes for name, votes in configured.items() if name in self.online}
        return VoteCount(online, device_votes if device is not None and device.connected else 0, needed)

    def over_ssh[T](self, ask: Callable[..., T], without: str) -> T | None:
        """Try ``ask`` on up to two online nodes, and return the first answer.

        If none comes, return None, and add the sentence ``without`` to the list of what couldn't be read.
        """
        for node in [node for node in self.site.nodes if node.name in self.online][:2]:
            try:
                return ask(node)
            except SiteError:
                continue
        self.unknown[without] = None
        return None

    @cached_property
    def ring(self) -> corosync.Ring:
        totem = self.site.cluster.totem(None, len(self.membership.online))
        return corosync.Ring.of(totem, device=self.device is not None)

    def resetting(self, nodes: Collection[str]) -> list[str]:
        """Return those of the nodes that reset themselves without quorum: their LRM or CRM feeds a watchdog."""
        manager = self.manager
        if manager.disarmed:
            return []
        guarded = {name for name, lrm in manager.lrms.items() if lrm.guarded}
        if manager.services:
            guarded.add(manager.master)
        return sorted(guarded.intersection(nodes))


def _load(node: NodeLoad | None) -> Load:
    return Load(Size()) if node is None else Load(Size(node.cpus, node.memory), 0, node.busy, node.used)
