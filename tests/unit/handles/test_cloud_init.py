"""Only what would change a VM's cloud-init image counts as unapplied."""

import pytest

from pytest_pveha.handles.guests.cloud_init import unapplied

DRIVE = "ide2: nas:101/vm-101-cloudinit.qcow2,media=cdrom\n"
SETTINGS = """\
ipconfig0: ip=dhcp
name: web
net0: virtio=BC:24:11:00:00:01,bridge=vmbr0
net1: virtio=BC:24:11:00:00:02,bridge=vmbr0
"""


@pytest.mark.parametrize(
    ("recorded", "keys"),
    [
        ("ipconfig0: ip=192.0.2.21/24", ["ipconfig0"]),
        ("name: old", ["name"]),
        ("ciuser: removed", ["ciuser"]),
        ("added: name,sshkeys", ["name"]),
        ("net0: virtio=BC:24:11:00:00:09,bridge=vmbr0", ["net0"]),
        ("net0: virtio=BC:24:11:00:00:01,bridge=vmbr7,tag=5", []),
        ("added: net1", []),
        (SETTINGS, []),
        ("\n[before-update]\nname: old", []),
    ],
)
def test_a_recorded_value_counts_if_it_differs(recorded: str, keys: list[str]) -> None:
    assert unapplied(f"{DRIVE}{SETTINGS}\n[special:cloudinit]\n{recorded}\n") == keys


def test_a_vm_without_a_cloud_init_drive_has_none() -> None:
    assert unapplied(f"{SETTINGS}\n[special:cloudinit]\nname: old\n\n[before-update]\n{DRIVE}") == []
