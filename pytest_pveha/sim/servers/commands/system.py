"""System information, and the commands that every script uses."""

import re
from datetime import UTC, datetime

from pytest_pveha.sim.servers import generated_files
from pytest_pveha.sim.servers.commands.registry import command
from pytest_pveha.sim.servers.facts import KERNEL_BUILD
from pytest_pveha.sim.servers.shell import Invocation, Result
from pytest_pveha.sim.world import bridges


@command("true", ":")
def _true(_: Invocation) -> Result:
    return Result()


@command("false")
def _false(_: Invocation) -> Result:
    return Result(1)


@command("echo")
def _echo(call: Invocation) -> Result:
    if call.args[:1] == ["-n"]:
        return Result(out=" ".join(call.args[1:]))
    return Result(out=" ".join(call.args) + "\n")


@command("sleep")
def _sleep(call: Invocation) -> Result:
    units = {"s": 1, "m": 60, "h": 3600}
    seconds = 0.0
    for arg in call.args:
        match = re.fullmatch(r"(\d*\.?\d+)([smh]?)", arg)
        if match is None:
            return Result(1, err=f"sleep: invalid time interval ‘{arg}’\n")
        seconds += float(match[1]) * units[match[2] or "s"]
    return Result(wait=seconds)


@command("hostname")
def _hostname(call: Invocation) -> Result:
    if call.args == ["-I"]:
        node = call.facts.node
        world = call.facts.world
        ceph = world.ceph
        known = list(dict.fromkeys([world.network.management(node), *world.network.addresses(node)]))
        if ceph is not None and not ceph.spec.mesh:  # it leaves out the loopback interface
            known += [ceph.network.address(node.name, kind) for kind in ceph.network.kinds]
        return Result(out=" ".join(known) + " \n")
    return Result(out=f"{call.facts.node.name}\n")


@command("printenv")
def _printenv(call: Invocation) -> Result:
    values = [call.env[name] for name in call.args if name in call.env]
    return Result(0 if len(values) == len(call.args) else 1, "".join(f"{value}\n" for value in values))


@command("uname")
def _uname(call: Invocation) -> Result:
    facts = call.facts
    machine = facts.world.points.ask("architecture", "x86_64", facts.node)
    parts = {"s": "Linux", "n": facts.node.name, "r": facts.kernel, "v": KERNEL_BUILD, "m": machine, "o": "GNU/Linux"}
    letters = "".join(arg[1:] for arg in call.args) or "s"
    if "a" in letters:
        letters = "snrvmo"
    return Result(out=" ".join(parts[letter] for letter in parts if letter in letters) + "\n")


@command("lspci")
def _lspci(call: Invocation) -> Result:
    """``lspci -n``: a host bridge, a SATA controller, and a NIC with two ports."""
    devices = (
        "00:00.0 0600: 8086:2020",
        "00:17.0 0106: 8086:a182",
        "3b:00.0 0200: 8086:1572",
        "3b:00.1 0200: 8086:1572",
    )
    return Result(out="".join(f"{device} (rev 02)\n" for device in devices))


@command("uptime")
def _uptime(call: Invocation) -> Result:
    booted = datetime.fromtimestamp(int(call.facts.now - call.facts.uptime()), UTC)
    if "-s" in call.args:
        return Result(out=f"{booted:%Y-%m-%d %H:%M:%S}\n")
    minutes = int(call.facts.uptime() // 60)
    now = datetime.fromtimestamp(int(call.facts.now), UTC)
    return Result(out=f" {now:%H:%M:%S} up {minutes} min,  0 users,  load average: 0.10, 0.10, 0.10\n")


@command("date")
def _date(call: Invocation) -> Result:
    now = call.facts.now
    moment = datetime.fromtimestamp(int(now), UTC)
    wanted = next((arg[1:] for arg in call.args if arg.startswith("+")), None)
    if wanted is None:
        return Result(out=f"{moment:%a %b} {moment.day:2d} {moment:%H:%M:%S} UTC {moment:%Y}\n")
    nanoseconds = round((now - int(now)) * 1e6) * 1000
    known = wanted.replace("%N", f"{nanoseconds:09d}").replace("%3N", f"{nanoseconds // 1_000_000:03d}")
    return Result(out=moment.strftime(known.replace("%s", str(int(now)))) + "\n")


@command("command", "which", "type")
def _which(call: Invocation) -> Result:
    programs = (*call.names, "command", "sudo", "sh", "bash", "timeout", "env")
    names = [arg.rpartition("bin/")[2] for arg in call.args]
    known = [name for name in names if name in programs]
    return Result(0 if known else 1, "".join(f"/usr/bin/{name}\n" for name in known))


@command("sysctl")
def _sysctl(call: Invocation) -> Result:
    """Print or set parameters that the world has a file for. Wording and status: procps 4.0."""
    out = ""
    err = ""
    for name in (arg for arg in call.args if not arg.startswith("-")):
        path = f"/proc/sys/{name.replace('.', '/')}"
        value = bridges.sysctl(call.facts.world, call.facts.node, name) or generated_files.content(call.facts, path)
        if value is None:
            err += f"sysctl: cannot stat {path}: No such file or directory\n"
        else:
            out += value if "-n" in call.args else f"{name} = {value}"
    return Result(1 if err else 0, out, err)
