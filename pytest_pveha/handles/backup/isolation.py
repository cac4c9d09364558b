"""What separates a copy of a guest from the network, the host, and the original guest. Pure.

Sources: qm.conf(5), pct.conf(5).
"""

import re
from collections.abc import Collection, Iterable, Mapping

from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.property_strings import disk_size, main_value, options_of

_CARD = re.compile(r"net\d+")
_MAC = r"(?:[0-9A-Fa-f]{2}:){5}[0-9A-Fa-f]{2}"
_ADDRESS = re.compile(rf"(?:hw|mac)addr={_MAC}|(?P<model>[a-z0-9-]+)={_MAC}")
_DROPPED = frozenset({"rate", "firewall", "link_down", "queues", "host-managed"})
HAZARDS = re.compile(
    r"args|hookscript|hostpci\d+|usb\d+|virtiofs\d+|parallel\d+|serial\d+|ivshmem|dev\d+|lxc\..+|startup|vmstate"
)
"""Keys through which a copy would use things outside itself: the host's devices, files and sockets, scripts, and the
node's boot order (qm.conf(5), pct.conf(5))."""
_UNTIED = ("hookscript", "startup", "vmstate", "ivshmem")
_SPICE = re.compile(r"(?:host=)?spice\b")
_OWN_SOCKET = "socket"
"""A serial port with this value is the guest's own socket on the node, named by its VM id."""
_DRIVE = re.compile(r"(?:scsi|virtio|sata|ide|efidisk|tpmstate|mp)\d+|rootfs")
_OWNER = re.compile(r"[^:/]+:(?:.*/)?(?:vm|base|subvol|basevol)-(?P<number>\d+)-[^/]+")
"""A volume's own name has its owner's number. A linked clone's id has its base first (pve-storage, parse_volname)."""
_CLOUD_INIT = re.compile(r".*[:/](?:vm-\d+-)?cloudinit(?:\.\w+)?")
_BOOKKEEPING = re.compile(r"unused\d+|parent|lock|digest|template|snap\w+|running\w+|meta")
"""Keys that a restore doesn't bring back, and that no boot depends on."""
_OFF = ("0", "no", "off", "false")
EMPTY_DRIVE = "none,media=cdrom"
_DEFAULT_MIB = 512
"""Memory of a guest whose configuration has no ``memory``."""


def isolated(settings: Mapping[str, str], tag: str) -> dict[str, str]:
    """Return the settings that replace the backup's in a copy: links down, not started at boot, our tag.

    Network cards lose their MAC addresses, so that PVE generates new ones. They stay on their bridges: without a
    bridge, QEMU would connect the copy to the outside through the host (qm.conf(5)).
    """
    name = "hostname" if "hostname" in settings or "rootfs" in settings else "name"
    cards = {key: _linkless(value) for key, value in settings.items() if _CARD.fullmatch(key)}
    return {**cards, "onboot": "0", "protection": "0", "tags": tag, name: tag, "description": "made by pytest-pveha"}


def own_name(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the setting that gives a copy its original's host name. A VM takes that only from cloud-init.

    Any other VM keeps our name, so that no person or tool mistakes it for its original.
    """
    has_cloud_init = any(_CLOUD_INIT.fullmatch(main_value(value, "file", "volume")) for value in settings.values())
    key = "name" if has_cloud_init else "hostname"
    return {key: settings[key]} if key in settings else {}


def lost_settings(saved: Mapping[str, str], copy: Mapping[str, str]) -> list[str]:
    """Return the keys of a backup that its copy lacks, although neither we nor the owner have left them out.

    A restore by anybody but root drops a container's ``lxc.`` lines (pve-container 6.1.10, LXC/Create.pm).
    """
    left_out = {key for key in hazards(saved) if not key.startswith("lxc.")} | set(disks_left_out(saved))
    absent = saved.keys() - copy.keys() - left_out
    return sorted(key for key in absent if saved[key] not in ("", *_OFF) and not _BOOKKEEPING.fullmatch(key))


def disks_left_out(saved: Mapping[str, str]) -> list[str]:
    """Return the keys of the disks whose data a backup lacks. A mount point is saved only if its options say so."""
    keys = []
    for key, (_, options) in _drives(saved).items():
        if options.get("backup", "0" if key.startswith("mp") else "1") in _OFF:
            keys.append(key)
    return keys


def _linkless(card: str) -> str:
    """Return the NIC's setting with its link down, and without its MAC address and the options in ``_DROPPED``."""
    parts = []
    for part in card.split(","):
        address = _ADDRESS.match(part)
        if address is None:
            if part.partition("=")[0] not in _DROPPED:
                parts.append(part)
        elif address["model"]:  # a VM has MODEL=MAC
            parts.append(address["model"])
    return ",".join([*parts, "link_down=1"])


def hazards(settings: Mapping[str, str]) -> list[str]:
    """Return the keys through which that guest would use things outside itself."""
    keys = []
    for key, value in sorted(settings.items()):
        if key.startswith("serial") and value == _OWN_SOCKET:
            continue
        mount = re.fullmatch(r"mp\d+", key) and value.startswith("/")  # a folder or a device of the host
        if HAZARDS.fullmatch(key) or mount:
            keys.append(key)
    return keys


def ties(settings: Mapping[str, str]) -> list[str]:
    """Return the keys that name a device, folder or socket of the guest's node. Another site may have others there."""
    return [key for key in hazards(settings) if key not in _UNTIED and not _SPICE.match(settings[key])]


def foreign_volumes(settings: Mapping[str, str], sid: str) -> dict[str, str]:
    """Return the guest's drives that use a volume of another guest, as key → volume."""
    return {
        key: volume
        for key, (volume, _) in _drives(settings).items()
        if (owner := _OWNER.fullmatch(volume)) is None or owner["number"] != GuestId.of(sid).number
    }


def kept_volumes(settings: Mapping[str, str], saved: Collection[str]) -> list[str]:
    """Say which drives of a VM's backup would still name the original's volumes after a restore, and why.

    PVE passes over a drive's line that has a blank. Of the others it leaves out those with ``backup=0``, and gives new
    volumes to those that were saved and to cloud-init drives (qemu-server 8.4.10 and 9.2.6, QemuServer.pm,
    restore_update_config_line).

    Args:
        saved: the keys of the drives whose data the backup has.
    """
    kept = []
    for key, (volume, options) in _drives(settings).items():
        if len(settings[key].split()) > 1:
            kept.append(f"{key} ({volume}) has a blank in its options")
        elif key not in saved and options.get("backup") not in _OFF and not _CLOUD_INIT.fullmatch(volume):
            kept.append(f"{key} ({volume}) isn't in the backup")
    return kept


def new_volumes(settings: Mapping[str, str], saved: Collection[str]) -> list[int]:
    """Return the size in bytes of each disk that a restore creates; 0 where the configuration has none.

    A container gets a new volume for every mount point, saved or not (pve-container 6.1.10, API2/LXC.pm).
    """
    drives = (options for key, (_, options) in _drives(settings).items() if key in saved or "rootfs" in settings)
    return [disk_size(options.get("size", "")) for options in drives]


def with_memory(settings: Mapping[str, str], size: int) -> dict[str, str]:
    """Return the changes that give a guest so many bytes. Proxmox refuses a balloon that is larger than the memory."""
    return {"memory": str(size // 2**20)} | ({"balloon": "0"} if "balloon" in settings else {})


def configured_memory(settings: Mapping[str, str]) -> int:
    """Return the guest's memory in bytes."""
    text = main_value(settings.get("memory", ""), "current")
    return (int(text) if text.isdecimal() else _DEFAULT_MIB) << 20


def _drives(settings: Mapping[str, str]) -> dict[str, tuple[str, dict[str, str]]]:
    """Return the volume and options of each drive. Leave out CDs that no guest owns, because a copy only reads them."""
    drives = {}
    for key in sorted(filter(_DRIVE.fullmatch, settings)):
        options = options_of(settings[key])
        volume = main_value(settings[key], "file", "volume")
        if options.get("media") != "cdrom" or (_OWNER.fullmatch(volume) and ":iso/" not in volume):
            drives[key] = volume, options
    return drives


def open_links(settings: Mapping[str, str]) -> list[str]:
    """Return the network cards whose links are up."""
    cards = {key: value.split(",") for key, value in settings.items() if _CARD.fullmatch(key)}
    return sorted(key for key, parts in cards.items() if "link_down=1" not in parts)


def addresses(settings: Mapping[str, str]) -> set[str]:
    """Return the MAC addresses of the guest's network cards, in lower case."""
    cards: Iterable[str] = (value for key, value in settings.items() if _CARD.fullmatch(key))
    return {mac.lower() for value in cards for mac in re.findall(_MAC, value)}
