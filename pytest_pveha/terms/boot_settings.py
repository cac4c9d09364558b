"""Compares the settings that decide whether a guest boots, and how fast. ``guest_devices.boot_settings`` reads them."""

from collections.abc import Mapping
from typing import Final

MEMORY: Final = "memory"
CORES: Final = "number of cores"
BOOT_VOLUME: Final = "boot volume"
BOOT_VOLUME_SIZE: Final = "boot volume's size"
BOOT_STORAGE: Final = "boot storage"
"""Only a restored copy has this setting, because its ``BOOT_VOLUME`` is the one that the backup names."""
DISK_STORAGES: Final = "disks' storages"
"""The storage of each disk that a backup saves, as in ``scsi0=ssd,scsi1=hdd``. Runs before version 0.9 lack it."""


def boot_storage(settings: Mapping[str, str] | None) -> str:
    """Return the storage from which a guest with these settings boots; empty if that is unknown."""
    if not settings:
        return ""
    return settings.get(BOOT_STORAGE) or settings.get(BOOT_VOLUME, "").partition(":")[0]


def is_other_storage(storage: str | None, settings: Mapping[str, str] | None) -> bool:
    """Return whether that storage is known not to be the one from which the guest boots."""
    return bool(storage) and boot_storage(settings) not in ("", storage)


def several_storages(settings: Mapping[str, str] | None) -> list[str]:
    """Return the storages of the guest's disks if it has several, otherwise nothing. A copy has only one."""
    storages = set(_storages_by_disk(settings or {}).values())
    return sorted(storages) if len(storages) > 1 else []


def changed_settings(then: Mapping[str, str] | None, now: Mapping[str, str] | None) -> list[str]:
    """Return the changed settings that make an earlier boot or trial worthless; none if either side is unknown."""
    if not then or not now:
        return []
    names = {*then, *now} - {BOOT_STORAGE, DISK_STORAGES}
    changed = [name for name in names if _matters(name, then.get(name, ""), now.get(name, ""))]
    if is_other_storage(boot_storage(then), now):
        changed.append(BOOT_STORAGE)
    elif _had_a_disk_elsewhere(then, now):
        changed.append(DISK_STORAGES)
    return sorted(changed)


def _storages_by_disk(settings: Mapping[str, str]) -> dict[str, str]:
    pairs = (disk.partition("=") for disk in settings.get(DISK_STORAGES, "").split(",") if disk)
    return {key: storage for key, _, storage in pairs}


def _had_a_disk_elsewhere(then: Mapping[str, str], now: Mapping[str, str]) -> bool:
    """Return whether a disk has moved to another storage. A new disk counts, unless it is on the boot storage."""
    if DISK_STORAGES not in then:
        return False
    is_copy = BOOT_STORAGE in then  # all its disks are on that storage, whatever the backup names
    earlier = {} if is_copy else _storages_by_disk(then)
    return any(earlier.get(key, boot_storage(then)) != storage for key, storage in _storages_by_disk(now).items())


def _matters(name: str, old: str, new: str) -> bool:
    """Return whether a setting's change may change the boot. Runs before version 0.6 recorded no boot volume."""
    if old == new:
        return False
    if name in (MEMORY, CORES):  # the forecast checks anew whether a larger guest fits on its recovery node
        return _amount(new) < _amount(old)
    if name == BOOT_VOLUME:  # another name means another disk, unless it has moved to another storage
        return old.partition(":")[0] == new.partition(":")[0]
    if name == BOOT_VOLUME_SIZE:  # Proxmox VE shrinks no disk, so a smaller one is another
        return bool(old and new) and _amount(new) < _amount(old)
    return True


def _amount(value: str) -> float:
    """A container without a number of cores may use all."""
    return float(value) if value.isdecimal() else float("inf")
