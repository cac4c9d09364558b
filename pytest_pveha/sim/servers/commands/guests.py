"""qm and pct."""

import json
from collections.abc import Callable
from dataclasses import replace
from functools import partial

from pytest_pveha.sim.servers.commands.disk_moves import move_disk
from pytest_pveha.sim.servers.commands.new_guests import (
    clone,
    create,
    create_container,
    import_disk,
    with_macs,
    with_new_drives,
)
from pytest_pveha.sim.servers.commands.refusable_requests import attempt
from pytest_pveha.sim.servers.commands.registry import command, long_options, option, unknown_command
from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.servers.shell import Invocation, Result
from pytest_pveha.sim.world import bridges
from pytest_pveha.sim.world.configs import config_of, rewrite
from pytest_pveha.sim.world.model import Guest, Refused


@command("qm", "pct")
def _qm(call: Invocation) -> Result:
    facts = call.facts
    here = [
        guest for guest in facts.world.guests.values() if facts.view.config_nodes.get(guest.vmid) == facts.node.name
    ]
    match call.args:
        case ["disk", "move", vmid, *words]:
            return _qm(replace(call, args=["move-disk", vmid, *words]))
        case ["guest", "exec", vmid, *words]:
            return _qm(replace(call, args=["guest-exec", vmid, *words]))
        case ["list"]:
            return Result(out=_guest_table(facts, [guest for guest in here if guest.kind == "vm"]))
        case ["exec", vmid, "--", *words]:
            return _exec(call, vmid, words)
        case ["create" | "restore", vmid, archive, *_] if call.umask & 0o005 and not archive.startswith("-"):
            # the mapped root of an unprivileged container can't enter the folder that pct has made for it
            return Result(255, err=f"unable to create CT {vmid} - tar: /var/lib/lxc/{vmid}/rootfs: Permission denied\n")
        case ["create", vmid, *options] if vmid.isdecimal():
            return _create(facts, int(vmid), options)
        case ["restore", vmid, archive, *options] if vmid.isdecimal():
            return _create(facts, int(vmid), [archive, "--restore", "1", *options])
        case [verb, vmid, *words] if vmid.isdecimal():
            guest = next((guest for guest in here if str(guest.vmid) == vmid), None)
            if result := _no_such_guest(facts, vmid) if guest is None else _about(facts, guest, [verb, *words]):
                return result
    return unknown_command("qm", call.args)


@command("lxc-wait")
def _lxc_wait(call: Invocation) -> Result:
    vmid = option(call.args, "-n") or ""
    guest = call.facts.world.guests.get(int(vmid)) if vmid.isdecimal() else None
    if guest is None or option(call.args, "-s") != "STOPPED":
        return unknown_command("lxc-wait", call.args)
    return Result(until=lambda: call.facts.node.name not in guest.processes)


@command("qmrestore")
def _qmrestore(call: Invocation) -> Result:
    match call.args:
        case [archive, vmid, *options] if vmid.isdecimal():
            return _create(call.facts, int(vmid), ["--archive", archive, *options])
    return Result(255, err="400 not enough arguments\n")


def _create(facts: NodeFacts, vmid: int, words: list[str]) -> Result:
    """Make or restore a guest. Only pct takes an archive before its options."""
    restore = partial(facts.world.restores.begin, facts.node, user="root@pam")
    if words and not words[0].startswith("-"):
        if "restore" in (given := long_options(words[1:])):
            return _awaited(facts, partial(restore, "ct", vmid, words[0], given))
        return create_container(facts, vmid, given)
    if "archive" in (given := long_options(words)):
        return _awaited(facts, partial(restore, "vm", vmid, given["archive"], given))
    return create(facts, vmid, given)


def _about(facts: NodeFacts, guest: Guest, words: list[str]) -> Result | None:
    """Run a command about a guest of this node; None if it is unknown."""
    world = facts.world
    match words:
        case ["status"]:
            return Result(out=f"status: {'running' if facts.node.name in guest.processes else 'stopped'}\n")
        case ["config"]:
            return Result(out="".join(f"{key}: {value}\n" for key, value in sorted(config_of(world, guest).items())))
        case ["wait"]:
            return Result(until=lambda: facts.node.name not in guest.processes)
        case ["move-disk" | "move-volume", key, storage, *options]:
            return move_disk(facts, guest, key, storage, delete=long_options(options).get("delete") == "1")
        case ["guest-exec", "--", *program]:
            return _agent_exec(facts, guest, program)
        case ["unlock"]:
            return attempt(partial(world.restores.unlock, guest))
        case ["destroy", *options]:
            return _destroy(facts, guest, options)
        case ["clone", vmid, *options] if vmid.isdecimal() and "storage" in long_options(options):
            return clone(facts, guest, int(vmid), long_options(options))
        case ["set", "--delete", keys]:
            return attempt(partial(rewrite, world, guest, {}, keys.split(",")))
        case ["set", *options] if options:
            imports = any(",import-from=" in option for option in options)
            return (import_disk if imports else _set)(facts, guest, long_options(options))
        case ["start" | "stop" as verb, *_]:
            return _awaited(facts, partial(world.start_guest if verb == "start" else world.stop_guest, guest.vmid))
        case ["shutdown", *options]:
            timeout = float(long_options(options).get("timeout", 60))
            return _awaited(facts, partial(world.requests.shut_down, guest.vmid, "root@pam", timeout, force=False))
        case ["migrate", target, *options]:
            online = "online" in long_options(options)
            return _awaited(facts, partial(world.requests.migrate, guest.vmid, target, "root@pam", online=online))
    return None


def _awaited(facts: NodeFacts, begin: Callable[[], str]) -> Result:
    """Begin a task, and return its log when it has ended. For an HA guest, the task only writes the request down."""
    try:
        upid = begin()
    except Refused as refused:
        return Result(255, err=f"{refused}\n")
    task = next(task for task in facts.node.tasks if task.upid == upid)

    def ended() -> Result:
        log = "".join(f"{line}\n" for line in task.log[:-1])
        return Result(out=log) if task.exitstatus == "OK" else Result(255, log, f"{task.exitstatus}\n")

    return Result(until=lambda: task.endtime is not None, then=ended)


def _set(facts: NodeFacts, guest: Guest, given: dict[str, str]) -> Result:
    """Change the configuration. Of a VM that is logged (qemu-server, API2/Qemu.pm), of a container it isn't."""
    done = attempt(partial(rewrite, facts.world, guest, with_new_drives(facts, guest, with_macs(facts, given)), []))
    bridges.report_plugs(facts.world, guest)
    if guest.created and not done.status:
        guest.name = given.get("name") or given.get("hostname") or guest.name
        if "memory" in given and not guest.processes:
            guest.spec = replace(guest.spec, memory_bytes=int(given["memory"]) << 20)
    if done.status or guest.kind != "vm":
        return done
    words = " ".join(f"-{key} {value}" for key, value in given.items())
    facts.world.log(facts.node, "qm", f"<root@pam> update VM {guest.vmid}: {words}", facts.world.new_pid(facts.node))
    return Result(out=f"update VM {guest.vmid}: {words}\n")


def _destroy(facts: NodeFacts, guest: Guest, options: list[str]) -> Result:
    """Destroy the guest, and wait until it is gone."""
    given = {name.lstrip("-") for name in options}
    world = facts.world
    done = attempt(
        lambda: world.restores.destroy(
            guest,
            "root@pam",
            purge="purge" in given,
            unreferenced="destroy-unreferenced-disks" in given,
            skip_lock="skiplock" in given,
        )
    )
    return replace(done, until=lambda: guest.vmid not in world.guests) if done.status == 0 else done


def _exec(call: Invocation, vmid: str, words: list[str]) -> Result:
    """Run a program in a container with the shell's input; texts as in pct (pve-container, PVE/CLI/pct.pm)."""
    facts = call.facts
    guest = facts.world.guests.get(int(vmid)) if vmid.isdigit() else None
    if guest is None or guest.kind != "ct" or facts.view.config_node(guest) != facts.node.name:
        return Result(2, err=f"Configuration file 'nodes/{facts.node.name}/lxc/{vmid}.conf' does not exist\n")
    process = guest.processes.get(facts.node.name)
    if process is None:
        return Result(255, err=f"container '{vmid}' not running!\n")
    return Result(*facts.world.canaries.run(guest, process, words, call.input))


def _agent_exec(facts: NodeFacts, guest: Guest, words: list[str]) -> Result:
    """Run a program through a VM's agent. qm prints its result, and succeeds whatever that is (PVE/CLI/qm.pm)."""
    process = guest.processes.get(facts.node.name)
    if process is None or not process.agent_up:
        return Result(255, err="QEMU guest agent is not running\n")
    status, out, err = facts.world.canaries.run(guest, process, words, "")
    return Result(out=json.dumps({"exitcode": status, "exited": 1, "out-data": out, "err-data": err}) + "\n")


def _no_such_guest(facts: NodeFacts, vmid: str) -> Result:
    path = f"nodes/{facts.node.name}/qemu-server/{vmid}.conf"
    return Result(2, err=f"Configuration file '{path}' does not exist\n")


def _guest_table(facts: NodeFacts, guests: list[Guest]) -> str:
    out = "      VMID NAME                 STATUS     MEM(MB)    BOOTDISK(GB) PID       \n"
    for guest in sorted(guests, key=lambda guest: guest.vmid):
        process = guest.processes.get(facts.node.name)
        status, pid = ("running", process.pid) if process else ("stopped", 0)
        memory = guest.spec.memory_bytes >> 20
        out += f"{guest.vmid:10d} {guest.name:<20} {status:<10} {memory:<10d} {0:12.2f} {pid:<10d}\n"
    return out if guests else ""
