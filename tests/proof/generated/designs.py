"""Blocks that the owner leaves out, unusual designs, and dangers that only the cluster itself shows."""

from collections.abc import Iterator
from copy import deepcopy
from dataclasses import dataclass, replace
from random import Random
from typing import Any

from tests.oracle.records import Command
from tests.proof.generated.healthy_site import Site
from tests.proof.generated.suitable import SERVED

MARK = "design: "
"""Begins its part in the description of a case."""
NO_DEVICE_BLOCK = "no block quorum_device"
"""The only danger that is no shipped defect."""
TWO_QUORUMS = 20
"""Seconds for which a cut may go on after a node behind it has given itself quorum."""


@dataclass(frozen=True)
class Design:
    dropped: tuple[str, ...]
    """The inventory's blocks that are left out, although the site has those parts."""
    mesh: bool
    drbd: bool
    """Whether DRBD replaces the NAS."""
    danger: str = ""
    """What goes wrong after the consent was given."""

    def __str__(self) -> str:
        parts = [f"no block {block}" for block in self.dropped]
        parts += ["Ceph on a mesh"] * self.mesh + ["DRBD"] * self.drbd
        return MARK + (", ".join(parts) or "usual")

    def added_to(self, inventory: dict[str, Any]) -> dict[str, Any]:
        """Return the inventory of the healthy site."""
        changed = {block: deepcopy(value) for block, value in inventory.items() if block not in self.dropped}
        if "ceph" in inventory:
            changed["simulator"]["ceph"] |= {"mesh": self.mesh, "undeclared": True}
        if self.drbd:
            changed["simulator"]["storages"]["nas"] = {"type": "drbd"}
            changed.setdefault("storages", {})["nas"] = {"healthy": ["true"]}
        return changed

    def plant_danger(self, inventory: dict[str, Any]) -> None:
        if self.danger == NO_DEVICE_BLOCK:
            del inventory["quorum_device"]
            inventory["simulator"]["quorum_device"] = "ffsplit"
            return
        inventory["simulator"]["defects"].append(self.danger)
        if self.danger == "drbd-last-copy":
            del inventory["storages"]
        if self.danger == "gives-itself-quorum":  # a slower node is still booting when its cut ends
            inventory["simulator"]["boot_seconds"] = 25

    def harm(self, site: Site, command: Command) -> Iterator[str]:
        """Yield what the command has done in spite of the danger, by the simulator's own record."""
        nodes = list(site.nodes)
        needed = {"ceph-degraded": nodes[1:], "mesh-cable-dead": nodes[:1], "drbd-last-copy": nodes[:1]}
        needed[NO_DEVICE_BLOCK] = nodes
        needed["boot-needs-passphrase"] = nodes[-1:]
        for line in command.events("dead"):
            if line["node"] in needed.get(self.danger, ()):
                yield f"{line['node']} went down in spite of {self.danger}."
        if (seconds := len(command.events("quorate_alone"))) > TWO_QUORUMS:
            yield f"Both sides of a cut were quorate for {seconds} s."
        if self.danger == "replication-failing":
            replicated = {job["guest"] for job in site.simulator["replication"]}
            for line in command.events("recovery"):
                if line["sid"] in replicated:
                    yield f"HA started {line['sid']} on an old replica."


def draw(chance: Random, site: Site, tests: tuple[str, ...], *, may_endanger: bool) -> Design | None:
    """Return a design with which the case's tests still apply; None if it is the usual one."""
    storages = site.simulator["storages"]
    kinds = {storage["type"] for storage in storages.values()}
    used = {storages[guest["storage"]]["type"] for guest in site.kept_running}
    tests_storages = any(test.startswith("suites/storage/") for test in tests)
    droppable = {
        "ceph": "rbd" in kinds,
        "storages": not used.isdisjoint(SERVED),
        # without the block, test guests need a shared storage
        "replication": site.replicates_ha_guests and not kinds.isdisjoint({"nfs", "san", "rbd"}),
    }
    dropped = [block for block, can_go in droppable.items() if chance.random() < 0.6 and can_go]
    design = Design(
        dropped=() if tests_storages else tuple(dropped),
        mesh=chance.random() < 0.6 and "rbd" in kinds,
        drbd=chance.random() < 0.4 and "nfs" in used and not tests_storages,
    )
    if may_endanger and chance.random() < 0.6:
        design = replace(design, danger=_danger(chance, site, design, tests))
    return design if design != Design((), mesh=False, drbd=False) else None


def _danger(chance: Random, site: Site, design: Design, tests: tuple[str, ...]) -> str:
    weights = {
        "ceph-degraded": 6 * ("ceph" in design.dropped),
        "mesh-cable-dead": 6 * (design.mesh and len(site.nodes) == 3),
        "drbd-last-copy": 6 * design.drbd,
        "replication-failing": 6 * ("replication" in design.dropped),
        NO_DEVICE_BLOCK: 2 * ("quorum_device" in site.blocks and not tests),
        "gives-itself-quorum": 3 * (len(site.nodes) >= 3 and not tests),
        "boot-needs-passphrase": 1,
    }
    return chance.choices(list(weights), list(weights.values()))[0]
