"""Rights that our API token needs to restore a guest, by the configuration in the backup. Pure.

Sources: pve-container 6.0.7 (API2/LXC.pm, create_vm; LXC.pm, check_ct_modify_config_perm), qemu-server 8.4.10
(API2/Qemu.pm, create_vm; QemuServer.pm, check_restore_permissions), pve-guest-common (GuestHelpers.pm,
check_vnet_access), pve-storage 8.3.8 (Storage.pm, check_volume_access).
"""

import re
from collections.abc import Iterator, Mapping
from typing import Final

from pytest_pveha.handles.cluster.access import Right
from pytest_pveha.handles.guests.guest_devices import hardware
from pytest_pveha.terms.property_strings import options_of
from pytest_pveha.terms.versions import version_numbers

_CARD = re.compile(r"net\d+")
_BRIDGE = re.compile(r"vmbr\d+")
_FOREIGN = re.compile(r"(?:volume=)?/")
"""A mount point that begins like this is a folder or a device of the host."""
_HARDWARE_RNG: Final = "/dev/hwrng"
PRIVILEGED: Final[Right] = ("/", "Sys.Modify")
"""The right to restore a privileged container."""


def rights(settings: Mapping[str, str], copy: str, storage: str) -> frozenset[Right]:
    """Return path and privilege of everything that a restore of that configuration needs.

    ``Backups.hidden`` covers the rights to read the backup. Cards in an SDN vnet are left out, because their zone isn't
    known here.

    Args:
        copy: the guest to create.
        storage: the storage for its disks.
    """
    copy_path = f"/vms/{copy.partition(':')[2]}"
    always = {
        (copy_path, "VM.Allocate"),
        (copy_path, "VM.Config.Options"),
        (f"/storage/{storage}", "Datastore.AllocateSpace"),
    }
    return frozenset(
        {
            *always,
            *_rights_to_see_disks(storage, copy_path),
            *_nic_rights(settings, copy_path),
            *_device_rights(settings),
        }
    )


def asks_for_sys_modify(version: str) -> bool:
    """Return whether that pve-manager needs ``PRIVILEGED``. It came with pve-container 6.0.6, before version 9.0."""
    return version_numbers(version)[:1] != (8,)


def _rights_to_see_disks(storage: str, copy_path: str) -> set[Right]:
    """Return the rights to check that the copy's disks are gone.

    PVE removes the roles on the copy's path together with the copy, so roles on /vms must suffice (pve-access-control,
    AccessControl.pm, remove_vm_access).
    """
    return {(f"/storage/{storage}", "Datastore.Audit"), (copy_path, "VM.Config.Disk"), ("/vms", "VM.Config.Disk")}


def _nic_rights(settings: Mapping[str, str], copy_path: str) -> Iterator[Right]:
    """Yield the rights to configure the copy's NICs, and to use each of their bridges or each VLAN on it."""
    yield copy_path, "VM.Config.Network"  # required to set a container's name, too
    for key, value in settings.items():
        if not _CARD.fullmatch(key):
            continue
        options = options_of(value)
        bridge = options.get("bridge", "")
        if not _BRIDGE.fullmatch(bridge):
            continue
        bridge_path = f"/sdn/zones/localnetwork/{bridge}"
        vlan_paths = [f"{bridge_path}/{vlan}" for vlan in _vlans_in(options.get("trunks", ""))]
        if options.get("tag"):
            vlan_paths.append(f"{bridge_path}/{options['tag']}")
        for path in vlan_paths or [bridge_path]:
            yield path, "SDN.Use"


def _vlans_in(trunks: str) -> Iterator[str]:
    """Yield each VLAN of ``2;10-12``."""
    for part in filter(None, trunks.split(";")):
        first, _, last = part.partition("-")
        if first.isdecimal() and (last or first).isdecimal():
            yield from (str(vlan) for vlan in range(int(first), int(last or first) + 1))


def _device_rights(settings: Mapping[str, str]) -> Iterator[Right]:
    """Yield the right that a privileged container needs, or the rights for a VM's mapped devices."""
    if "rootfs" in settings:
        if settings.get("unprivileged") != "1":
            yield PRIVILEGED
        return
    for kind, name in hardware(settings).mapped:
        yield f"/mapping/{kind}/{name}", "Mapping.Use"
    if _HARDWARE_RNG in settings.get("rng0", "").partition(",")[0]:
        yield "/mapping/hwrng", "Mapping.Use"


def only_root(settings: Mapping[str, str]) -> list[str]:
    """Return the keys that only root@pam may restore, not even with one of its API tokens."""
    if "rootfs" in settings:
        return sorted(key for key, value in settings.items() if re.fullmatch(r"mp\d+", key) and _FOREIGN.match(value))
    return sorted(device.partition(":")[0] for device in hardware(settings).devices)
