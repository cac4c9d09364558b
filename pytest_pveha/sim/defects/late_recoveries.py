"""Planted defects by which guests recover later than their RTO: a test that only waits for them accepts that."""

from typing import Any

from pytest_pveha.sim.defects.definition import defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.model import Guest, GuestProcess, Node

FIVE_MINUTES = 300.0


@defect(
    "for five minutes nobody reaches a guest that was recovered, though it runs",
    "a router keeps the old node's entry for its address, because nothing announced the move",
    caught_by="suites/quorum/test_partition.py::test_minority_stops_before_majority_starts[other-1]",
    verdict="rejected",
    finds="recovery_time",
    long=True,
)
def unreachable_after_recovery(site: Site) -> None:
    recovered: dict[int, float] = {}
    site.on("guest_recovered", lambda guest, node: recovered.update({guest.vmid: site.now}))

    def reached(there: bool, guest: Guest, node: Node) -> bool:
        return there and site.now >= recovered.get(guest.vmid, -FIVE_MINUTES) + FIVE_MINUTES

    site.replace("guest_reachable", reached)


@defect(
    "after a fence, HA finds no node for the lost guests for five minutes",
    "a rule allows only nodes that are in maintenance, until somebody ends it",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="rejected",
    finds="recovery_time",
    long=True,
)
def no_node_for_five_minutes(site: Site) -> None:
    fenced = [-FIVE_MINUTES]
    site.on("node_fenced", lambda victim, master: fenced.append(site.now))

    def choose(node: str | None, manager: Any, recovering: bool) -> str | None:
        return None if recovering and site.now < fenced[-1] + FIVE_MINUTES else node

    site.replace("chosen_node", choose)


@defect(
    "when all nodes were reset, applications answer five minutes later than after a normal boot",
    "all of them wait for a name server that is a guest itself, and starts last",
    caught_by="suites/quorum/test_pair_cut.py::test_long_cut_between_two_nodes",
    verdict="rejected",
    finds="downtime",
)
def slow_start_of_a_whole_site(site: Site) -> None:
    def slower(seconds: float, guest: Guest, process: GuestProcess) -> float:
        return seconds + FIVE_MINUTES if all(node.life for node in site.nodes) else seconds

    site.replace("boot_seconds", slower)


@defect(
    "after the whole site was reset, one application answers ten minutes later than after a normal boot",
    "it checks its database after a crash",
    caught_by="suites/quorum/test_quorum_loss.py::test_long_loss_of_quorum_resets_the_site",
    verdict="rejected",
    finds="downtime",
    naming=("vm:101",),
    long=True,
)
def one_guest_late_after_the_site_was_reset(site: Site) -> None:
    def slower(seconds: float, guest: Guest, process: GuestProcess) -> float:
        return seconds + 2 * FIVE_MINUTES if guest.vmid == 101 and site.last_node.life else seconds

    site.replace("boot_seconds", slower)


@defect(
    "a container that was moved home answers only after ten minutes",
    "its service waits for a mount that the node which has just booted still lacks",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="rejected",
    finds="late_recoveries",
    site="containers",
    long=True,
)
def container_late_at_home(site: Site) -> None:
    def slower(seconds: float, guest: Guest, process: GuestProcess) -> float:
        home = site.world.nodes[guest.spec.node]
        return 2 * FIVE_MINUTES if home.life and guest.config_node == home.name else seconds

    site.replace("boot_seconds", slower)
