"""tc and modprobe, and streams over SSH in the background. Outputs as recorded with iproute2 6.15."""

import json
import re
from typing import Any

from pytest_pveha.sim.servers.commands.registry import command
from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.servers.links import link_to, links_with_addresses, nic_below
from pytest_pveha.sim.servers.shell import Invocation, Result
from pytest_pveha.sim.world.traffic import Filter, Kernel, Netem, TrafficStream


def _kernel(facts: NodeFacts) -> Kernel:
    traffic = facts.world.network.traffic
    traffic.settle()
    return traffic.kernels[facts.node.name]


def _changed(facts: NodeFacts) -> Result:
    facts.world.network.traffic.changed(facts.node)
    return Result()


@command("modprobe")
def _modprobe(call: Invocation) -> Result:
    module = next((arg for arg in call.args if not arg.startswith("-")), "")
    return Result(0 if call.facts.world.points.ask("kernel_module", True, call.facts.node, module) else 1)


@command("tc")
def _tc(call: Invocation) -> Result:
    facts = call.facts
    kernel = _kernel(call.facts)
    match [arg for arg in call.args if arg not in ("-j", "-s")]:
        case ["qdisc", "show", "dev", name]:
            return Result(out=f"{json.dumps(_qdiscs(facts, name))}\n")
        case ["qdisc", "add", "dev", name, "clsact"] if name not in kernel.clsact:
            kernel.clsact.add(name)
        case ["qdisc", "del", "dev", name, "clsact"] if name in kernel.clsact:
            kernel.clsact.remove(name)
            kernel.filters = [one for one in kernel.filters if one.interface != name]
        case ["qdisc", "add", "dev", name, "root", "netem", "limit", _, "delay", delay, _, "loss", loss]:
            now = facts.world.timeline.now
            kernel.devices[name] = Netem(float(delay.removesuffix("ms")), float(loss.removesuffix("%")), now)
        case ["filter", "show", "dev", name, side]:
            own = [one for one in kernel.filters if one.interface == name and side == "egress"]
            return Result(out="".join(f"filter protocol ip pref {one.priority} flower chain 0 \n" for one in own))
        case ["filter", "add", "dev", name, "egress", "pref", priority, *words] if name in kernel.clsact:
            address, port = (words[words.index(key) + 1] for key in ("dst_ip", "dst_port"))
            kernel.filters.append(Filter(name, int(priority), address, int(port), words[-1]))
        case ["filter", "del", "dev", name, "egress", "pref", priority] if name in kernel.clsact:
            kernel.filters = [one for one in kernel.filters if (one.interface, one.priority) != (name, int(priority))]
        case _:
            return Result(2, err="RTNETLINK answers: Invalid argument\n")
    return _changed(facts)


def _qdiscs(facts: NodeFacts, name: str) -> list[dict[str, Any]]:
    kernel = _kernel(facts)
    if kernel.devices.get(name):
        passed, dropped = facts.world.network.traffic.packets(facts.node, name)
        return [{"kind": "netem", "handle": "8001:", "root": True, "packets": passed, "drops": dropped}]
    hook = "clsact" if name in kernel.clsact else facts.world.points.ask("ingress_qdisc", "", facts.node, name)
    root = {"kind": "mq", "handle": "0:", "root": True, "options": {}}
    return [root, *([{"kind": hook, "handle": "ffff:", "parent": "ffff:fff1", "options": {}}] if hook else [])]


def ip_link(facts: NodeFacts, words: list[str]) -> Result | None:
    """Run ``ip`` for ifb devices and the NICs' counters; None if it is about something else."""
    kernel = facts.world.network.traffic.kernels[facts.node.name]
    match words:
        case ["-j", "link", "show", "type", "ifb"]:
            return Result(out=f"{json.dumps([{}, *({'ifname': name} for name in kernel.devices)])}\n")
        case ["-j", "-s", "link", "show"]:
            counted = _kernel(facts).received.items()
            rows = [{"ifname": nic, "stats64": {"rx": {"bytes": int(count)}}} for nic, count in counted]
            return Result(out=f"{json.dumps(rows)}\n")
        case ["link", "add", "name", name, "type", "ifb"]:
            kernel.devices[name] = None
            return Result()
        case ["link", "set", "dev", name, "up"] if name in kernel.devices:
            return Result()
        case ["link", "del", "dev", name] if name in kernel.devices:
            del _kernel(facts).devices[name]
            return _changed(facts)
    return None


@command("setsid")
def _setsid(call: Invocation) -> Result:
    facts = call.facts
    world = call.facts.world
    match call.args:
        case ["-f", "timeout", seconds, "nice", "ssh", *words]:
            host = next(word.partition("@")[2] for word in words if "@" in word)
            running = (NodeFacts(world, node) for node in world.nodes.values() if node.running)
            if peer := next((one for one in running if host in _addresses(one)), None):
                nic = _nic_to(facts, host)
                port = _nic_to(peer, host)
                rings = world.network.addresses(peer.node)
                links = tuple(link for link, own in enumerate(rings) if _nic_to(peer, own) == port)
                pid = world.new_pid(facts.node)
                line = " ".join(["ssh", *words])
                world.network.traffic.start(
                    TrafficStream(pid, line, facts.node, nic, peer.node, port, links), float(seconds)
                )
            return Result()
    return Result(1, err="setsid: only a stream over ssh is played\n")


def _addresses(facts: NodeFacts) -> list[str]:
    return [own["local"] for link in links_with_addresses(facts) for own in link["addr_info"]]


def _nic_to(facts: NodeFacts, address: str) -> str:
    return nic_below(facts, link_to(facts, address))


@command("pkill")
def _pkill(call: Invocation) -> Result:
    """End streams; no other process."""
    found = [stream for stream in _kernel(call.facts).streams if re.search(call.args[-1], stream.line)]
    for stream in found:
        call.facts.world.network.traffic.stop(stream)
    return Result(0 if found else 1)
