"""The plan names each need of a guest that neither a test guest nor production will show on its recovery node."""

from dataclasses import replace

import pytest

from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.observe.failover.evacuation import Evacuation
from pytest_pveha.run.planning.unseen_needs import (
    RecoveredGuest,
    on_protected_nodes,
    unseen_needs,
    without_network_trial,
)

DB = RecoveredGuest("vm:101", "pve1", ["pve2"], {"lun"}, has_network_probe=True)
TRUNK = Trial("network", "vmbr0 VLAN 3", guests=[DB.sid])
HARDWARE = Trial("hardware", "the TPM of vm:101", guests=[DB.sid])


def needs(guests, target=None, untried=(), tried=("lun",), restarts=()):
    emptied = [Evacuation("pve1", {DB.sid: target}, restarts=restarts)] if target else []
    return [(why.subject, why.fields["need"]) for why in unseen_needs(guests, emptied, untried, tried)]


@pytest.mark.parametrize(
    ("has_probe", "target", "is_seen"),
    [(True, "pve2", True), (True, "pve3", False), (True, None, False), (False, "pve2", False)],
)
def test_a_probe_shows_an_untried_network_only_where_its_guest_moves(has_probe, target, is_seen):
    found = needs([replace(DB, has_network_probe=has_probe)], target, [TRUNK])
    assert found == ([] if is_seen else [(DB.sid, "network vmbr0 VLAN 3")])


@pytest.mark.parametrize(("node", "is_named"), [("pve2", True), ("pve3", False)])
def test_a_network_that_is_untried_on_one_node_counts_only_where_ha_starts_the_guest(node, is_named):
    assert bool(needs([DB], untried=[replace(TRUNK, node=node)])) == is_named


def test_a_probe_shows_none_of_several_networks():
    assert needs([replace(DB, has_several_networks=True)], "pve2", [TRUNK]) == [(DB.sid, "network vmbr0 VLAN 3")]


def test_without_a_network_trial_only_a_probe_shows_a_network():
    unprobed = replace(DB, sid="vm:102", has_network_probe=False)
    guests = [DB, unprobed, replace(unprobed, sid="vm:103", has_nic=False)]
    assert [why.subject for why in without_network_trial(guests)] == ["vm:102"]


def test_nothing_shows_a_network_on_a_protected_node():
    guests = [DB, replace(DB, sid="vm:102", recovery_nodes=["pve2", "pve3"]), replace(DB, sid="vm:103", home="pve3")]
    (why,) = on_protected_nodes(guests, {"pve3"})
    assert (why.subject, why.fields["node"]) == ("vm:102", "pve3")
    assert "never_touch" in why.remedy


def test_untried_hardware_counts_only_where_the_guest_or_its_copy_boots():
    assert needs([DB], "pve3", [HARDWARE]) == []
    assert needs([DB], "pve3", [HARDWARE], restarts=(DB.sid,)) == [(DB.sid, "hardware")]
    assert needs([replace(DB, recovery_nodes=["pve2", "pve3"])], "pve2", [HARDWARE]) == [(DB.sid, "hardware")]


def test_a_storage_without_a_test_guest_needs_a_responding_guest_on_that_node():
    web = RecoveredGuest("vm:102", "pve2", ["pve1"], {"lun"})
    assert needs([DB, web], tried=()) == []
    assert needs([DB], "pve2", tried=()) == []
    assert needs([DB, replace(web, responds=False)], tried=()) == [(DB.sid, "storage lun")]
