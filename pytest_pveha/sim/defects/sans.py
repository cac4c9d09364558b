"""Planted defects of a SAN with several paths."""

from pytest_pveha.sim.defects.definition import defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.model import Node
lazy from pytest_pveha.sim.world.sans import SanPath

_SUITE = "suites/storage/test_shared_storage.py"
_READY = f"{_SUITE}::test_paths_are_redundant"


@defect(
    "the second node's second path to the SAN is down",
    "a cable was moved to a port in another VLAN, and everything went on working",
    caught_by=f"{_READY}[storage-paths]",
    verdict="rejected",
    finds="storage-path-down",
    naming=("pve2", "10.99.71.8"),
    site="san",
)
def san_second_path_dead(site: Site) -> None:
    site.replace("san_path_works", lambda works, node, path: works and (node, path.number) != (site.nodes[1], 1))


@defect(
    "the last node doesn't see the LUN of the shared volume group",
    "the node was added later, and nobody mapped the LUN to it",
    caught_by=f"{_READY}[luns-alike]",
    verdict="rejected",
    finds="luns-alike",
    naming=("pve3", "vault"),
    site="san",
)
def san_lun_not_mapped(site: Site) -> None:
    site.replace("lun_mapped", lambda mapped, node: node is not site.nodes[-1])


@defect(
    "LVM on the second node uses one path of the LUN directly",
    "the LUN's WWID is missing in that node's /etc/multipath/wwids",
    caught_by=f"{_READY}[lvm-on-multipath]",
    verdict="rejected",
    finds="lvm-on-multipath",
    naming=("pve2", "/dev/sdb"),
    site="san",
)
def san_lvm_on_one_path(site: Site) -> None:
    site.replace("multipathed", lambda mapped, node: node is not site.nodes[1])


@defect(
    "multipath fails requests as soon as no path works",
    "multipath has no entry for this array, and doesn't queue by default",
    caught_by=f"{_READY}[multipath-queueing]",
    verdict="accepted",
    finds="multipath-queueing",
    naming=("pve1", "no_path_retry fail"),
    site="san",
)
def san_without_queueing(site: Site) -> None:
    site.replace("no_path_retry", lambda retries, node: 0)


@defect(
    "both paths of every node go over one NIC",
    "the second NIC was needed for something else, so both storage VLANs were put on the first",
    caught_by=f"{_READY}[storage-paths-apart]",
    verdict="accepted",
    finds="storage-paths-apart",
    naming=("pve1", "ens1f0"),
    site="san",
)
def san_paths_over_one_nic(site: Site) -> None:
    site.replace("san_card", lambda card, node, number: f"ens1f0.{70 + number}")


@defect(
    "a path that was lost stays down",
    "the portal's password was changed, and only the running sessions still worked",
    caught_by=f"{_SUITE}::test_loss_of_one_path[vault]",
    verdict="rejected",
    finds="storage-path-not-back",
    left=r"no longer true: Every node has two working paths to each LUN: .*",
    naming=("vault",),
    site="san",
)
def san_path_stays_down(site: Site) -> None:
    site.replace("san_path_returns", lambda returns, node, path: False)


@defect(
    "the last node's requests fail when it loses a path, although the other one counts as working",
    "the array answers the path checker on that port, and refuses reads and writes",
    caught_by=f"{_SUITE}::test_loss_of_a_portal[vault]",
    verdict="rejected",
    finds="failed_reads",
    naming=("pve3",),
    site="san",
)
def san_other_path_refuses(site: Site) -> None:
    def refuse(node: Node, path: SanPath) -> None:
        if node is site.nodes[-1]:
            site.world.storages.fail_requests(site.world.storages["vault"], node)

    site.on("san_path_failed", refuse)


@defect(
    "the other controller takes over only after 80 s",
    "the array has grown, and so has the time that a takeover takes",
    caught_by=f"{_SUITE}::test_controller_failover[vault]",
    verdict="rejected",
    finds="storage_stall",
    naming=("vault",),
    site="san",
)
def san_failover_slow(site: Site) -> None:
    site.replace("failover_seconds", lambda seconds, storage: 80.0)


@defect(
    "multipath gives up after 20 s, so half a minute without storage would make guests read-only",
    "no_path_retry 4 was copied from a guide for a database cluster",
    caught_by="tests/proof/mutants/test_ruled_out.py",
    verdict="not applicable",
)
def san_queueing_short(site: Site) -> None:
    site.replace("no_path_retry", lambda retries, node: 4)
