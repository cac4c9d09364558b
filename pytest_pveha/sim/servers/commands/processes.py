"""Processes: ps and pgrep."""

import re

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.servers.commands.registry import command, options
from pytest_pveha.sim.servers.facts import DESCRIPTIONS, NodeFacts, date_text
from pytest_pveha.sim.servers.shell import Invocation, Result
from pytest_pveha.sim.world.ceph.model import kind_of
from pytest_pveha.sim.world.model import Guest, GuestProcess

_DAEMONS = {
    "corosync": "/usr/sbin/corosync -f",
    "corosync-qdevice": "/usr/sbin/corosync-qdevice -f",
    "pve-cluster": "/usr/bin/pmxcfs",
    "pve-ha-crm": "pve-ha-crm",
    "pve-ha-lrm": "pve-ha-lrm",
    "watchdog-mux": "/usr/sbin/watchdog-mux",
    "pvedaemon": "pvedaemon",
    "pveproxy": "pveproxy",
    "pvestatd": "pvestatd",
    "pvescheduler": "pvescheduler",
    "spiceproxy": "spiceproxy",
    "sshd": "sshd: /usr/sbin/sshd -D [listener] 0 of 10-100 startups",
}

_CLONE = 1_000_000
"""From the pid of a container's lxc-start to that of its clone, which no other process has."""


def _stopped(facts: NodeFacts) -> set[int]:
    """Return the pids of halted processes, which got SIGSTOP."""
    return {facts.unit(name).pid for name in facts.node.halted}


def _processes(facts: NodeFacts) -> list[tuple[int, float, str]]:
    """Return age in seconds and command line of each process, by pid."""
    processes = [(1, facts.uptime(), "/sbin/init")]
    for name, line in _DAEMONS.items():
        if name not in facts.node.units and name not in DESCRIPTIONS:
            continue  # a node without it
        pid, since = facts.main_process(name)
        if pid:
            processes.append((pid, facts.now - since, line))
    for name, state in facts.node.units.items():
        if (kind := kind_of(name)) and state.pid:
            age = (facts.world.timeline.now - state.since) / SECOND
            line = f"/usr/bin/{kind} -f --cluster ceph --id {name.partition('@')[2]} --setuser ceph --setgroup ceph"
            processes.append((state.pid, age, line))
    for guest in facts.world.guests.values():
        process = guest.processes.get(facts.node.name)
        if process is not None:
            age = (facts.world.timeline.now - process.started_at) / SECOND
            processes.append((process.pid, age, _guest_line(guest, process)))
            if guest.kind == "ct" and age < guest.spec.boot_seconds and not process.answering:
                # lxc-start clones itself to set the container up, and the clone has its command line until it runs init
                processes.append((process.pid + _CLONE, min(age, 1.0), _guest_line(guest, process)))
    streams = facts.world.network.traffic.kernels[facts.node.name].streams
    return sorted([*processes, *((stream.pid, 0.0, stream.line) for stream in streams)])


def _guest_line(guest: Guest, process: GuestProcess) -> str:
    vmid = guest.vmid
    if guest.kind == "ct":
        return f"/usr/bin/lxc-start -F -n {vmid}"
    return (
        f"/usr/bin/kvm -id {vmid} -name {guest.name},debug-threads=on -no-shutdown"
        f" -chardev socket,id=qmp,path=/var/run/qemu-server/{vmid}.qmp,server=on,wait=off -mon chardev=qmp,mode=control"
        f" -pidfile /var/run/qemu-server/{vmid}.pid -daemonize -smp 1,sockets=1,cores=1,maxcpus=1 -nodefaults"
        f" -vga none -nographic -cpu host,+kvm_pv_eoi,+kvm_pv_unhalt -m {guest.spec.memory_bytes >> 20}"
        f"{' -S' if process.waiting else ''}"
    )


_TITLES = {
    "pid": "PID", "ppid": "PPID", "etimes": "ELAPSED", "args": "COMMAND", "cmd": "CMD", "command": "COMMAND",
    "comm": "COMMAND", "stat": "STAT", "user": "USER", "pcpu": "%CPU", "pmem": "%MEM", "lstart": "STARTED",
}  # fmt: skip
"""The supported columns, with their headings (ps(1), procps 4.0)."""


@command("ps")
def _ps(call: Invocation) -> Result:
    columns = [column for value in options(call.args, "-o", "--format") for column in value.split(",")] or [
        "pid",
        "args",
    ]
    titles = [
        (name.partition(":")[0], equals, title) for name, equals, title in (column.partition("=") for column in columns)
    ]
    if unknown := [name for name, _, _ in titles if name not in _TITLES]:
        return Result(1, err=f"ps: the column {unknown[0]} is not played here\n")
    widths = {"pid": 7, "ppid": 7, "etimes": 7}
    rows = []
    halted = _stopped(call.facts)
    wanted = options(call.args, "-p", "--pid")
    programs = options(call.args, "-C")
    names = [name for name, _, _ in titles]
    if not all(equals and not title for _, equals, title in titles):
        rows.append([title if equals else _TITLES[name] for name, equals, title in titles])
    for pid, age, line in _processes(call.facts):
        program = line.split()[0].rpartition("/")[2].rstrip(":")
        if (wanted and str(pid) not in wanted) or (programs and program not in programs):
            continue
        values = {"pid": str(pid), "ppid": "1", "etimes": str(int(age)), "args": line, "cmd": line, "command": line}
        values |= {
            "comm": program,
            "stat": "Ts" if pid in halted else "Ss",
            "user": "root",
            "pcpu": "0.0",
            "pmem": "0.1",
        }
        if "lstart" in names:
            values["lstart"] = date_text(round(call.facts.now - age, 3))
        rows.append([values[name] for name in names])
    lines = [" ".join(v.rjust(widths.get(n, 0)) for n, v in zip(names, row, strict=True)).rstrip() for row in rows]
    return Result(out="".join(f"{line}\n" for line in lines))


@command("pgrep")
def _pgrep(call: Invocation) -> Result:
    pattern = next((arg for arg in call.args if not arg.startswith("-")), "")
    pids = [pid for pid, _, line in _processes(call.facts) if re.search(pattern, line)]
    return Result(0 if pids else 1, "".join(f"{pid}\n" for pid in pids))
