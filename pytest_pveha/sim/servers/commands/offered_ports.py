"""Plays the program that tries a production guest's ports. tests/daemons runs the real one."""

import json
from typing import Any, Final

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.servers.shell import Invocation, Result
from pytest_pveha.sim.world import bridges, guest_services
from pytest_pveha.sim.world.model import Guest, Node, PortTries
lazy from pytest_pveha.sim.world.cluster import Cluster

_PORTS_A_SECOND: Final = 1000
_CONFIRMS: Final = 6.0
"""Seconds from the end of a search's sweep until its result."""
_TRIES_AGAIN: Final = 7.0
"""Seconds between two tries of an awaited port."""


def play(call: Invocation) -> Result:
    world = call.facts.world
    node = call.facts.node
    job = json.loads(call.args[3])
    now = world.timeline.now
    if call.args[2] == "start":
        guest = next((guest for guest in world.guests.values() if _has_ports(world, guest, node, job["nics"])), None)
        if guest is None:
            return Result(1, err="no interface with this name\n")
        booted_at = guest.processes[node.name].booted_at
        node.port_tries[job["name"]] = PortTries(job, guest.vmid, booted_at, node.life, since=now, asked_at=now)
        return Result()
    tries = node.port_tries.get(job["name"])
    if tries is None or not _still_runs(world, node, tries):
        return Result(1, err="[Errno 111] Connection refused\n")
    tries.asked_at = now
    if call.args[2] == "stop":
        del node.port_tries[job["name"]]
    report = _watched(world, tries) if tries.job["ports"] else _searched(world, tries)
    return Result(out=json.dumps(report) + "\n")


def _has_ports(world: Cluster, guest: Guest, node: Node, nics: list[str]) -> bool:
    own = {bridges.port_of(guest, key) for key in bridges.nics(world, guest)} if node.name in guest.processes else set()
    return own.issuperset(nics)


def _still_runs(world: Cluster, node: Node, tries: PortTries) -> bool:
    guest = world.guests.get(tries.vmid)
    process = guest.processes.get(node.name) if guest else None
    is_awaited = world.timeline.now - tries.asked_at <= tries.job["waits"] * SECOND
    return tries.life == node.life and process is not None and process.booted_at == tries.booted_at and is_awaited


def _searched(world: Cluster, tries: PortTries) -> dict[str, Any]:
    addresses = _addresses(world, tries)
    sweeps = len(addresses) * _swept_seconds(tries) + _CONFIRMS
    is_done = world.timeline.now - tries.since >= max(sweeps, tries.job["listens"]) * SECOND
    return {"done": is_done, "addresses": addresses if is_done else {}}


def _watched(world: Cluster, tries: PortTries) -> dict[str, Any]:
    """Return what the last try has shown. A port that isn't awaited is found a whole sweep after it was first open."""
    now = world.timeline.now
    if now - tries.tried_at >= _TRIES_AGAIN * SECOND or not tries.found:
        tries.tried_at = now
        tries.found = _addresses(world, tries)
        for address in tries.found.values():
            address["ports"] = [port for port in address["ports"] if _is_found(tries, port, now)]
    return {"done": False, "addresses": tries.found}


def _is_found(tries: PortTries, port: int, now: int) -> bool:
    if port in tries.job["ports"]:
        return True
    is_swept = any(first <= port <= last for first, last in tries.job["swept"])
    return is_swept and now - tries.open_since.setdefault(port, now) >= _swept_seconds(tries) * SECOND


def _swept_seconds(tries: PortTries) -> float:
    return float(sum(last + 1 - first for first, last in tries.job["swept"])) / _PORTS_A_SECOND


def _addresses(world: Cluster, tries: PortTries) -> dict[str, Any]:
    """Return each address that the program finds. A guest that sends no ARP packet doesn't answer one either."""
    guest = world.guests[tries.vmid]
    if not (guest_services.has_network(world, guest) and world.points.ask("sends_arp", True, guest)):
        return {}
    found = {}
    for key in bridges.nics(world, guest):
        ports = sorted(set(guest_services.accepting(world, guest)))
        address = world.network.guest_address(guest.vmid, key)
        found[address] = {"nic": bridges.port_of(guest, key), "tagged": False, "ports": ports}
    return found
