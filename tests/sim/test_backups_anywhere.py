"""Backups count on whichever storage they are."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any, cast

import pytest
from api_kit import FIRST, THIRD, PlayedApi, observer_of
from servers_kit import small_site

from pytest_pveha.describe.access import Access
from pytest_pveha.describe.draft import Draft
from pytest_pveha.describe.source import Source
from pytest_pveha.describe.storage_blocks import backup
from pytest_pveha.observe.condition import ask
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.backups import covered
from pytest_pveha.readiness.check import REGISTERED
from pytest_pveha.sim.world.world import World

RECENT = REGISTERED["backups"]["backups-recent"]
WEEK = 7 * 86400


def split(**others: list[int]) -> World:
    return small_site(backup={"storage": "pbs1", "others": others})


def found(check: Any, observer: Observer) -> list[tuple[str, str, str]]:
    answer = ask(check.ask, observer)
    assert answer.findings or answer.verdict == "yes", answer
    return [(one.code, one.subject, one.verdict) for one in answer.findings]


@pytest.mark.parametrize("name", ["backups-recent", "backups-verified", "restore-key", "ha-guests-backed-up"])
def test_a_backup_on_another_storage_counts(name: str) -> None:
    assert found(REGISTERED["backups"][name], observer_of(split(other=[103]), FIRST, THIRD)) == []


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
    world, draft = split(**others), Draft()
    for snapshot in world.pbs.on(stale):
        snapshot.time -= WEEK
    clock = observer_of(world).site.clock
    backup(Source(Access((), "", "", Path()), cast("Any", PlayedApi(world)), clock, nodes={}), draft)
    assert draft.get("backup", "storage") == chosen
