"""Backups count on whichever storage they are."""

from dataclasses import replace
from pathlib import Path
from typing import Any, cast

import pytest

from pytest_pveha.base.errors import Unreachable
from pytest_pveha.cli.describe.access import Access
from pytest_pveha.cli.describe.draft import Draft
from pytest_pveha.cli.describe.site_access import Source
from pytest_pveha.cli.describe.storage_blocks import backup
from pytest_pveha.handles.cluster.cluster import BackupJob
from pytest_pveha.handles.wire.pve_api import Reply
from pytest_pveha.observe.condition import ask
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.backups import SEARCHED, newest_backups
from pytest_pveha.readiness.backups import covered
from pytest_pveha.readiness.check import REGISTERED
from pytest_pveha.sim.servers import api_backups
from pytest_pveha.sim.world.world import World
from tests.support.api_kit import FIRST, THIRD, PlayedApi, observer_of
from tests.support.fake_site import state
from tests.support.servers_kit import small_site

RECENT = REGISTERED["backups"]["backups-recent"]
DAY = 86400
WEEK = 7 * DAY


def split(**others: list[int]) -> World:
    return small_site(backup={"storage": "pbs1", "others": others})


def found(check: Any, observer: Observer) -> list[tuple[str, str, str]]:
    answer = ask(check.ask, observer)
    assert answer.findings or answer.verdict == "yes", answer
    return [(one.code, one.subject, one.verdict) for one in answer.findings]


@pytest.mark.parametrize("name", ["backups-recent", "backups-verified", "restore-key", "ha-guests-backed-up"])
def test_a_backup_on_another_storage_counts(name: str) -> None:
    assert found(REGISTERED["backups"][name], observer_of(split(other=[103]), FIRST, THIRD)) == []


def test_a_container_on_a_nas_has_a_backup_while_vms_go_to_the_backup_server() -> None:
    guests = [{"vmid": 101, "name": "web", "node": "pve1"}, {"vmid": 102, "name": "dns", "node": "pve2", "kind": "ct"}]
    world = small_site(guests=guests, backup={"storage": "pbs1", "others": {"vault": [102]}, "nas": "vault"})
    observer = observer_of(world, FIRST)
    assert found(REGISTERED["backups"]["ha-guests-backed-up"], observer) == []
    newest = newest_backups(observer.site, ["vm:101", "ct:102"]).newest
    assert (newest["vm:101"].is_file, newest["ct:102"].is_file) == (False, True)


@pytest.mark.parametrize(("target", "without"), [("pbs1", ["vm:103"]), ("disabled-nas", [])])
def test_a_job_whose_storage_is_out_of_sight_may_have_made_the_backup(target: str, without: list[str]) -> None:
    world = split()
    world.pbs.snapshots = [one for one in world.pbs.snapshots if one.vmid != 103]
    site = observer_of(world, THIRD).site
    state(site.cluster, backup_jobs=(BackupJob("nightly", 0.0, target),))
    assert newest_backups(site, ["vm:103"]).missing(["vm:103"])[0] == without


def test_an_old_backup_on_another_storage_is_old() -> None:
    world = split(other=[103])
    for snapshot in world.pbs.on("other"):
        snapshot.time -= WEEK
    assert found(RECENT, observer_of(world, FIRST, THIRD)) == [("backups-recent", "vm:103", "rejected")]


def test_a_storage_that_gives_no_list_may_have_the_backup() -> None:
    """It doesn't matter to guests with a recent backup."""
    world = split(other=[103])
    world.points.replace("storage_active", lambda active, storage, node: storage.name != "local")
    assert found(RECENT, observer_of(world, FIRST, THIRD)) == []
    world.pbs.snapshots = world.pbs.on("pbs1")
    assert ask(RECENT.ask, observer_of(world, FIRST, THIRD)).verdict == "cant_tell"
    for snapshot in world.pbs.snapshots:
        snapshot.time -= WEEK
    assert found(RECENT, observer_of(world, FIRST)) == [("backups-recent", "vm:101", "inconclusive")]


def test_ha_guests_of_a_site_without_any_backup_are_named() -> None:
    observer = observer_of(small_site(), FIRST)
    observer = Observer(replace(observer.site, backups=None), lambda kind, data: None)
    assert [one[:2] for one in found(covered, observer)] == [(covered.name, sid) for sid in ("vm:101", "vm:103")]


@pytest.mark.parametrize(
    ("others", "stale", "chosen"),
    [
        ({"aa": []}, "", "pbs1"),
        ({"zz": [101, 103]}, "", "zz"),
        ({"aa": [101]}, "aa", "pbs1"),
        ({"zz": [101]}, "pbs1", "zz"),
    ],
)
def test_init_names_the_storage_with_the_most_recent_backups(others: Any, stale: str, chosen: str) -> None:
    world = split(**others)
    draft = Draft()
    for snapshot in world.pbs.on(stale):
        snapshot.time -= WEEK
    clock = observer_of(world).site.clock
    backup(Source(Access((), "", "", Path()), cast("Any", PlayedApi(world)), clock, nodes={}), draft)
    assert draft.get("backup", "storage") == chosen


STRANGER = {"smbios1": "uuid=other", "meta": "ctime=1", "net0": "virtio=BC:24:11:99:99:99,bridge=vmbr0"}


@pytest.mark.parametrize(("foreign", "code"), [(2, "backups-recent"), (3, "no-backup")])
def test_backups_of_another_guest_with_the_same_number_do_not_count(foreign: int, code: str) -> None:
    world = split()
    for snapshot in world.pbs.snapshots[:foreign]:
        snapshot.config = snapshot.config | STRANGER
    assert [one[0] for one in found(RECENT, observer_of(world, FIRST, THIRD))] == [code, "backup-of-another-guest"]


@pytest.mark.parametrize(("kept", "verdict"), [("smbios1", "yes"), ("meta", "cant_tell")])
def test_a_backup_with_another_uuid_proves_nothing_and_fails_nothing(kept: str, verdict: str) -> None:
    """It may be of an earlier clone of the same template, or somebody has edited the UUID."""
    world = split()
    for snapshot in world.pbs.snapshots:
        snapshot.config = snapshot.config | STRANGER | {kept: snapshot.config[kept]}
    assert ask(RECENT.ask, observer_of(world, FIRST)).verdict == verdict


def test_a_guest_may_have_a_backup_behind_those_that_were_searched() -> None:
    world = split()
    own = world.pbs.snapshots[0]
    world.pbs.snapshots += [replace(own, time=own.time + 1 + late, config=STRANGER) for late in range(SEARCHED)]
    assert ask(covered.ask, observer_of(world, FIRST)).verdict == "cant_tell"


def test_a_datastore_that_is_too_large_for_one_list_is_read_by_guest() -> None:
    class Large(PlayedApi):
        def _ask(self, method: str, path: str, params: dict[str, Any]) -> Reply:
            if path.endswith("/pbs1/content") and "vmid" not in params:
                raise Unreachable("596 Connection timed out")
            return super()._ask(method, path, params)

    world = split()
    assert found(RECENT, observer_of(world, FIRST, THIRD, api=Large(world))) == []


def with_job(monkeypatch: pytest.MonkeyPatch, days_old: float = 0, **job: Any) -> World:
    """Return a site whose newest backups are so old. With settings, it has a job for all guests."""
    world = small_site(
        backup={"storage": "pbs1", "age_hours": 24 * days_old or 1, "job_seconds": 3600 if job else None}
    )
    usual = api_backups.job
    monkeypatch.setattr(api_backups, "job", lambda call, id: usual(call, id) | job)
    return world


@pytest.mark.parametrize(
    ("job", "days_old", "overdue"),
    [
        ({"schedule": "sun 01:00"}, 7.5, []),
        ({"schedule": "sun 01:00"}, 9, [True]),
        ({"schedule": "mon..fri 21:00"}, 3.5, []),
        ({"schedule": "monthly"}, 30, []),
        ({"schedule": "21:00"}, 3, [True]),
        ({"schedule": "monthly", "exclude": "101"}, 20, [True]),
        ({"schedule": "monthly", "node": "elsewhere"}, 20, [True]),
        ({}, 4, [False]),
        ({}, 20, [True]),
    ],
)
def test_without_a_limit_a_backup_is_as_old_as_its_job_allows(
    monkeypatch: pytest.MonkeyPatch, job: dict[str, str], days_old: float, overdue: list[bool]
) -> None:
    answer = ask(RECENT.ask, observer_of(with_job(monkeypatch, days_old, **job), FIRST))
    assert [finding.fields["is_overdue"] for finding in answer.findings] == overdue


@pytest.mark.parametrize(
    ("job", "max_age"), [({"schedule": "21:00"}, "48 h"), ({"schedule": "sun 01:00"}, "192 h"), ({}, None)]
)
def test_init_takes_the_allowed_age_from_the_job(
    monkeypatch: pytest.MonkeyPatch, job: dict[str, str], max_age: str | None
) -> None:
    world = with_job(monkeypatch, **job)
    draft = Draft()
    clock = observer_of(world).site.clock
    backup(Source(Access((), "", "", Path()), cast("Any", PlayedApi(world)), clock, nodes={}), draft)
    assert (draft.get("backup", "max_age"), draft.unread) == (max_age, {})


def test_init_gives_no_guest_the_age_of_anothers_rarer_job(monkeypatch: pytest.MonkeyPatch) -> None:
    world = with_job(monkeypatch, schedule="monthly")
    world.backup_jobs["nightly"] = next(iter(world.backup_jobs.values()))
    monthly = api_backups.job
    nightly = {"schedule": "21:00", "exclude": "103"}
    monkeypatch.setattr(api_backups, "job", lambda call, id: monthly(call, id) | (nightly if id == "nightly" else {}))
    draft = Draft()
    clock = observer_of(world).site.clock
    backup(Source(Access((), "", "", Path()), cast("Any", PlayedApi(world)), clock, nodes={}), draft)
    assert (draft.get("backup", "storage"), draft.get("backup", "max_age")) == ("pbs1", None)


@pytest.mark.parametrize(
    ("job", "warned"),
    [
        ({"schedule": "21:00"}, []),
        ({"node": "pve1"}, ["vm:101", "vm:103"]),
        ({"node": "pve1", "vmid": "101"}, ["vm:101"]),
        ({"node": "pve1", "enabled": 0}, []),
    ],
)
def test_a_job_that_is_bound_to_a_node_warns(
    monkeypatch: pytest.MonkeyPatch, job: dict[str, Any], warned: list[str]
) -> None:
    findings = ask(covered.ask, observer_of(with_job(monkeypatch, **job), FIRST)).findings
    assert sorted(sid for finding in findings for sid in finding.fields["guests"]) == warned


def test_a_disk_is_left_out_until_a_backup_has_it() -> None:
    world = split()
    for snapshot in world.pbs.on("pbs1", 101):
        snapshot.config = snapshot.config | {"scsi0": f"{snapshot.config['scsi0']},backup=0"}
    (finding,) = ask(REGISTERED["backups"]["backups-whole"].ask, observer_of(world, FIRST, THIRD)).findings
    assert (finding.subject, finding.fields["disks"]) == ("vm:101", ["scsi0"])


def test_a_guest_whose_backups_may_be_hidden_is_named() -> None:
    world = split(other=[103])
    world.points.replace("storage_active", lambda active, storage, node: storage.name != "local")
    world.pbs.snapshots = world.pbs.on("pbs1")
    (finding,) = ask(RECENT.ask, observer_of(world, FIRST, THIRD)).findings
    assert (finding.verdict, finding.fields["unseen"]) == ("inconclusive", ["vm:103"])
