"""Tests that will skip themselves, found by calling beforehand what they call first."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

import pytest

from pytest_pveha.clock import READ
from pytest_pveha.errors import SiteError
from pytest_pveha.handles import corosync
from pytest_pveha.handles.guest import Guest, Guests
from pytest_pveha.handles.storage_server import served
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.judge.endings import SKIPPED
from pytest_pveha.observe.observer import Observer
from pytest_pveha.scenario import site_guests, site_nodes
from pytest_pveha.scenario.site_ceph import SiteCeph
from pytest_pveha.scenario.site_guests import SiteGuests
from pytest_pveha.scenario.site_nodes import SiteNodes
from pytest_pveha.scenario.site_ring import SiteRing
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
    return _guests(observer).other_node_for(_guest(observer, sid))


def _backup(inventory: InventoryFile, observer: Observer, sid: str) -> Guest:
    return site_guests.protected(_guest(observer, sid), observer.site, inventory.model.objectives.restore_rto)


def _backup_of_vm(inventory: InventoryFile, observer: Observer, sid: str) -> object:
    return _guests(observer).restorable_live(_backup(inventory, observer, sid))


def _has_guests(_: InventoryFile, observer: Observer, node: str) -> Guests:
    return _guests(observer).on(observer.site.nodes[node])


def _is_idle(_: InventoryFile, observer: Observer, node: str) -> object:
    return site_nodes.idle(observer.site, observer.site.nodes.only(observer.site.nodes[node]))


def _others_have_guests(_: InventoryFile, observer: Observer, node: str) -> object:
    return _guests(observer).off(observer.site.nodes[node])


def _replicas(inventory: InventoryFile, observer: Observer, node: str) -> object:
    return _guests(observer).replicas_of(_has_guests(inventory, observer, node))


def _holds_disks(_: InventoryFile, observer: Observer, storage: str) -> object:
    site = observer.site
    return _guests(observer).with_disk_on(served(site, storage, lambda: site.clock.deadline(READ)))


def _has_paths(_: InventoryFile, observer: Observer, name: str, *, of_one_node: bool) -> object:
    site = observer.site
    nodes, storage = SiteNodes(site, site.nodes), served(site, name, lambda: site.clock.deadline(READ))
    nodes.links_to(storage, nodes.busiest_on(storage) if of_one_node else None)
    return _guests(observer).with_disk_on(storage)


def _ring(inventory: InventoryFile, observer: Observer) -> SiteRing:
    return SiteRing.like(corosync.ring(observer.site.cluster, device=inventory.model.quorum_device is not None))


def _short_cut(inventory: InventoryFile, observer: Observer, _: str) -> object:
    return _ring(inventory, observer).harmless_cut()


def _short_loss(inventory: InventoryFile, observer: Observer, _: str) -> object:
    return _ring(inventory, observer).harmless_loss_of_quorum()


def _guests(observer: Observer) -> SiteGuests:
    return SiteGuests(observer.site, observer.site.guests)


def _guest(observer: Observer, sid: str) -> Guest:
    return next(guest for guest in observer.site.guests if guest.sid == sid)


PRECONDITIONS: Mapping[str, Precondition] = {
    "test_bond_member_loss": _bond,
    "test_loss_of_a_link_everywhere": _links,
    "test_loss_of_a_link_of_one_node": _links,
    "test_killed_osd_comes_back": _osds,
    "test_lost_osd_is_rebuilt": _osds,
    "test_ceph_survives_the_loss_of_a_host": _osds,
    "test_network_of_one_host": _osds,
    "test_loss_while_a_node_is_off_for_work": _osds,
    "test_minority_stops_before_majority_starts": _has_guests,
    "test_site_loss": _has_guests,
    "test_feed_loss": _has_guests,
    "test_tiebreaker_sees_one_side": _has_guests,
    "test_idle_minority_is_left_alone": _is_idle,
    "test_a_guest_dies_meanwhile": _others_have_guests,
    "test_failover_to_a_replica": _replicas,
    "test_guests_outlast_a_silent_server": _holds_disks,
    "test_one_node_without_storage": _holds_disks,
    "test_controller_failover": _holds_disks,
    "test_loss_of_one_path": partial(_has_paths, of_one_node=True),
    "test_loss_of_a_portal": partial(_has_paths, of_one_node=False),
    "test_short_cut_resets_nobody": _short_cut,
    "test_saturated_migration_network": _short_cut,
    "test_saturated_storage_networks": _short_cut,
    "test_short_cut_between_two_nodes": _short_loss,
    "test_cut_that_the_token_does_not_need": _short_loss,
    "test_short_loss_of_quorum_resets_nobody": _short_loss,
    "test_migrated_there_and_back": _elsewhere,
    "test_relocated": _elsewhere,
    "test_restored_beside_itself": _backup,
    "test_whole_tier_restored": _backup,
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
