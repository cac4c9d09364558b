"""Multipath, LVM and block devices in a node's shell.

Formats: multipath-tools 0.9 (libmultipath/print.c), lsblk(8), pvs(8); tests/daemons has real replies.
"""

import json
import re
from typing import Any

from pytest_pveha.sim.servers.commands.registry import command
from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.servers.luns import READS, Lun, LunPath, luns, storage_at
from pytest_pveha.sim.servers.shell import Invocation, Result
from pytest_pveha.sim.spec import StorageSpec
from pytest_pveha.sim.world.sans import POLLING

_SYSTEM = (
    "/dev/sda sda  disk 0x5002538e00000001 sata \n"
    "/dev/sda3 sda3 sda part 0x5002538e00000001  \n"
    "/dev/mapper/pve-root dm-1 sda3 lvm   /\n"
)


@command("lsblk")
def _lsblk(call: Invocation) -> Result:
    if call.args != ["--raw", "--noheadings", "-o", "PATH,KNAME,PKNAME,TYPE,WWN,TRAN,MOUNTPOINT"]:
        return Result(1, err="lsblk: only one list of columns is played here\n")
    out = _SYSTEM
    for lun in luns(call.facts):
        for disk in lun.disks:
            out += f"/dev/{disk.name} {disk.name}  disk 0x{lun.wwid[1:]} {'iscsi' if disk.portal else 'fc'} \n"
            out += f"/dev/mapper/{lun.wwid} {lun.device} {disk.name} mpath   \n" if lun.device else ""
        if _under_lvm(lun):
            volume = f"{lun.storage.name.replace('-', '--')}-vm--101--disk--0"
            below = lun.device or lun.disks[0].name
            out += f"/dev/mapper/{volume} dm-{100 + lun.disks[0].number} {below} lvm   \n"
    out += "".join(f"/dev/{disk} {disk}  disk  nvme \n" for disk in _namespaces(call.facts))
    return Result(out=out)


def _under_lvm(lun: Lun) -> bool:
    return lun.storage.san is not None and not lun.storage.spec.plugin


def _namespaces(facts: NodeFacts) -> dict[str, StorageSpec]:
    """Return the storages on NVMe, by their disks."""
    return {f"nvme{at}n1": one.spec for at, one in enumerate(facts.world.storages) if one.spec.nvme}


@command("lvchange")
def _lvchange(call: Invocation) -> Result:
    """Deactivate volumes on this node. That fails for one in use (lvchange(8))."""
    world = call.facts.world
    node = call.facts.node
    if call.args[:1] != ["-an"]:
        return Result(3, err="lvchange: only -an is played here\n")
    for path in call.args[1:]:
        if (name := re.search(r"-(\d+)-", path.partition("/")[2])) is None:
            return Result(5, err=f'  Failed to find logical volume "{path}"\n')
        guest = world.guests.get(int(name[1]))
        if guest is not None and node.name in guest.processes:
            return Result(5, err=f"  Logical volume {path} in use.\n")
        world.storages.lvm.deactivate(node.name, int(name[1]))
    return Result()


@command("dmsetup")
def _dmsetup(call: Invocation) -> Result:
    """List or remove devices (dmsetup(8)). Only those of deleted volumes are played."""
    storages = call.facts.world.storages
    stale = storages.lvm.stale(call.facts.node.name)
    devices: dict[str, int] = {}
    for storage in storages:
        if storage.kind == "san":
            devices |= {f"{storage.name.replace('-', '--')}-vm--{vmid}--disk--0": vmid for vmid in sorted(stale)}
    if call.args == ["ls"]:
        return Result(out="".join(f"{name}\t(252:{vmid})\n" for name, vmid in devices.items()) or "No devices found\n")
    if call.args[:1] != ["remove"] or not devices.keys() >= set(call.args[1:]):
        return Result(1, err="Command failed.\n")
    stale.difference_update(devices[name] for name in call.args[1:])
    return Result()


@command("pvs")
def _pvs(call: Invocation) -> Result:
    """Print group, UUID and device of each physical volume. It reads them, so it waits for a silent SAN."""
    facts = call.facts
    shared = [lun for lun in luns(facts) if _under_lvm(lun)]
    rows = [("pve", f"{facts.node.nodeid:032}", "/dev/sda3")] + [
        (lun.storage.name, lun.wwid[1:], f"/dev/mapper/{lun.wwid}" if lun.device else f"/dev/{lun.disks[0].name}")
        for lun in shared
        if lun.device or len(lun.disks) == 1  # it hides the paths of a LUN that has no map
    ]
    rows += [(one.name, f"{disk:0>32}", f"/dev/{disk}") for disk, one in _namespaces(facts).items() if not one.plugin]
    return Result(
        out="".join(f"  {'|'.join(row)}\n" for row in rows),
        until=lambda: all(facts.world.storages.reaches(facts.node, lun.storage) for lun in shared),
    )


@command("pidof")
def _pidof(call: Invocation) -> Result:
    runs = call.args == ["multipathd"] and any(lun.device for lun in luns(call.facts))
    return Result(out="612\n") if runs else Result(1)


@command("multipathd")
def _multipathd(call: Invocation) -> Result:
    facts = call.facts
    mapped = [lun for lun in luns(facts) if lun.device]
    match call.args:
        case ["show", "maps", "json"]:
            maps = [_map(facts, lun) for lun in mapped]
            return Result(out=json.dumps({"major_version": 0, "minor_version": 1, "maps": maps}, indent=3) + "\n")
        case ["show", "config"]:
            return Result(out=f"defaults {{\n\tpolling_interval {POLLING}\n\tmax_polling_interval {4 * POLLING}\n}}\n")
        case [("fail" | "reinstate") as verb, "path", name]:
            for disk in (disk for lun in mapped for disk in lun.disks):
                if disk.name == name and disk.path is not None:
                    disk.path.by_hand = verb == "fail"
                    facts.world.storages.follow()
                    return Result(out="ok\n")
    return Result(1, out="fail\n")


def _map(facts: NodeFacts, lun: Lun) -> dict[str, Any]:
    assert lun.storage.san is not None
    retries = lun.storage.san.retries(facts.node)
    paths = [_path(facts, disk) for disk in lun.disks]
    working = sum(path["dm_st"] == "active" for path in paths)
    return {
        "name": lun.wwid,
        "uuid": lun.wwid,
        "sysfs": lun.device,
        "queueing": "on" if retries is None else f"{retries} chk" if retries else "off",
        "paths": working,
        "dm_st": "active",
        "features": "0" if retries == 0 else "1 queue_if_no_path",
        "path_groups": [{"dm_st": "active" if working else "enabled", "group": 1, "paths": paths}],
    }


def _path(facts: NodeFacts, disk: LunPath) -> dict[str, Any]:
    assert disk.storage.san is not None
    assert disk.path is not None
    works = disk.storage.san.works(facts.node, disk.path)
    number = disk.path.number
    return {
        "dev": disk.name,
        "dm_st": "active" if works else "failed",
        "dev_st": "running",
        "chk_st": "faulty" if not works else "ghost" if disk.storage.san.stands_by(disk.path) else "ready",
        "host_wwpn": "[undef]" if disk.portal else f"0x21000024ff00{facts.node.nodeid:02x}{number:02x}",
        "target_wwpn": "[undef]" if disk.portal else f"0x500a0980000000{number:02x}",
    }


def timed_reads(call: Invocation) -> Result:
    """Start the program that times reads."""
    facts = call.facts
    if call.args[:3] != ["-", "pveha-reads", READS] or "O_DIRECT" not in call.input:
        return Result(255, err="perl: this program is not played here\n")
    devices = []
    for kind, _, file in (arg.partition("=") for arg in call.args[5:]):
        if (storage := storage_at(facts, file)) is None:
            return Result(2, err=f"{kind}={file}: No such file or directory\n")
        devices.append((kind, storage.name))
    started = {"at": facts.uptime(), "pause": float(call.args[3]), "devices": devices}
    facts.world.files[facts.node.name].write(READS, json.dumps(started))
    return Result()
