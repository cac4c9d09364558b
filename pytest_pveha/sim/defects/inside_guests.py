"""Planted defects that neither a probe nor a process table shows: only QEMU, an agent, a canary or a journal does."""

from functools import partial

from pytest_pveha.sim.defects.definition import defect
from pytest_pveha.sim.defects.side_effects import POWER_LOSS
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.model import Guest, GuestProcess, Node

_STRANGER = 107
"""The default site's VM without HA and without a probe."""


@defect(
    "when a node is lost, a VM without a probe on another node is paused for two minutes",
    "its storage refuses writes for a while, and QEMU stops it until they work again",
    caught_by=POWER_LOSS,
    verdict="rejected",
    finds="vm-paused",
    naming=("vm:107",),
    long=True,
)
def unprobed_bystander_is_paused(site: Site) -> None:
    def pause(paused: bool) -> None:
        site.world.guests[_STRANGER].paused = paused

    site.on("node_lost", lambda node: site.after(30, partial(pause, True)))
    site.on("node_lost", lambda node: site.after(150, partial(pause, False)))


@defect(
    "when a node is lost, a VM without a probe on another node reboots every minute and a half, four times",
    "its kernel panics while a server is missing, and QEMU runs on",
    caught_by=POWER_LOSS,
    verdict="rejected",
    finds="vm-keeps-rebooting",
    naming=("vm:107",),
    long=True,
)
def unprobed_bystander_keeps_rebooting(site: Site) -> None:
    def lost(node: Node) -> None:
        for number in range(4):
            site.after(20 + 90 * number, partial(site.reboot_guest, site.world.guests[_STRANGER]))

    site.on("node_lost", lost)


@defect(
    "a VM outside the inventory starts again after its node was reset, but never boots",
    "its file system needs a check, and waits for somebody to type yes",
    caught_by="suites/quorum/test_quorum_loss.py::test_long_loss_of_quorum_resets_the_site",
    verdict="inconclusive",
    finds="guest-not-identified",
    naming=("vm:107",),
    long=True,
)
def unnamed_guest_never_boots(site: Site) -> None:
    site.replace("guest_boots", lambda boots, guest: boots and not (guest.vmid == _STRANGER and site.last_node.life))


@defect(
    "when a node is lost, a neighbour starts a VM of another living node for two seconds",
    "a monitoring script restarts what it does not see, and another one stops it again",
    caught_by=POWER_LOSS,
    verdict="rejected",
    finds="runs_on_two_nodes",
    naming=("vm:107",),
    long=True,
)
def second_process_for_seconds(site: Site) -> None:
    def start(node: Node) -> None:
        guest = site.world.guests[_STRANGER]
        site.world.guest_acts.run(guest, node)
        site.after(2, partial(site.world.guest_acts.gone, guest, node.name, "killed"))

    def lost(victim: Node) -> None:
        neighbour = next(node for node in site.nodes if node not in (victim, site.last_node))
        site.after(26, partial(start, neighbour))

    site.on("node_lost", lost)


@defect(
    "while a node is away, the guests that stay write ten times as slowly",
    "their storage waits for the lost node at each write",
    caught_by=POWER_LOSS,
    verdict="accepted",
    finds="bystander-writes-slower",
    site="canaries",
    long=True,
)
def bystanders_write_slowly_during_the_fault(site: Site) -> None:
    def slower(times: float, guest: Guest, process: GuestProcess) -> float:
        return times if process.recovered or all(node.running for node in site.nodes) else 10.0

    site.replace("write_slowdown", slower)
