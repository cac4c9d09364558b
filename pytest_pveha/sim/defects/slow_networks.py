"""Networks that can't take a delay or a load, and nodes on which neither can be made."""

from pytest_pveha.sim.defects.definition import Catch, defect
from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.model import Node

_NODE = "suites/quorum/test_slow_network.py::test_slow_links_of_one_node[pve1]"
_MIGRATION = "suites/quorum/test_saturation.py::test_saturated_migration_network"


@defect(
    "corosync shares a NIC with migrations, and waits 300 ms in the switch when the node's port is full",
    "the cluster was created on the management network, and a switch with deep buffers has no priority for corosync",
    caught_by=_MIGRATION,
    verdict="rejected",
    finds="corosync-margin-shrank",
    naming=("pve1",),
    also=[
        Catch(
            "suites/quorum/test_saturation.py::test_saturated_storage_networks",
            "rejected",
            finds="corosync-margin-shrank",
            naming=("pve3",),
            site="nfs",
            long=True,
        )
    ],
)
def corosync_drowned_by_migrations(site: Site) -> None:
    site.replace("queue_ms", lambda milliseconds, node: 300.0)


@defect(
    "the last node's NIC has 10 Gbit/s, and the way to the other nodes only one",
    "its switch hangs on an old uplink",
    caught_by=_MIGRATION,
    verdict="not proven",
    finds="network-not-filled",
    naming=("pve3", "of 10000 Mbit/s"),
)
def uplink_slower_than_nic(site: Site) -> None:
    site.replace("throughput", lambda rate, node, nic: 940.0 if node is site.last_node else rate)


@defect(
    "only 20 Mbit/s of SSH get to a node, so no network can be filled",
    "the switches count SSH as management traffic, and police it",
    caught_by=_MIGRATION,
    verdict="invalid",
    finds="fault-without-effect",
    naming=("pve3 received 20 of 10000 Mbit/s",),
    long=True,
)
def ssh_is_policed(site: Site) -> None:
    site.replace("throughput", lambda rate, node, nic: 20.0)


@defect(
    "a little delay is enough for the last node's corosync to wait nearly the whole timeout for its token",
    "its CPUs are overbooked, and corosync has lost its real-time priority",
    caught_by=_NODE,
    verdict="rejected",
    finds="corosync-token-at-risk",
    naming=("pve3",),
    also=[
        Catch(
            "suites/quorum/test_slow_network.py::test_slow_and_lossy_link",
            "rejected",
            finds="corosync-token-at-risk",
            naming=("pve3",),
            site="two links",
            long=True,
        ),
        Catch(
            "suites/quorum/test_slow_network.py::test_slow_links_between_rooms[other-room]",
            "rejected",
            finds="corosync-token-at-risk",
            naming=("pve4",),
            site="two rooms",
            long=True,
        ),
    ],
)
def token_without_reserve(site: Site) -> None:
    def wait(milliseconds: float, node: Node) -> float:
        slowed = any(kernel.filters for kernel in site.world.network.traffic.kernels.values())
        return 900 * site.world.corosync.token if slowed and node is site.last_node else milliseconds

    site.replace("token_wait_ms", wait)


@defect(
    "a hand-made tc filter on the last node accepts corosync's packets before any other filter sees them",
    "somebody marks them for the switches' priority queue",
    caught_by=_NODE,
    verdict="invalid",
    finds="fault-without-effect",
    naming=("pve3",),
)
def own_filter_comes_first(site: Site) -> None:
    site.replace("filters_reached", lambda reached, node: node is not site.last_node)


@defect(
    "the last node's kernel has no netem",
    "it was built by hand, or the node is a container",
    caught_by="tests/proof/mutants/test_ruled_out.py",
    verdict="not applicable",
)
def kernel_without_netem(site: Site) -> None:
    site.replace("kernel_module", lambda there, node, module: node is not site.last_node or module != "sch_netem")
