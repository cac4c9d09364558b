"""python3, for our programs on a node. Each is known by its first line; tests/daemons runs the real ones."""

import json

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.servers.commands import offered_ports, pings, rbd
from pytest_pveha.sim.servers.commands.registry import command
from pytest_pveha.sim.servers.shell import Invocation, Result
from pytest_pveha.sim.world import bridges, guest_services
from pytest_pveha.sim.world.model import ArpListener
from pytest_pveha.sim.world.traffic import Neighbour

_LINK_LOCAL = "fe80::be24:11ff:fe00:1"
"""A VM's firmware answers there too, while it tries to boot from the network."""
_NEXT_ARP = 45.0
"""Seconds until a VM that has booted renews a neighbour's entry (arp(7), base_reachable_time)."""


@command("python3")
def _python3(call: Invocation) -> Result:
    programs = {
        "# pveha-ceph-load 1": rbd.load,
        "# pveha-neighbour 1": _neighbour,
        "# pveha-first-arp 1": _first_arp,
        "# pveha-offered-ports 1": offered_ports.play,
        "# pveha-tagged-frames 1": _tagged_frames,
        "# pveha-pings 1": pings.play,
    }
    is_piped = call.args[:2] == ["-I", "-"] and len(call.args) == 4
    program = programs.get(call.input.partition("\n")[0]) if is_piped else None
    return program(call) if program else Result(1, err="python3: this program is not played here\n")


def _neighbour(call: Invocation) -> Result:
    """Play the program in a copy's closed network. A report shows only ports that an earlier one has asked for."""
    world = call.facts.world
    node = call.facts.node
    job = json.loads(call.args[3])
    bridge = bridges.added(world, node).get(job["bridges"][0])
    if bridge is not None and call.args[2] == "start":
        bridge.neighbour = Neighbour(job["nics"], leases=job["leases"])
        return Result()
    if bridge is None or bridge.neighbour is None:
        return Result(1, err="[Errno 111] Connection refused\n")
    if call.args[2] == "connect":
        bridge.neighbour.peers = job["peers"]
        return Result()
    if call.args[2] == "expect":
        bridge.neighbour.leases |= job["leases"]
        return Result()
    wanted = bridge.neighbour.wanted
    bridge.neighbour.wanted = job["ports"]
    swept = [range(first, last + 1) for first, last in bridge.neighbour.swept]
    bridge.neighbour.swept = job["swept"]
    spoken_to = bridge.neighbour.spoken_to
    bridge.neighbour.spoken_to = job["spoken_to"]
    addresses = []
    sockets = []
    leased = []
    for guest in world.guests.values():
        plugged = [key for key, nic in bridges.nics(world, guest).items() if nic.get("bridge") in job["bridges"]]
        is_heard = any(bridges.port_of(guest, key) in bridge.neighbour.nics for key in plugged)
        if not is_heard or node.name not in guest.processes:
            continue
        if guest.spec.dhcp_server and guest_services.has_network(world, guest):
            leased.append(bridges.port_of(guest, "net0"))
        own = bridges.copy_address(world, guest)
        addresses.append(own if own and guest_services.has_network(world, guest) else _LINK_LOCAL)
        if own:
            mute = set(spoken_to).difference(guest_services.replying(world, guest))
            accepting = set(guest_services.accepting(world, guest)) - mute
            sockets += [(own, port) for port in sorted(accepting) if any(port in tried for tried in (wanted, *swept))]
    asked = {address: [one.tries, one.pause, one.via] for address, one in bridge.neighbour.asked.items()}
    report: dict[str, object] = {"addresses": addresses, "sockets": sockets, "asked": asked, "leased": leased}
    report["gave_way"] = bridge.neighbour.gave_way
    report["asked_ports"] = {address: sorted(one.ports) for address, one in bridge.neighbour.asked.items()}
    return Result(out=json.dumps(report) + "\n")


def _tagged_frames(call: Invocation) -> Result:
    """Play the program that listens for the VLANs that guests tag themselves."""
    world = call.facts.world
    ports = json.loads(call.args[3])["ports"]
    heard: dict[str, list[int]] = {}
    for guest in world.guests.values():
        port = bridges.port_of(guest, "net0")
        if port in ports and call.facts.node.name in guest.processes:
            heard[port] = list(world.points.ask("own_vlans", (), guest))
    return Result(out=json.dumps({port: vlans for port, vlans in heard.items() if vlans}) + "\n")


def _first_arp(call: Invocation) -> Result:
    """Play the program that waits for a VM's first ARP packet, or for the next one of a VM that has booted."""
    world = call.facts.world
    node = call.facts.node
    job = json.loads(call.args[3])
    if call.args[2] == "start":
        node.arp_listeners[job["name"]] = ArpListener(job["nics"], world.timeline.now, node.life)
        return Result()
    listener = node.arp_listeners.get(job["name"])
    if listener is None or listener.life != node.life:
        return Result(1, err="[Errno 111] Connection refused\n")
    for guest in world.guests.values():
        process = guest.processes.get(node.name)
        heard = [key for key in bridges.nics(world, guest) if bridges.port_of(guest, key) in listener.nics]
        if process is None or not heard:
            continue
        if guest_services.has_network(world, guest) and world.points.ask("sends_arp", True, guest):
            age = (world.timeline.now - process.booted_at) / SECOND - process.boot_seconds * guest_services.EARLY
            listened = (world.timeline.now - listener.since) / SECOND
            if age > listened:
                age = listened - _NEXT_ARP
            if age >= 0:
                report = {"address": world.network.guest_address(guest.vmid, min(heard)), "age": age}
                return Result(out=json.dumps(report) + "\n")
    return Result(out="{}\n")
