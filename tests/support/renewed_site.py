"""What happens to an accepted site before its job runs. Pass the changes to ``LastingSite.call``."""

import json
from collections.abc import Collection
from dataclasses import replace
from typing import Any

from pytest_pveha.sim.spec import GuestSpec
from pytest_pveha.sim.world import identities
from pytest_pveha.sim.world.model import Guest
from pytest_pveha.sim.world.world import World
from tests.proof.generated.new_software import UpdatedNodes
from tests.proof.mutants.regressions import REGRESSIONS
from tests.support.lasting_site import SITE, LastingSite, wait

ACCEPTANCE = ("run", SITE, "--preset", "acceptance")


def newest_record(site: LastingSite) -> dict[str, Any]:
    return json.loads(max(site.reports.glob("*/acceptance/*/acceptance.json")).read_text())


def update(world: World) -> None:
    """Install a new pve-manager on all nodes, without a reboot."""
    world.points.replace("node_version", lambda version, node: f"{version}0")
    wait(world, 60)


def slow_restores_down(world: World) -> None:
    """Update proxmox-backup-client to a version that restores slowly."""
    package = "proxmox-backup-client"
    world.points.replace("package_versions", lambda old, node: old | {package: f"{old[package]}+1"})
    world.points.replace("restore_speed", lambda speed: 1 / (2 / speed + 60 / 2**33))
    wait(world, 60)


def retire(world: World, sid: str) -> None:
    guest = world.guest_of(sid)
    del world.pmxcfs.store.resources[sid]
    wait(world, 60)
    world.stop_guest(guest.vmid, "root@pam")
    wait(world, 60)
    world.restores.destroy(guest, "root@pam", purge=True)
    wait(world, 60)


class _RunningSite(UpdatedNodes):
    """It has started long ago."""

    def on(self, event, act) -> None:
        if event == "started":
            act()
        else:
            super().on(event, act)


def update_with_regression(world: World, name: str, nodes: Collection[str]) -> None:
    """Update all nodes. The regression acts only on these."""
    world.points.defect = "a regression"
    REGRESSIONS[name].plant(_RunningSite(world, set(nodes)))
    world.points.defect = ""
    update(world)


def add_ha_guest(world: World, like: int, vmid: int, node: str) -> None:
    _put_under_ha(world, replace(world.guests[like].spec, vmid=vmid, name="new", node=node))
    wait(world, 120)


def move_in(world: World, count: int) -> None:
    """Spread that many new HA VMs over the nodes, every other one in VLAN 40, and back them up."""
    nodes = sorted(world.nodes)
    for vmid in range(101, 101 + count):
        _put_under_ha(world, GuestSpec(vmid, f"new{vmid}", nodes[vmid % len(nodes)], vlan=0 if vmid % 2 else 40))
    wait(world, 180)
    world.pbs.begin()


def _put_under_ha(world: World, spec: GuestSpec) -> None:
    guest = Guest(spec.vmid, spec.name, spec.kind, spec, spec.node, disk_node=spec.node)
    world.spec = replace(world.spec, guests=(*world.spec.guests, spec))
    identities.reserve(world, guest)
    world.pmxcfs.store.resources[guest.sid] = {"sid": guest.sid, "state": "started", "type": spec.kind}


def real_outage(world: World, node: str, without_quorum: float = 0) -> None:
    """Cut the node's power until HA has recovered its guests. The other nodes may first lose each other for so long."""
    others = sorted(world.nodes.keys() - {node})
    wait(world, 60)
    world.chassis(node, "off")
    if without_quorum:
        world.cut_network(others[0])
        wait(world, without_quorum)
        world.restore_network(others[0])
    wait(world, 600)
    world.chassis(node, "on")
    wait(world, 900)
