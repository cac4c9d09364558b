"""The cluster through its REST API."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from http import HTTPStatus
from math import ceil
from operator import itemgetter
from typing import Any, ClassVar

from pytest_pveha.clock import SECOND, Deadline, Instant
from pytest_pveha.errors import AuthRefused, ProtocolError
from pytest_pveha.handles.cluster import access, preconditions
from pytest_pveha.handles.cluster.ha_rules import avoids, unknown
from pytest_pveha.handles.cluster.preconditions import Preconditions
from pytest_pveha.handles.guests import vm_counts
from pytest_pveha.handles.guests.guest_devices import Hardware, hardware
from pytest_pveha.handles.json_reply import JsonObject, an_object, kind, once, some_rows
from pytest_pveha.handles.network import services
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.wire.proxmoxer_reader import ProxmoxResource, reader
from pytest_pveha.handles.wire.pve_api import WHOLE_LOG, PveApi, Reply, api_path
from pytest_pveha.passes import in_parallel, once_per_pass
from pytest_pveha.terms.guest_id import GuestId

FRESH = 30
"""Seconds after which PVE considers a status timestamp old (pve-ha-manager API2/HA/Status.pm)."""

MAX_WORKERS = 4
"""How many guests an LRM starts or migrates at a time by default (datacenter.cfg(5))."""

FFSPLIT = "Fifty-Fifty split"
"""What corosync-qdevice calls its algorithm ffsplit. Any other one is a kind of lms (recorded on corosync 3.1.7)."""

_NO_NODE = "?"
"""The node of a service whose guest is gone: HA keeps the service without a node (pve-ha-manager, HA/Config.pm)."""

_ENDED_WELL = re.compile(r"|OK|RUNNING|WARNINGS: \d+")
"""A task's status if it hasn't failed (pve-common, UPID.pm, status_is_error)."""
_RING = re.compile(r"ring[0-7]_addr")
_MAC = re.compile(r"(?:[0-9A-Fa-f]{2}:){5}[0-9A-Fa-f]{2}")
_UUID = re.compile(r"uuid=([0-9A-Fa-f-]{36})")
_NODE = re.compile(r"\bnode=([A-Za-z0-9.-]+)")
"""The node in a line of a resource mapping."""
_MIGRATED = "have been migrated to rules"
"""PVE 9's answer, with status 500, to a question about HA groups, which it no longer has (recorded on PVE 9.1.9)."""
_NO_SETTING = ("digest", "order", "errors")
"""Keys of a configuration row that aren't settings."""


@dataclass(frozen=True, slots=True)
class Exchange:
    """When a question was asked and answered, and by which endpoint. The answer was true at some moment in between."""

    at: Instant
    answered: Instant
    endpoint: str


@dataclass(frozen=True, slots=True)
class Membership:
    """GET /cluster/status: quorum and members as one node sees them."""

    cluster: str
    quorate: bool
    online: Mapping[str, bool]
    asked: Exchange
    local: str = ""
    """The name that the answering node gives itself; empty if it gives none."""


@dataclass(frozen=True, slots=True)
class HaService:
    """An HA service in manager_status: the CRM's state and its node."""

    state: str
    node: str
    running: bool
    returns_to: str = field(default="", compare=False)
    """The node that it left for maintenance, if it hasn't been back there."""


@dataclass(frozen=True, slots=True)
class Lrm:
    """The status that a node's LRM last wrote. ``timestamp`` is epoch seconds by that node's clock."""

    state: str
    mode: str
    timestamp: int

    @property
    def guarded(self) -> bool:
        """Return whether the LRM holds its node's agent lock, and with it the watchdog.

        An LRM that leaves maintenance while it still has a guest keeps both, but reports the state ``maintenance``
        until it has none (pve-ha-manager 5.2, LRM.pm; seen on PVE 9.2).
        """
        return self.state == "active" or (self.state == "maintenance" and self.mode == "active")

    @property
    def stuck(self) -> bool:
        """Return whether the LRM was called back from maintenance too early and is still in that state.

        It stays in maintenance until its node has no service, which may never happen. A restart ends it (pve-ha-manager
        5.2, LRM.pm, work).
        """
        return self.state == "maintenance" and self.mode == "active"


@dataclass(frozen=True, slots=True)
class Manager:
    """GET /cluster/ha/status/manager_status: the best single source for the HA manager's state."""

    master: str
    timestamp: int
    nodes: Mapping[str, str]
    services: Mapping[str, HaService]
    lrms: Mapping[str, Lrm]
    quorate: bool
    asked: Exchange
    maintenance: frozenset[str] = frozenset()
    """Nodes that are in maintenance or were asked to enter it, or whose LRM is in it."""
    disarmed: bool = False
    """Whether HA was asked to disarm and hasn't been armed since."""

    @property
    def silence(self) -> float:
        """Return the age of the HA manager's status in seconds, by our clock.

        A master that died with its cluster is still named, and its last status is still shown.
        """
        return self.asked.answered.utc / SECOND - self.timestamp

    @property
    def idle(self) -> bool:
        """Return whether HA has no service, and no CRM writes a status.

        The master gives its lock up after 15 minutes without HA resources (pve-ha-manager 5.2, CRM.pm).
        """
        return not self.services and self.silence > FRESH

    def fresh(self, node: str) -> bool:
        """Return whether that node's LRM wrote its status just now, by the clock of a master that writes, too.

        A timestamp from the future isn't fresh: a node whose clock is ahead would look alive long after its death.
        While the CRM is idle, our clock counts.
        """
        lrm = self.lrms.get(node)
        if lrm is not None and self.idle:
            return abs(self.timestamp + self.silence - lrm.timestamp) <= FRESH
        return lrm is not None and abs(self.timestamp - lrm.timestamp) <= FRESH and self.silence <= FRESH

    def having(self, sids: Iterable[str]) -> Counter[str]:
        """Return how many of these services each node has, without nodes that have none."""
        return Counter(self.services[sid].node for sid in sids if sid in self.services)

    def homes(self, sids: Iterable[str]) -> dict[str, str]:
        """Return the node of each of these guests that is an HA service."""
        return {sid: self.services[sid].node for sid in sids if sid in self.services}

    def at_work(self, node: str) -> list[str]:
        """Return the services on that node, without stopped ones, which may stay there.

        HA doesn't even move a disabled service off a dead node (pve-ha-manager, Manager.pm, next_state_stopped).
        """
        return sorted(sid for sid, row in self.services.items() if row.node == node and row.state != "stopped")


@dataclass(frozen=True, slots=True)
class GuestRow:
    """A guest in GET /cluster/resources. For minutes after a node's death its guests are still "running" there."""

    sid: str
    name: str
    node: str
    status: str
    ha_state: str | None
    memory: int
    """The guest's configured memory, in bytes."""
    lock: str = ""
    """The operation that locks it: ``backup``, ``migrate``, ``clone`` …; empty if none does."""
    template: bool = False
    used: int = field(default=0, compare=False)
    """The bytes of its memory that are in use; 0 if that isn't reported."""
    cpus: float = field(default=0.0, compare=False)
    tags: tuple[str, ...] = field(default=(), compare=False)
    """In lower case."""
    pool: str = field(default="", compare=False)


@dataclass(frozen=True, slots=True)
class GuestState:
    """GET /nodes/NODE/TYPE/VMID/status/current."""

    status: str
    uptime: int
    """Seconds since its process began."""
    agent: bool
    """Whether a VM's configuration enables the guest agent."""
    pid: int = field(default=0, compare=False)


@dataclass(frozen=True, slots=True)
class NodeLoad:
    """An online node in GET /cluster/resources."""

    cpus: float
    busy: float
    """How many of its processors are in use."""
    memory: int
    used: int
    """Bytes, like ``memory``."""


@dataclass(frozen=True, slots=True)
class QuorumDevice:
    """The quorum device, as the answering node sees it."""

    host: str
    algorithm: str
    """``ffsplit`` or ``lms``."""
    connected: bool


@dataclass(frozen=True, slots=True)
class Totem:
    """Corosync's timing. ``token`` is in seconds and follows from the configuration and the number of nodes."""

    token: float
    consensus: float | None = None
    """Seconds, if configured; otherwise it follows from the token."""


@dataclass(frozen=True, slots=True)
class Rules:
    """HA's configuration. None means that this version has no rules, or no groups."""

    rules: Mapping[str, Mapping[str, str]] | None
    groups: Mapping[str, Mapping[str, str]] | None
    resources: Mapping[str, Mapping[str, str]]
    broken: Mapping[str, str] = field(default_factory=dict)
    """Enabled rules that HA ignores, each with the reason (pve-ha-manager, Rules.pm)."""
    nodes: frozenset[str] = frozenset()
    """All nodes of the cluster, if a rule names nodes to avoid."""

    @property
    def _in_force(self) -> dict[str, Mapping[str, str]]:
        return {
            name: rule
            for name, rule in (self.rules or {}).items()
            if not _set(rule.get("disable")) and name not in self.broken
        }

    @property
    def followed(self) -> dict[str, Mapping[str, str]]:
        """Return the rules in force that we understand, by name.

        A negative node affinity is returned as HA reads it: as a positive one for all other nodes (pve-ha-manager,
        Rules/NodeAffinity.pm, invert_negative_node_affinity_rules).
        """
        return {
            name: {
                **rule,
                "affinity": "positive",
                "nodes": ",".join(sorted(self.nodes - _names(rule.get("nodes", "")))),
            }
            if avoids(rule)
            else rule
            for name, rule in self._in_force.items()
            if not unknown(rule)
        }

    def untold(self) -> dict[str, str]:
        """Return why we can't tell where HA places a service, for those under a rule that we don't understand.

        This includes the services that are kept together with them. A rule that names no service that we know may be
        about any.
        """
        untold: dict[str, str] = {}
        for name, rule in self._in_force.items():
            if settings := unknown(rule):
                sids = self.resources.keys() & rule.get("resources", "").split(",") or self.resources.keys()
                untold |= dict.fromkeys(
                    sids, f"HA rule {name} has {settings}, which this version of pveha doesn't know"
                )
        bundles = [
            set(rule.get("resources", "").split(","))
            for rule in self.followed.values()
            if untold and rule["type"] == "resource-affinity" and rule.get("affinity") == "positive"
        ]
        while partly := [sids for sids in bundles if sids & untold.keys() and sids - untold.keys()]:
            untold = dict.fromkeys(partly[0], untold[min(partly[0] & untold.keys())]) | untold
        return {sid: f"where HA places {sid} can't be told: {why}" for sid, why in sorted(untold.items())}

    def recovered(self) -> frozenset[str]:
        """Return the services that HA starts on another node when theirs is lost."""
        states = {sid: resource.get("state", "started") for sid, resource in self.resources.items()}
        return frozenset(sid for sid, state in states.items() if state in ("started", "enabled"))

    def candidates(self) -> dict[str, frozenset[str]]:
        """Return the only nodes that a service may run on, for services with a strict rule or a restricted group."""
        candidates: dict[str, frozenset[str]] = {}
        for rule in self.followed.values():
            if rule.get("type") == "node-affinity" and _set(rule.get("strict")):
                for sid in rule.get("resources", "").split(","):
                    candidates[sid] = _names(rule.get("nodes", ""))
        for sid, resource in self.resources.items():
            group = (self.groups or {}).get(resource.get("group", ""))
            if group is not None and _set(group.get("restricted")):
                candidates[sid] = _names(group.get("nodes", ""))
        return candidates


@dataclass(frozen=True, slots=True)
class BackupJob:
    """A backup job of the cluster."""

    id: str
    begins: float
    """When it runs next (epoch s)."""
    storage: str = field(default="", compare=False)
    """Empty for the nodes' default."""
    all: bool = False
    """Whether it takes all guests but the ``excluded`` numbers."""
    excluded: tuple[str, ...] = ()
    node: str = ""
    """The only node on which it runs; empty for all."""

    def __str__(self) -> str:
        return f"{self.id} at {datetime.fromtimestamp(self.begins, UTC):%H:%M} UTC"


@dataclass(frozen=True, slots=True)
class RunningTask:
    """A task that hasn't ended."""

    type: str
    id: str
    node: str


@dataclass(frozen=True, slots=True)
class RecentTask:
    """A task, and who began it."""

    type: str
    id: str
    user: str
    took: int | None = None
    """Seconds from its begin to its end; None if it still runs."""
    node: str = ""
    began: int = 0
    """Epoch seconds of its node's clock."""
    error: str = ""
    """How it failed; empty if it didn't, or still runs."""
    upid: str = ""


NOBODY = Manager("", 0, {}, {}, {}, quorate=False, asked=Exchange(Instant(0, 0), Instant(0, 0), ""))
"""The status of a site without an HA manager: no master and no services."""


class Cluster:
    """The cluster through its API endpoints.

    It remembers only the addresses of names in corosync.conf, and that HA's groups have become rules.
    """

    proxmox: ClassVar[bool] = True
    """Whether the site has Proxmox."""

    def __init__(self, api: PveApi, nodes: Iterable[Node] = ()) -> None:
        """``nodes`` are asked for the addresses of names in corosync.conf."""
        self._api = api
        self._resolvers = tuple(nodes)
        self._resolved: dict[str, str] = {}
        self._groups_are_gone = False

    def __repr__(self) -> str:
        return "<cluster>"

    @property
    def api(self) -> ProxmoxResource:
        """proxmoxer's interface, for reading only: ``cluster.api.nodes("pve1").status.get()``."""
        return reader(self._api)

    def get(self, path: str, /, **params: Any) -> Any:
        """Return the data of a GET, as ``pvesh get`` does: ``cluster.get("/cluster/resources", type="vm")``."""
        return self.api.get(path, **params)

    @property
    def is_quorate(self) -> bool:
        """Whether the node that responds has quorum."""
        return self.membership().quorate

    def online_nodes(self) -> list[str]:
        """Return the names of the nodes that are online, sorted."""
        return sorted(name for name, online in self.membership().online.items() if online)

    def close(self) -> None:
        """Close the connections to the API."""
        self._api.close()

    @property
    def endpoints(self) -> tuple[str, ...]:
        """Return the names that ``at`` accepts: nodes, and addresses that aren't known to belong to one node."""
        return tuple(endpoint.name for endpoint in self._api.endpoints)

    def shun(self, because: str, nodes: frozenset[str]) -> None:
        """Until the next call with the same reason, ask these nodes' endpoints only if ``at`` names them.

        They are down, or see another cluster than the rest.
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

    def membership(self, deadline: Deadline | None = None, at: str | None = None) -> Membership:
        """Return quorum and members as the endpoint ``at``, or the first that answers, sees them.

        Raises:
            ProtocolError: among others, another node answers at the address of that endpoint. Its answer would count as
                the view of the wrong node.
        """
        path = "/cluster/status"
        reply = self._api.get(path, deadline=deadline, at=at)
        rows = some_rows(reply.value, f"GET {path}")
        clusters = [row for row in rows if row.values.get("type") == "cluster"]
        if len(clusters) != 1:
            raise ProtocolError(
                f"GET {path} names {'no cluster: this node stands alone' if not clusters else 'several clusters'}; "
                f"is {reply.endpoint} the right endpoint? A single standby node needs `pvecm create NAME` first"
            )
        members = [row for row in rows if row.values.get("type") == "node"]
        online = once(((row.name("name"), row.truth("online")) for row in members), f"GET {path}")
        here = [row.name("name") for row in members if row.truth("local", False)]
        if reply.endpoint in online and here and here != [reply.endpoint]:
            raise ProtocolError(
                f"GET {path}: at the address of {reply.endpoint} another node answers, {' and '.join(here)}: addresses "
                f"were swapped, or the inventory's endpoints are; its answers are ignored"
            )
        local = here[0] if len(here) == 1 else ""
        return Membership(clusters[0].word("name"), clusters[0].truth("quorate"), online, _asked(reply), local)

    def addresses(self, deadline: Deadline | None = None) -> dict[str, str]:
        """Return the nodes' addresses for everything but corosync: what each node's name resolves to there (pmxcfs)."""
        path = "/cluster/status"
        rows = [row for row in self._rows(path, deadline) if row.values.get("type") == "node" and row.values.get("ip")]
        return once(((row.name("name"), row.word("ip")) for row in rows), f"GET {path}")

    def manager(self, deadline: Deadline | None = None, at: str | None = None) -> Manager:
        """Return the HA manager's status, without nodes that were removed from the cluster.

        HA lists those as ``gone`` for an hour, and their requests for ever. An LRM that never wrote a status has at
        most a mode. A cluster that never had an HA resource has only an empty ``node_status`` (pve-ha-manager 5.2:
        NodeStatus.pm; Config.pm, read_lrm_status; API2/HA/Status.pm).
        """
        path = "/cluster/ha/status/manager_status"
        reply = self._api.get(path, deadline=deadline, at=at)
        body = an_object(reply.value, f"GET {path}")
        status = body.part("manager_status")
        states = status.part("node_status")
        nodes = {name: states.word(name) for name in states.values if states.word(name) != "gone"}
        master = status.word("master_node", "")
        lrms = {
            name: Lrm(row.word("state"), row.word("mode", ""), row.count("timestamp"))
            for name, row in body.part("lrm_status").parts()
            if row.values.keys() - {"mode"} and states.values.get(name) != "gone"
        }
        requests = status.part("node_request").parts()
        return Manager(
            master=master,
            timestamp=status.count("timestamp", None if master or states.values else 0),
            nodes=nodes,
            services={
                sid: HaService(
                    row.word("state"),
                    row.word("node", _NO_NODE),
                    row.truth("running", False),
                    row.word("maintenance_node", ""),
                )
                for sid, row in status.part("service_status").parts()
            },
            lrms=lrms,
            quorate=body.part("quorum", needed=True).truth("quorate"),
            asked=_asked(reply),
            maintenance=frozenset(
                [name for name, row in requests if name in nodes and row.truth("maintenance", False)]
                + [name for name, state in nodes.items() if state == "maintenance"]
                + [name for name, lrm in lrms.items() if lrm.mode == "maintenance"]
            ),
            disarmed=bool(status.values.get("disarm")),
        )

    def leading(self, deadline: Deadline | None = None) -> Manager:
        """Return the HA manager's status, for choosing nodes by it; ``NOBODY`` on a site without an HA manager."""
        return self.manager(deadline)

    def guests(self, deadline: Deadline | None = None) -> dict[str, GuestRow]:
        """Return all guests of the cluster, with and without HA, by service id (``vm:101``)."""
        path = "/cluster/resources"
        rows = self._rows(path, deadline, type="vm")
        return once(
            (
                (guest.sid, guest)
                for row in rows
                if row.values.get("type") in ("qemu", "lxc")
                for guest in [_guest(row)]
            ),
            f"GET {path}",
        )

    def guest_status(self, sid: str, node: str, deadline: Deadline | None = None) -> str:
        """Return ``running``, ``stopped``, ``paused`` or ``io-error``, as the guest's own node sees it now."""
        return self.guest_state(sid, node, deadline).status

    def guest_state(self, sid: str, node: str, deadline: Deadline | None = None) -> GuestState:
        """Return the guest's state, as its own node sees it now (qemu-server, API2/Qemu.pm, vm_status)."""
        row = self._object(_guest_path(sid, node, "status", "current"), deadline)
        qemu_state = row.word("qmpstatus", "")
        status = qemu_state if qemu_state in ("paused", "io-error") else row.word("status")
        return GuestState(status, row.count("uptime", 0), row.truth("agent", False), row.count("pid", 0))

    def guests_on(self, node: str, deadline: Deadline | None = None) -> dict[str, str]:
        """Return whether each guest of that node is ``running`` or ``stopped``, as the node itself sees it now."""
        return {
            str(GuestId.from_api(api_type, row.count("vmid"))): row.word("status")
            for api_type in ("qemu", "lxc")
            for row in self._rows(api_path("nodes", node, api_type), deadline)
        }

    def starts_at_boot(self, sid: str, node: str, deadline: Deadline | None = None) -> bool:
        """Return whether the guest has ``onboot``."""
        return self._object(_guest_path(sid, node, "config"), deadline).truth("onboot", False)

    def ha_rules(self, deadline: Deadline | None = None) -> Rules:
        """Return HA's configured rules (PVE 9), groups (before PVE 9) and resources.

        PVE 9 can't create a group, so it isn't asked again once it has said that it has none. In a half upgraded
        cluster an older node still can. The group then shows at the resources that use it (pve-ha-manager 5.2,
        API2/HA/Groups.pm and Resources.pm).
        """
        rules = self._version_has("/cluster/ha/rules", deadline)
        resources = _settings(self._rows("/cluster/ha/resources", deadline), "sid")
        signs_of_groups = rules is None or any("group" in resource for resource in resources.values())
        groups = self._groups(deadline) if signs_of_groups or not self._groups_are_gone else None
        settings = _settings([_flat(row) for row in rules or ()], "rule")
        return Rules(
            None if rules is None else settings,
            None if groups is None else _settings(groups, "group"),
            resources,
            {row.word("rule"): _errors(row) for row in rules or () if row.values.get("errors")},
            frozenset(self.membership(deadline).online if any(map(avoids, settings.values())) else ()),
        )

    def takes_rules(self, deadline: Deadline | None = None) -> bool:
        """Return whether HA accepts a new rule now. PVE 9 refuses one while any group is left, even an unused one."""
        return self._groups(deadline) is None

    def _groups(self, deadline: Deadline | None) -> list[JsonObject] | None:
        groups = self._version_has("/cluster/ha/groups", deadline)
        self._groups_are_gone = groups is None
        return groups

    def wanted(self, deadline: Deadline | None = None) -> dict[str, str]:
        """Return the configured state of each HA resource: ``started``, ``stopped``, ``disabled`` or ``ignored``.

        The HA manager adds a new resource in its next round, and never lists one that is ``ignored`` (pve-ha-manager
        5.2, Manager.pm, manage). ``enabled`` is an old word for ``started`` (Resources.pm).
        """
        path = "/cluster/ha/resources"
        rows = self._rows(path, deadline)
        states = once(((row.word("sid"), row.word("state", "started")) for row in rows), f"GET {path}")
        return {sid: "started" if state == "enabled" else state for sid, state in states.items()}

    def _version_has(self, path: str, deadline: Deadline | None) -> list[JsonObject] | None:
        try:
            return self._rows(path, deadline)
        except ProtocolError as error:
            if error.status == HTTPStatus.NOT_IMPLEMENTED or _MIGRATED in str(error):
                return None
            raise

    def options(self, deadline: Deadline | None = None, *names: str) -> dict[str, str | dict[str, str]]:
        """Return these datacenter options, each as a text or as its parts, without those that aren't set.

        Without the privilege Sys.Audit, PVE omits most of them.
        """
        options = self._object("/cluster/options", deadline)
        return {
            name: options.part(name).texts() if isinstance(options.values[name], dict | list) else options.word(name)
            for name in names
            if options.values.get(name) is not None
        }

    def setting(self, path: str, key: str, deadline: Deadline | None = None) -> str:
        """Return one key under that path of the API, as it would be set; empty if it isn't set."""
        value = self._object(path, deadline).values.get(key, "")
        parts = sorted(value.items()) if isinstance(value, dict) else None
        return str(value) if parts is None else ",".join(f"{name}={part}" for name, part in parts)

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

    def memory(self, deadline: Deadline | None = None) -> dict[str, tuple[int, int]]:
        """Return total and used bytes of every online node."""
        return {name: (load.memory, load.used) for name, load in self.loads(deadline).items()}

    def loads(self, deadline: Deadline | None = None) -> dict[str, NodeLoad]:
        """Return size and load of every online node."""
        path = "/cluster/resources"
        rows = self._rows(path, deadline, type="node")
        return once(
            (
                (row.name("node"), _load(row))
                for row in rows
                if row.values.get("type") == "node" and row.values.get("status") == "online" and "mem" in row.values
            ),
            f"GET {path}",
        )

    def zfs_cache(self, node: str, deadline: Deadline | None = None) -> int:
        """Return the bytes of ZFS's cache in the node's latest statistics. Proxmox VE 8 doesn't keep that: 0.

        Sources: pve-manager 9.2, API2/Nodes.pm (rrddata); pve-cluster 9.1, pmxcfs/status.c (arcsize) and RRD.pm.
        """
        rows = self._rows(api_path("nodes", node, "rrddata"), deadline, timeframe="hour")
        return next((int(row.number("arcsize")) for row in reversed(rows) if "arcsize" in row.values), 0)

    def memory_reserve(self, node: str, deadline: Deadline | None = None) -> tuple[int, int]:
        """Return the bytes of that node's swap, and the bytes that KSM saves there by merging equal pages."""
        status = self._object(api_path("nodes", node, "status"), deadline)
        return status.part("swap", needed=True).count("total"), status.part("ksm", needed=True).count("shared")

    def processors(self, deadline: Deadline | None = None) -> dict[str, int]:
        """Return the processor count of every node by name, and of every guest by service id.

        A container with a CPU limit and no cores may have half a processor, which counts as one (pve-container,
        LXC.pm).
        """
        path = "/cluster/resources"
        kinds = {"qemu": "vm", "lxc": "ct"}
        processors = {}
        for row in self._rows(path, deadline):
            kind = row.values.get("type")
            if kind == "node" and "maxcpu" in row.values:
                processors[row.name("node")] = ceil(row.number("maxcpu"))
            elif kind in kinds and "maxcpu" in row.values:
                processors[str(GuestId(kinds[str(kind)], str(row.count("vmid"))))] = ceil(row.number("maxcpu"))
        return processors

    def processor(self, node: str, deadline: Deadline | None = None) -> tuple[int, frozenset[str]]:
        """Return that node's processor count, and the processors' features by the kernel's names."""
        processor = self._object(api_path("nodes", node, "status"), deadline).part("cpuinfo", needed=True)
        return processor.count("cpus"), frozenset(processor.word("flags").split())

    def mapped(self, kind: str, deadline: Deadline | None = None) -> dict[str, frozenset[str]]:
        """Return the nodes that each mapping of that kind (``pci``, ``usb`` or ``dir``) has an entry for.

        Without the privilege Mapping.Audit, PVE lists none.
        """
        path = api_path("cluster", "mapping", kind)
        rows = self._rows(path, deadline)
        return once(((row.word("id"), frozenset(_NODE.findall(str(row.values.get("map"))))) for row in rows), path)

    def broken_mappings(self, kind: str, node: str, deadline: Deadline | None = None) -> frozenset[str]:
        """Return the mappings of that kind whose device isn't on that node as configured.

        PVE doesn't start a guest with such a mapping. The key is ``checks``, for USB ``errors`` (pve-manager 9.2,
        API2/Cluster/Mapping).
        """
        rows = self._rows(api_path("cluster", "mapping", kind), deadline, **{"check-node": node})
        return frozenset(
            row.word("id")
            for row in rows
            for key in ("checks", "errors")
            if key in row.values and any(problem.word("severity") == "error" for problem in row.rows(key))
        )

    def machines(self, node: str, deadline: Deadline | None = None) -> frozenset[str]:
        """Return the machine types of that node's QEMU that have a version, such as ``pc-q35-9.2+pve1``."""
        rows = self._rows(api_path("nodes", node, "capabilities", "qemu", "machines"), deadline)
        return frozenset(row.word("id") for row in rows)

    def votes(self, deadline: Deadline | None = None) -> dict[str, int]:
        """Return each node's configured votes. PVE writes them as text."""
        path = "/cluster/config/nodes"
        rows = self._rows(path, deadline)
        return once(((_named(row), row.count("quorum_votes", 1)) for row in rows), f"GET {path}")

    def node_ids(self, deadline: Deadline | None = None) -> dict[str, int]:
        """Return each node's corosync id. PVE writes them as text."""
        path = "/cluster/config/nodes"
        return once(((_named(row), row.count("nodeid", 0)) for row in self._rows(path, deadline)), f"GET {path}")

    def ring_addresses(self, deadline: Deadline | None = None) -> dict[str, tuple[str, ...]]:
        """Return each node's addresses on the corosync links, in the order of the links.

        Names are resolved on the nodes. A name with no address, or with several, is returned as it is.
        """
        path = "/cluster/config/nodes"
        return once(((_named(row), self._links(row, deadline)) for row in self._rows(path, deadline)), f"GET {path}")

    def links(self, deadline: Deadline | None = None) -> dict[int, dict[str, str]]:
        """Return each corosync link by its number, with each node's address as it is configured."""
        links: dict[int, dict[str, str]] = {}
        for row in self._rows("/cluster/config/nodes", deadline):
            for key in filter(_RING.fullmatch, row.values):
                links.setdefault(int(key[4]), {})[_named(row)] = row.word(key)
        return dict(sorted(links.items()))

    def _links(self, row: JsonObject, deadline: Deadline | None) -> tuple[str, ...]:
        """Return the addresses in a node's row of corosync's list. They are remembered: a node may be down later."""
        hosts = [row.word(key) for key in sorted(row.values) if _RING.fullmatch(key)]
        for host in hosts:
            if host not in self._resolved and (found := services.one_address(self._resolvers, host, deadline)) != host:
                self._resolved[host] = found
        return tuple(self._resolved.get(host, host) for host in hosts)

    def totem(self, deadline: Deadline | None, nodes: int) -> Totem:
        """Return the token timeout: token + (nodes − 2) × token_coefficient from three nodes on, corosync.conf(5)."""
        body = self._object("/cluster/config/totem", deadline)
        token, coefficient = body.count("token", 3000), body.count("token_coefficient", 650)
        consensus = body.count("consensus", 0) / 1000 or None
        return Totem((token + max(0, nodes - 2) * coefficient) / 1000, consensus)

    def preferred_link(self, deadline: Deadline | None = None) -> int:
        """Return the place in ``ring_addresses`` of the link that corosync uses while all are up.

        That is the first link of the highest ``knet_link_priority`` (corosync.conf(5), link_mode passive).
        """
        links = sorted(self._object("/cluster/config/totem", deadline).part("interface").parts(), key=itemgetter(0))
        priorities = [link.count("knet_link_priority", 1) for _, link in links]
        return priorities.index(max(priorities)) if priorities else 0

    def armed(self, deadline: Deadline | None = None) -> bool | None:
        """Return whether HA may fence; None if the answer is missing where it is expected.

        Before pve-ha-manager 5.1.3 HA can't be disarmed, and PVE doesn't report it. Since then each LRM's line also
        reports its watchdog.
        """
        rows = self._rows("/cluster/ha/status/current", deadline)
        states = [
            row.word("armed-state")
            for row in rows
            if row.values.get("type") == "fencing" and "armed-state" in row.values
        ]
        if states:
            return all(state in ("armed", "standby") for state in states)
        lrms = [row.word("status") for row in rows if row.values.get("type") == "lrm"]
        unused = [row.values.get("type") for row in rows] == ["quorum"]  # HA has never had a master
        return True if unused or (lrms and not any("watchdog" in status for status in lrms)) else None

    def can_disarm(self, deadline: Deadline | None = None) -> bool:
        """Return whether HA reports its fencing state, as it does since pve-ha-manager 5.1.3."""
        return any(row.values.get("type") == "fencing" for row in self._rows("/cluster/ha/status/current", deadline))

    def quorum_device(self, deadline: Deadline | None = None) -> QuorumDevice | None:
        """Return the quorum device; None if the answering node runs no daemon for one."""
        device = self._object("/cluster/config/qdevice", deadline)
        if not device.values:
            return None
        return QuorumDevice(
            device.word("QNetd host", "").rpartition(":")[0],  # an IPv6 address has no brackets there
            "ffsplit" if device.word("Algorithm", FFSPLIT) == FFSPLIT else "lms",
            device.word("State", "") == "Connected",
        )

    def qdevice_connected(self, deadline: Deadline | None = None) -> bool:
        """Return whether the quorum device votes, as the answering node sees it."""
        return self._object("/cluster/config/qdevice", deadline).word("State", "") == "Connected"

    def running_tasks(self, deadline: Deadline | None = None) -> tuple[RunningTask, ...]:
        """Return the unfinished tasks of all nodes."""
        return tuple(
            RunningTask(row.word("type"), row.word("id", ""), row.name("node"))
            for row in self._rows("/cluster/tasks", deadline)
            if not row.count("endtime", 0)
        )

    def backup_jobs(self, deadline: Deadline | None = None, *, idle: bool = False) -> tuple[BackupJob, ...]:
        """Return the backup jobs that will run again; with ``idle`` all (pve-manager, PVE/API2/Backup.pm)."""
        return tuple(
            BackupJob(
                row.word("id"),
                row.number("next-run", 0),
                row.word("storage", ""),
                row.truth("all", False),
                tuple(re.findall(r"[0-9]+", str(row.values.get("exclude", "")))),
                row.word("node", ""),
            )
            for row in self._rows("/cluster/backup", deadline)
            if idle or (row.truth("enabled", True) and row.values.get("next-run") is not None)
        )

    def recent_tasks(self, since: float, deadline: Deadline | None = None) -> tuple[RecentTask, ...]:
        """Return the recent tasks of all nodes that still ran at that time (epoch s) or began later."""
        rows = self._rows("/cluster/tasks", deadline)
        return tuple(_task(row) for row in rows if (row.count("endtime", 0) or since) >= since)

    def guest_tasks(self, sid: str, node: str, since: float, deadline: Deadline | None = None) -> list[RecentTask]:
        """Return the guest's tasks on that node since then (epoch s), newest first. A node forgets them late."""
        query = {"vmid": GuestId.of(sid).number, "since": str(int(since)), "source": "all", "limit": "500"}
        rows = self._rows(api_path("nodes", node, "tasks"), deadline, **query)
        return sorted(map(_task, rows), key=lambda task: task.began, reverse=True)

    def node_tasks(self, node: str, since: float, deadline: Deadline | None = None) -> list[RecentTask]:
        """Return all tasks that began on that node since then (epoch s).

        The cluster lists only 25 of each node (pve-common, RESTEnvironment.pm, active_workers).
        """
        query = {"since": str(int(since)), "source": "all", "limit": "100000"}
        return [_task(row) for row in self._rows(api_path("nodes", node, "tasks"), deadline, **query)]

    def task_log(self, upid: str, node: str, deadline: Deadline | None = None) -> tuple[str, ...]:
        """Return the task's whole log so far."""
        rows = self._rows(api_path("nodes", node, "tasks", upid, "log"), deadline, limit=WHOLE_LOG)
        return tuple(row.word("t", "") for row in rows)

    def guest_identities(self, deadline: Callable[[], Deadline], guests: Mapping[str, GuestRow]) -> dict[str, str]:
        """Return the guest of each identifier that can prove a guest's identity: MAC addresses and board UUIDs in lower
        case.

        Asks once per guest, each time with a new deadline, because there may be a thousand guests.
        """
        identities = {}
        configs = in_parallel(
            guests, lambda sid: self._object(_guest_path(sid, guests[sid].node, "config"), deadline())
        )
        for sid, config in configs.items():
            for key in config.values:
                pattern = _MAC if key.startswith("net") else _UUID if key == "smbios1" else None
                if pattern is not None and (match := pattern.search(config.word(key))):
                    identities[(match[1] if match.groups() else match[0]).lower()] = sid
        return identities

    def guest_addresses(self, sid: str, node: str, deadline: Deadline | None = None) -> frozenset[str]:
        """Return the MAC and IP addresses in the configuration of a guest of that node."""
        config = self._object(_guest_path(sid, node, "config"), deadline)
        return services.configured(config.texts(without=("lxc", "pending")))

    def reported_addresses(self, sid: str, node: str, deadline: Deadline | None = None) -> frozenset[str]:
        """Return the IP addresses that a running guest has. Asks a VM's agent; SiteError if that doesn't answer."""
        return services.reported(self._api.get(_cards_path(sid, node), deadline=deadline).value)

    def cards(self, sid: str, node: str, deadline: Deadline | None = None) -> services.Cards:
        """Return the network cards of a running guest. Asks a VM's agent; SiteError if that doesn't answer."""
        path = _cards_path(sid, node)
        return services.cards(self._api.get(path, deadline=deadline).value, f"GET {path}")

    def failed_requests(self, sid: str, node: str, deadline: Deadline | None = None) -> int:
        """Return how many requests to a VM's disks have failed since its QEMU started, by QEMU's own count.

        ``blockstat`` is QMP's query-blockstats; the guest got an error for each of these (qemu-server, vmstatus).
        ProtocolError if the count is missing: the VM isn't running, or its QEMU doesn't answer.
        """
        status = self._object(_guest_path(sid, node, "status", "current"), deadline)
        if "blockstat" not in status.values:
            raise ProtocolError(f"{status.where}: no blockstat, so the failed requests of {sid} are unknown")
        return vm_counts.failed_requests(status)

    def vm_counts(self, node: str, deadline: Deadline | None = None) -> dict[str, vm_counts.Counts]:
        """Return what the QEMU of each VM on that node counts."""
        rows = self._rows(api_path("nodes", node, "qemu"), deadline, full="1")
        return {str(GuestId.vm(row.count("vmid"))): vm_counts.counts(row) for row in rows if "uptime" in row.values}

    def hardware(self, sid: str, node: str, deadline: Deadline | None = None) -> Hardware:
        """Return the disks, media and devices of a guest whose configuration is on that node."""

        def read() -> Hardware:
            config = self._object(_guest_path(sid, node, "config"), deadline)
            return hardware(config.texts(without=("lxc", "pending")), config.pairs("lxc"))

        return once_per_pass((self, hardware, sid, node), read)

    def running_hardware(self, sid: str, node: str, deadline: Deadline | None = None) -> Hardware:
        """Return the guest's ``hardware`` without its pending changes."""
        config = self._object(_guest_path(sid, node, "config"), deadline, current="1")
        return hardware(config.texts(without=("lxc", "pending")), config.pairs("lxc"))

    def running_machine(self, sid: str, node: str, deadline: Deadline | None = None) -> str:
        """Return a running VM's machine type as ``machines`` spells it; empty if its QEMU doesn't tell."""
        status = self._object(_guest_path(sid, node, "status", "current"), deadline)
        return status.word("running-machine", "").removesuffix("+pve0")

    def preconditions(self, sid: str, node: str, deadline: Deadline | None = None) -> Preconditions:
        """Return what Proxmox has against the guest's migration; nothing if it doesn't take the question.

        That is so without VM.Migrate, while the guest is locked, and for containers before pve-container 6.0.8.
        """
        try:
            return preconditions.parse(self._object(_guest_path(sid, node, "migrate"), deadline))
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
        rows = self._rows(_guest_path(sid, node, "pending"), deadline)
        return tuple(sorted(row.word("key") for row in rows if "pending" in row.values or row.count("delete", 0)))

    def privileges(self, path: str, deadline: Deadline | None = None) -> dict[str, bool]:
        """Return our token's privileges on that path, each with whether it also holds on the paths below."""
        return access.privileges(self._api, path, deadline)

    def token_expiries(self) -> dict[str, int]:
        """Return when our token and its user expire, by their ids, in seconds since 1970."""
        return access.expiries(self._api)

    def privileges_on(self, paths: Iterable[str], listed: Iterable[str]) -> dict[str, dict[str, bool]]:
        """Return the ``privileges`` on each of these paths. ``listed`` are the ids from ``guests``."""
        return access.privileges_on(self._api, paths, listed)

    def versions(self, deadline: Deadline, node: str) -> str:
        """Return the node's pve-manager version."""
        return self._object(api_path("nodes", node, "version"), deadline).word("version", "")

    def go_down(self, node: str, command: str, deadline: Deadline) -> None:
        """Ask the node to ``reboot`` or ``shutdown`` cleanly; it begins two seconds later."""
        self._api.post(f"/nodes/{node}/status", deadline=deadline, command=command)

    def migrate(self, sid: str, node: str, deadline: Deadline) -> None:
        """Ask the HA manager to migrate the service; the manager only queues the request."""
        self._api.post(api_path("cluster", "ha", "resources", sid, "migrate"), deadline=deadline, node=node)

    def migrate_without_ha(self, sid: str, node: str, target: str, deadline: Deadline, *, live: bool) -> None:
        """Begin the migration of a running VM (``live``) or a stopped guest. Replicated disks count as local ones."""
        how = {"online": "1", "with-local-disks": "1"} if live else {}
        if live and self._keeps_conntrack(sid, node, target):
            how["with-conntrack-state"] = "1"
        self._api.post(_guest_path(sid, node, "migrate"), deadline=deadline, target=target, **how)

    def _keeps_conntrack(self, sid: str, node: str, target: str) -> bool:
        """Return whether both nodes can hand the firewall's connections over (pve-manager 9.2, window/Migrate.js)."""
        paths = api_path("nodes", target, "capabilities", "qemu", "migration"), _guest_path(sid, node, "migrate")
        try:
            return all(self._object(path, None).truth("has-dbus-vmstate", False) for path in paths)
        except (ProtocolError, AuthRefused):  # version 8 doesn't have that
            return False

    def relocate(self, sid: str, node: str, deadline: Deadline) -> None:
        """Ask the HA manager to stop the service and start it on that node; the manager only queues the request."""
        self._api.post(f"/cluster/ha/resources/{sid}/relocate", deadline=deadline, node=node)

    def request(self, sid: str, state: str, deadline: Deadline) -> None:
        """Ask the HA manager to make the service ``started``, ``stopped`` or ``disabled``."""
        self._api.put(api_path("cluster", "ha", "resources", sid), deadline=deadline, state=state)

    def set_failback(self, sid: str, to: str, deadline: Deadline) -> None:
        """Set whether HA moves the service back to a better node by itself: ``1``, ``0`` or ``default``."""
        change = {"delete": "failback"} if to == "default" else {"failback": to}
        self._api.put(api_path("cluster", "ha", "resources", sid), deadline=deadline, **change)

    def start(self, sid: str, node: str, deadline: Deadline) -> str:
        """Ask for a guest's start; return the id of the task."""
        path = _guest_path(sid, node, "status", "start")
        task = self._api.post(path, deadline=deadline).value
        if not isinstance(task, str):
            raise ProtocolError(f"POST {path}: expected the id of a task, got {kind(task)}; whether it runs is unknown")
        return task

    def shut_down(self, sid: str, node: str, deadline: Deadline, within: float = 0.0) -> None:
        """Ask a guest to power itself off. If it doesn't, the task fails and the guest runs on."""
        patience = {"timeout": f"{within:.0f}"} if within else {}
        self._api.post(_guest_path(sid, node, "status", "shutdown"), deadline=deadline, **patience)

    def _rows(self, path: str, deadline: Deadline | None, **params: str) -> list[JsonObject]:
        return some_rows(self._api.get(path, deadline=deadline, **params).value, f"GET {path}")

    def _object(self, path: str, deadline: Deadline | None, **params: str) -> JsonObject:
        return an_object(self._api.get(path, deadline=deadline, **params).value, f"GET {path}")


def _settings(rows: list[JsonObject], key: str) -> dict[str, dict[str, str]]:
    """Return each row's settings, by the row's name."""
    where = rows[0].where if rows else ""
    return once(((row.word(key), row.texts(without=(key, *_NO_SETTING))) for row in rows), where)


def _flat(row: JsonObject) -> JsonObject:
    """Return the row with lists, objects and fractions as texts, so that an unknown setting spoils only its rule."""
    texts = {key: ascii(value) for key, value in row.values.items() if isinstance(value, list | dict | float)}
    return JsonObject(row.where, {**row.values, **texts, "rule": row.word("rule")})


def _errors(row: JsonObject) -> str:
    """Return why HA ignores a rule. The reply has a text or several for each property (seen on PVE 9.2)."""
    errors = row.values["errors"]
    texts = errors.values() if isinstance(errors, dict) else [errors]
    return "; ".join(" ".join(map(str, text)) if isinstance(text, list) else str(text) for text in texts)[:200]


def _guest(row: JsonObject) -> GuestRow:
    sid = str(GuestId.from_api(str(row.values["type"]), row.count("vmid")))
    return GuestRow(
        sid,
        row.word("name", ""),
        row.name("node"),
        row.word("status", "unknown"),
        row.word("hastate") if row.values.get("hastate") is not None else None,
        row.count("maxmem", 0),
        row.word("lock", ""),
        row.truth("template", False),
        round(row.number("mem", 0)),
        row.number("maxcpu", 0),
        tuple(re.findall(r"[^;,\s]+", str(row.values.get("tags") or "").lower())),
        str(row.values.get("pool") or ""),
    )


def _load(row: JsonObject) -> NodeLoad:
    cpus = row.number("maxcpu", 0)
    return NodeLoad(cpus, cpus * row.number("cpu", 0), row.count("maxmem"), row.count("mem"))


def _named(row: JsonObject) -> str:
    """Return the node's name in a row of corosync's configuration."""
    return row.name("node" if "node" in row.values else "name")


def _names(nodes: str) -> frozenset[str]:
    """Return the nodes of ``n1:2,n2``."""
    return frozenset(node.partition(":")[0] for node in nodes.split(",") if node)


def _set(value: str | None) -> bool:
    """Return whether a boolean of the configuration is set."""
    return value in ("1", "true")


def _task(row: JsonObject) -> RecentTask:
    return RecentTask(
        row.word("type"),
        row.word("id", ""),
        row.word("user", ""),
        _took(row),
        row.word("node", ""),
        row.count("starttime", 0),
        "" if _ENDED_WELL.fullmatch(status := row.word("status", "")) else status,
        row.word("upid", ""),
    )


def _took(task: JsonObject) -> int | None:
    """Return the seconds that a task took; None if it still runs or the cluster doesn't say it."""
    begin, end = task.count("starttime", 0), task.count("endtime", 0)
    return end - begin if 0 < begin <= end else None


def _cards_path(sid: str, node: str) -> str:
    below = ("agent", "network-get-interfaces") if GuestId.of(sid).is_vm else ("interfaces",)
    return _guest_path(sid, node, *below)


def _guest_path(sid: str, node: str, *below: str) -> str:
    """Return the guest's path in the API. Quoting keeps the node's name, which comes from the site, in its segment."""
    guest = GuestId.of(sid)
    return api_path("nodes", node, guest.api_type, guest.number, *below)


def _asked(reply: Reply) -> Exchange:
    return Exchange(reply.asked_at, reply.answered_at, reply.endpoint)
