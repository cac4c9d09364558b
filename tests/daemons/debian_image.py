"""The kernel and the disk of a Debian 13 node for QEMU, built once and kept in the cache."""

import shutil
import subprocess
import zlib
from pathlib import Path

import pytest
from container import ALONE, BUILDING, CACHE, fetching, root_file_system

INSTALLED = (
    "udev kmod zstd xz-utils open-iscsi multipath-tools lvm2 nftables iproute2 iputils-ping corosync python3 perl curl"
)
MODULES = (
    "arch block crypto lib net fs/ext4 fs/jbd2 fs/mbcache.ko.xz fs/fuse fs/configfs fs/autofs fs/nfs fs/nfs_common "
    "fs/lockd fs/netfs drivers/block drivers/md drivers/scsi/*.ko.xz drivers/scsi/device_handler drivers/virtio "
    "drivers/net/*.ko.xz drivers/net/bonding drivers/watchdog"
)
"""The parts of the kernel's module tree that are kept: hardware drivers only cost time."""
EARLY = "virtio_pci virtio_blk virtio_net crc32c_generic ext4"
"""The modules that are loaded before there is a root file system."""
MASKED = (
    "getty.target serial-getty@ttyS0.service systemd-logind.service apt-daily.timer apt-daily-upgrade.timer "
    "dpkg-db-backup.timer fstrim.timer systemd-tmpfiles-clean.timer ldconfig.service systemd-hwdb-update.service "
    "systemd-journal-catalog-update.service systemd-sysusers.service systemd-firstboot.service "
    "systemd-binfmt.service proc-sys-fs-binfmt_misc.automount dev-hugepages.mount dev-mqueue.mount "
    "sys-kernel-debug.mount sys-kernel-tracing.mount sys-kernel-config.mount sys-fs-fuse-connections.mount "
    "systemd-random-seed.service systemd-pstore.service systemd-udev-load-credentials.service sshd-keygen.service "
    "modprobe@configfs.service modprobe@drm.service modprobe@efi_pstore.service modprobe@fuse.service tmp.mount "
    "systemd-udev-trigger.service systemd-modules-load.service systemd-update-done.service blk-availability.service "
    "lvm2-monitor.service systemd-user-sessions.service"
)
"""Units that no test needs. Each costs an emulated CPU a part of a second at every boot."""

_INSIDE = rf"""set -e
export DEBIAN_FRONTEND=noninteractive PATH=/usr/sbin:/usr/bin LC_ALL=C
printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d
apt="apt-get -qq -o APT::Sandbox::User=root -o Acquire::Languages=none -o Dpkg::Options::=--force-unsafe-io"
$apt update
$apt install --no-install-recommends {INSTALLED}
# the kernel is only unpacked: its scripts would build an initramfs
mkdir /tmp/kernel /out /out/early; cd /tmp/kernel
$apt download "$(apt-cache depends linux-image-amd64 | sed -n 's/.*Depends: //p' | head -1)"
dpkg-deb -x ./*.deb .
release=$(ls usr/lib/modules); modules=/usr/lib/modules/$release
mkdir -p "$modules/kernel"; cp ".$modules"/modules.* "$modules"; cp boot/config-* /boot
(cd ".$modules/kernel"; cp -rl --parents {MODULES} "$modules/kernel")
find "$modules" -name '*.xz' -exec xz -df {{}} +
depmod "$release"
modprobe -S "$release" --show-depends -a {EARLY} | awk '$1 == "insmod" && !seen[$2]++ {{print $2}}' | {{
    number=10; while read -r module; do cp "$module" "/out/early/$number-${{module##*/}}"; number=$((number + 1)); done
}}
# unpacked here and not at every boot; the header's fields are in the kernel's Documentation/arch/x86/boot.rst
field() {{ od -An -tu"$2" -j"$1" -N"$2" boot/vmlinuz-*; }}
begin=$((($(field 497 1) + 1) * 512 + $(field 584 4)))
tail -c +$((begin + 1)) boot/vmlinuz-* | head -c $(($(field 588 4) - 4)) | zstd -dc >/out/vmlinux
cd /
systemctl mask {MASKED}
systemctl disable corosync
systemctl set-default multi-user.target
mkdir -p /etc/systemd/system-generators
for each in /usr/lib/systemd/system-generators/*; do
    ln -s /dev/null "/etc/systemd/system-generators/${{each##*/}}"
done
echo 'SSHD_OPTS="-o PerSourcePenalties=no"' >/etc/default/ssh
rm -rf /tmp/kernel /usr/sbin/policy-rc.d /var/lib/apt/lists/* /var/cache/apt /usr/share/doc /usr/share/man
touch /etc/.updated /var/.updated
"""
_OUTSIDE = r"""set -e
cp -a "$1" "$2/tree"
cp --remove-destination /etc/resolv.conf /etc/hosts "$2/tree/etc"
mount --make-rprivate /
mount -t proc proc "$2/tree/proc"
chroot "$2/tree" sh -c "$3"
umount "$2/tree/proc"
: >"$2/tree/etc/resolv.conf"
mv "$2"/tree/out/* "$2"; rmdir "$2/tree/out"
mke2fs -q -t ext4 -E lazy_itable_init=0 -d "$2/tree" "$2/disk.raw" 4G
rm -rf "$2/tree"
"""


def image() -> Path:
    """Return a folder with ``vmlinux``, ``disk.raw`` (ext4, no partitions) and the modules of ``early/``.

    Its name changes with the recipe. Skips the test, with the reason, if it can't be built.
    """
    folder = CACHE / f"node-{zlib.crc32((_INSIDE + _OUTSIDE).encode()):08x}"
    with fetching("node"):
        if not folder.exists():
            _build(folder)
    return folder


def _build(folder: Path) -> None:
    base = root_file_system("trixie")
    draft = CACHE / "node.new"
    shutil.rmtree(draft, ignore_errors=True)
    draft.mkdir()
    words = ["setpriv", "--pdeathsig", "KILL", *ALONE, "sh", "-c", _OUTSIDE, "sh", str(base), str(draft), _INSIDE]
    made = subprocess.run(
        words, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=BUILDING, check=False
    )
    if made.returncode != 0:
        shutil.rmtree(draft, ignore_errors=True)
        pytest.skip(f"the image of a Debian node could not be built: {made.stderr.strip()[-600:]}")
    draft.rename(folder)
