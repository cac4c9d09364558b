"""How a copy's configuration differs from that in its backup."""

from pytest_pveha.handles.backup.isolation import disks_left_out, lost_settings, own_name

CONTAINER = {"hostname": "api", "rootfs": "ceph:vm-113-disk-0", "mp0": "ceph:vm-113-disk-1,mp=/srv", "mp1": "/a,mp=/a"}


def test_only_what_nobody_meant_to_leave_out_is_a_lost_setting() -> None:
    saved = CONTAINER | {"lxc.init.cwd": "/srv", "hookscript": "local:snippets/a", "parent": "s", "unused0": "ceph:x"}
    copy = {key: "another" for key in ("hostname", "rootfs", "mp0")}
    assert lost_settings(saved, copy) == ["lxc.init.cwd"]


def test_a_mount_point_is_saved_only_on_request_and_a_vms_disk_by_default() -> None:
    assert disks_left_out(CONTAINER | {"mp2": "ceph:vm-113-disk-2,mp=/b,backup=1"}) == ["mp0", "mp1"]
    assert disks_left_out({"scsi0": "ceph:vm-101-disk-0", "scsi1": "ceph:vm-101-disk-1,backup=0"}) == ["scsi1"]


def test_a_copy_gets_its_originals_name_only_if_that_sets_the_host_name() -> None:
    assert own_name(CONTAINER) == {"hostname": "api"}
    assert own_name({"name": "web", "ide2": "ceph:vm-101-cloudinit,media=cdrom"}) == {"name": "web"}
    assert own_name({"name": "web", "scsi0": "ceph:vm-101-disk-0"}) == {}
