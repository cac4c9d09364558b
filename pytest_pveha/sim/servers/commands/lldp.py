"""The neighbours of a node's NICs: lldpctl, in the format ``keyvalue``. Proxmox VE doesn't install it."""

from pytest_pveha.sim.servers.commands.registry import command
from pytest_pveha.sim.servers.facts import digest
from pytest_pveha.sim.servers.shell import Invocation, Result


@command("lldpctl")
def _lldpctl(call: Invocation) -> Result:
    switches = call.facts.world.points.ask("lldp_switches", dict[str, str](), call.facts.node)
    if not switches:
        return Result(127, err="bash: line 1: lldpctl: command not found\n")
    if call.args != ["-f", "keyvalue"]:
        return Result(1, err="lldpctl: only -f keyvalue is played\n")
    lines: list[str] = []
    for nic, switch in switches.items():
        mac = bytes.fromhex(digest(switch)[:12]).hex(":")
        facts = {"via": "LLDP", "chassis.mac": mac, "chassis.name": switch, "port.ifname": f"Eth1/{len(lines)}"}
        lines += [f"lldp.{nic}.{key}={value}\n" for key, value in facts.items()]
    return Result(out="".join(lines))
