"""Guests that come and go between two commands. All of this runs in the site's process.

The site stays as healthy as it was drawn: HA has room for the guests of any one node. Even a retired guest can end
that, because HA then spreads the others differently.
"""

from collections.abc import Callable
from dataclasses import replace
from random import Random

from pytest_pveha.sim.spec import GIB
from pytest_pveha.sim.world import identities
from pytest_pveha.sim.world.configs import rewrite
from pytest_pveha.sim.world.model import Guest
from pytest_pveha.sim.world.replication import Job
from pytest_pveha.sim.world.world import World
from tests.proof.generated.lived_in_site import DATABASE, has_room_without
from tests.support.lasting_site import in_fork, wait

_OWNER = "root@pam"
_SETTLES = 60
_DRAWS = 8


def with_room(world: World, change: Callable[[World, str], str], seed: str) -> str:
    """Draw ``add`` or ``retire`` until HA has room afterwards, and do it. Return the guest's id; empty if none fits."""
    for attempt in range(_DRAWS):
        if in_fork(world, _leaves_room, change, f"{seed} {attempt}"):
            return change(world, f"{seed} {attempt}")
    return ""


def _leaves_room(world: World, change: Callable[[World, str], str], seed: str) -> bool:
    change(world, seed)
    return all(in_fork(world, has_room_without, node) for node in world.nodes)


def retire(world: World, seed: str) -> str:
    """Destroy a running guest that is in no HA rule, and return its id."""
    in_rules = {sid for rule in world.pmxcfs.store.rules.values() for sid in rule["resources"].split(",")}
    guest = Random(seed).choice([guest for guest in _ordinary(world) if guest.sid not in in_rules])
    world.pmxcfs.store.resources.pop(guest.sid, None)
    wait(world, _SETTLES)
    world.stop_guest(guest.vmid, _OWNER)
    wait(world, _SETTLES)
    world.restores.destroy(guest, _OWNER, purge=True)
    wait(world, _SETTLES)
    return guest.sid


def add(world: World, seed: str) -> str:
    """Start a small guest like one of the running HA guests. Return its id.

    It gets the number of a retired guest of its kind if there is one, as Proxmox VE proposes the lowest free number.
    """
    chance = Random(seed)
    model = chance.choice([guest for guest in _ordinary(world) if guest.spec.ha])
    node = chance.choice(list(world.nodes))
    retired = [old.vmid for old in world.spec.guests if old.kind == model.kind and old.vmid not in world.guests]
    vmid = min(retired, default=max(old.vmid for old in world.spec.guests) + 1)
    settings = [(key, value.replace(f"-{model.vmid}-", f"-{vmid}-")) for key, value in model.spec.settings]
    spec = replace(
        model.spec,
        vmid=vmid,
        name=f"new{vmid}-{chance.randrange(1000)}",
        node=node,
        ha=chance.random() < 2 / 3,
        group="",
        memory_bytes=2 * GIB,
        boot_seconds=chance.choice((8, 20, 20, 45)),
        settings=tuple((key, value) for key, value in settings if key != "net1"),  # that has the model's MAC address
    )
    guest = Guest(vmid, spec.name, spec.kind, spec, node, disk_node=node)
    world.spec = replace(world.spec, guests=(*(old for old in world.spec.guests if old.vmid != vmid), spec))
    identities.reserve(world, guest)
    creation = "qmcreate" if guest.kind == "vm" else "vzcreate"
    world.close_task(world.open_task(world.nodes[node], creation, str(vmid), _OWNER), "OK")
    world.truth("guest_added", {"guest": guest.sid, "boot_seconds": spec.boot_seconds, "ports": 0})
    _replicate_like(world, guest, model)
    world.start_guest(vmid, _OWNER)
    wait(world, _SETTLES)
    if spec.ha:
        world.pmxcfs.store.resources[guest.sid] = {"sid": guest.sid, "state": "started", "type": guest.kind}
    wait(world, _SETTLES)
    return guest.sid


def set_tags(world: World, vmid: int, tags: str) -> None:
    rewrite(world, world.guests[vmid], {"tags": tags}, ())


def _ordinary(world: World) -> list[Guest]:
    return [guest for guest in world.guests.values() if guest.processes and guest.name != DATABASE]


def _replicate_like(world: World, guest: Guest, model: Guest) -> None:
    """Replicate the guest to all other nodes if its model has replicas. Then it needs no rule."""
    if like := next((job for job in world.replication.jobs.values() if job.guest is model), None):
        targets = [node for node in world.nodes if node != guest.config_node]
        for number, target in enumerate(targets):
            world.replication.add(Job(guest, number, target, guest.config_node, like.schedule, like.seconds))
