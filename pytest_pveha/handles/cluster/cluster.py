"""The cluster through its REST API. This file sends the requests; its neighbours define and parse the replies."""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import replace
from http import HTTPStatus
from math import ceil
from typing import Any, ClassVar, cast

from pytest_pveha.base.clock import Clock, Deadline
from pytest_pveha.base.errors import AuthRefused, ProtocolError, UsageError
from pytest_pveha.base.passes import in_parallel, once_per_pass
from pytest_pveha.handles.cluster import access, migration_preconditions, schedules
from pytest_pveha.handles.cluster.ha_config import Rules, avoids, rule_errors, rule_settings, settings_by_name
from pytest_pveha.handles.cluster.ha_status import (
    FRESH,
    NOBODY,
    HaService,
    Lrm,
    Manager,
    MoveRefusal,
    parse_armed,
    parse_manager,
    refusal_in,
)
from pytest_pveha.handles.cluster.membership import (
    FFSPLIT,
    Exchange,
    Membership,
    QuorumDevice,
    Totem,
    corosync_links,
    corosync_name,
    parse_membership,
)
from pytest_pveha.handles.cluster.migration_preconditions import Preconditions
from pytest_pveha.handles.cluster.resources import (
    GuestRow,
    GuestState,
    NodeLoad,
    identifiers_in,
    mapped_devices,
    parse_guest,
    parse_load,
    sid_of,
)
from pytest_pveha.handles.cluster.tasks import BackupJob, RecentTask, RunningTask, parse_backup_job, parse_task, task_id
from pytest_pveha.handles.guests import vm_counts
from pytest_pveha.handles.guests.agent import Inside, inside
from pytest_pveha.handles.guests.guest_devices import Hardware, hardware
from pytest_pveha.handles.guests.vm_counts import Counts
from pytest_pveha.handles.json_reply import JsonObject, an_object, of_type, once, some_rows
from pytest_pveha.handles.network import used_servers
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.node_set import Nodes
from pytest_pveha.handles.wire.proxmoxer_reader import ProxmoxResource, reader
from pytest_pveha.handles.wire.pve_api import WHOLE_LOG, PveApi, Reply, api_path
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.versions import version_numbers

__all__ = [
    "FFSPLIT",
    "FRESH",
    "MAX_WORKERS",
    "NOBODY",
    "BackupJob",
    "Cluster",
    "Exchange",
    "GuestRow",
    "GuestState",
    "HaService",
    "Lrm",
    "Manager",
    "Membership",
    "NodeLoad",
    "QuorumDevice",
    "RecentTask",
    "Rules",
    "RunningTask",
    "Totem",
]


MAX_WORKERS = 4
"""How many guests an LRM starts or migrates at a time by default (datacenter.cfg(5))."""

_HA_TAKES_OPTIONS = (9, 2, 31)
"""The first pve-manager whose HA passes a migration's options on (pve-ha-manager 5.2.6, API2/HA/Resources.pm)."""
_MIGRATED = "have been migrated to rules"
"""PVE 9's answer, with status 500, to a question about HA groups, which it no longer has (recorded on PVE 9.1.9)."""


class ClusterNodes(Nodes):
    """``for node in cluster.nodes`` works, and so does ``cluster.nodes("pve1").status.get()``."""

    def __init__(self, members: Iterable[Node], api: ProxmoxResource) -> None:
        super().__init__(members)
        self._api = api

    def __call__(self, node: Node | str) -> ProxmoxResource:
        return self._api.nodes(node.name if isinstance(node, Node) else node)

    def get(self) -> Any:
        """Return the API's list of nodes."""
        return self._api.nodes.get()


class Cluster:
    """The cluster through its API endpoints.

    It remembers only the addresses of names in corosync.conf, and that HA's groups have become rules.
    """

    proxmox: ClassVar[bool] = True
    """Whether the site has Proxmox."""

    def __init__(self, api: PveApi, nodes: Iterable[Node] = ()) -> None:
        """``nodes`` are the inventory's. They are asked for the addresses of names in corosync.conf."""
        self._api = api
        self._node_handles = tuple(nodes)
        self._resolved: dict[str, str] = {}
        self._groups_are_gone = False
        self.find_guest: Callable[[str | int], Any] | None = None
        """``Site.guest`` of the site that has this cluster."""
        self._last_parsed: dict[Callable[[Reply, str], Any], tuple[Reply, Any]] = {}

    def __repr__(self) -> str:
        return "<cluster>"

    @property
    def api(self) -> ProxmoxResource:
        """proxmoxer's interface, for reading only: ``cluster.api.nodes("pve1").status.get()``."""
        return reader(self._api)

    @property
    def nodes(self) -> ClusterNodes:
        """The inventory's nodes. It also works as in proxmoxer: ``cluster.nodes("pve1").status.get()``."""
        return ClusterNodes(self._node_handles, self.api)

    @property
    def clock(self) -> Clock:
        return self._api.clock

    def node(self, name: str) -> Node:
        """Return the node with that name."""
        return self.nodes[str(name)]

    def guest(self, name: str | int) -> Any:
        """Return the guest with that name, id or number, also one without HA."""
        if self.find_guest is None:
            raise UsageError("the cluster's guests can be asked only with an inventory")
        return self.find_guest(name)

    def inside(self, sid: str, node: str) -> Inside:
        """Return how to run programs in that guest while it is on that node."""
        return inside(sid, node, self._api, self.nodes)

    def get(self, path: str, /, **params: Any) -> Any:
        """Return the data of a GET, as ``pvesh get`` does: ``cluster.get("/cluster/resources", type="vm")``."""
        return self.api.get(path, **params)

    def close(self) -> None:
        """Close the connections to the API."""
        self._api.close()

    @property
    def endpoints(self) -> tuple[str, ...]:
        """Return the names that ``at`` accepts: nodes, and addresses that aren't known to belong to one node."""
        return tuple(endpoint.name for endpoint in self._api.endpoints)

    def shun(self, because: str, nodes: frozenset[str]) -> None:
        """Until the next call with the same reason, ask these nodes' endpoints only if ``at`` names them.

        Use this for nodes that are down, or that see another cluster than the rest.
        """
        self._api.shun(because, nodes)

    @property
    def shunned(self) -> frozenset[str]:
        """Return the nodes that are asked only if named, for any reason."""
        return self._api.shunned

    @property
    def distrusted(self) -> Mapping[str, str]:
        """Return the endpoints that have shown an unknown certificate, each with the refusal's text."""
        return self._api.distrusted

    # --- members and corosync --------------------------------------------------------------------------------------

    @property
    def is_quorate(self) -> bool:
        """Whether the node that responds has quorum."""
        return self.membership().quorate

    def online_nodes(self) -> list[str]:
        """Return the names of the nodes that are online, sorted."""
        return sorted(name for name, online in self.membership().online.items() if online)

    def membership(self, deadline: Deadline | None = None, at: str | None = None) -> Membership:
        """Return quorum and members as the endpoint ``at``, or the first that answers, sees them.

        Raises:
            ProtocolError: among others, another node answers at the address of that endpoint. Its answer would count as
                the view of the wrong node.
        """
        path = "/cluster/status"
        return self._parsed(parse_membership, self._api.get(path, deadline=deadline, at=at), path)

    def addresses(self, deadline: Deadline | None = None) -> dict[str, str]:
        """Return the nodes' addresses for everything but corosync: what each node's name resolves to there (pmxcfs)."""
        path = "/cluster/status"
        nodes = of_type(self._rows(path, deadline), "node")
        return once([(row.name("name"), row.word("ip")) for row in nodes if row.values.get("ip")], f"GET {path}")

    def votes(self, deadline: Deadline | None = None) -> dict[str, int]:
        """Return each node's configured votes. PVE writes them as text."""
        return {node: row.count("quorum_votes", 1) for node, row in self._corosync_nodes(deadline).items()}

    def node_ids(self, deadline: Deadline | None = None) -> dict[str, int]:
        """Return each node's corosync id. PVE writes them as text."""
        return {node: row.count("nodeid", 0) for node, row in self._corosync_nodes(deadline).items()}

    def ring_addresses(self, deadline: Deadline | None = None) -> dict[str, tuple[str, ...]]:
        """Return each node's addresses on the corosync links, in order. A position isn't the link's number."""
        return {node: tuple(links.values()) for node, links in self.link_addresses(deadline).items()}

    def link_addresses(self, deadline: Deadline | None = None) -> dict[str, dict[int, str]]:
        """Return each node's address on each corosync link, by the link's number. The numbers may have gaps.

        Names are resolved on the nodes. A name with no address, or with several, is returned as it is.
        """
        return {node: self._links(row, deadline) for node, row in self._corosync_nodes(deadline).items()}

    def links(self, deadline: Deadline | None = None) -> dict[int, dict[str, str]]:
        """Return each corosync link by its number, with each node's address as it is configured."""
        links: dict[int, dict[str, str]] = {}
        for row in self._rows("/cluster/config/nodes", deadline):
            for number, host in corosync_links(row).items():
                link = links.setdefault(number, {})
                link[corosync_name(row)] = host
        return dict(sorted(links.items()))

    def configured_addresses(self, node: str, deadline: Deadline | None = None) -> frozenset[str]:
        """Return the addresses in the node's /etc/network/interfaces (pve-manager 9.2, API2/Network.pm)."""
        addresses = set()
        for row in self._rows(api_path("nodes", node, "network"), deadline):
            addresses |= {row.word(key, "").partition("/")[0].lower() for key in ("cidr", "cidr6")}
        return frozenset(addresses - {""})

    def _corosync_nodes(self, deadline: Deadline | None) -> dict[str, JsonObject]:
        """Return each node's row in corosync's configuration."""
        path = "/cluster/config/nodes"
        return once([(corosync_name(row), row) for row in self._rows(path, deadline)], f"GET {path}")

    def _links(self, row: JsonObject, deadline: Deadline | None) -> dict[int, str]:
        """Return the resolved address of each link in a node's row of corosync's configuration."""
        return {number: self._resolve(host, deadline) for number, host in corosync_links(row).items()}

    def _resolve(self, host: str, deadline: Deadline | None) -> str:
        """Return the host's only address, or else ``host``. The address is cached, because nodes may be down later."""
        if host in self._resolved:
            return self._resolved[host]
        address = used_servers.one_address(self._node_handles, host, deadline)
        if address != host:
            self._resolved[host] = address
        return address

    def totem(self, deadline: Deadline | None, nodes: int) -> Totem:
        """Return the token timeout: token + (nodes − 2) × token_coefficient from three nodes on, corosync.conf(5)."""
        body = self._object("/cluster/config/totem", deadline)
        token_ms = body.count("token", 3000)
        token_ms += max(0, nodes - 2) * body.count("token_coefficient", 650)
        consensus_ms = body.count("consensus", 0)
        return Totem(token=token_ms / 1000, consensus=consensus_ms / 1000 if consensus_ms else None)

    def preferred_link(self, deadline: Deadline | None = None) -> int:
        """Return the index in ``ring_addresses`` of the link that corosync uses while all are up.

        That is the first link of the highest ``knet_link_priority`` (corosync.conf(5), link_mode passive).
        """
        interfaces = dict(self._object("/cluster/config/totem", deadline).part("interface").parts())
        priorities = [interfaces[number].count("knet_link_priority", 1) for number in sorted(interfaces)]
        return priorities.index(max(priorities)) if priorities else 0

    def quorum_device(self, deadline: Deadline | None = None) -> QuorumDevice | None:
        """Return the quorum device; None if the answering node runs no daemon for one."""
        device = self._object("/cluster/config/qdevice", deadline)
        if not device.values:
            return None
        host, _, _port = device.word("QNetd host", "").rpartition(":")  # an IPv6 address has no brackets there
        algorithm = "ffsplit" if device.word("Algorithm", FFSPLIT) == FFSPLIT else "lms"
        return QuorumDevice(host, algorithm, connected=device.word("State", "") == "Connected")

    def qdevice_connected(self, deadline: Deadline | None = None) -> bool:
        """Return whether the quorum device votes, as the answering node sees it."""
        return self._object("/cluster/config/qdevice", deadline).word("State", "") == "Connected"

    # --- HA and datacenter options ---------------------------------------------------------------------------------

    def manager(self, deadline: Deadline | None = None, at: str | None = None) -> Manager:
        """Return the HA manager's status, without nodes that were removed from the cluster."""
        path = "/cluster/ha/status/manager_status"
        return self._parsed(parse_manager, self._api.get(path, deadline=deadline, at=at), path)

    def leading(self, deadline: Deadline | None = None) -> Manager:
        """Return the HA manager's status, for choosing nodes by it; ``NOBODY`` on a site without an HA manager.

        This class always has a manager. The class for sites without Proxmox overrides the method.
        """
        return self.manager(deadline)

    def armed(self, deadline: Deadline | None = None) -> bool | None:
        """Return whether HA may fence; None if the answer is missing where it is expected."""
        return parse_armed(self._rows("/cluster/ha/status/current", deadline))

    def can_disarm(self, deadline: Deadline | None = None) -> bool:
        """Return whether HA reports its fencing state, as it does since pve-ha-manager 5.1.3."""
        return bool(of_type(self._rows("/cluster/ha/status/current", deadline), "fencing"))

    def ha_rules(self, deadline: Deadline | None = None) -> Rules:
        """Return HA's configured rules (PVE 9), groups (before PVE 9) and resources.

        PVE 9 can't create a group, so we stop asking once the groups are gone. In a half upgraded cluster an older
        node can still create one. Such a group shows at the resources that use it (pve-ha-manager 5.2,
        API2/HA/Groups.pm and Resources.pm).
        """
        return once_per_pass((self._api, Rules), lambda: self._read_rules(deadline))

    def _read_rules(self, deadline: Deadline | None) -> Rules:
        """Ask the API for HA's rules and resources, and for its groups unless those are known to be gone."""
        rule_rows = self._rows_if_supported("/cluster/ha/rules", deadline)
        resources = settings_by_name(self._rows("/cluster/ha/resources", deadline), "sid")
        uses_group = any("group" in resource for resource in resources.values())
        groups = None
        if rule_rows is None or uses_group or not self._groups_are_gone:
            group_rows = self._groups(deadline)
            if group_rows is not None:
                groups = settings_by_name(group_rows, "group")
        if rule_rows is None:
            return Rules(None, groups, resources)

        rules = rule_settings(rule_rows)
        all_nodes = frozenset[str]()
        if any(map(avoids, rules.values())):  # such a rule allows all other nodes, so it needs their names
            all_nodes = frozenset(self.membership(deadline).online)
        return Rules(rules, groups, resources, broken=rule_errors(rule_rows), nodes=all_nodes)

    def takes_rules(self, deadline: Deadline | None = None) -> bool:
        """Return whether HA accepts a new rule now. PVE 9 refuses one while any group is left, even an unused one."""
        return self._groups(deadline) is None

    def _groups(self, deadline: Deadline | None) -> list[JsonObject] | None:
        """Return HA's groups; None if this version has replaced them with rules, which is remembered."""
        groups = self._rows_if_supported("/cluster/ha/groups", deadline)
        self._groups_are_gone = groups is None
        return groups

    def wanted(self, deadline: Deadline | None = None) -> dict[str, str]:
        """Return the configured state of each HA resource: ``started``, ``stopped``, ``disabled`` or ``ignored``.

        The HA manager adds a new resource in its next round, and never lists one that is ``ignored`` (pve-ha-manager
        5.2, Manager.pm, manage). ``enabled`` is an old word for ``started`` (Resources.pm).
        """
        path = "/cluster/ha/resources"
        return dict(self._parsed(_parse_wanted, self._api.get(path, deadline=deadline), path))

    def options(self, deadline: Deadline | None = None, *names: str) -> dict[str, str | dict[str, str]]:
        """Return these datacenter options, each as a text or as its parts, without those that aren't set.

        Without the privilege Sys.Audit, PVE omits most of them.
        """
        body = self._object("/cluster/options", deadline)
        options: dict[str, str | dict[str, str]] = {}
        for name in names:
            value = body.values.get(name)
            if isinstance(value, dict | list):
                options[name] = body.part(name).texts()
            elif value is not None:
                options[name] = body.word(name)
        return options

    def setting(self, path: str, key: str, deadline: Deadline | None = None) -> str:
        """Return one key under that path of the API, as it would be set; empty if it isn't set."""
        value = self._object(path, deadline).values.get(key, "")
        if not isinstance(value, dict):
            return str(value)
        return ",".join(f"{name}={value[name]}" for name in sorted(value))

    def ha_options(self, deadline: Deadline | None = None) -> dict[str, str]:
        """Return the parts of the datacenter option ``ha``, with the default of ``shutdown_policy`` if it isn't set."""
        parts = self.options(deadline, "ha").get("ha", {})
        if not isinstance(parts, dict):
            raise ProtocolError(f"GET /cluster/options: ha is {parts[:60]!r}, expected an object")
        return {"shutdown_policy": "conditional", **parts}

    def max_workers(self, deadline: Deadline | None = None) -> int:
        """Return how many guests an LRM starts or migrates at a time.

        Raises:
            ProtocolError: the setting isn't a number.
        """
        workers = self.options(deadline, "max_workers").get("max_workers", str(MAX_WORKERS))
        if not isinstance(workers, str) or not workers.isdecimal() or not int(workers):
            raise ProtocolError(f"GET /cluster/options: max_workers is {workers!r}, expected a number")
        return int(workers)

    # --- nodes -----------------------------------------------------------------------------------------------------

    def versions(self, deadline: Deadline, node: str) -> str:
        """Return the node's pve-manager version."""
        return self._object(api_path("nodes", node, "version"), deadline).word("version", "")

    def memory(self, deadline: Deadline | None = None) -> dict[str, tuple[int, int]]:
        """Return total and used bytes of every online node."""
        return {name: (load.memory, load.used) for name, load in self.loads(deadline).items()}

    def loads(self, deadline: Deadline | None = None) -> dict[str, NodeLoad]:
        """Return size and load of every online node."""
        path = "/cluster/resources"
        loads = []
        for row in of_type(self._rows(path, deadline, type="node"), "node"):
            if row.values.get("status") == "online" and "mem" in row.values:
                loads.append((row.name("node"), parse_load(row)))
        return once(loads, f"GET {path}")

    def zfs_cache(self, node: str, deadline: Deadline | None = None) -> int:
        """Return the bytes of ZFS's cache in the node's latest statistics. Proxmox VE 8 doesn't keep that: 0.

        Sources: pve-manager 9.2, API2/Nodes.pm (rrddata); pve-cluster 9.1, pmxcfs/status.c (arcsize) and RRD.pm.
        """
        rows = self._rows(api_path("nodes", node, "rrddata"), deadline, timeframe="hour")
        for row in reversed(rows):
            if "arcsize" in row.values:
                return int(row.number("arcsize"))
        return 0

    def memory_reserve(self, node: str, deadline: Deadline | None = None) -> tuple[int, int]:
        """Return the bytes of that node's swap, and the bytes that KSM saves there by merging equal pages."""
        status = self._object(api_path("nodes", node, "status"), deadline)
        return status.part("swap", needed=True).count("total"), status.part("ksm", needed=True).count("shared")

    def processors(self, deadline: Deadline | None = None) -> dict[str, int]:
        """Return the processor count of every node by name, and of every guest by service id.

        A container with a CPU limit and no cores may have half a processor, which counts as one (pve-container,
        LXC.pm).
        """
        processors = {}
        for row in of_type(self._rows("/cluster/resources", deadline), "node", "qemu", "lxc"):
            if "maxcpu" in row.values:
                name = row.name("node") if row.values["type"] == "node" else sid_of(row)
                processors[name] = ceil(row.number("maxcpu"))
        return processors

    def processor(self, node: str, deadline: Deadline | None = None) -> tuple[int, frozenset[str]]:
        """Return that node's processor count, and the processors' features by the kernel's names."""
        processor = self._object(api_path("nodes", node, "status"), deadline).part("cpuinfo", needed=True)
        return processor.count("cpus"), frozenset(processor.word("flags").split())

    def mapped(self, kind: str, deadline: Deadline | None = None) -> dict[str, dict[str, list[str]]]:
        """Return each mapping of that kind (``pci``, ``usb`` or ``dir``), with its devices on each node that has some.

        Without the privilege Mapping.Audit, PVE lists none.
        """
        path = api_path("cluster", "mapping", kind)
        return once([(row.word("id"), mapped_devices(row)) for row in self._rows(path, deadline)], path)

    def broken_mappings(self, kind: str, node: str, deadline: Deadline | None = None) -> frozenset[str]:
        """Return the mappings of that kind whose device isn't on that node as configured.

        PVE doesn't start a guest with such a mapping. The key is ``checks``, for USB ``errors`` (pve-manager 9.2,
        API2/Cluster/Mapping).
        """
        rows = self._rows(api_path("cluster", "mapping", kind), deadline, **{"check-node": node})
        broken = set()
        for row in rows:
            for key in ("checks", "errors"):
                if any(problem.word("severity") == "error" for problem in row.rows(key)):
                    broken.add(row.word("id"))
        return frozenset(broken)

    def machines(self, node: str, deadline: Deadline | None = None) -> frozenset[str]:
        """Return the machine types of that node's QEMU that have a version, such as ``pc-q35-9.2+pve1``."""
        rows = self._rows(api_path("nodes", node, "capabilities", "qemu", "machines"), deadline)
        return frozenset(row.word("id") for row in rows)

    # --- tasks and backup jobs -------------------------------------------------------------------------------------

    def running_tasks(self, deadline: Deadline | None = None) -> tuple[RunningTask, ...]:
        """Return the unfinished tasks of all nodes."""
        unfinished = [row for row in self._rows("/cluster/tasks", deadline) if not row.count("endtime", 0)]
        return tuple(RunningTask(row.word("type"), row.word("id", ""), row.name("node")) for row in unfinished)

    def backup_jobs(self, deadline: Deadline | None = None, *, idle: bool = False) -> tuple[BackupJob, ...]:
        """Return the backup jobs that will run again; with ``idle`` all (pve-manager, PVE/API2/Backup.pm)."""
        jobs = []
        for row in self._rows("/cluster/backup", deadline):
            is_scheduled = row.values.get("next-run") is not None
            if idle or (row.truth("enabled", True) and is_scheduled):
                jobs.append(parse_backup_job(row))
        return tuple(jobs)

    def backup_jobs_from(self, moment: float) -> tuple[BackupJob, ...]:
        """Return the scheduled backup jobs, each with its first run from that moment on (epoch s)."""
        jobs = []
        for job in self.backup_jobs():
            if job.begins >= moment:
                jobs.append(job)
            elif job.schedule:
                jobs.append(replace(job, begins=schedules.next_run(self._api, job.schedule, after=moment - 1)))
        return tuple(jobs)

    def longest_pause(self, job: BackupJob, deadline: Callable[[], Deadline]) -> float:
        """Return the most seconds between two runs of the job; infinite if its runs end."""
        return schedules.longest_interval(self._api, job.schedule, deadline)

    def recent_tasks(self, since: float, deadline: Deadline | None = None) -> tuple[RecentTask, ...]:
        """Return the recent tasks of all nodes that still ran at that time (epoch s) or began later."""
        tasks = []
        for row in self._rows("/cluster/tasks", deadline):
            ended_at = row.count("endtime", 0)
            if not ended_at or ended_at >= since:
                tasks.append(parse_task(row))
        return tuple(tasks)

    def guest_tasks(self, sid: str, node: str, since: float, deadline: Deadline | None = None) -> list[RecentTask]:
        """Return the guest's tasks on that node since then (epoch s), newest first. A node forgets them late."""
        query = {"vmid": GuestId.of(sid).number, "since": str(int(since)), "source": "all", "limit": "500"}
        rows = self._rows(api_path("nodes", node, "tasks"), deadline, **query)
        return sorted(map(parse_task, rows), key=lambda task: task.began, reverse=True)

    def node_tasks(self, node: str, since: float, deadline: Deadline | None = None) -> list[RecentTask]:
        """Return all tasks that began on that node since then (epoch s).

        The cluster lists only 25 of each node (pve-common, RESTEnvironment.pm, active_workers).
        """
        query = {"since": str(int(since)), "source": "all", "limit": "100000"}
        return [parse_task(row) for row in self._rows(api_path("nodes", node, "tasks"), deadline, **query)]

    def task_log(self, upid: str, node: str, deadline: Deadline | None = None) -> tuple[str, ...]:
        """Return the task's whole log so far."""
        rows = self._rows(api_path("nodes", node, "tasks", upid, "log"), deadline, limit=WHOLE_LOG)
        return tuple(row.word("t", "") for row in rows)

    # --- guests ----------------------------------------------------------------------------------------------------

    def guests(self, deadline: Deadline | None = None) -> dict[str, GuestRow]:
        """Return all guests of the cluster, with and without HA, by service id (``vm:101``)."""
        path = "/cluster/resources"
        reply = self._api.get(path, deadline=deadline, type="vm")
        if (last := self._last_parsed.get(_parse_guests)) is not None:
            # If the rows are unchanged, file the cached guests under the new reply, so that ``_parsed`` reuses them.
            # Nodes report every ten seconds, and comparing the rows costs far less than parsing them.
            last_reply, guests = last
            if last_reply is not reply and last_reply.value == reply.value:
                self._last_parsed[_parse_guests] = reply, guests
        return dict(self._parsed(_parse_guests, reply, path))

    def guest_status(self, sid: str, node: str, deadline: Deadline | None = None) -> str:
        """Return ``running``, ``stopped``, ``paused`` or ``io-error``, as the guest's own node sees it now."""
        return self.guest_state(sid, node, deadline).status

    def guest_state(self, sid: str, node: str, deadline: Deadline | None = None) -> GuestState:
        """Return the guest's state, as its own node sees it now (qemu-server, API2/Qemu.pm, vm_status)."""
        row = self._object(guest_path(sid, node, "status", "current"), deadline)
        qemu_state = row.word("qmpstatus", "")
        status = qemu_state if qemu_state in ("paused", "io-error") else row.word("status")
        return GuestState(status, row.count("uptime", 0), row.truth("agent", False), row.count("pid", 0))

    def guests_on(self, node: str, deadline: Deadline | None = None) -> dict[str, str]:
        """Return whether each guest of that node is ``running`` or ``stopped``, as the node itself sees it now."""
        states = {}
        for api_type in ("qemu", "lxc"):
            for row in self._rows(api_path("nodes", node, api_type), deadline):
                sid = str(GuestId.from_api(api_type, row.count("vmid")))
                states[sid] = row.word("status")
        return states

    def starts_at_boot(self, sid: str, node: str, deadline: Deadline | None = None) -> bool:
        """Return whether the guest has ``onboot``."""
        return self._object(guest_path(sid, node, "config"), deadline).truth("onboot", False)

    def guest_identities(self, deadline: Callable[[], Deadline], guests: Mapping[str, GuestRow]) -> dict[str, str]:
        """Return the guest that owns each MAC address and SMBIOS UUID. The keys are in lower case.

        Asks once per guest, each time with a new deadline, because there may be a thousand guests.
        """

        def read_config(sid: str) -> JsonObject:
            return self._object(guest_path(sid, guests[sid].node, "config"), deadline())

        owners = {}
        for sid, config in in_parallel(guests, read_config).items():
            for identifier in identifiers_in(config):
                owners[identifier] = sid
        return owners

    def guest_addresses(self, sid: str, node: str, deadline: Deadline | None = None) -> frozenset[str]:
        """Return the MAC and IP addresses in the configuration of a guest of that node."""
        config = self._object(guest_path(sid, node, "config"), deadline)
        return used_servers.configured(config.texts(without=("lxc", "pending")))

    def reported_addresses(self, sid: str, node: str, deadline: Deadline | None = None) -> frozenset[str]:
        """Return the IP addresses that a running guest has. Asks a VM's agent; SiteError if that doesn't answer."""
        return used_servers.reported(self._api.get(_cards_path(sid, node), deadline=deadline).value)

    def cards(self, sid: str, node: str, deadline: Deadline | None = None) -> used_servers.Cards:
        """Return the network cards of a running guest. Asks a VM's agent; SiteError if that doesn't answer."""
        path = _cards_path(sid, node)
        return used_servers.cards(self._api.get(path, deadline=deadline).value, f"GET {path}")

    def failed_requests(self, sid: str, node: str, deadline: Deadline | None = None) -> int:
        """Return how many requests to a VM's disks have failed since its QEMU started, by QEMU's own count.

        ``blockstat`` is QMP's query-blockstats; the guest got an error for each of these (qemu-server, vmstatus).
        ProtocolError if the count is missing: the VM isn't running, or its QEMU doesn't answer.
        """
        status = self._object(guest_path(sid, node, "status", "current"), deadline)
        if "blockstat" not in status.values:
            raise ProtocolError(f"{status.where}: no blockstat, so the failed requests of {sid} are unknown")
        return vm_counts.failed_requests(status)

    def vm_counts(self, node: str, deadline: Deadline | None = None) -> dict[str, Counts]:
        """Return QEMU's activity counters for each VM on that node, by service id."""
        counts = {}
        for row in self._rows(api_path("nodes", node, "qemu"), deadline, full="1"):
            if "uptime" in row.values:
                sid = str(GuestId.vm(row.count("vmid")))
                counts[sid] = vm_counts.counts(row)
        return counts

    def hardware(self, sid: str, node: str, deadline: Deadline | None = None) -> Hardware:
        """Return the disks, media and devices of a guest whose configuration is on that node."""

        def read() -> Hardware:
            config = self._object(guest_path(sid, node, "config"), deadline)
            return hardware(config.texts(without=("lxc", "pending")), config.pairs("lxc"))

        return once_per_pass((self._api, hardware, sid, node), read)

    def running_hardware(self, sid: str, node: str, deadline: Deadline | None = None) -> Hardware:
        """Return the guest's ``hardware`` without its pending changes."""
        config = self._object(guest_path(sid, node, "config"), deadline, current="1")
        return hardware(config.texts(without=("lxc", "pending")), config.pairs("lxc"))

    def running_machine(self, sid: str, node: str, deadline: Deadline | None = None) -> str:
        """Return a running VM's machine type as ``machines`` spells it; empty if its QEMU doesn't tell."""
        status = self._object(guest_path(sid, node, "status", "current"), deadline)
        return status.word("running-machine", "").removesuffix("+pve0")

    def preconditions(self, sid: str, node: str, deadline: Deadline | None = None) -> Preconditions:
        """Return Proxmox's objections to the guest's migration; none if Proxmox refuses the request.

        Proxmox refuses it without VM.Migrate, while the guest is locked, and for containers before pve-container 6.0.8.
        """
        try:
            return migration_preconditions.parse(self._object(guest_path(sid, node, "migrate"), deadline))
        except AuthRefused:
            return Preconditions()
        except ProtocolError as error:
            if error.status == HTTPStatus.NOT_IMPLEMENTED or "is locked" in str(error):
                return Preconditions()
            raise

    def hardware_of(self, homes: Mapping[str, str]) -> dict[str, Hardware]:
        """Return the ``hardware`` of each of these guests, given with its node."""
        return in_parallel(homes, lambda sid: self.hardware(sid, homes[sid]))

    def pending(self, sid: str, node: str, deadline: Deadline | None = None) -> tuple[str, ...]:
        """Return the settings of a guest that its next start changes or deletes (pve-guest-common, GuestHelpers.pm)."""
        rows = self._rows(guest_path(sid, node, "pending"), deadline)
        return tuple(sorted(row.word("key") for row in rows if "pending" in row.values or row.count("delete", 0)))

    # --- our API token ---------------------------------------------------------------------------------------------

    def privileges(self, path: str, deadline: Deadline | None = None) -> dict[str, bool]:
        """Return our token's privileges on that path, each with whether it also holds on the paths below."""
        return access.privileges(self._api, path, deadline)

    def token_expiries(self) -> dict[str, int]:
        """Return when our token and its user expire, by their ids, in seconds since 1970."""
        return access.expiries(self._api)

    def privileges_on(self, paths: Iterable[str], listed: Collection[str]) -> dict[str, dict[str, bool]]:
        """Return the ``privileges`` on each of these paths. ``listed`` are the ids from ``guests``."""
        return access.privileges_on(self._api, paths, listed)

    # --- requests that change the site -----------------------------------------------------------------------------

    def go_down(self, node: str, command: str, deadline: Deadline) -> None:
        """Ask the node to ``reboot`` or ``shutdown`` cleanly; it begins two seconds later."""
        self._api.post(f"/nodes/{node}/status", deadline=deadline, command=command)

    def migrate(self, sid: str, node: str, deadline: Deadline) -> MoveRefusal | None:
        """Queue a request for the HA manager to migrate the service. Return why the manager will refuse it."""
        path = api_path("cluster", "ha", "resources", sid, "migrate")
        params = {"with-conntrack-state": "1"} if self._ha_keeps_conntrack(sid, node, deadline) else {}
        return refusal_in(self._api.post(path, deadline=deadline, node=node, **params).value, f"POST {path}")

    def _ha_keeps_conntrack(self, sid: str, target: str, deadline: Deadline) -> bool:
        """Return whether HA can hand that guest's connections over.

        The node that gets the request must know the option. It drops that itself while another node is older.
        """
        if not GuestId.of(sid).is_vm:
            return False
        try:
            if version_numbers(self._object("/version", deadline).word("version", "")) < _HA_TAKES_OPTIONS:
                return False
        except ProtocolError, AuthRefused:
            return False
        row = self.guests(deadline).get(sid)
        return row is not None and self._keeps_conntrack(sid, row.node, target, deadline)

    def migrate_without_ha(self, sid: str, node: str, target: str, deadline: Deadline, *, live: bool) -> None:
        """Begin the migration of a running VM (``live``) or a stopped guest. Replicated disks count as local ones."""
        params = {}
        if live:
            params = {"online": "1", "with-local-disks": "1"}
            if self._keeps_conntrack(sid, node, target):
                params["with-conntrack-state"] = "1"
        self._api.post(guest_path(sid, node, "migrate"), deadline=deadline, target=target, **params)

    def _keeps_conntrack(self, sid: str, node: str, target: str, deadline: Deadline | None = None) -> bool:
        """Return whether both nodes can hand the firewall's connections over (pve-manager 9.2, window/Migrate.js)."""
        try:
            on_target = self._object(api_path("nodes", target, "capabilities", "qemu", "migration"), deadline)
            if not on_target.truth("has-dbus-vmstate", False):
                return False
            on_source = self._object(guest_path(sid, node, "migrate"), deadline)
            return on_source.truth("has-dbus-vmstate", False)
        except ProtocolError, AuthRefused:  # version 8 lacks the feature
            return False

    def relocate(self, sid: str, node: str, deadline: Deadline) -> MoveRefusal | None:
        """Do the same as ``migrate``, but have HA stop the service and start it on that node."""
        path = f"/cluster/ha/resources/{sid}/relocate"
        return refusal_in(self._api.post(path, deadline=deadline, node=node).value, f"POST {path}")

    def request(self, sid: str, state: str, deadline: Deadline) -> None:
        """Ask the HA manager to make the service ``started``, ``stopped`` or ``disabled``."""
        self._api.put(api_path("cluster", "ha", "resources", sid), deadline=deadline, state=state)

    def set_failback(self, sid: str, to: str, deadline: Deadline) -> None:
        """Set whether HA moves the service back to a better node by itself: ``1``, ``0`` or ``default``."""
        change = {"delete": "failback"} if to == "default" else {"failback": to}
        self._api.put(api_path("cluster", "ha", "resources", sid), deadline=deadline, **change)

    def start(self, sid: str, node: str, deadline: Deadline) -> str:
        """Ask for a guest's start; return the id of the task."""
        path = guest_path(sid, node, "status", "start")
        return task_id(self._api.post(path, deadline=deadline).value, f"POST {path}")

    def shut_down(self, sid: str, node: str, deadline: Deadline, within: float = 0.0) -> None:
        """Ask a guest to power itself off. If it doesn't, the task fails and the guest runs on."""
        patience = {"timeout": f"{within:.0f}"} if within else {}
        self._api.post(guest_path(sid, node, "status", "shutdown"), deadline=deadline, **patience)

    # --- reading replies -------------------------------------------------------------------------------------------

    def _parsed[T](self, parse: Callable[[Reply, str], T], reply: Reply, path: str) -> T:
        """Return ``parse`` of the reply, cached as long as a pass repeats that same reply. Don't modify the result."""
        last = self._last_parsed.get(parse)
        if last is None or last[0] is not reply:
            last = self._last_parsed[parse] = reply, parse(reply, f"GET {path}")
        return cast("T", last[1])

    def _rows(self, path: str, deadline: Deadline | None, **params: str) -> list[JsonObject]:
        return some_rows(self._api.get(path, deadline=deadline, **params).value, f"GET {path}")

    def _rows_if_supported(self, path: str, deadline: Deadline | None) -> list[JsonObject] | None:
        """Return the rows at that path; None if this version of Proxmox VE doesn't have the path."""
        try:
            return self._rows(path, deadline)
        except ProtocolError as error:
            if error.status == HTTPStatus.NOT_IMPLEMENTED or _MIGRATED in str(error):
                return None
            raise

    def _object(self, path: str, deadline: Deadline | None, **params: str) -> JsonObject:
        return an_object(self._api.get(path, deadline=deadline, **params).value, f"GET {path}")


def _parse_guests(reply: Reply, request: str) -> dict[str, GuestRow]:
    guests = map(parse_guest, of_type(some_rows(reply.value, request), "qemu", "lxc"))
    return once(((guest.sid, guest) for guest in guests), request)


def _parse_wanted(reply: Reply, request: str) -> dict[str, str]:
    states = []
    for row in some_rows(reply.value, request):
        sid = row.word("sid")
        state = row.word("state", "started")
        states.append((sid, "started" if state == "enabled" else state))
    return once(states, request)


def _cards_path(sid: str, node: str) -> str:
    """Return the API path that lists a running guest's NICs. A VM needs its guest agent for that."""
    below = ("agent", "network-get-interfaces") if GuestId.of(sid).is_vm else ("interfaces",)
    return guest_path(sid, node, *below)


def guest_path(sid: str, node: str, *below: str) -> str:
    """Return the guest's path in the API. Quoting keeps the node's name, which comes from the site, in its segment."""
    guest = GuestId.of(sid)
    return api_path("nodes", node, guest.api_type, guest.number, *below)
