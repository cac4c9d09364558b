"""Whom a fault of Ceph reaches, and which test guest measures that."""

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.faults.ceph import ceph_network_cut
from pytest_pveha.observe.ceph_facts.ceph_clients import guests_on_ceph
from pytest_pveha.staging.provision.layout import with_writer_elsewhere
from tests.support.provision_kit import ZFS, Played

GUESTS = [
    {"vmid": 101, "name": "web", "node": "pve1", "storage": "rbd"},
    {"vmid": 102, "name": "db", "node": "pve2", "storage": "rbd"},
    {"vmid": 103, "name": "local", "node": "pve3", "storage": "tank", "ha": False},
]


def hyperconverged(block: dict[str, Any] | None = None, **ceph: Any) -> Played:
    return Played(block, ceph=ceph, guests=GUESTS, storages=[{"name": "rbd", "kind": "rbd"}, ZFS])


def test_a_guest_is_on_ceph_unless_its_disks_are_known_to_lie_elsewhere() -> None:
    homes = {"vm:101": "pve1", "vm:103": "pve3", "vm:999": "pve3"}
    assert guests_on_ceph(hyperconverged().site, homes) == {"vm:101", "vm:999"}


@pytest.mark.parametrize(
    ("network", "one_network", "cut_off"), [("cluster", False, False), ("cluster", True, True), ("public", False, True)]
)
def test_a_cut_announces_the_guests_that_stop_writing(network: str, one_network: bool, cut_off: bool) -> None:
    played = hyperconverged(one_network=one_network)
    site = played.site
    world = played.world
    run = SimpleNamespace(site=site, observer=played.observer, break_with=lambda make, *_, **__: make("pveha-0-cut-1"))
    fault = ceph_network_cut(SimpleNamespace(run=run), site.nodes["pve1"], network)

    def hanging() -> set[str]:
        site.clock.sleep(60)
        guests = world.guests.values()
        return {guest.sid for guest in guests if any(until is None for _, until in world.storages.stalls(guest))}

    fault.inject(played.observer)
    assert hanging() == fault.reach.guests.down == ({"vm:101"} if cut_off else set())
    assert bool(fault.reach.ceph.mons) is cut_off
    fault.heal(played.observer)
    assert hanging() == set()


@pytest.mark.parametrize(
    ("granted", "allowed", "last_id", "added"),
    [
        (["pve2"], ["pve2", "pve3"], 9139, [("pve3", "rbd")]),
        (["pve2"], ["pve2"], 9139, []),
        (["pve2"], ["pve2", "pve3"], 9101, []),
        (["pve1", "pve2"], ["pve1", "pve2", "pve3"], 9139, []),
    ],
)
def test_a_single_node_gets_a_writer_elsewhere_if_one_fits(granted, allowed, last_id, added) -> None:
    played = hyperconverged({"ids": (9100, last_id)})
    before = played.lay_out(*granted)
    after = with_writer_elsewhere(replace(played.site, declares_ceph=True), before, allowed)
    assert after[: len(before)] == before
    assert [(guest.node, guest.storage) for guest in after[len(before) :]] == added
