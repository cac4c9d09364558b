"""A site of which a test says everything that the interlock could ask."""

import dataclasses
from collections.abc import Iterable, Mapping
from types import SimpleNamespace
from typing import Any

from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.interlock import SiteSurvey
from pytest_pveha.faults.safety.objections.ceph_data import CephState
from pytest_pveha.faults.safety.objections.survey import Terms
from pytest_pveha.handles.cluster.cluster import HaService, Rules
from pytest_pveha.handles.guests.guest_devices import Hardware, hardware
from pytest_pveha.handles.storage.storages import Defined
from pytest_pveha.observe.ceph_facts.ceph_routes import CephRoutes
from pytest_pveha.observe.failover.model import FailoverState
from pytest_pveha.observe.failover.placement import HaState
from pytest_pveha.observe.failover.scheduler import Load, Size
from pytest_pveha.observe.site_facts.node_shares import NodeShares
from pytest_pveha.terms.finding import Finding

QUIET: Mapping[str, Any] = {
    "proxmox": True, "device_votes": 0, "qdevice_connected": None, "configs": {}, "shared_config": None,
    "maintenance": frozenset(), "free_memory": {}, "guests": {}, "running": {}, "moving": frozenset(), "candidates": {},
    "replicas": {}, "permitted": frozenset(), "never_touch": frozenset(), "tasks": (), "unsettled": {}, "clocks": {},
    "controller_guest": None, "api_answered": frozenset(), "ssh_answered": frozenset(), "seen_from": {},
    "addresses": {}, "privileges": {}, "source": None, "watchdog_clients": {}, "reach": Reach(frozenset()),
    "stay_down": frozenset(), "safe": {}, "checked": frozenset(), "shutdown_policy": "conditional", "rules": {},
    "configured": {}, "ceph_routes": CephRoutes(), "unasked_storages": {},
    "shares": NodeShares(), "site": None, "storage_health": {}, "unfit": (), "terms": Terms(None),
}  # fmt: skip
"""What a survey finds where a test says nothing else: nothing."""


class KnownSite(SiteSurvey):
    """A survey whose answers are given; it asks nobody. Its VMs use all their memory, and its nodes have no swap.

    Args:
        candidates: guest → the nodes of its strict rule.
        rules: further HA rules.
        configured: guest → its settings.
        ceph: what Ceph says of any loss; None: there is none.
        ceph_by_side: what it says of the loss of these nodes alone.
    """

    def __init__(
        self,
        *,
        ceph: CephState | None = None,
        ceph_by_side: Mapping[frozenset[str], CephState] | None = None,
        **answers: Any,
    ) -> None:
        assert all(name in QUIET or hasattr(SiteSurvey, name) for name in answers), sorted(answers)
        self.ceph = ceph
        self.ceph_by_side = ceph_by_side or {}
        self.__dict__.update({**QUIET, **answers})

    @property
    def ha_rules(self) -> Rules:
        strict = {
            sid: {"type": "node-affinity", "resources": sid, "nodes": ",".join(nodes), "strict": "1"}
            for sid, nodes in self.candidates.items()
        }
        return Rules(strict | self.rules, None, {sid: {} for sid in self.moving})

    @property
    def cluster_state(self) -> Any:
        running = {sid: row for sid, row in self.guests.items() if row.status != "stopped" and not row.template}
        services = {sid: HaService("started", row.node, True) for sid, row in running.items() if sid in self.moving}
        ha = HaState(dict.fromkeys(self.online, Load(Size())), services, self.ha_rules)
        used = {node: sum(row.memory for row in running.values() if row.node == node) for node in self.online}
        memory = {node: (used[node] + self.free_memory.get(node, 0), used[node]) for node in self.online}
        state = FailoverState(ha, running, memory, self._hardware, reserve=lambda node: (0, 0))
        storages = {"zfs": Defined("zfs", "zfspool", False, frozenset())}
        one_gpu = dict.fromkeys(self.online, ("0000:3b:00.0",))
        state = dataclasses.replace(state, storages=lambda: storages, mappings=lambda kind: {"gpu": one_gpu})
        return SimpleNamespace(ha=ha, state=state, online=self.online, read_hardware=lambda sids: {})

    def _hardware(self, sid: str) -> Hardware:
        return hardware({"scsi0": "zfs:disk"} if sid in self.replicas else self.configured.get(sid, {}))

    def ceph_without(self, reach: Reach) -> CephState | None:
        return self.ceph_by_side.get(reach.nodes, self.ceph)


@dataclasses.dataclass(frozen=True)
class Wanted:
    """A finding as a test expects it: its code, and whatever else is given."""

    code: str
    subject: str = ""
    fields: Mapping[str, Any] = dataclasses.field(default_factory=dict)

    def among(self, findings: Iterable[Finding]) -> bool:
        """Return whether one of the findings is this one."""
        return any(
            finding.code == self.code
            and self.subject in ("", finding.subject)
            and all(finding.fields.get(name) == value for name, value in self.fields.items())
            for finding in findings
        )


def codes(findings: Iterable[Finding]) -> list[str]:
    """Return the different codes of these findings."""
    return list(dict.fromkeys(finding.code for finding in findings))


def replace[T](thing: T, **changes: Any) -> T:
    """``dataclasses.replace``, for a known site as well."""
    if isinstance(thing, KnownSite):
        given = {name: answer for name, answer in vars(thing).items() if name not in ("_outcomes", "locked")}
        return type(thing)(**given | changes)
    return dataclasses.replace(thing, **changes)  # type: ignore[type-var]
