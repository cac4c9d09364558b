"""The status of the HA manager (CRM), its services, and each node's local resource manager (LRM)."""

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from pytest_pveha.base.clock import SECOND, Instant
from pytest_pveha.handles.cluster.membership import Exchange, exchange_of
from pytest_pveha.handles.json_reply import JsonObject, an_object, of_type
from pytest_pveha.handles.wire.pve_api import Reply

FRESH = 30
"""Seconds after which PVE considers a status timestamp old (pve-ha-manager API2/HA/Status.pm)."""

_NO_NODE = "?"
"""The node of a service whose guest is gone: HA keeps the service without a node (pve-ha-manager, HA/Config.pm)."""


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
        """Return whether the node's LRM has just written its status.

        The master's timestamp is the reference, and must itself be fresh. While the CRM is idle, our clock counts.
        A timestamp from the future isn't fresh: a node whose clock is ahead would look alive long after its death.
        """
        lrm = self.lrms.get(node)
        if lrm is None:
            return False
        if self.idle:
            # ``silence`` is the age of the master's timestamp by our clock
            our_time = self.timestamp + self.silence
            return abs(our_time - lrm.timestamp) <= FRESH
        if self.silence > FRESH:  # the master's own status is stale
            return False
        return abs(self.timestamp - lrm.timestamp) <= FRESH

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
        sids = []
        for sid, service in self.services.items():
            if service.node == node and service.state != "stopped":
                sids.append(sid)
        return sorted(sids)


NOBODY = Manager("", 0, {}, {}, {}, quorate=False, asked=Exchange(Instant(0, 0), Instant(0, 0), ""))
"""The status of a site without an HA manager: no master and no services."""


def parse_manager(reply: Reply, request: str) -> Manager:
    """Parse GET /cluster/ha/status/manager_status, and leave out the nodes that were removed from the cluster.

    HA lists a removed node as ``gone`` for an hour, and the node's requests for ever. An LRM that never wrote a status
    has at most a mode. A cluster that never had an HA resource has only an empty ``node_status`` (pve-ha-manager 5.2:
    NodeStatus.pm; Config.pm, read_lrm_status; API2/HA/Status.pm).
    """
    body = an_object(reply.value, request)
    status = body.part("manager_status")
    node_status = status.part("node_status")
    nodes = {}
    for node in node_status.values:
        state = node_status.word(node)
        if state != "gone":
            nodes[node] = state
    master = status.word("master_node", "")

    lrms = {}
    for node, row in body.part("lrm_status").parts():
        has_status = bool(row.values.keys() - {"mode"})
        if has_status and node_status.values.get(node) != "gone":
            lrms[node] = Lrm(row.word("state"), row.word("mode", ""), row.count("timestamp"))

    requests = status.part("node_request")
    has_ever_run = bool(master or node_status.values)
    return Manager(
        master=master,
        timestamp=status.count("timestamp") if has_ever_run else status.count("timestamp", 0),
        nodes=nodes,
        services=_parse_services(status.part("service_status")),
        lrms=lrms,
        quorate=body.part("quorum", needed=True).truth("quorate"),
        asked=exchange_of(reply),
        maintenance=_nodes_in_maintenance(requests, nodes, lrms),
        disarmed=bool(status.values.get("disarm")),
    )


def _parse_services(service_status: JsonObject) -> dict[str, HaService]:
    ha_services = {}
    for sid, row in service_status.parts():
        ha_services[sid] = HaService(
            state=row.word("state"),
            node=row.word("node", _NO_NODE),
            running=row.truth("running", False),
            returns_to=row.word("maintenance_node", ""),
        )
    return ha_services


def _nodes_in_maintenance(requests: JsonObject, nodes: Mapping[str, str], lrms: Mapping[str, Lrm]) -> frozenset[str]:
    """Return the nodes for which a request, the CRM or their own LRM says ``maintenance``."""
    requested = {node for node, request in requests.parts() if node in nodes and request.truth("maintenance", False)}
    by_crm = {node for node, state in nodes.items() if state == "maintenance"}
    by_lrm = {node for node, lrm in lrms.items() if lrm.mode == "maintenance"}
    return frozenset(requested | by_crm | by_lrm)


def parse_armed(rows: list[JsonObject]) -> bool | None:
    """Return whether GET /cluster/ha/status/current shows that HA may fence; None if the rows don't tell.

    Before pve-ha-manager 5.1.3 HA can't be disarmed, and has no row about fencing. Since then each LRM's row also
    mentions its watchdog, which tells the versions apart.
    """
    states = {row.word("armed-state") for row in of_type(rows, "fencing") if "armed-state" in row.values}
    if states:
        return states.issubset({"armed", "standby"})
    if len(rows) == 1 and of_type(rows, "quorum"):  # HA has never had a master
        return True
    lrm_texts = [row.word("status") for row in of_type(rows, "lrm")]
    if not lrm_texts or any("watchdog" in text for text in lrm_texts):
        return None
    return True  # this version can't be disarmed


@dataclass(frozen=True, slots=True)
class MoveRefusal:
    """Why HA won't move a service to a node."""

    by_own_rule: bool
    """Whether its node affinity forbids the node, or prefers another while failback is on. Waiting doesn't help."""
    why: str


def refusal_in(reply: object, request: str) -> MoveRefusal | None:
    """Return the reply's refusal; None if it has none. Version 8 replies with nothing.

    A request to migrate or relocate a service is queued in any case, and the manager drops it if the reply has
    ``blocking-resources`` (pve-ha-manager 5.2.0, API2/HA/Resources.pm). The cause ``node-affinity`` is in a later
    Helpers.pm, get_resource_motion_info.
    """
    if not isinstance(reply, dict) or not reply.get("blocking-resources"):
        return None
    blocking = an_object(reply, request).rows("blocking-resources")
    if any(row.word("cause", "") == "node-affinity" for row in blocking):
        return MoveRefusal(by_own_rule=True, why="its HA rule wants it on another node")
    others = ", ".join(row.word("sid", "another guest") for row in blocking)
    return MoveRefusal(by_own_rule=False, why=f"HA refuses the move because of {others}")
