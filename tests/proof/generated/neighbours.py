"""Other tools and settings on the same cluster. A healthy site must be accepted with any of them.

Only a node that can't be emptied without applying a VM's cloud-init changes must stay unproven.

Slow boots behind an early agent, and shared LVM on version 8, are part of the drawn sites themselves.
"""

from collections.abc import Callable
from contextlib import suppress
from copy import deepcopy
from dataclasses import dataclass
from itertools import pairwise
from typing import TYPE_CHECKING, Any

from pytest_pveha.sim.world.balancer import imbalance
from pytest_pveha.sim.world.manager import Manager
from pytest_pveha.sim.world.model import Refused
from pytest_pveha.sim.world.replacement import replace_guest
from tests.proof.generated.healthy_site import ZFS

if TYPE_CHECKING:
    from tests.proof.generated.cases import Case

MARK = "neighbours: "
"""Begins their part in the description of a case."""
WORKER = 777
STOPPED = 780
"""The first number of the stopped guests of "newer HA"."""
ARCHIVE = "old-archive"


@dataclass(frozen=True)
class Neighbour:
    share: float
    """Of the cases that it suits."""
    suits: Callable[[Case], bool] = lambda case: True
    describe: Callable[[dict[str, Any]], None] | None = None
    """Changes the inventory's block ``simulator``."""
    act: Callable[[Any], None] | None = None
    """Is planted in the simulated site, like a defect."""


def _add_worker(simulator: dict[str, Any]) -> None:
    worker = {"id": f"vm:{WORKER}", "name": "worker-old", "node": simulator["guests"][-1]["node"], "ha": False}
    simulator["guests"].append(worker | {"memory": "1 GiB", "storage": "local-lvm", "onboot": True})


def _replace_worker(site) -> None:
    """Cluster API replaces its worker once, shortly after another node has gone down."""

    def replace() -> None:
        worker = site.world.guests.get(WORKER)
        if worker and worker.name == "worker-old" and worker.spec.node in worker.processes and not worker.lock:
            with suppress(Refused):
                replace_guest(site, worker, "worker-new", "capi@pve!controller")

    site.on("node_lost", lambda node: site.after(5, replace))


def _has_guests_on_nfs(case: Case) -> bool:
    """Test guests go to the most used storage of each type, and would use a NAS that is the only one."""
    is_replaced = case.design is not None and case.design.drbd
    return not is_replaced and any(guest["storage"] == "nas" for guest in case.site.kept_running)


def _add_archive(simulator: dict[str, Any]) -> None:
    simulator["storages"][ARCHIVE] = {"type": "nfs", "server": "10.99.8.9"}


def _switch_archive_off(site) -> None:
    """Somebody switches a NAS without guests off, when the first node goes down."""
    lost = []

    def switch_off(node) -> None:
        lost.append(node)
        if len(lost) == 1:
            site.lose_storage(ARCHIVE, site.nodes)

    site.on("node_lost", switch_off)


def _can_rebalance(case: Case) -> bool:
    """Only a run that spares production switches rebalancing off. In others, it adds moves that no plan prices."""
    return case.production == "spare" and case.site.simulator["version"] >= "9.2"


def _rebalance(site) -> None:
    """Switch automatic rebalancing on. The site has long been at rest, and a node without guests would end that."""

    def switch_on() -> None:
        manager = Manager(site.world, site.nodes[0], lambda text: None)
        manager.weigh()
        threshold = round(imbalance(manager.load, manager.load.carried) + 0.3, 2)
        options = {"ha": "static", "ha-auto-rebalance": 1, "ha-auto-rebalance-threshold": str(threshold)}
        site.world.pmxcfs.store.options.update(crs=options)

    site.on("started", switch_on)


def _vms(simulator: dict[str, Any]) -> list[dict[str, Any]]:
    return [guest for guest in simulator["guests"] if guest["id"].startswith("vm:")]


def _freezes_guests(case: Case) -> bool:
    return bool(case.site.simulator["replication"] or case.site.simulator.get("backup"))


def _freeze_slowly(simulator: dict[str, Any]) -> None:
    """Windows takes its time to freeze its file systems for each replication and backup."""
    for guest in _vms(simulator):
        guest["freeze_seconds"] = 20


def _restores_nothing(case: Case) -> bool:
    """A restore of a VM whose agent runs no programs proves less, and isn't accepted."""
    may_restore = case.command == "quick" or any("restore" in test for test in case.tests)
    return not (may_restore and "backup" in case.site.blocks)


def _forbid_programs(simulator: dict[str, Any]) -> None:
    for guest in _vms(simulator):
        guest["guest_exec"] = False


def _has_vms_on_a_san(case: Case) -> bool:
    simulator = case.site.simulator
    return simulator["version"] >= "9" and any(guest["storage"] == "array" for guest in _vms(simulator))


def _chain_volumes(simulator: dict[str, Any]) -> None:
    """The SAN has got volume chains, and one of its VMs still has a machine type from before them."""
    simulator["storages"]["array"]["volume_chain"] = True
    old = next(guest for guest in _vms(simulator) if guest["storage"] == "array")
    old["settings"]["machine"] = "pc-q35-9.0"


def _export_from_a_node(simulator: dict[str, Any]) -> None:
    """The first node exports a share that no guest uses."""
    simulator["storages"]["node-share"] = {"type": "nfs", "server": "10.99.0.11"}


def _has_two_plain_links(case: Case) -> bool:
    return case.site.simulator["links"] == 2 and "bonds" not in case.site.simulator


def _share_a_cable(site) -> None:
    site.replace("corosync_card", lambda card, node, link: ("enp1s0", "enp1s0.4094")[link])


def _spares_replicated_vms(case: Case) -> bool:
    """A run that may crash such a VM refuses its node."""
    return case.production == "spare" and any(guest["storage"] == ZFS for guest in _vms(case.site.simulator))


def _clone_with_cloud_init(simulator: dict[str, Any]) -> None:
    for guest in _vms(simulator):
        if guest["storage"] == ZFS:
            guest["settings"]["ide2"] = f"{ZFS}:vm-{guest['id'].removeprefix('vm:')}-cloudinit,media=cdrom"


def _trim(site) -> None:
    """Each live migration of a replicated VM ends with a trim, which keeps its agent busy."""
    site.replace("trim_seconds", lambda seconds, guest: 150 if _is_replicated(site, guest) else seconds)


def _is_replicated(site, guest) -> bool:
    return guest.vmid < 9000 and any(job.guest is guest for job in site.world.replication.jobs.values())


def _on_the_nas(simulator: dict[str, Any]) -> list[dict[str, Any]]:
    return [guest for guest in _vms(simulator) if guest.get("storage") == "nas"]


def _has_vms_on_the_nas(case: Case) -> bool:
    return case.design is None and bool(_on_the_nas(case.site.simulator))


def _add_cloud_init(simulator: dict[str, Any]) -> None:
    for guest in _on_the_nas(simulator):
        vmid = guest["id"].removeprefix("vm:")
        guest["settings"] |= {"ide0": f"nas:{vmid}/vm-{vmid}-cloudinit.qcow2,media=cdrom", "ciuser": "anna"}


def _change_cloud_init(site) -> None:
    """Somebody has changed the user in the Cloud-Init tab of each VM, and has restarted none."""
    site.replace("cloud_init_image", lambda old, guest: {"ciuser": "ben"} if guest.kind == "vm" else old)


def _may_have_newer_ha(case: Case) -> bool:
    return case.command != "update" and case.site.simulator["version"] == "9.2.10" and _has_vms_on_the_nas(case)


def _update_ha(simulator: dict[str, Any]) -> None:
    """HA refuses moves to a node of lower priority, and each node has a stopped guest whose rule prefers another."""
    simulator["version"] = "9.2.11"
    nodes = sorted({guest["node"] for guest in simulator["guests"]})
    for vmid, (node, preferred) in enumerate(pairwise([*nodes, nodes[0]]), STOPPED):
        simulator["guests"].append({"id": f"vm:{vmid}", "node": node, "state": "stopped", "storage": "nas"})
        rule = {"affinity": "node", "guests": [f"vm:{vmid}"], "nodes": {node: 1, preferred: 2}}
        simulator.setdefault("rules", {})[f"prefer-{vmid}"] = rule


NEIGHBOURS = {
    "replaced VM": Neighbour(0.25, describe=_add_worker, act=_replace_worker),
    "unused storage off": Neighbour(0.5, _has_guests_on_nfs, _add_archive, _switch_archive_off),
    "rebalancing": Neighbour(0.6, _can_rebalance, act=_rebalance),
    "fail2ban": Neighbour(0.25, describe=lambda simulator: simulator.update(fail2ban=True)),
    "firewall": Neighbour(0.25, describe=lambda simulator: simulator.update(firewall=True)),
    "umask 027": Neighbour(0.25, describe=lambda simulator: simulator.update(umask="027")),
    "slow freezes": Neighbour(0.5, _freezes_guests, _freeze_slowly),
    "agents without programs": Neighbour(0.25, _restores_nothing, _forbid_programs),
    "trims": Neighbour(0.4, lambda case: bool(case.site.simulator["replication"]), act=_trim),
    "cloud-init changes": Neighbour(0.3, _has_vms_on_the_nas, _add_cloud_init, _change_cloud_init),
    "newer HA": Neighbour(0.7, _may_have_newer_ha, _update_ha),
    "volume chains": Neighbour(0.6, _has_vms_on_a_san, _chain_volumes),
    "share on a node": Neighbour(0.3, _has_guests_on_nfs, _export_from_a_node),
    "two links on one NIC": Neighbour(0.15, _has_two_plain_links, act=_share_a_cable),
    "cloud-init on ZFS": Neighbour(0.5, _spares_replicated_vms, _clone_with_cloud_init),
}


def added_to(inventory: dict[str, Any], names: tuple[str, ...]) -> dict[str, Any]:
    """Return the inventory of the site with these neighbours."""
    simulator = deepcopy(inventory["simulator"])
    for name in names:
        if describe := NEIGHBOURS[name].describe:
            describe(simulator)
    return inventory | {"simulator": simulator}


def with_untried_changes(case: Case) -> set[str]:
    """Return the VMs that a run which spares production must not stop, because their start would apply a change."""
    if case.production != "spare" or "cloud-init changes" not in case.neighbours:
        return set()
    return {guest["id"] for guest in _on_the_nas(case.site.simulator)}


def acting(names: tuple[str, ...]) -> tuple[str, ...]:
    """Return those that must be planted. The oracle allows more on a site with anything planted."""
    return tuple(name for name in names if NEIGHBOURS[name].act)


def plant(site, names: tuple[str, ...]) -> None:
    for name in names:
        NEIGHBOURS[name].act(site)
