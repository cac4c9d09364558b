"""One node's view of the cluster, the only one that its API and shell read."""

import marshal
from functools import cached_property
from typing import Any

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.world.model import Facts, Guest, Node, PveTask, Report
lazy from pytest_pveha.sim.world.cluster import Cluster

_GONE = 3600
"""Seconds for which HA lists a node that was removed (pve-ha-manager 5.2, NodeStatus.pm)."""


class ClusterView:
    """What corosync and pmxcfs on one node say now. Each part is read when first asked for, and is a copy."""

    def __init__(self, world: Cluster, node: Node) -> None:
        self._world = world
        self._node = node
        self._content = world.pmxcfs.read(node)

    @property
    def node(self) -> str:
        """The node's name."""
        return self._node.name

    @property
    def quorate(self) -> bool:
        """Whether the node has quorum."""
        return self._world.quorate(self._node)

    @cached_property
    def members(self) -> frozenset[int]:
        """Node ids shown as online."""
        return self._world.view_members(self._node)

    @property
    def ring_id(self) -> str:
        """The membership's number."""
        return self._node.ring_id

    @property
    def syncing(self) -> bool:
        """Whether a new membership is forming: writes stall, and reads may hang."""
        return self._node.syncing

    @cached_property
    def manager_status(self) -> Facts:
        """A copy of ``ha_status``."""
        copied: Facts = _copied(self.ha_status)
        return copied

    @cached_property
    def ha_status(self) -> Facts:
        """``data`` of ``/cluster/ha/status/manager_status``: manager_status, lrm_status, quorum. It is no copy.

        The LRMs are those of the nodes that the master lists (pve-ha-manager 5.2, API2/HA/Status.pm).
        """
        manager = dict(self._written_by_master) or {"node_status": {}}
        if manager["node_status"] and self._world.timeline.now < _GONE * SECOND:
            manager["node_status"] = manager["node_status"] | dict.fromkeys(self._world.spec.removed_nodes, "gone")
        lrms = {name: self._content.lrm.get(name, {"mode": "unknown"}) for name in manager["node_status"]}
        return {
            **({"lrm_status": lrms} if lrms else {}),
            "manager_status": manager,
            # PVE shows this one as text
            "quorum": {"node": self.node, "quorate": "1" if self.quorate else ""},
        }

    @cached_property
    def resources(self) -> tuple[Facts, ...]:
        """HA resources as configured: sid, state, type, and what else was set."""
        return tuple(_copied([self._content.resources[sid] for sid in sorted(self._content.resources)]))

    def service(self, sid: str) -> tuple[Facts | None, Facts | None]:
        """Return one HA resource as configured, and its status at the master. These two are no copies."""
        return self._content.resources.get(sid), self._written_by_master.get("service_status", {}).get(sid)

    @cached_property
    def ignores_services(self) -> bool:
        """Whether HA is disarmed with the resource mode ``ignore``."""
        return bool(self._written_by_master.get("disarm", {}).get("mode") == "ignore")

    @cached_property
    def _written_by_master(self) -> Facts:
        return self._content.manager if "master_node" in self._content.manager else {}

    @cached_property
    def rules(self) -> dict[str, Facts]:
        """HA's rules, by name."""
        copied: dict[str, Facts] = _copied(self._content.rules)
        return copied

    @cached_property
    def groups(self) -> dict[str, Facts]:
        """HA's groups, by name."""
        copied: dict[str, Facts] = _copied(self._content.groups)
        return copied

    @cached_property
    def options(self) -> Facts:
        """The datacenter's options that were set."""
        copied: Facts = _copied(self._content.options)
        return copied

    @cached_property
    def config_nodes(self) -> dict[int, str]:
        """The node with each guest's configuration."""
        return self._world.pmxcfs.places(self._node)

    def config_node(self, guest: Guest) -> str | None:
        """Return the guest's entry in ``config_nodes``."""
        return guest.config_node if self._node.frozen is None else self._node.frozen.places.get(guest.vmid)

    @cached_property
    def reports(self) -> dict[int, Report]:
        """What pvestatd last reported about each guest; old numbers stay after a node's death."""
        return dict(self._content.reports)

    @cached_property
    def node_status(self) -> dict[str, str]:
        """``online``, ``offline`` or ``unknown`` as ``/nodes`` shows it."""
        return {node.name: self._shown(node) for node in self._world.nodes.values()}

    @cached_property
    def tasks(self) -> tuple[PveTask, ...]:
        """Recent tasks of all nodes, newest first."""
        tasks = [task for node in self._world.nodes.values() for task in node.tasks]
        return tuple(sorted(tasks, key=lambda task: (-task.starttime, task.upid)))

    @property
    def expected_votes(self) -> int:
        """All votes in the cluster."""
        return self._world.corosync.expected_votes

    @property
    def quorum(self) -> int:
        """The votes needed for quorum."""
        return self._world.corosync.quorum

    @property
    def device_votes(self) -> int:
        """The quorum device's votes, as this node counts them."""
        return self._world.corosync.device.counted(self._node)

    def _shown(self, node: Node) -> str:
        if node.nodeid not in self.members:
            return "offline"
        return "online" if node.reporting or node.booted_at is None else "unknown"


def _copied(content: Any) -> Any:
    """Return a copy of dicts, lists, texts and numbers; every read needs some, and ``deepcopy`` is slow."""
    return marshal.loads(marshal.dumps(content))
