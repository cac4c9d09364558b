"""A guest's process as its node sees it: kill, lxc-info, lxc-attach.

A container's monitor and its init are one process here. Format: lxc-info(1) with -p -H; lxc-attach of LXC 5.0.2.
"""

from pytest_pveha.sim.servers.commands.registry import command, option
from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.servers.shell import Invocation, Result
from pytest_pveha.sim.world.files import Stalled
from pytest_pveha.sim.world.model import Guest, GuestProcess

_DEADLY = frozenset({"-9", "-KILL", "-SIGKILL"})


def processes_here(facts: NodeFacts) -> list[tuple[Guest, GuestProcess]]:
    """Return the guests that run on the node, with their processes."""
    name = facts.node.name
    return [(guest, guest.processes[name]) for guest in facts.world.guests.values() if name in guest.processes]


@command("kill")
def _kill(call: Invocation) -> Result:
    signals = [arg for arg in call.args if arg.startswith("-")]
    pid = next((arg for arg in call.args if not arg.startswith("-")), "")
    for guest, process in processes_here(call.facts):
        if str(process.pid) == pid:
            if _DEADLY.intersection(signals):
                call.facts.world.kill_guest(guest.vmid, call.facts.node.name)
            return Result()
    return Result(1, err=f"bash: line 1: kill: ({pid}) - No such process\n")


@command("lxc-info")
def _lxc_info(call: Invocation) -> Result:
    words = dict(zip(call.args, [*call.args[1:], ""], strict=True))
    name = words.get("-n", "")
    for guest, process in processes_here(call.facts):
        if guest.kind == "ct" and str(guest.vmid) == name:
            return Result(out=f"{process.pid}\n")
    return Result(1, err=f"{name} doesn't exist\n")


@command("lxc-attach")
def _lxc_attach(call: Invocation) -> Result:
    """Run a program in a container that runs here. It needs no /etc/pve, and waits while the container is frozen."""
    name = option(call.args, "-n")
    words = call.args[call.args.index("--") + 1 :]
    guest = call.facts.world.guests.get(int(name)) if name and name.isdecimal() else None
    if guest is not None and guest.kind == "ct" and (process := guest.processes.get(call.facts.node.name)):
        if guest.paused:
            raise Stalled
        return Result(*call.facts.world.canaries.run(guest, process, words, call.input))
    where = f"lxc-attach: {name}: ../src/lxc/attach.c"
    return Result(
        1,
        err=f"{where}: get_attach_context: 406 Connection refused - Failed to get init pid\n"
        f"{where}: lxc_attach: 1470 Connection refused - Failed to get attach context\n",
    )
