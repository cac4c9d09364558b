"""The commands that make a guest, its disk and its backup: ``create``, ``clone``, ``import-from`` and vzdump.

Each has steps, between which a node may die. Sources: qemu-server 9.2.6, API2/Qemu.pm; pve-manager 9.2, VZDump.pm.
"""

import re
from collections.abc import Callable
from dataclasses import replace

from pytest_pveha.sim.servers.commands.registry import command, long_options
from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.servers.shell import Invocation, Result
from pytest_pveha.sim.servers.storage_facts import configured, volume
from pytest_pveha.sim.spec import GuestSpec
from pytest_pveha.sim.world import identities
from pytest_pveha.sim.world.configs import CREATE, DISK, NETWORK, config_of, new_mac, new_uuid, with_new_mac
from pytest_pveha.sim.world.model import Guest

_MIB = 1 << 20
COPYING = 200 * _MIB
"""Bytes a second."""
_BOOT = 6.0


def create(facts: NodeFacts, vmid: int, given: dict[str, str]) -> Result:
    """Make a VM without a disk."""
    world = facts.world
    memory = int(given.get("memory", "512")) * _MIB
    spec = GuestSpec(vmid, given.get("name", ""), facts.node.name, boot_seconds=_BOOT, memory_bytes=memory)
    if isinstance(guest := _stub(facts, replace(spec, agent=given.get("agent") == "1"), CREATE), Result):
        return guest

    def written() -> None:
        ids = {"smbios1": f"uuid={new_uuid(world)}", "vmgenid": new_uuid(world)}
        meta = f"creation-qemu=10.1.2,ctime={int(facts.now)}"
        guest.config = {"boot": " ", "meta": meta, **ids, **with_macs(facts, given)}
        guest.lock = ""

    return task_of(facts, "qmcreate", vmid, 1.0, written)


def create_container(facts: NodeFacts, vmid: int, given: dict[str, str]) -> Result:
    """Make a container from a template (pve-container 6.1.10, API2/LXC.pm)."""
    storage, _, gib = given["rootfs"].partition(":")
    size = int(float(gib) * 1024) * _MIB
    memory = int(given.get("memory", "512")) * _MIB
    spec = GuestSpec(vmid, given.get("hostname", ""), facts.node.name, "ct", boot_seconds=1.0, memory_bytes=memory)
    if isinstance(guest := _stub(facts, spec, CREATE), Result):
        return guest
    if refused := _allocate(facts, guest, storage, size):
        del facts.world.guests[vmid]
        return refused

    def unpacked() -> None:
        guest.config = {**given, "rootfs": f"{_attach(facts, guest, size)},size={size // _MIB}M"}
        guest.lock = ""

    return task_of(facts, "vzcreate", vmid, 2.0, unpacked)


def with_new_drives(facts: NodeFacts, guest: Guest, given: dict[str, str]) -> dict[str, str]:
    """Return the settings with a small volume for each drive like ``rbd:1`` or ``rbd:cloudinit``."""
    made: dict[str, str] = {}
    for key in filter(DISK.fullmatch, given):
        if asked := re.fullmatch(r"([^:]+):(1|cloudinit)(,.*)?", given[key]):
            storage = asked[1]
            name = f"disk-{len(made) + 1}"
            options = asked[3] or ""
            if asked[2] == "cloudinit":
                name = "cloudinit"
                options = f"{options},media=cdrom"
            volid = f"{storage}:vm-{guest.vmid}-{name}"
            facts.world.restores.volumes[volid] = (storage, guest.vmid, 4 * _MIB)
            made[key] = f"{volid}{options},size=4M"
    return given | made


def import_disk(facts: NodeFacts, guest: Guest, given: dict[str, str]) -> Result:
    """Give the VM its disk, from a file that says its size."""
    key = next(key for key in given if DISK.fullmatch(key))
    storage, source, *options = given[key].split(",")
    image = facts.world.files[facts.node.name].find(path := source.removeprefix("import-from="))
    if image is None:
        return Result(255, err=f"file '{path}' does not exist\n")
    size = int(image.content or 0)
    if refused := _allocate(facts, guest, storage.partition(":")[0], size):
        return refused

    def attached() -> Result:
        drive = ",".join([_attach(facts, guest, size), *options, f"size={size // _MIB}M"])
        guest.config = {**(guest.config or {}), **given, key: drive}
        return Result(out=f"{key}: successfully created disk '{drive}'\n")

    return Result(wait=1.0 + size / COPYING, then=attached)


def clone(facts: NodeFacts, template: Guest, vmid: int, given: dict[str, str]) -> Result:
    """Make a full clone on the template's node."""
    world = facts.world
    size = template.spec.disk_bytes
    is_vm = template.kind == "vm"
    spec = replace(template.spec, vmid=vmid, node=facts.node.name, template=False, ha=True, state="started")
    if isinstance(guest := _stub(facts, spec, "clone" if is_vm else CREATE), Result):
        return guest
    guest.config = {"description": " qmclone temporary file\n"} if is_vm else {}
    if refused := _allocate(facts, guest, given["storage"], size):
        del world.guests[vmid]
        return refused

    def copied() -> None:
        config = {key: with_new_mac(world, text) for key, text in configured(facts, template).items()}
        config.pop("template", None)
        config["scsi0" if is_vm else "rootfs"] = f"{_attach(facts, guest, size)},size={size >> 30}G"
        ids = {"smbios1": f"uuid={new_uuid(world)}", "vmgenid": new_uuid(world)} if is_vm else {}
        guest.config = {**config, **ids, "description": given.get("description", "")}
        guest.lock = ""

    return task_of(facts, "qmclone" if is_vm else "vzclone", template.vmid, 1.0 + size / COPYING, copied)


@command("vzdump")
def _vzdump(call: Invocation) -> Result:
    world = call.facts.world
    storage = long_options(call.args[1:]).get("storage")
    guest = next((guest for guest in world.guests.values() if [str(guest.vmid)] == call.args[:1]), None)
    if guest is None or guest.config_node != call.facts.node.name:
        return Result(255, err="vzdump: only the backup of one guest of this node is played\n")
    if storage not in world.pbs.storages or not world.pbs.answering:
        return Result(255, err=f"could not activate storage '{storage}'\n")
    if why := f"VM is locked ({guest.lock})" if guest.lock else world.points.ask("backup_error", "", guest):
        return Result(255, err=f"ERROR: Backup of VM {guest.vmid} failed - {why}\njob errors\n")
    identities.written(world, guest)
    config = config_of(world, guest)
    began = int(call.facts.now)
    guest.lock = "backup"

    def saved() -> None:
        guest.lock = ""
        world.pbs.add(guest, config, began, verification=None)
        world.points.tell("guest_backed_up", guest)

    seconds = world.points.ask("backup_seconds", 2.0 + guest.spec.disk_bytes / COPYING, guest)
    return task_of(call.facts, "vzdump", guest.vmid, seconds, saved)


def with_macs(facts: NodeFacts, given: dict[str, str]) -> dict[str, str]:
    """Return the settings with an address for each of a VM's NICs that has none."""
    bare = [key for key, text in given.items() if NETWORK.fullmatch(key) and re.match(r"\w[\w-]*,", text)]
    return given | {key: given[key].replace(",", f"={new_mac(facts.world)},", 1) for key in bare}


def _stub(facts: NodeFacts, spec: GuestSpec, lock: str) -> Guest | Result:
    """Take the number with an empty, locked configuration; or return the refusal."""
    world = facts.world
    what = f"{spec.kind.upper()} {spec.vmid}"
    if not world.quorate(facts.node):
        return Result(255, err="cluster not ready - no quorum?\n")
    if other := world.guests.get(spec.vmid):
        return Result(255, err=f"unable to create {what} - {what} already exists on node '{other.config_node}'\n")
    if why := identities.refused_number(world, facts.node, spec.vmid):
        return Result(255, err=f"unable to create {what} - {why}\n")
    empty = replace(spec, disk_bytes=0, probes=0, onboot=False)
    guest = Guest(spec.vmid, spec.name, spec.kind, empty, spec.node, config={}, lock=lock, created=True)
    identities.reserve(world, guest)
    world.truth("guest_created", {"vmid": spec.vmid, "node": spec.node})
    return guest


def _allocate(facts: NodeFacts, guest: Guest, name: str, size: int) -> Result | None:
    """Make a volume that no configuration names yet; or return the refusal."""
    world = facts.world
    if not any(storage.name == name and world.storages.active(facts.node, storage) for storage in world.storages):
        return Result(255, err=f"storage '{name}' is not online\n")
    if busy := world.storages.lvm.refusal(world.storages[name].spec, facts.node, guest.vmid):
        return Result(255, err=f"lvcreate '{name}/vm-{guest.vmid}-disk-0' error: {busy}\n")
    guest.spec = replace(guest.spec, storage=name)
    world.restores.allocate(name, facts.node, guest.vmid, size, guest.kind)
    return None


def _attach(facts: NodeFacts, guest: Guest, size: int) -> str:
    """Make that volume the guest's disk; return its id."""
    facts.world.restores.volumes.pop(facts.world.replication.volume(guest), None)
    guest.spec, guest.disk_node = replace(guest.spec, disk_bytes=size), facts.node.name
    return volume(facts.world.storages.of(guest), guest)


def task_of(facts: NodeFacts, kind: str, vmid: int, seconds: float, finish: Callable[[], None]) -> Result:
    task = facts.world.open_task(facts.node, kind, str(vmid), "root@pam")

    def end() -> None:
        if task.endtime is None:
            finish()
            facts.world.close_task(task, "OK")

    facts.world.on(facts.node, seconds, end, f"{kind} {vmid}")
    return Result(until=lambda: task.endtime is not None)
