"""Our program that pings guests and nodes across the guests' networks."""

import json
from dataclasses import replace

from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.servers.shell import Invocation, Result
from pytest_pveha.sim.world import bridges, guest_services
from pytest_pveha.sim.world.configs import config_of
from pytest_pveha.sim.world.model import Guest, Node

_SMALL = 1400
_PATIENCE = 1.0


def play(call: Invocation) -> Result:
    """Every network of guests is routed, and the node sends from its management address."""
    own = call.facts.world.network.management(call.facts.node)
    senders = [own if _is_answered(call.facts, address, size) else "" for address, size in json.loads(call.args[3])]
    return Result(out=f"{json.dumps(senders)}\n", wait=0.02 if all(senders) else _PATIENCE)


def _is_answered(facts: NodeFacts, address: str, size: int) -> bool:
    world = facts.world
    target = _holder(facts, address)
    if target is None or not all(_leads_out(facts, node) for node in (facts.node, target)):
        return False
    return size <= _SMALL or bool(world.points.ask("large_packets_arrive", True, facts.node, target))


def _leads_out(facts: NodeFacts, node: Node) -> bool:
    return node.bridge_up and facts.world.bonds.carries(node, "guest") and facts.world.switches.carries("guest")


def _holder(facts: NodeFacts, address: str) -> Node | None:
    """Return the node behind whose bridge that address responds now."""
    world = facts.world
    for node in world.nodes.values():
        if world.network.management(node) == address:
            return node if node.running and node is not facts.node and not world.spec.firewall else None
    guest, key = guest_with(facts, address)
    if guest is None or key not in bridges.nics(world, guest):
        return None
    places = (world.nodes[name] for name in guest.processes)
    return next((node for node in places if _responds(facts, guest, key, node)), None)


def guest_with(facts: NodeFacts, address: str) -> tuple[Guest | None, str]:
    """Return the guest that has this address, and the key of its NIC."""
    world = facts.world
    for guest in world.guests.values():
        if not address.endswith(f".{guest.vmid & 255}"):  # that spares us the configurations of all others
            continue
        for key in {"net0", *bridges.nics(world, guest)}:
            if world.network.guest_address(guest.vmid, key) == address:
                return guest, key
    return None, ""


def _responds(facts: NodeFacts, guest: Guest, key: str, node: Node) -> bool:
    """The guest's kernel answers, whatever its application does. ``guest_reachable`` is about a guest's first NIC."""
    world = facts.world
    process = guest.processes[node.name]
    config = config_of(world, guest)
    as_first = guest if key == "net0" else replace(guest, config=config | {"net0": config[key]})
    is_reachable = process.link_up and world.points.ask("guest_reachable", True, as_first, node)
    is_willing = world.points.ask("answers_pings", True, guest)
    return bool(guest_services.has_network(world, guest) and is_reachable and is_willing)
