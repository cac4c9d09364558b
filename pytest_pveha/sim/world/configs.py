"""Guests' configurations: what they say before anyone writes them, and what may be written.

The keys are those of qemu-server and pve-container of PVE 9.1 (official REST schema).
"""

import hashlib
import re
import uuid
from collections.abc import Collection, Mapping
from dataclasses import replace
from functools import cache

from pytest_pveha.sim.world import identities
from pytest_pveha.sim.world.model import Guest, Refused
lazy from pytest_pveha.sim.world.core import Core

CREATE = "create"
"""The lock of a guest that is being made."""
STUB = {"memory": "128", "lock": CREATE}
"""The configuration under a number while a backup is restored to it: nothing of the guest yet."""
NETWORK = re.compile(r"net\d+")
DISK = re.compile(r"(?:scsi|virtio|sata|ide|efidisk|tpmstate|mp|unused)\d+|rootfs")


def config_of(world: Core, guest: Guest) -> dict[str, str]:
    """Return the guest's configuration as the cluster file system has it, without its digest."""
    if guest.config is not None:
        config = dict(guest.config)
    else:
        config = world.points.ask("guest_config", _from_spec(world, guest) | dict(guest.spec.settings), guest)
        if guest.spec.tags:
            config = config | {"tags": guest.spec.tags}
    return identities.shown(guest, config) | ({"lock": guest.lock} if guest.lock else {})


def digest_of(config: Mapping[str, str]) -> str:
    """Return the digest by which PVE recognises a changed configuration."""
    text = "\n".join(f"{key}: {value}" for key, value in sorted(config.items()))
    return hashlib.sha1(text.encode(), usedforsecurity=False).hexdigest()


def rewrite(world: Core, guest: Guest, changes: Mapping[str, str], delete: Collection[str], digest: str = "") -> None:
    """Set these keys of the configuration, and delete others. Raises Refused with PVE's words."""
    config = config_of(world, guest)
    if digest and digest != digest_of(config):
        raise Refused("detected modified configuration - file changed by other user? Try again.")
    if lock := config.get("lock"):
        raise Refused(f"{'VM' if guest.kind == 'vm' else 'CT'} is locked ({lock})")
    guest.config = {key: value for key, value in config.items() if key not in set(delete)} | dict(changes)
    is_copy = guest.created or bool(guest.content)
    if is_copy and "memory" in changes and not guest.processes:
        guest.spec = replace(guest.spec, memory_bytes=int(changes["memory"]) << 20)
    for key in () if is_copy else (*delete, *changes):
        world.witness.setting(f"{key} in the configuration of {guest.sid}", config.get(key), guest.config.get(key))
    identities.written(world, guest)
    world.truth("config_written", {"vmid": guest.vmid})


def new_mac(world: Core) -> str:
    """Return an unused MAC address from PVE's range."""
    return "BC:24:11:" + ":".join(f"{byte:02X}" for byte in world.rng("macs").randbytes(3))


def new_uuid(world: Core) -> str:
    """Return a new UUID."""
    return str(uuid.UUID(bytes=world.rng("uuids").randbytes(16)))


def with_new_mac(world: Core, card: str) -> str:
    """Return the network card's line with a new MAC address."""
    return re.sub(r"(?:[0-9A-Fa-f]{2}:){5}[0-9A-Fa-f]{2}", new_mac(world), card)


def _from_spec(world: Core, guest: Guest) -> dict[str, str]:
    vmid = guest.vmid
    storage = world.storage_of(guest)
    size = f"size={guest.spec.disk_bytes >> 30}G"
    predecessors = world.retired[vmid]  # a new guest under an old number has another MAC address and UUID
    mac = f"BC:24:11:{predecessors:02X}:{vmid >> 8 & 255:02X}:{vmid & 255:02X}"
    tag = f",tag={guest.spec.vlan}" if guest.spec.vlan else ""
    memory = str(guest.spec.memory_bytes >> 20)
    if guest.kind == "ct":
        return {
            "arch": "amd64",
            "hostname": guest.name,
            "memory": memory,
            "net0": f"name=eth0,bridge=vmbr0,hwaddr={mac},ip=dhcp{tag},type=veth",
            **({} if guest.spec.ha else {"onboot": str(int(guest.spec.onboot))}),
            "ostype": "debian",
            "rootfs": f"{storage}:subvol-{vmid}-disk-0,{size}",
            "swap": "0",
            **({"template": "1"} if guest.spec.template else {}),
            "unprivileged": "1",
        }
    disk = f"{storage}:vm-{vmid}-disk-0,{size}"
    parts = {
        "net0": f"virtio={mac},bridge=vmbr0{tag}",
        "scsi0": disk,
    }
    return {
        **({"agent": "1"} if guest.spec.agent else {}),
        "boot": "order=scsi0" if guest.spec.disk_bytes else " ",
        "memory": memory,
        "meta": f"creation-qemu=10.1.2,ctime={world.spec.epoch_utc}",
        "name": guest.name,
        **({"onboot": str(int(guest.spec.onboot))} if guest.spec.disk_bytes or not guest.spec.ha else {}),
        "ostype": "l26",
        **(parts if guest.spec.disk_bytes else {}),
        "serial0": "socket",
        "smbios1": f"uuid={_uuid('smbios' + '+' * predecessors, vmid)}",
        **({"template": "1"} if guest.spec.template else {}),
        "vga": "none",
        "vmgenid": _uuid("vmgenid", vmid),
    }


@cache
def _uuid(*parts: object) -> str:
    return str(uuid.uuid5(uuid.NAMESPACE_OID, "/".join(map(str, parts))))
