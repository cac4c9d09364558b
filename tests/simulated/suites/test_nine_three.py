"""Proxmox VE 9.3, and a cluster that is half upgraded to it."""

from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.cli.describe.storage_blocks import free_range
from pytest_pveha.handles.backup.backups import Contents
from pytest_pveha.handles.cluster import configuration
from pytest_pveha.handles.nodes import software
from pytest_pveha.observe.failover.evacuation import evacuation
from pytest_pveha.observe.site_facts import migration_versions
from pytest_pveha.observe.site_facts.move_facts import MoveFacts
from pytest_pveha.readiness import aligned_versions
from pytest_pveha.readiness.releases import both_ways, releases
from pytest_pveha.sim.world.model import Refused
from pytest_pveha.staging.provision.creation import create
from pytest_pveha.staging.provision.removal import remove
from tests.support.provision_kit import RUN, Played

OLD = "9.2.32"
NEW = "9.3.1"


def cluster(*versions: str, next_id: dict[str, int] | None = None, **more: Any) -> Played:
    nodes = [{"name": f"pve{at}", "nodeid": at, "version": version} for at, version in enumerate(versions, 1)]
    played = Played(**{"nodes": nodes, "guests": [{"vmid": 101, "name": "db", "node": "pve1"}], **more})
    played.world.pmxcfs.store.options.update({"next-id": next_id} if next_id else {})
    return played


def found(played: Played) -> list[tuple[str, str, str]]:
    answers = [check.ask(played.observer) for check in (releases, both_ways)]
    return [(one.code, one.subject, one.level) for answer in answers for one in answer.findings]


@pytest.mark.parametrize("kind", ["vm", "ct"])
def test_a_new_identity_is_no_change_but_bars_the_way_back(kind: str) -> None:
    played = cluster(OLD, NEW, NEW, guests=[{"vmid": 101, "name": "db", "node": "pve1", "kind": kind}])
    _, before = configuration.read(played.site.nodes["pve1"], proxmox=True, files=True)
    played.world.migrate_guest(101, "pve2")
    played.gate.play(120)
    assert "uid=" in (played.site.copies.settings(f"{kind}:101", "pve2") or {})["meta"]
    assert before
    assert configuration.read(played.site.nodes["pve1"], proxmox=True, files=True)[1] == before
    with pytest.raises(Refused, match=r"9\.2\.33"):
        played.world.migrate_guest(101, "pve1")
    played.site.cluster.migrate(f"{kind}:101", "pve1", played.site.clock.deadline(10))
    played.gate.play(120)
    assert list(played.world.guests[101].processes) == ["pve2"]


@pytest.mark.parametrize(
    ("meta", "name", "foreign"),
    [("rtime=5000,uid=a", "new", False), ("rtime=5000,uid=b", "db", True), ("rtime=20000,uid=b", "db", False)],
)
def test_the_uid_tells_whose_backup_it_is_unless_it_is_younger(meta: str, name: str, foreign: bool) -> None:
    backup = Contents({"meta": "rtime=5000,uid=a", "hostname": "db"}, taken=10)
    assert backup.is_of_another({"meta": meta, "hostname": name}) == foreign


@pytest.mark.parametrize(
    ("versions", "findings"),
    [
        (("9.3.0", NEW, "9.3.40"), []),
        (("9.2.1", "9.2.4", OLD), []),
        (("8.4.1", "9.2.4", OLD), [("one-way-migration", "vm:101", "unknown")]),
        ((OLD, OLD, "9.2.33"), [("half-upgraded", "", "warning"), ("one-way-migration", "vm:101", "unknown")]),
        (("10.0.1", "10.0.1", "10.0.3"), [("release-unknown", "", "warning")]),
        ((OLD, OLD, NEW), [("half-upgraded", "", "warning"), ("one-way-migration", "vm:101", "unknown")]),
    ],
)
def test_no_release_fails_a_site(versions: tuple[str, ...], findings: list[tuple[str, str, str]]) -> None:
    assert found(cluster(*versions)) == findings


@pytest.mark.parametrize(("own", "other"), [(OLD, NEW), (NEW, OLD)])
def test_guests_go_only_where_they_can_return_from(own: str, other: str) -> None:
    played = cluster(own, other, own)
    facts = MoveFacts(played.site)
    assert evacuation(facts, "pve1", {"pve2": 0, "pve3": 0}).moves == {"vm:101": "pve3"}
    assert list(evacuation(facts, "pve1", {"pve2": 0}).shutdowns) == ["vm:101"]
    guests = played.lay_out()
    assert {one.node: one.only_on for one in guests} == dict.fromkeys(("pve1", "pve3"), ("pve1", "pve3"))
    create(played.observer, guests, RUN)
    assert {subject for _, subject, _ in found(played)} == {"", "vm:101"}


def test_each_run_takes_numbers_that_next_id_allows() -> None:
    played = cluster(NEW, NEW, NEW, next_id={"enforce": 1, "unique": 1}, block={"ids": (9100, 9101)})
    for sid in ("vm:9100", "vm:9101"):
        guests = played.lay_out("pve1")
        create(played.observer, guests, RUN)
        assert (guests[0].sid, remove(played.observer, guests, RUN)) == (sid, [])
    with pytest.raises(PreflightRefused, match="next-id"):
        played.lay_out("pve1")


@pytest.mark.parametrize(
    ("option", "first", "proposed"),
    [
        ({"lower": 9120}, 9100, 9000),
        ({"lower": 9120, "enforce": 1}, 9120, 9120),
        ({"upper": 500, "enforce": 1}, 9100, 490),
    ],
)
def test_an_enforced_range_is_preferred_and_only_warns(option: dict[str, int], first: int, proposed: int) -> None:
    played = cluster(NEW, NEW, NEW, next_id=option)
    assert played.lay_out("pve1")[0].sid == f"vm:{first}"
    warned = [one.fields["key"] for one in releases.ask(played.observer).findings if one.level == "warning"]
    assert warned == ["test_guests.ids", "backup.restore.ids"] * ("enforce" in option)
    source = SimpleNamespace(cluster=played.site.cluster, guests=["vm:101"])
    assert free_range(cast("Any", source), 9000, 10) == [proposed, proposed + 9]


@pytest.mark.parametrize(("expected", "warns"), [("", False), ("9", False), ("9.1.9", False), ("9.2", True)])
def test_another_version_than_the_inventory_expects_is_a_warning(expected: str, warns: bool) -> None:
    played = Played(version="9.1.9")
    played.site.expected_version = expected
    found = aligned_versions._versions.ask(played.observer).findings
    assert [(one.code, one.level) for one in found] == ([("unexpected-version", "warning")] if warns else [])


@pytest.mark.parametrize(
    ("package", "verdict"), [("pve-qemu-kvm", "no"), ("qemu-server", "no"), ("openssh-server", "yes")]
)
def test_each_package_that_counts_for_a_migration_is_compared(
    monkeypatch: pytest.MonkeyPatch, package: str, verdict: str
) -> None:
    real = software.installed
    older = {"pve2": {package: "1.0-1"}}
    monkeypatch.setattr(software, "installed", lambda node: real(node) | older.get(node.name, {}))
    assert aligned_versions._versions.ask(Played().observer).verdict == verdict


def test_a_run_compares_the_packages_that_it_found() -> None:
    played = Played()
    packages = migration_versions.software(played.site, "pve1")
    played.observer.found_software = {"pve1": packages, "pve2": {**packages, "pve-qemu-kvm": "10.0.2-4"}}
    assert aligned_versions._versions.ask(played.observer).verdict == "no"
