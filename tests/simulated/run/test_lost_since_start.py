"""A running HA guest that has lost what its next start needs may stay down, in a run's outlook and in a record."""

from pathlib import Path

import pytest

from pytest_pveha.observe.failover.evacuation import evacuation
from pytest_pveha.observe.site_facts.move_facts import MoveFacts
from pytest_pveha.results.history.present_site import HaGuest
from pytest_pveha.run.read_present_site import _ha_guests, _with_services
from tests.support.moves_kit import Moving, guest

SID = "vm:110"
ON_NFS = {"storages": [{"name": "nas", "kind": "nfs", "server": "10.99.0.200"}]}
SECOND_DISK = "nas:110/vm-110-disk-1.qcow2"


def as_seen_now(site: Moving) -> HaGuest:
    guests = _ha_guests(site.inventory(), site.site, with_outlooks=True, asks_agents=True)
    return _with_services(site.site, guests)[SID]


def test_a_guest_whose_disk_is_gone_may_stay_down(tmp_path: Path) -> None:
    """A listing may be incomplete, so that isn't certain. The move gives the same reason, and gives it once."""
    site = Moving(tmp_path, guest(ha=True, storage="nas"), **ON_NFS)
    site.configure(scsi1=SECOND_DISK)
    outlook = as_seen_now(site).outlook
    assert outlook is not None
    assert outlook.restarts
    assert SECOND_DISK in outlook.why
    assert "make that disk available again" in outlook.why
    assert evacuation(MoveFacts(site.site), "pve1", {"pve2": 0}).stuck[SID].count(outlook.why) == 1


@pytest.mark.parametrize(("lacking", "restarts"), [(["pve1"], True), (["pve2", "pve3"], False)])
def test_a_missing_hook_script_counts_on_any_node(tmp_path: Path, lacking: list[str], restarts: bool) -> None:
    site = Moving(tmp_path, guest(ha=True))
    script = {"volid": "local:snippets/hook.sh", "format": "snippet", "content": "snippets", "size": 1}
    site.configure(hookscript="local:snippets/hook.sh")
    site.replace("storage_volumes", lambda volumes, _, on: volumes if on.name in lacking else [*volumes, script])
    outlook = as_seen_now(site).outlook
    assert outlook is not None
    assert "hook.sh" in outlook.why
    assert outlook.restarts is restarts


@pytest.mark.parametrize("defects", [[], ["disk-not-backed-up"]])
def test_a_guest_whose_disks_are_listed_restarts(tmp_path: Path, defects: list[str]) -> None:
    seen = as_seen_now(Moving(tmp_path, guest(ha=True, storage="nas"), defects=defects, **ON_NFS))
    assert seen.outlook is not None
    assert (seen.outlook.restarts, seen.outlook.why, seen.not_enabled) == (True, "", ())


@pytest.mark.parametrize(("starts", "more"), [("yes", ("worker.service",)), ("by hand", ()), ("on demand", ())])
def test_a_look_finds_the_enabled_services(tmp_path: Path, starts: str, more: tuple[str, ...]) -> None:
    site = Moving(tmp_path, guest(ha=True, services=[{"port": 0, "starts": starts}]))
    assert as_seen_now(site).enabled == ("nginx.service", "ssh.service", *more)


def test_a_look_finds_the_services_that_are_not_enabled(tmp_path: Path) -> None:
    site = Moving(tmp_path, guest(ha=True, services=[{"port": 0, "starts": "by hand"}]))
    assert as_seen_now(site).not_enabled == ("worker.service",)
