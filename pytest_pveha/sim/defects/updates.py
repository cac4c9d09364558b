"""Planted defects that an update brings out. ``pveha watch`` must report each."""

from pytest_pveha.sim.defects.definition import defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.model import Guest, Node

_WATCH = "tests/simulated/cli/commands/test_watch.py"


@defect(
    "a minute after another node has rebooted, the second node is reset",
    "the playbook restarts its network while HA is armed, and its watchdog fires",
    caught_by=_WATCH,
    verdict="rejected",
    finds="reset-during-update",
    naming=("pve2",),
)
def update_resets_a_node(site: Site) -> None:
    done: list[Node] = []

    def shuts_down(node: Node) -> None:
        victim = site.nodes[1]
        if node is not victim and not done:
            done.append(node)
            site.after(node.spec.boot_seconds + 90, lambda: site.reset(victim, "watchdog"))

    site.on("node_shuts_down", shuts_down)


@defect(
    "once a node has rebooted, its first guest starts, and nothing in it answers",
    "the update brought a QEMU with which the guest's old kernel doesn't boot",
    caught_by=_WATCH,
    verdict="rejected",
    finds="guest-down-after-update",
    naming=("vm:",),
)
def update_breaks_a_guest(site: Site) -> None:
    broken: list[Guest] = []
    site.on("node_shuts_down", lambda node: broken.extend([] if broken else site.guests_on(node)[:1]))
    site.replace("guest_boots", lambda boots, guest: boots and guest not in broken)


@defect(
    "a node that reboots doesn't come back",
    "the new kernel doesn't find its root file system",
    caught_by=_WATCH,
    verdict="rejected",
    finds="node-missing-after-update",
    naming=("pve",),
)
def update_loses_a_node(site: Site) -> None:
    def lost(node: Node) -> None:
        if node.name in going:
            site.after(1.0, lambda: site.power_off(node))

    going: set[str] = set()
    site.on("node_shuts_down", lambda node: going.add(node.name))
    site.on("node_lost", lost)
