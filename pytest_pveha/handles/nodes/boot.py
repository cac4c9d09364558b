"""Differences between a node's present state and the state after its next boot.

Names of network cards are in ``nic_names``. Sources: pve-manager, pvenetcommit.service; fstab(5); systemd.mount(5): a
boot without its required mounts ends in emergency mode, where the node doesn't answer; systemd 252 and 257,
core/transaction.c: a boot drops one unit of each ordering cycle; OpenZFS 2.4, zfs-import-cache.service and
zfs-import-scan.service, and pve-storage 9, ZFSPoolPlugin.pm and API2/Disks/ZFS.pm: what imports a pool;
proxmox-kernel-helper, proxmox-boot/functions: pinned kernels.
"""

import re
from collections.abc import Collection
from typing import Any

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import quote
from pytest_pveha.handles.shell_reading import printed, succeeds, whatever_printed
from pytest_pveha.handles.storage.storages import mounts

NETWORK = "/etc/network/interfaces"
_DISK = re.compile(r"/dev/|(?:UUID|LABEL|PARTUUID|PARTLABEL)=")
_NOT_WAITED_FOR = frozenset({"noauto", "nofail", "_netdev", "x-systemd.automount"})
_CHANGE = succeeds("test", "-e", f"{NETWORK}.new")
_SAME = succeeds("cmp", "-s", f"{NETWORK}.new", NETWORK)
_FSTAB = printed("cat", "/etc/fstab")
_MOUNTS = printed("cat", "/proc/mounts")
_CRYPTTAB = whatever_printed("cat", "/etc/crypttab")
_ZFS_IS_LOADED = succeeds("test", "-d", "/proc/spl/kstat/zfs")
"""Asking ``zpool`` would load it."""
_NEXT_BOOT = _CHANGE, _SAME, _FSTAB, _MOUNTS, _CRYPTTAB, _ZFS_IS_LOADED
"""They are always read together, so that a pass sends one command."""
_UNATTENDED = frozenset({"keyscript", "tpm2-device", "headless", "try-empty-password"})
"""Options of crypttab(5), in Debian's and in systemd's version, with which nobody types a passphrase."""
_UNLOCKERS = ("/usr/bin/clevis", "/etc/zfs/initramfs-tools-load-key")
"""Programs that answer a boot's question for a passphrase, and that /etc/crypttab doesn't name."""
_CYCLE = re.compile(r"Found ordering cycle.*(?:\n.*: Found dependency on .*)*")
_UNIT = re.compile(r"([^\s/]+\.[a-z]+)/[a-z-]+")
_POOL = re.compile(r"^(\S[^\n]*):$", re.MULTILINE)
"""How ``zdb -C`` begins a pool."""
_KERNEL = re.compile(r"^vmlinuz-(\S+)$", re.MULTILINE)
_NEXT = "/etc/kernel/next-boot-pin"
_PIN = "/etc/kernel/proxmox-boot-pin"
_RUNNING = printed("uname", "-r")
_INSTALLED = printed("ls", "/boot")
_SYSTEM_CLOCK = printed("date", "+%s %z")
_HARDWARE_CLOCK = printed("cat", "/sys/class/rtc/rtc0/since_epoch")


_PINNED = whatever_printed("cat", _NEXT, _PIN)
_KERNELS = _RUNNING, _INSTALLED, _PINNED
_GRUB_DEFAULT = re.compile(r"^GRUB_DEFAULT=(\S+)", re.MULTILINE)
_ADJUSTED = whatever_printed("cat", "/etc/adjtime")


def pending(node: Node, deadline: Deadline | None = None) -> tuple[bool, list[str]]:
    """Return two things that would change or stop the node's next boot.

    The first is whether /etc/network/interfaces.new exists and differs, which the boot would apply. The second lists
    the mount points in fstab that the boot waits for, and whose disks aren't mounted now.
    """
    answers = node.ask_all(deadline, *_NEXT_BOOT)
    return answers.of(_CHANGE) and not answers.of(_SAME), _lost_disks(answers.of(_FSTAB), answers.of(_MOUNTS))


def _lost_disks(fstab: str, mounted: str) -> list[str]:
    """Return the mount points of disks that a boot waits for according to fstab, and that aren't mounted now."""
    lines = (" ".join(line.split()) for line in fstab.split("\n"))
    # fstab(5) allows a line without options
    wanted = mounts("\n".join(f"{line} defaults" for line in lines if not line.startswith("#")))
    mounted_now = {mount.target for mount in mounts(mounted)}
    return [
        mount.target
        for mount in wanted
        if _DISK.match(mount.source)
        and mount.target.startswith("/")
        and (mount.target.rstrip("/") or "/") not in mounted_now
        and _NOT_WAITED_FOR.isdisjoint(mount.options)
    ]


def locked_volumes(node: Node, deadline: Deadline | None = None) -> list[str]:
    """Return the encrypted volumes for whose passphrase a boot asks: those of /etc/crypttab, and a root on ZFS."""
    answers = node.ask_all(deadline, *_NEXT_BOOT)
    volumes = []
    for line in answers.of(_CRYPTTAB).split("\n"):
        fields = line.split()
        # crypttab's fields: name, device, key file, options
        if len(fields) >= 2 and not fields[0].startswith("#") and _prompts(*fields[2:4]):
            volumes.append(fields[0])
    for mount in mounts(answers.of(_MOUNTS)):
        if (mount.target, mount.type) != ("/", "zfs"):
            continue
        encryption_root = _zfs_property(node, mount.source, "encryptionroot", deadline)
        if (
            encryption_root not in ("", "-")
            and _zfs_property(node, encryption_root, "keylocation", deadline) == "prompt"
        ):
            volumes.append(encryption_root)
    return volumes


def has_unlocker(node: Node, deadline: Deadline | None = None) -> bool:
    """Return whether the node has a program that may unlock its encrypted volumes at a boot."""
    readings = [succeeds("test", "-f", path) for path in _UNLOCKERS]
    answers = node.ask_all(deadline, *readings)
    return any(answers.of(reading) for reading in readings)


def _prompts(key_file: str = "none", options: str = "") -> bool:
    """Return whether a boot stops to ask for the passphrase of a volume with these fields of crypttab(5)."""
    names = {option.partition("=")[0] for option in options.split(",")}
    if names & {"noauto", "nofail"} and "initramfs" not in names:
        return False
    if "decrypt_keyctl" in options:  # this key script asks once for several volumes
        return True
    return key_file in ("none", "-") and names.isdisjoint(_UNATTENDED)


def _zfs_property(node: Node, dataset: str, name: str, deadline: Deadline | None) -> str:
    return node.ask(deadline, whatever_printed("zfs", "get", "-H", "-o", "value", name, dataset)).strip()


def ordering_cycles(node: Node, deadline: Deadline) -> list[tuple[str, ...]]:
    """Return the units of each ordering cycle that systemd finds, the shortest cycle first.

    Each boot drops one of them, and not always the same one (seen with systemd 252 and 257). Generators have to run, in
    folders of their own, for /etc/fstab makes units too.
    """
    line = quote("systemd-analyze", "--man=no", "--generators=yes", "verify", "default.target")
    result = node.ssh.run(line, deadline=deadline, reads=True)
    said = result.stderr.decode(errors="replace")
    # systemd may report one cycle several times, beginning at different units
    cycles = {frozenset(units): tuple(dict.fromkeys(units)) for units in map(_UNIT.findall, _CYCLE.findall(said))}
    if not cycles and result.exit_status != 0:
        raise ProtocolError(f"node {node.name}: `{line}` ended with status {result.exit_status}: {said[-200:]}")
    return sorted(cycles.values(), key=len)


def lost_pools(node: Node, of_storages: Collection[str], deadline: Deadline) -> list[str]:
    """Return the ZFS pools that the node has, and that nothing imports when it boots.

    Args:
        of_storages: the pools that Proxmox VE itself imports, when it first uses their storage.
    """
    answers = node.ask_all(deadline, *_NEXT_BOOT)
    if not answers.of(_ZFS_IS_LOADED):
        return []
    pools = node.command(deadline, "zpool", "list", "-H", "-o", "name").split("\n")
    root_pools = {  # the initial RAM disk imports them
        mount.source.partition("/")[0]
        for mount in mounts(answers.of(_MOUNTS))
        if mount.target == "/" and mount.type == "zfs"
    }
    other_pools = [name for name in pools if name and name not in root_pools and name not in of_storages]
    if not other_pools:
        return []
    # a boot imports the pools in the cache file; only if that has none, zfs-import-scan imports all
    cached = _cached_pools(node, deadline)
    if not cached and _is_enabled(node, "zfs-import-scan.service", deadline):
        return []
    return [
        name
        for name in other_pools
        if name not in cached and not _is_enabled(node, f"zfs-import@{_escaped(name)}.service", deadline)
    ]


def _cached_pools(node: Node, deadline: Deadline) -> set[str]:
    """Return the pools in ZFS's cache file; none if there is no such file."""
    listed = node.ssh.run(quote("zdb", "-C"), deadline=deadline, reads=True)
    output = listed.stdout.decode(errors="replace")
    if listed.exit_status != 0 and "cannot open" not in output:
        raise ProtocolError(f"node {node.name}: `zdb -C` ended with status {listed.exit_status}: {output[:200]}")
    return set(_POOL.findall(output))


def _is_enabled(node: Node, unit: str, deadline: Deadline) -> bool:
    result = node.ssh.run(quote("systemctl", "is-enabled", unit), deadline=deadline, reads=True)
    return result.stdout.decode(errors="replace").strip() == "enabled"


def _escaped(name: str) -> str:
    """The name as it stands in a unit's (systemd.unit(5), string escaping)."""
    return re.sub(r"[^A-Za-z0-9:_.]", lambda letter: f"\\x{ord(letter[0]):02x}", name)


def running_kernel(node: Node, deadline: Deadline) -> str:
    """The kernel that the node runs. It is the command of ``kernels``, so that a pass sends only one."""
    return node.ask_all(deadline, *_KERNELS).of(_RUNNING).strip()


def kernels(node: Node, deadline: Deadline) -> tuple[str, str]:
    """The kernel that the node runs, and the one that its next boot takes: a pinned one, or the newest."""
    replies = node.ask_all(deadline, *_KERNELS)
    installed = _KERNEL.findall(replies.of(_INSTALLED))
    if not installed:
        raise ProtocolError(f"node {node.name}: there is no kernel in /boot")
    pinned = replies.of(_PINNED).split()
    return replies.of(_RUNNING).strip(), pinned[0] if pinned else max(installed, key=_by_version)


def has_own_grub_default(node: Node, deadline: Deadline) -> bool:
    """Return whether somebody has chosen GRUB's entry by hand. Then ``kernels`` only guesses the next one."""
    settings = node.ssh.run(quote("cat", "/etc/default/grub"), deadline=deadline, reads=True)
    chosen = _GRUB_DEFAULT.findall(settings.stdout.decode(errors="replace"))
    return bool(chosen) and chosen[-1].strip("\"'") != "0"


def _by_version(kernel: str) -> list[Any]:
    """6.17.10 is newer than 6.17.2."""
    return [int(part) if part.isdecimal() else part for part in re.split(r"(\d+)", kernel)]


def hardware_clock(node: Node, deadline: Deadline) -> int:
    """Return the seconds by which the node's hardware clock is ahead of its system clock.

    A boot takes its time from that clock. It may keep the local time instead of UTC (hwclock(8), /etc/adjtime).
    """
    replies = node.ask_all(deadline, _SYSTEM_CLOCK, _HARDWARE_CLOCK, _ADJUSTED)
    try:
        seconds, zone = replies.of(_SYSTEM_CLOCK).split()
        utc_offset = int(zone[0] + "1") * (int(zone[1:3]) * 3600 + int(zone[3:5]) * 60)  # ``zone`` is like +0130
        ahead = int(replies.of(_HARDWARE_CLOCK)) - int(seconds)
    except ValueError as error:
        raise ProtocolError(f"node {node.name}: its clocks tell no time: {error}") from error
    return ahead - (utc_offset if "LOCAL" in replies.of(_ADJUSTED) else 0)
