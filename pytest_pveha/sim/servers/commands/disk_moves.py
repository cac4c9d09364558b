"""qm disk move and pct move-volume. Refusals: qemu-server 9.2.6, move_vm_disk; pve-container 6.1.16, move_volume."""

from dataclasses import replace

from pytest_pveha.sim.servers.commands.new_guests import COPYING, task_of
from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.servers.shell import Result
from pytest_pveha.sim.world.configs import config_of, rewrite
from pytest_pveha.sim.world.model import Guest

_SMALL = 4 << 20
"""The bytes of any volume but a guest's first."""


def move_disk(facts: NodeFacts, guest: Guest, key: str, storage: str, *, delete: bool) -> Result:
    """Copy a volume to that storage. Without ``delete``, the old one stays in the configuration as unused."""
    world = facts.world
    config = config_of(facts.world, guest)
    if why := _refusal(facts, guest, config, key, storage):
        return Result(255, err=f"{why}\n")
    old_volume, comma, options = config[key].partition(",")
    new_volume = f"{storage}:{old_volume.partition(':')[2]}"
    changes = {key: f"{new_volume}{comma}{options}"}
    if not delete:
        changes[f"unused{sum(name.startswith('unused') for name in config)}"] = old_volume

    def moved() -> None:
        rewrite(world, guest, changes, [])
        if key in ("scsi0", "rootfs"):  # the simulator writes only to this disk
            guest.spec = replace(guest.spec, storage=storage)
        else:
            world.restores.volumes[new_volume] = (storage, guest.vmid, _SMALL)

    kind = "qmmove" if guest.kind == "vm" else "move_volume"
    return task_of(facts, kind, guest.vmid, 1.0 + guest.spec.disk_bytes / COPYING, moved)


def _refusal(facts: NodeFacts, guest: Guest, config: dict[str, str], key: str, storage: str) -> str:
    if guest.lock:
        return f"{'VM' if guest.kind == 'vm' else 'CT'} is locked ({guest.lock})"
    if guest.kind == "ct" and guest.processes:
        return "cannot move volumes of a running container"
    if guest.kind == "ct" and config.get("protection") == "1":
        return "cannot move volumes of a protected container - protection mode enabled"
    if key not in config:
        return f"disk '{key}' does not exist"
    if "media=cdrom" in config[key] and "cloudinit" not in config[key]:
        return "you can't move a cdrom"
    if storage not in facts.world.spec.every_storage:
        return f"storage '{storage}' does not exist"
    if config[key].startswith(f"{storage}:"):
        return "you can't move to the same storage with same format"
    return "cannot move TPM state while VM is running" if key == "tpmstate0" and guest.processes else ""
