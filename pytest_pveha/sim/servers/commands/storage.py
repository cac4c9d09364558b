"""Storages and replication in a node's shell.

Formats: pvesm and pvesr as pve-storage 9.1 (CLI/pvesm.pm) and pve-manager 9.2 (CLI/pvesr.pm) print them; zfs-list(8);
open-iscsi 2.1 (``iscsiadm -m session`` without a session ends with status 21); proc_pid_mounts(5) and findmnt(8).
"""

import json
from datetime import UTC, datetime
from pathlib import PurePosixPath

from pytest_pveha.sim.servers import api_backups, generated_files
from pytest_pveha.sim.servers.api_registry import ROOT, ApiError, Call
from pytest_pveha.sim.servers.commands.registry import command, option, unknown_command
from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.servers.luns import LunPath, sessions
from pytest_pveha.sim.servers.mounts import mounts
from pytest_pveha.sim.servers.shell import Invocation, Result
from pytest_pveha.sim.servers.storage_facts import entry, volumes
from pytest_pveha.sim.world.replication import Job

_NO_SESSIONS = 21
_SYNC = 3.0
"""Seconds for a run of a job that was added."""
_LOCK_WAIT = 60


@command("pvesm")
def _pvesm(call: Invocation) -> Result:
    if call.args[:1] == ["list"] and len(call.args) in (2, 4):
        return _list(call.facts, call.args[1], option(call.args, "--content", "-content"))
    if call.args[:1] == ["extractconfig"] and len(call.args) == 2:
        try:
            asked = Call(call.facts, ROOT, {"volume": call.args[1]})
            return Result(out=api_backups.backed_up_config(asked, call.facts.node.name))
        except ApiError as error:
            return Result(255, err=f"{error.message}\n")
    if call.args[:1] == ["free"] and len(call.args) == 2:
        return _free(call.facts, call.args[1])
    if call.args[:1] != ["status"]:
        return unknown_command("pvesm", call.args)
    facts = call.facts
    wanted = option(call.args[1:], "--storage", "-storage")
    stores = [storage for storage in facts.world.storages if wanted in (None, storage.name)]
    width = max(len(storage.name) for storage in stores) + 1 if stores else 5
    head = ("Type", "Status", "Total (KiB)", "Used (KiB)", "Available (KiB)", "%")
    out = "{:<{w}} {:>10} {:>10} {:>15} {:>15} {:>15} {:>8}\n".format("Name", *head, w=width)
    for storage in sorted(stores, key=lambda store: store.name):
        row = entry(facts, storage)
        share = 100 * row["used"] / row["total"] if row["total"] else 0.0
        word = "active" if row["active"] else "inactive"
        sizes = [row[key] // 1024 for key in ("total", "used", "avail")]
        out += "{:<{w}} {:>10} {:>10} {:>15} {:>15} {:>15} {: 7.2f}%\n".format(
            storage.name, row["type"], word, *sizes, share, w=width
        )
    return Result(out=out, wait=facts.world.storages.hangs(facts.node))


def _free(facts: NodeFacts, volume: str) -> Result:
    """Delete a backup, a replica, or a disk that no guest began with."""
    world = facts.world
    (storage, _, name) = volume.partition(":")
    replicas = {
        world.replication.volume(guest): (vmid, facts.node.name)
        for vmid, guest in world.guests.items()
        if (vmid, facts.node.name) in world.replication.copies
    }
    if storage in world.pbs.storages and (backup := world.pbs.find(name)):
        if backup.protected:  # only its task fails
            return Result(err=f"cannot remove protected volume '{name}' on '{storage}'\n")
        world.pbs.snapshots.remove(backup)
    elif volume in world.restores.seen_by(facts.node):
        del world.restores.volumes[volume]
    elif volume in replicas:
        del world.replication.copies[replicas[volume]]
    else:
        return Result(255, err=f"no such volume '{volume}'\n")
    return Result(out=f"Removed volume '{volume}'\n")


def _list(facts: NodeFacts, name: str, content: str | None) -> Result:
    """Return the storage's volumes, only those with a given content if one is named."""
    storage = next((other for other in facts.world.storages if other.name == name), None)
    if storage is None and name not in facts.world.pbs.storages:
        return Result(2, err=f"storage '{name}' does not exist\n")
    try:
        listed = volumes(facts, storage) if storage else api_backups.content(Call(facts, ROOT, {}), name)
    except ApiError as error:
        return Result(255, err=f"{error.message}\n")
    rows = [[row["volid"], row["format"], row["content"], row["size"], row.get("vmid", "")]
            for row in sorted(listed, key=lambda row: str(row["volid"]))
            if content in (None, row["content"])]  # fmt: skip
    wide = max((len(row[0]) for row in rows), default=5)
    out = f"{'Volid':<{wide}} {'Format':<7} {'Type':<9} {'Size':>14} {'VMID'}\n"
    return Result(
        out=out
        + "".join(f"{one:<{wide}} {two:<7} {three:<9} {size:>14} {vmid}\n" for one, two, three, size, vmid in rows)
    )


@command("pvesr")
def _pvesr(call: Invocation) -> Result:
    facts = call.facts
    replication = call.facts.world.replication
    match call.args[:1]:
        case ["list"]:
            out = f"{'JobID':<20} {'Target':<20} {'Schedule':>10} {'Rate':>5} {'Enabled':>8}\n"
            for job in replication.jobs.values():
                enabled = "no" if job.disable else "yes"
                out += f"{job.id:<20} {'local/' + job.target:<20} {job.schedule:>10} {'-':>5} {enabled:>8}\n"
            return Result(out=out)
        case ["schedule-now"] if len(call.args) == 2:
            if call.args[1] not in replication.jobs:
                return Result(255, err=f"no such replication job '{call.args[1]}'\n")
            replication.schedule_now(replication.jobs[call.args[1]], facts.node)
            return Result()
        case ["status"]:
            head = ("JobID", "Target", "LastSync", "NextSync", "Duration", "FailCount", "State")
            out = "{:<20} {:<20} {:>20} {:>20} {:>10} {:>10} {}\n".format(*head)
            for job in replication.on(facts.node):
                status = replication.told(job, facts.node)
                state = "SYNCING" if status.get("pid") else status.get("error", "OK")
                due = status["next_sync"]
                soon = _moment(due) if due > facts.now else "pending" if due else "-"
                out += "{:<20} {:<20} {:>20} {:>20} {:>10} {:>10} {}\n".format(
                    job.id, f"local/{job.target}", _moment(status["last_sync"]), soon, status.get("duration", "-"),
                    status["fail_count"], state,
                )  # fmt: skip
            return Result(out=out)
    return _change_job(facts, call.args)


def _change_job(facts: NodeFacts, args: list[str]) -> Result:
    world = facts.world
    jobs = facts.world.replication.jobs
    if not world.quorate(facts.node):
        return Result(255, err="cfs-lock 'file-replication_cfg' error: no quorum!\n")
    match args:
        case ["create-local-job", name, target, *options] if name not in jobs and target in world.nodes:
            vmid, _, number = name.partition("-")
            guest = world.guests.get(int(vmid))
            if guest is None or world.storages.of(guest).kind != "zfs":
                return Result(255, err="No replicatable volumes found\n")
            schedule = option(options, "--schedule") or "*/15"
            world.replication.add(Job(guest, int(number), target, guest.config_node, schedule, _SYNC))
        case ["run", *options] if job := jobs.get(option(options, "--id") or ""):
            return _run_job(facts, job, _LOCK_WAIT)
        case ["disable" | "enable" as verb, name] if name in jobs:
            jobs[name].disable = verb == "disable"
        case ["delete", name, "--force=1"]:
            jobs.pop(name, None)
        case _:
            return unknown_command("pvesr", args)
    return Result()


def _run_job(facts: NodeFacts, job: Job, seconds: int) -> Result:
    """Run the job if the node's lock is free within so many seconds (API2/Replication.pm, run_single_job)."""
    replication = facts.world.replication
    state = job.state(facts.node.name)
    if not replication.busy(facts.node):
        replication.run_alone(job, facts.node)
        return Result(until=lambda: not state.pid, then=lambda: Result(255 if state.error else 0, err=state.error))
    if not seconds:
        return Result(4, err="can't lock file '/var/lock/pvesr.lck' - got timeout\n")
    return Result(wait=1.0, then=lambda: _run_job(facts, job, seconds - 1))


def _moment(epoch: int) -> str:
    return f"{datetime.fromtimestamp(epoch, UTC):%Y-%m-%d_%H:%M:%S}" if epoch else "-"


@command("zfs")
def _zfs(call: Invocation) -> Result:
    """``zfs list -t snapshot``, with ``-H``, ``-p`` and ``-o name,creation``: the snapshots of replication."""
    args = call.args
    if args[:1] != ["list"] or option(args, "-t") != "snapshot":
        return Result(2, err="unrecognized command '" + " ".join(args[:1]) + "'\n")
    letters = {letter for arg in args if arg.startswith("-") and not arg.startswith("-o") for letter in arg[1:]}
    columns = (option(args, "-o") or "name,used,avail,refer,mountpoint").split(",")
    rows = []
    for name, created in _snapshots(call.facts):
        plain = str(created) if "p" in letters else f"{datetime.fromtimestamp(created, UTC):%a %b %d %H:%M %Y}"
        known = {"name": name, "creation": plain, "used": "0B", "refer": "8G"}
        rows.append([known.get(column, "-") for column in columns])
    if "H" in letters:
        return Result(out="".join("\t".join(row) + "\n" for row in rows))
    table = [[column.upper() for column in columns], *rows]
    widths = [max(len(row[at]) for row in table) for at in range(len(columns))]
    lines = ("  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)) for row in table)
    return Result(out="".join(f"{line.rstrip()}\n" for line in lines) if rows else "")


def _snapshots(facts: NodeFacts) -> list[tuple[str, int]]:
    """Return this node's replication snapshots: those of copies, and of what it replicates itself."""
    world = facts.world
    snapshots = []
    for job in world.replication.jobs.values():
        disk = world.replication.volume(job.guest).partition(":")[2]
        if epoch := world.replication.snapshot(job, facts.node):
            snapshots.append((f"rpool/data/{disk}@__replicate_{job.id}_{epoch}__", epoch))
    return snapshots


@command("iscsiadm")
def _iscsiadm(call: Invocation) -> Result:
    connected = sessions(call.facts)
    mode = option(call.args, "-m", "--mode")
    if mode == "session":
        if not connected:
            return Result(_NO_SESSIONS, err="iscsiadm: No active sessions.\n")
        if option(call.args, "-P", "--print") == "3":
            return Result(out="iSCSI Transport Class version 2.0-870\n" + "".join(map(_in_detail, connected)))
        rows = (f"tcp: [{one.number}] {one.portal}:3260,1 {one.target} (non-flash)\n" for one in connected)
        return Result(out="".join(rows))
    if mode == "node":
        wanted = option(call.args, "-T", "--targetname")
        chosen = [session for session in connected if wanted in (None, session.target)]
        if not chosen:
            return Result(_NO_SESSIONS, err="iscsiadm: No records found\n")
        show = option(call.args, "-o", "--op") == "show"
        rows = (
            f"# BEGIN RECORD 2.1.11\nnode.name = {session.target}\nnode.tpgt = 1\nnode.startup = manual\n"
            f"node.session.timeo.replacement_timeout = {session.recovery:g}\n"
            f"node.conn[0].timeo.noop_out_interval = 5\nnode.conn[0].timeo.noop_out_timeout = 5\n# END RECORD\n"
            if show
            else f"{session.portal}:3260,1 {session.target}\n"
            for session in chosen
        )
        return Result(out="".join(rows))
    return Result(1, err="iscsiadm: unrecognized mode\n")


def _in_detail(session: LunPath) -> str:
    """Return the lines of ``iscsiadm -m session -P 3`` that anybody reads."""
    return (
        f"Target: {session.target} (non-flash)\n"
        f"\tCurrent Portal: {session.portal}:3260,1\n\tPersistent Portal: {session.portal}:3260,1\n"
        f"\t\tIface Transport: tcp\n\t\tIface IPaddress: {session.source}\n\t\tIface Netdev: default\n"
        f"\t\tSID: {session.number}\n\t\tiSCSI Session State: {'LOGGED_IN' if session.logged_in else 'FAILED'}\n"
        f"\t\tRecovery Timeout: {session.recovery:g}\n\t\t\tAttached scsi disk {session.name}\t\tState: running\n"
    )


@command("findmnt")
def _findmnt(call: Invocation) -> Result:
    """``findmnt -t nfs,nfs4``: the mounts, from the kernel's own list."""
    if path := option(call.args, "--target"):
        return _mounts_at(call.facts, path)
    kinds = (option(call.args, "-t", "--types") or "").split(",")
    rows = [mount for mount in mounts(call.facts) if kinds == [""] or mount.kind in kinds]
    if not rows:
        return Result(1)
    head = [] if "-n" in call.args else [("TARGET", "SOURCE", "FSTYPE", "OPTIONS")]
    table = [*head, *((mount.target, mount.source, mount.kind, mount.options) for mount in rows)]
    widths = [max(len(row[at]) for row in table) for at in range(4)]
    lines = (" ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip() for row in table)
    return Result(out="".join(f"{line}\n" for line in lines))


def _mounts_at(facts: NodeFacts, path: str) -> Result:
    """``findmnt --json --target PATH``: the mounts at the nearest mount point above the path."""
    rows: list[dict[str, str | None]] = []
    for line in (generated_files.content(facts, "/proc/mounts") or "").splitlines():
        source, target, kind, how, *_ = line.split()
        if PurePosixPath(path).is_relative_to(target):
            rows.append(
                {"target": target, "source": source, "fstype": kind, "fsroot": "/", "uuid": None, "options": how}
            )
    nearest = max((row["target"] or "" for row in rows), key=len)
    return Result(out=json.dumps({"filesystems": [row for row in rows if row["target"] == nearest]}) + "\n")
