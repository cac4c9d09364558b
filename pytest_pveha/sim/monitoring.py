"""The site's monitoring: a Prometheus outside the cluster with a rule for each kind of failure, and its Alertmanager.

It sees the world as it is. An alert begins when its condition has held for a while, and ends with it.
"""

from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.world.world import World

EVERY = 5.0
"""Seconds between two evaluations of the rules."""
FOR = 10.0
"""Seconds for which a condition must hold."""

Condition = tuple[str, str]
"""The name of a rule, and the node or guest that it finds."""


class Monitoring:
    """The rules and open alerts of one world."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._pending: dict[Condition, int] = {}
        self._firing: dict[Condition, int] = {}
        self._evaluate()

    def _wrong(self) -> Iterator[Condition]:
        world = self._world
        running = [node for node in world.nodes.values() if node.running]
        members = [node for node in running if node.corosync_up]
        for node in world.nodes.values():
            if not node.running:
                yield "NodeDown", node.name
            elif not world.quorate(node):
                yield "NodeWithoutQuorum", node.name
        for node in running:
            links = ((other, link) for other in members if other is not node for link in range(world.spec.links))
            if not all(world.network.link_up(node, other, link) for other, link in links):
                yield "CorosyncLinkDown", node.name
            if world.spec.qdevice and world.corosync.device.state(node) != "Connected":
                yield "QuorumDeviceLost", node.name
            if not all(world.bonds.up(node, member) for member in world.bonds.members()):
                yield "BondDegraded", node.name
            if not all(world.storages.reaches(node, storage) for storage in world.storages):
                yield "StorageUnreachable", node.name
        if world.ceph is not None:
            yield from (("CephOSDDown", osd.host) for osd in world.ceph.osds.values() if not osd.up)
        for guest in world.guests.values():
            if guest.spec.state == "started" and not world.guest_answering(guest.vmid):
                yield "GuestDown", guest.sid

    def _evaluate(self) -> None:
        world = self._world
        now = self._world.timeline.now
        wrong = world.points.ask("alert_conditions", list(self._wrong()))
        self._pending = {condition: self._pending.get(condition, now) for condition in wrong}
        firing = {
            condition: self._firing.get(condition, now)
            for condition, since in self._pending.items()
            if now - since >= world.points.ask("alert_delay", FOR, condition[0]) * SECOND
        }
        for rule, instance in sorted(firing.keys() - self._firing.keys()):
            world.truth("alert", {"rule": rule, "instance": instance})
        self._firing = firing
        world.timeline.after(EVERY, self._evaluate, "the monitoring evaluates its rules")

    @property
    def answers(self) -> bool:
        """Whether Alertmanager works."""
        return self._world.points.ask("alertmanager_answers", True)

    def alerts(self) -> list[dict[str, Any]]:
        """Return the open alerts as ``GET /api/v2/alerts`` of Alertmanager 0.25 does, with the keys that matter."""
        rows = []
        for (rule, instance), since in self._firing.items():
            silenced = self._world.points.ask("alert_silenced", False, rule)
            started = datetime.fromtimestamp(self._world.utc_of(since), UTC)
            rows.append(
                {
                    "labels": {"alertname": rule, "instance": instance},
                    "annotations": {},
                    "startsAt": started.isoformat(timespec="milliseconds").replace("+00:00", "Z"),
                    "status": {
                        "state": "suppressed" if silenced else "active",
                        "silencedBy": ["00000000-0000-4000-8000-000000000001"] * silenced,
                        "inhibitedBy": [],
                    },
                }
            )
        return rows
