"""What the list of repairs says where the drawn sites of ``tests/proof`` don't lead."""

import pytest

from tests.proof.generated.defective_site import starts_and_ha, type_on
from tests.support.lasting_site import SITE, lasting_site, wait
from tests.support.one_run import GUESTS, small_site

pytestmark = pytest.mark.slow


def test_a_choice_has_no_command_and_a_maintenance_ends_with_its_own() -> None:
    huge = {"id": "vm:110", "name": "archive", "node": "pve1", "storage": "local-lvm"}
    huge["settings"] = {"scsi1": "local-lvm:vm-110-disk-1,size=900T"}
    camera = {"id": "vm:111", "name": "camera", "node": "pve1", "ha": False, "settings": {"usb0": "host=1-2"}}
    with lasting_site(small_site(guests=[*GUESTS, huge, camera])) as site:
        site.call(type_on, "pve1", "ha-manager crm-command node-maintenance enable pve2")
        site.call(wait, 300)
        listed = site.type("check", SITE).out
    assert "For archive and pve1: Other nodes can't use a disk on local-lvm. No shared storage has" in listed
    assert "For camera and pve1: camera keeps its node from being emptied" in listed
    commands = [line.strip() for line in listed.splitlines() if line.startswith("      ")]
    assert commands == ["ha-manager crm-command node-maintenance disable pve2"], listed


def test_the_simulator_plays_the_commands_for_what_only_a_run_finds() -> None:
    services = [{"port": 161, "starts": "by hand"}]
    guests = [GUESTS[0] | {"services": services, "ha": False}, GUESTS[2] | {"services": services}]
    with lasting_site(small_site(guests=guests)) as site:
        site.call(type_on, "pve1", "qm guest exec 101 -- systemctl enable service-161.service  # on pve1")
        site.call(type_on, "pve3", "pct exec 103 -- systemctl enable service-161.service")
        site.call(type_on, "pve2", "ha-manager add vm:101")
        site.call(type_on, "pve1", "vzdump 101 --storage pbs1")
        assert site.call(starts_and_ha) == {"vm:101": (["yes"], True), "ct:103": (["yes"], True)}


def test_a_masked_daemon_is_unmasked_before_it_is_started() -> None:
    with lasting_site(small_site()) as site:
        site.call(type_on, "pve2", "systemctl mask --now pvestatd")
        listed = site.type("check", SITE).out
    commands = [line.strip() for line in listed.splitlines() if line.startswith("      systemctl")]
    assert commands == ["systemctl unmask pvestatd  # on pve2", "systemctl enable --now pvestatd  # on pve2"], listed


@pytest.mark.parametrize(("version", "stopped"), [("8.4.1", ["110", "112"]), ("9.2.11", ["112"])])
def test_a_move_that_proxmox_refuses_as_it_is_gets_its_further_steps(version: str, stopped: list[str]) -> None:
    """A disk with io_uring doesn't move online to thick LVM, and a protected container's volume doesn't move."""
    local = {"node": "pve1", "storage": "local-lvm"}
    guests = [
        local | {"id": "vm:110"},
        {"id": "vm:111", "node": "pve1", "settings": {"scsi1": "local-lvm:vm-111-disk-1,aio=native,size=8G"}},
        {"id": "vm:112", "node": "pve1", "settings": {"scsi1": "local-lvm:vm-112-disk-1,aio=io_uring,size=8G"}},
        local | {"id": "ct:113", "settings": {"protection": "1"}},
    ]
    with lasting_site(small_site(guests=guests, version=version, storages={"shared": {"type": "san"}})) as site:
        listed = site.type("check", SITE).out
    commands = [line.strip().partition("  #")[0] for line in listed.splitlines() if line.startswith("      ")]
    assert [line.split()[-1] for line in commands if "qm wait" in line] == stopped, listed
    assert [line for line in commands if line.startswith("pct")] == [
        "pct set 113 --protection 0",
        "pct move-volume 113 rootfs shared --delete 1",
        "pct set 113 --protection 1",
    ]
