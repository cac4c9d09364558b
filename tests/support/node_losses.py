"""Lose a node in forks of a simulated site, and let it return at its worst moments. No timer of the product is used."""

from dataclasses import dataclass
from math import inf

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.world.guest_services import serves_all, serves_tcp
from pytest_pveha.sim.world.world import World
from tests.support.lasting_site import in_fork, wait

PATIENCE = 900
"""Seconds after which a guest stays down."""
_LASTING = 10
"""Seconds for which a guest must serve before it counts as back."""
_REJOINS = 8
"""Seconds from the start of a node's system until HA has seen it."""


@dataclass
class Loss:
    """Seconds since the node's loss, by guest. They are infinite for never."""

    booted: dict[str, float]
    serves: dict[str, float]
    """Until its last service worked."""
    responds: dict[str, float]
    """Until its last service with a TCP port did."""
    fenced: float = inf

    def or_later(self, other: Loss) -> Loss:
        def later(own: dict[str, float], others: dict[str, float]) -> dict[str, float]:
            return {sid: max(seconds, others[sid]) for sid, seconds in own.items()}

        booted = later(self.booted, other.booted)
        return Loss(booted, later(self.serves, other.serves), later(self.responds, other.responds), self.fenced)


def make_master(world: World, master: str) -> None:
    """Any node may be CRM master when it fails, and that takes longest."""
    others = [node for node in world.nodes.values() if node.name != master]
    for node in others:
        world.systemd.stop(node, "pve-ha-crm.service")
    wait(world, 40)
    for node in others:
        world.systemd.start(node, "pve-ha-crm.service")
    wait(world, 20)


def lose(world: World, node: str, up_after: float | None = None) -> Loss:
    """Cut the node's power, or reset it so that its system is up after so many seconds. Call it in a fork."""
    guests = [guest for guest in world.guests.values() if node in guest.processes]
    never = dict.fromkeys((guest.sid for guest in guests), inf)
    loss = Loss(dict(never), dict(never), dict(never))
    began = world.timeline.now

    def note(kind: str, facts: dict) -> None:
        if kind == "recovery":
            loss.fenced = min(loss.fenced, (world.timeline.now - began) / SECOND)

    world.witness.write = note
    if up_after is None:
        world.mains(node, False)
    else:
        world.power.reset_now(world.nodes[node], "a dip of the mains", up_after)
    for second in range(1, PATIENCE):
        world.timeline.run_until(world.timeline.now + SECOND)
        guests = [guest for guest in guests if second - loss.serves[guest.sid] < _LASTING]
        if not any(guest.sid in world.pmxcfs.store.resources for guest in guests):
            break
        for guest in guests:
            if not world.guest_answering(guest.vmid):
                loss.booted[guest.sid] = loss.serves[guest.sid] = loss.responds[guest.sid] = inf
                continue
            loss.booted[guest.sid] = min(second, loss.booted[guest.sid])
            if serves_tcp(world, guest):
                loss.responds[guest.sid] = min(second, loss.responds[guest.sid])
            if serves_all(world, guest):
                loss.serves[guest.sid] = min(second, loss.serves[guest.sid])
    return loss


def worst_loss(world: World, node: str) -> Loss:
    """Return the latest times if the node stays off, or returns before its fence or before a container serves."""
    worst = in_fork(world, lose, node)
    moments = {worst.fenced - _REJOINS, worst.fenced}
    for sid, seconds in worst.serves.items():
        if sid.startswith("ct:") and _is_bound_to_nodes(world, sid):
            moments.add(seconds)
    for moment in sorted(moments):
        up_after = moment - _REJOINS
        if world.nodes[node].spec.boot_seconds <= up_after < inf:
            worst = worst.or_later(in_fork(world, lose, node, up_after))
    return worst


def _is_bound_to_nodes(world: World, sid: str) -> bool:
    store = world.pmxcfs.store
    has_rule = any(sid in rule["resources"].split(",") for rule in store.rules.values())
    return has_rule or "group" in store.resources.get(sid, {})
