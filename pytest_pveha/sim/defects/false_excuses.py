"""Planted defects that a task, a short cut or a second fault could hide."""

from functools import partial

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.defects.definition import defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.model import Guest, Node


def _silence(site: Site, guest: Guest, seconds: float) -> None:
    process = next(iter(guest.processes.values()))
    acts = site.world.guest_acts
    acts.fall_silent(guest, process)
    site.after(seconds, partial(acts.answer, guest, process))


@defect(
    "a guest on another node is silent for forty seconds, right after a reboot of it was refused",
    "the task did nothing, because the guest was locked",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="rejected",
    finds="bystander-outage",
    long=True,
)
def silent_after_a_refused_task(site: Site) -> None:
    def lost(victim: Node) -> None:
        node = site.after_node(victim)
        guest = next(guest for guest in site.guests_on(node) if guest.spec.ha)
        task = site.world.open_task(node, "qmreboot", str(guest.vmid), "root@pam")
        site.world.close_task(task, "VM is locked (snapshot)")
        site.after(2.0, partial(_silence, site, guest, 40.0))

    site.on("power_lost", lambda victim: site.after(30.0, partial(lost, victim)))


@defect(
    "when two nodes can't reach each other for some seconds, the guests' writes hang for eighty",
    "the storage's traffic shares the way of corosync's, and takes long to find another",
    caught_by="suites/quorum/test_pair_cut.py::test_short_cut_between_two_nodes",
    verdict="rejected",
    finds="bystander-stalled",
    long=True,
)
def short_cut_stalls_writes(site: Site) -> None:
    stalls: list[tuple[int, int]] = []

    def lost(nodes: list[Node]) -> None:
        if not stalls:
            stalls.append((site.world.timeline.now, site.world.timeline.now + 80 * SECOND))

    site.on("members_lost", lost)
    site.replace("write_stalls", lambda usual, guest, process: [*usual, *stalls])


@defect(
    "after two nodes were lost, a recovered guest is silent again when the first of them returns",
    "that node announces the guest's address once more",
    caught_by="suites/combined/test_during_recovery.py::test_a_second_node_is_lost_meanwhile[other-1]",
    verdict="rejected",
    finds="guest-down-again",
    site="five nodes with a stranger",
    long=True,
)
def silent_again_after_two_losses(site: Site) -> None:
    done: list[Guest] = []

    def booted(node: Node) -> None:
        if not done and (recovered := [guest for guest in site.guests if guest.came_back]):
            done.append(recovered[0])
            _silence(site, recovered[0], 45.0)

    site.on("node_booted", booted)
