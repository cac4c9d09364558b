"""Tests that will skip themselves, found by calling beforehand what they call first."""

from __future__ import annotations

from collections.abc import Callable, Mapping

import pytest

from pytest_pveha.errors import SiteError
from pytest_pveha.handles.guest import Guest
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.judge.endings import SKIPPED
from pytest_pveha.observe.observer import Observer
from pytest_pveha.scenario import site_guests
from pytest_pveha.scenario.site_ceph import SiteCeph
from pytest_pveha.scenario.site_guests import SiteGuests
from pytest_pveha.scenario.site_nodes import SiteNodes
from pytest_pveha.terms.finding import Finding, carried_by
from pytest_pveha.terms.left_out import NOT_APPLICABLE

Precondition = Callable[[InventoryFile, Observer, str], object]
"""Calls ``pytest.skip`` if a test can't run with that target."""


def _bond(_: InventoryFile, observer: Observer, node: str) -> object:
    return SiteNodes(observer.site, observer.site.nodes).bond_members(observer.site.nodes[node])


def _links(_: InventoryFile, observer: Observer, target: str) -> None:
    del target
    SiteNodes(observer.site, observer.site.nodes).need_links_apart()


def _osds(_: InventoryFile, observer: Observer, node: str) -> object:
    return SiteCeph(observer).osds_of(observer.site.nodes[node])


def _elsewhere(_: InventoryFile, observer: Observer, sid: str) -> object:
    return SiteGuests(observer.site, observer.site.guests).other_node_for(_guest(observer, sid))


def _backup(inventory: InventoryFile, observer: Observer, sid: str) -> Guest:
    return site_guests.protected(_guest(observer, sid), observer.site, inventory.model.objectives.restore_rto)


def _backup_of_vm(inventory: InventoryFile, observer: Observer, sid: str) -> object:
    return SiteGuests(observer.site, observer.site.guests).restorable_live(_backup(inventory, observer, sid))


def _guest(observer: Observer, sid: str) -> Guest:
    return next(guest for guest in observer.site.guests if guest.sid == sid)


PRECONDITIONS: Mapping[str, Precondition] = {
    "test_bond_member_loss": _bond,
    "test_loss_of_a_link_everywhere": _links,
    "test_loss_of_a_link_of_one_node": _links,
    "test_killed_osd_comes_back": _osds,
    "test_lost_osd_is_rebuilt": _osds,
    "test_migrated_there_and_back": _elsewhere,
    "test_relocated": _elsewhere,
    "test_restored_beside_itself": _backup,
    "test_live_restored_beside_itself": _backup_of_vm,
}
"""The name of a test's function → what it calls first."""


def skip_of(inventory: InventoryFile, observer: Observer, test: str, target: str) -> Finding | None:
    """Return why the test with that name will skip itself on this target; None if it won't, or nobody can tell."""
    try:
        if test in PRECONDITIONS:
            PRECONDITIONS[test](inventory, observer, target)
    except pytest.skip.Exception as skip:
        if carried := carried_by(skip):
            return carried[0]
        verdict, _, why = str(skip).partition(": ")  # as the judge reads it
        return NOT_APPLICABLE(why=why) if verdict == NOT_APPLICABLE.verdict else SKIPPED(message=why)
    except SiteError:  # the readiness checks say why
        return None
    return None
