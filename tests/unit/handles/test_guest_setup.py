"""Which mounts and addresses of a guest count, and which of them a boot would set."""

import subprocess
from pathlib import Path

import pytest

from pytest_pveha.handles.guests import guest_setup
from pytest_pveha.handles.guests.guest_setup import Mount, further_addresses_in, mounts_in

MOUNTS = r"""
/dev/sda2 / ext4 rw,relatime 0 0
/dev/sda1 /boot/efi vfat rw 0 0
/dev/sda3 /boot ext4 rw 0 0
tmpfs /srv/cache tmpfs rw 0 0
/dev/sdb1 /srv/data xfs rw 0 0
/dev/sda2 /srv/bound ext4 rw 0 0
//nas/scans /mnt/our\040scans cifs rw,username=anna 0 0
tank/mail /tank/mail zfs rw 0 0
systemd-1 /mnt/archive autofs rw 0 0
nas:/archive /mnt/archive nfs4 rw 0 0
auto.users /users autofs rw 0 0
nas:/users/anna /users/anna nfs rw 0 0
/dev/sdc /var/lib/kubelet/pods/1/volumes/db ext4 rw 0 0
/dev/sdd /var/lib/docker xfs rw 0 0
drive: /srv/drive fuse.rclone rw 0 0
"""
ADDRESSES = """\
2: ens18    inet 192.0.2.10/24 brd 192.0.2.255 scope global ens18\\       valid_lft forever preferred_lft forever
2: ens18    inet 192.0.2.80/24 scope global secondary ens18\\       valid_lft forever preferred_lft forever
3: ens19    inet 10.0.0.7/24 metric 100 brd 10.0.0.255 scope global dynamic ens19\\       valid_lft 85000sec
4: docker0    inet 172.17.0.1/16 brd 172.17.255.255 scope global docker0\\       valid_lft forever
"""


def shell(script: str, *arguments: str) -> str:
    return subprocess.run(
        ["/bin/sh", "-c", script, "sh", *arguments], capture_output=True, text=True, check=False
    ).stdout


def test_only_lasting_mounts_with_data_count(tmp_path: Path) -> None:
    (tmp_path / "mounts").write_text(MOUNTS)
    listing = shell(guest_setup.LIST_MOUNTS.replace("/proc/1", str(tmp_path))).replace(str(tmp_path), "/proc/1")
    assert "anna 0" not in listing
    assert mounts_in(listing) == [
        Mount("/srv/data", needs_a_file=True),
        Mount("/srv/bound", needs_a_file=False),
        Mount("/mnt/our scans", needs_a_file=False),
        Mount("/tank/mail", needs_a_file=False),
        Mount("/var/lib/docker", needs_a_file=True),
        Mount("/srv/drive", needs_a_file=False),
    ]


def test_only_a_further_static_address_of_a_nic_may_be_set_by_hand() -> None:
    assert further_addresses_in(ADDRESSES) == ["192.0.2.80"]


@pytest.mark.parametrize(
    ("line", "found"),
    [
        ("//nas/data /srv/data cifs password=secret 0 0", ["/srv/data"]),
        ("/dev/sdb1 /srv/data xfs noauto 0 0", []),
        ("  # /dev/sdb1 /srv/data xfs defaults 0 0", []),
        ("/dev/sdb1 /srv/data2 xfs defaults 0 0", []),
        ("  addresses: [192.0.2.8/24]", ["192.0.2.8"]),
        ("  address 192.0.2.80/24", []),
    ],
)
def test_the_search_prints_only_the_names_that_a_boot_would_read(tmp_path: Path, line: str, found: list[str]) -> None:
    (tmp_path / "settings").write_text(f"{line}\n")
    script = guest_setup.SEARCH.replace(guest_setup.READ_AT_BOOT, f"{tmp_path} {tmp_path}/absent*")
    assert shell(script, "/srv/data\n192.0.2.8").split() == [*found, "searched"]
