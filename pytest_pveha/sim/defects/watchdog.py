"""Planted defects of watchdogs and kernels."""

from pytest_pveha.sim.defects.definition import Catch, defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.model import Node


@defect(
    "no hardware watchdog ever resets a node, though it is armed and not fed any more",
    "the board's no-reboot strap is set, an agent of the vendor feeds it, or the driver knows another chip",
    caught_by="suites/nodes/test_watchdog.py::test_killed_daemon_resets_its_node[other-1-pve-ha-lrm]",
    verdict="rejected",
    finds="node-stays-up",
    also=[
        Catch(
            "suites/quorum/test_partition.py::test_minority_stops_before_majority_starts[other-1]",
            "rejected",
            finds="minority-not-reset",
            long=True,
        ),
        Catch(
            "suites/quorum/test_partition.py::test_node_without_device_and_peer_stops[other-1]",
            "rejected",
            finds="minority-not-reset",
            site="quorum device",
            long=True,
        ),
        Catch(
            "suites/quorum/test_pair_cut.py::test_long_cut_between_two_nodes",
            "rejected",
            finds="failed_watchdogs",
            naming=("pve1", "pve2", "pve3"),
            long=True,
        ),
    ],
)
def watchdog_never_bites(site: Site) -> None:
    site.replace("watchdog_delay", lambda delay, node: None)


@defect(
    "hardware watchdogs bite 40 s late, just before others take over a node that is cut off",
    "a BMC's watchdog firmware counts in its own, coarser steps, or somebody raised the timeout",
    caught_by="suites/nodes/test_watchdog.py::test_killed_daemon_resets_its_node[other-1-watchdog-mux]",
    verdict="rejected",
    finds="reset_after",
    long=True,
    also=[
        Catch(
            "suites/quorum/test_partition.py::test_minority_stops_before_majority_starts[other-1]",
            "rejected",
            finds="fence_margin",
            long=True,
        ),
        Catch(
            "suites/nodes/test_watchdog.py::test_starved_lrm_resets_its_node[other-1]",
            "rejected",
            finds="reset_after_last_feed",
            long=True,
        ),
    ],
)
def watchdog_bites_late(site: Site) -> None:
    site.replace("watchdog_delay", lambda delay, node: 40.0)


@defect(
    "on the last node another program holds /dev/watchdog: the multiplexer cannot run, and the LRM stays passive",
    "a vendor's server recovery tool, or systemd's RuntimeWatchdogSec, opened it first",
    caught_by="suites/nodes/test_watchdog.py::test_killed_daemon_resets_its_node[other-1-watchdog-mux]",
    verdict="not proven",
    finds="lrms",
)
def watchdog_device_taken(site: Site) -> None:
    def take() -> None:
        node = site.last_node
        multiplexer = node.units["watchdog-mux"]
        multiplexer.active = False
        multiplexer.failed = True
        multiplexer.pid = 0
        node.watchdog.close()
        if node.lrm is not None:
            node.lrm.state = "wait_for_agent_lock"
            node.lrm.write_status()

    site.on("started", take)


@defect(
    "a killed watchdog multiplexer is started again within a second and feeds the hardware for nobody",
    "somebody gave its unit Restart=always and let it remove the mark of its earlier clients",
    caught_by="suites/nodes/test_watchdog.py::test_killed_daemon_resets_its_node[other-1-watchdog-mux]",
    verdict="rejected",
    finds="node-stays-up",
)
def mux_restarts_itself(site: Site) -> None:
    def restart(node: Node) -> None:
        site.world.up(node, "watchdog-mux")
        node.watchdog.revive()

    def killed(node: Node, unit: str) -> None:
        if unit == "watchdog-mux":
            site.after(1.0, lambda: restart(node), on=node)

    site.on("unit_killed", killed)


@defect(
    "a node whose kernel has panicked stays dark, whatever kernel.panic or its watchdog are set to",
    "the crash kernel of kdump hangs, or the panic came in a place from which the firmware is not reached",
    caught_by="suites/nodes/test_kernel_crash.py::test_kernel_crash_of_one_node[other-1]",
    verdict="rejected",
    finds="no-restart-after-panic",
    naming=("kernel.panic",),
    site="panic restarts",
    long=True,
)
def kernel_panic_hangs(site: Site) -> None:
    site.replace("restarts_after_panic", lambda restarts, node: False)


@defect(
    "when one node's kernel panics another one, not the CRM master, resets",
    "both share a driver's bug that a storm of fencing traffic brings out",
    caught_by="suites/nodes/test_kernel_crash.py::test_kernel_crash_of_one_node[other-1]",
    verdict="rejected",
    finds="other-node-lost",
    site="panic restarts",
)
def panic_takes_others(site: Site) -> None:
    site.on("node_panicked", site.drag_down_another)


@defect(
    "a node whose userland stands still is not reset, and its guests run on while they start elsewhere",
    "a kernel thread or the BMC's agent goes on feeding the hardware watchdog",
    caught_by="suites/nodes/test_hang.py::test_hang_of_one_node[other-1]",
    verdict="rejected",
    finds="half_alive",
)
def half_alive_node(site: Site) -> None:
    site.replace("watchdog_delay", lambda delay, node: None if node.stopped("watchdog-mux") else delay)
