"""What the owner does to the cluster, and what the oracle tries in forks. All of this runs in the site's process."""

from collections.abc import Iterator
from dataclasses import replace

from pytest_pveha.sim.spec import GIB
from pytest_pveha.sim.world.configs import config_of
from pytest_pveha.sim.world.model import Guest
from pytest_pveha.sim.world.world import World
from tests.oracle.services import Return
from tests.proof.generated.first_acceptance import needs_of
from tests.proof.generated.lived_in_site import has_room_without
from tests.proof.generated.needs.drawing import OUTSIDE, can_fail_over
from tests.support.lasting_site import in_fork, wait
from tests.support.node_losses import make_master, worst_loss

_SETTLES = 300
_IDLES = 800
"""Seconds after which the LRM of a node without guests is idle, and can take its lock again."""
_KEPT_FREE = 4 * GIB


# --- the owner


def add_to_ha(world: World, sid: str) -> bool:
    """Put the guest under HA, unless its owner knows that it can't run on another node."""
    guest = world.guest_of(sid)
    if not can_fail_over(world.storage_of(guest), dict(guest.spec.settings)):
        return False
    world.pmxcfs.store.resources[sid] = {"sid": sid, "state": "started", "type": guest.kind}
    wait(world, 60)
    return True


def keep_apart(world: World, rule: str, sids: str) -> None:
    assert world.spec.version >= "9", f"Proxmox VE {world.spec.version} has no HA rules."
    world.add_rule(next(iter(world.nodes)), "resource-affinity", rule, {"affinity": "negative", "resources": sids})
    wait(world, _SETTLES)


def guests_needed_by(world: World, sid: str) -> list[str]:
    guest = world.guest_of(sid)
    name_servers = {server for service in guest.spec.services for server in service.name_servers}
    return [need for need in needs_of(guest) | name_servers if need.startswith(("vm:", "ct:"))]


def needs_outside_machine(world: World, sid: str) -> bool:
    """Return whether the guest does, or one that it needs."""
    needs = needs_of(world.guest_of(sid))
    return any(need in OUTSIDE or needs_outside_machine(world, need) for need in needs)


def make_it_retry(world: World, sid: str) -> None:
    guest = world.guest_of(sid)
    guest.spec = replace(
        guest.spec, services=tuple(replace(service, gives_up=False) for service in guest.spec.services)
    )
    for process in guest.processes.values():
        process.services.ready.update(guest.spec.services)
    _back_up(world, guest)


def enable_services(world: World, sid: str) -> None:
    guest = world.guest_of(sid)
    by_hand = ("by hand", "in a session")
    services = [replace(one, starts="yes") if one.starts in by_hand else one for one in guest.spec.services]
    guest.spec = replace(guest.spec, services=tuple(services))
    _back_up(world, guest)


def install_agent(world: World, sid: str) -> None:
    """The restart that this takes is left out, because it would lose what nobody has enabled."""
    guest = world.guest_of(sid)
    guest.spec = replace(guest.spec, agent=True)
    if guest.config is not None:
        guest.config |= {"agent": "1"}
    for process in guest.processes.values():
        process.agent_up = True
    _back_up(world, guest)


def switch_failback_off(world: World, sid: str) -> None:
    store = world.pmxcfs.store
    if group := store.resources[sid].get("group"):
        store.groups[group]["nofailback"] = 1
    else:
        store.resources[sid]["failback"] = 0
    wait(world, 60)


def _back_up(world: World, guest: Guest) -> None:
    wait(world, 60)
    world.pbs.add(guest, config_of(world, guest), int(world.utc()))
    wait(world, 60)


# --- the oracle


def crowd(world: World) -> list[str]:
    """Move HA guests to those that they need, and then others to the node with most guests. Return who has moved.

    HA refuses or undoes a move that its rules forbid.
    """
    homes = {guest.sid: guest.config_node for guest in _under_ha(world)}
    pairs = list(_pairs(world))
    for guest, need in pairs:
        if not _move(world, guest, need.config_node) and need.sid in homes:
            _move(world, need, guest.config_node)
    fullest = max(world.nodes, key=lambda node: sum(guest.config_node == node for guest in _under_ha(world)))
    paired = {guest.sid for pair in pairs for guest in pair}
    for guest in sorted(_under_ha(world), key=lambda guest: guest.spec.uses):
        if guest.sid not in paired:
            _move(world, guest, fullest)
    wait(world, _IDLES)
    return [guest.sid for guest in _under_ha(world) if guest.config_node != homes.get(guest.sid)]


def _pairs(world: World) -> Iterator[tuple[Guest, Guest]]:
    for guest in _under_ha(world):
        yield from ((guest, other) for other in world.guests.values() if other.sid in needs_of(guest))


def _move(world: World, guest: Guest, node: str) -> bool:
    """Return whether the guest is on that node afterwards."""
    used = sum(other.spec.uses for other in world.guests.values() if node in other.processes)
    has_room = used + guest.spec.uses + _KEPT_FREE <= world.nodes[node].spec.memory_bytes
    if guest.config_node != node and has_room:
        world.crm_command(node, f"migrate {guest.sid} {node}")
        wait(world, _SETTLES)
    return guest.config_node == node


def _under_ha(world: World) -> list[Guest]:
    return [guest for guest in world.guests.values() if guest.processes and guest.sid in world.pmxcfs.store.resources]


def cut_each_node(world: World) -> dict[str, Return]:
    """Return what becomes of each running HA guest if its node fails as CRM master, whenever it returns."""
    returns: dict[str, Return] = {}
    for node in sorted({guest.config_node for guest in _under_ha(world)}):
        returns |= in_fork(world, _cut, node, in_fork(world, has_room_without, node))
    return returns


def _cut(world: World, node: str, has_memory: bool) -> dict[str, Return]:
    make_master(world, node)
    assert world.nodes[node].crm.state == "master"
    loss = worst_loss(world, node)
    away = [guest.sid for guest in _under_ha(world) if node in guest.processes]
    return {sid: Return(loss.serves[sid], loss.responds[sid], has_memory) for sid in away}
