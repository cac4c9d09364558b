"""A Linux guest's mounts and IPv4 addresses, and whether a file that its boot reads names them.

Sources: proc_pid_mounts(5), ip-address(8), fstab(5).
"""

import re
from collections.abc import Collection
from typing import Final, NamedTuple

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.guests.agent import Inside
from pytest_pveha.handles.guests.guest_system import run_program

_OF_FSTAB: Final = "ext[234]|xfs|btrfs|f2fs|ntfs3?|fuseblk|exfat|ocfs2|gfs2|nfs4?|cifs|smb3|ceph|virtiofs|9p"
"""The file systems with data that usually get a line in fstab."""
_OF_DAEMONS: Final = "zfs|fuse[.](glusterfs|sshfs|rclone|s3fs|mergerfs|ceph-fuse)"

LIST_MOUNTS: Final = f"grep -sHoE '^[^ ]+ [^ ]+ ({_OF_FSTAB}|{_OF_DAEMONS}|autofs) ' /proc/1/mounts"
"""It leaves out the options, which may name a user."""
LIST_ADDRESSES: Final = "ip -o -4 address show up scope global"

_MOUNT = re.compile(r"^/proc/1/mounts:(\S+) (\S+) (\S+)", re.MULTILINE)
_ESCAPED = re.compile(r"\\([0-7]{3})")
_OF_THE_SYSTEM = re.compile(
    r"/(?:boot|dev|efi|etc|nix|proc|run|snap|sys|sysroot|tmp|usr|var/(?:run|snap|tmp))(?:/.*)?|/|.*/\.zfs/.*"
    r"|/var/lib/(?:docker|containerd|containers|kubelet|rancher|k0s|lxc|lxd|incus|snapd|schroot)/.+|.*/chroot/.+"
)
_ADDRESS = re.compile(r"^\d+: (?:eth|en|bond|vlan)\S* +inet ([\d.]+)(.*)$", re.MULTILINE)
"""Bridges and tunnels are left out, because the programs that create them also give them addresses."""

READ_AT_BOOT: Final = (
    "/etc/fstab /etc/network /etc/netplan /etc/NetworkManager /etc/sysconfig /etc/dhcpcd.conf /var/lib/dhc* "
    "/etc/systemd /lib/systemd/system /run/systemd/network /run/systemd/generator.late /run/NetworkManager "
    "/etc/rc.local /etc/rc.d /etc/init.d /etc/default /etc/security/pam_mount* /etc/cron* /var/spool/cron "
    "/usr/local/bin /usr/local/sbin /root/*.sh /root/*/*.sh /opt/*.sh /opt/*/*.sh /home/*/*.sh"
)
_SEARCHED: Final = "searched"
SEARCH: Final = (
    f'grep -RhsIF -D skip -e "$1" {READ_AT_BOOT} | grep -vE "^[[:space:]]*#|noauto" | grep -owF -e "$1"; '
    f"echo {_SEARCHED}"
)
"""Its argument has one name in each line. It prints only those names, because the lines may have passwords."""


class Mount(NamedTuple):
    path: str
    needs_a_file: bool
    """Whether only fstab, a unit or a script would mount it. ZFS, or a service of FUSE, has its own settings."""


def mounts_in(listing: str) -> list[Mount]:
    """Return the file systems with data in what ``LIST_MOUNTS`` has printed, without those that mount on demand."""
    rows = [(source, _unescaped(path), kind) for source, path, kind in _MOUNT.findall(listing)]
    on_demand = tuple(f"{path}/" for _, path, kind in rows if kind == "autofs")
    of_root = {source for source, path, _ in rows if path == "/"}  # its subvolumes and bind mounts have many origins
    mounts = []
    for source, path, kind in rows:
        if not (_OF_THE_SYSTEM.fullmatch(path) or f"{path}/".startswith(on_demand)):
            has_plain_name = re.search(r"\s", path) is None  # files spell a blank in several ways
            is_of_fstab = re.fullmatch(_OF_FSTAB, kind) is not None
            mounts.append(Mount(path, is_of_fstab and has_plain_name and source not in of_root))
    return mounts


def _unescaped(path: str) -> str:
    return _ESCAPED.sub(lambda octal: chr(int(octal[1], 8)), path)


def further_addresses_in(listing: str) -> list[str]:
    """Return the static addresses in what ``LIST_ADDRESSES`` has printed, without the guest's first address."""
    return [address for address, rest in _ADDRESS.findall(listing)[1:] if "dynamic" not in rest.split()]


def read_mounts(inside: Inside, deadline: Deadline) -> list[Mount]:
    return mounts_in(run_program(inside, deadline, "/bin/sh", "-c", LIST_MOUNTS).out)


def unknown_to_a_boot(inside: Inside, deadline: Deadline, names: Collection[str]) -> set[str]:
    """Return those of these addresses and paths that no network setting, fstab, unit, cron job or script names."""
    if not names:
        return set()
    found = run_program(inside, deadline, "/bin/sh", "-c", SEARCH, "sh", "\n".join(sorted(names))).out.splitlines()
    if _SEARCHED not in found:
        raise ProtocolError(f"the search in the settings of {inside.sid} didn't finish")
    return set(names).difference(found)
