"""The fixtures of earlier versions give what the methods give that new tests call instead."""

from __future__ import annotations

import ast
import inspect

import pytest

from pytest_pveha.hooks import released_fixtures
from tests.simulated.plugin.plugin_kit import ROOT, Bench

STRETCHED = '''
pytestmark = pytest.mark.readiness

@pytest.mark.roles("other")
def test_of_a_victim(victim, spared, unhurt, at_home, second, resting, bond_members, guests, nodes, run):
    """What is chosen beside the victim."""
    run.confirm("spared", spared, guests.off(victim, at_least=0))
    run.confirm("unhurt", unhurt, guests.off(victim)[0])
    run.confirm("at_home", at_home.name, guests.home_of(unhurt).name)
    run.confirm("second", second.name, nodes.busy(but=victim).name)
    run.confirm("resting", resting.name, nodes.least_busy(but=victim).name)
    run.confirm("bond_members", bond_members, nodes.bond_members(victim))

@pytest.mark.roles("other")
def test_of_sides(minority, stranded, room, roomers, copies, guests, run):
    """The guests on one side of a cut."""
    run.confirm("stranded", (stranded, stranded.homes), (guests.on(minority), guests.on(minority).homes))
    run.confirm("roomers", (roomers, roomers.guarding), (guests.on(room), guests.on(room).guarding))
    run.confirm("copies", copies, guests.replicas_of(roomers, at_least=0))

def test_of_a_feed(feed, dark, darkened, guests, nodes, run):
    """What depends on a feed."""
    run.confirm("dark", dark.names, nodes.only_on_feed(feed).names)
    run.confirm("darkened", darkened, guests.on(dark))

def test_of_all_nodes(halves, too_many, guarding, mons, ring, blip, blip_of_quorum, nodes, run):
    """Sets of nodes, and how long they may be cut off."""
    run.confirm("halves", [half.names for half in halves], [half.names for half in nodes.halves()])
    run.confirm("too_many", too_many.names, nodes.majority().names)
    run.confirm("guarding", guarding.names, nodes.guarding().names)
    run.confirm("mons", mons.names, nodes.with_mon().names)
    run.confirm("blip", blip, ring.harmless_cut())
    run.confirm("blip_of_quorum", blip_of_quorum, ring.harmless_loss_of_quorum())

def test_of_checks(fence_network, after_outage, watchdogs_quiet, checks, run):
    """Checks that ask no Ceph."""
    run.confirm("fence_network", fence_network.name, checks.fence_network().name)
    run.confirm("after_outage", after_outage.name, checks.after_outage().name)
    run.confirm("watchdogs_quiet", watchdogs_quiet.name, checks.watchdogs_quiet().name)
'''

HYPERCONVERGED = '''
pytestmark = pytest.mark.readiness

def test_of_a_guest(guest, elsewhere, untried, guest_networks, protected_vm, protected, guests, run):
    """Where a guest may go."""
    run.confirm("elsewhere", elsewhere.name, guests.other_node_for(guest).name)
    run.confirm("untried", untried.names, guests.untried_nodes_for(guest).names)
    run.confirm("guest_networks", guest_networks, guests.networks)
    run.confirm("protected_vm", protected_vm, guests.restorable_live(protected))

def test_of_a_storage(served, lying, guests, run):
    """Whose disks lie there."""
    run.confirm("lying", lying, guests.with_disk_on(served))

@pytest.mark.roles("other")
def test_of_ceph(victim, residents, replicas, osds, osd, osd_loss, host_loss, guests, ceph, run):
    """OSDs, and what their loss would do."""
    run.confirm("replicas", (replicas, replicas.homes), (guests.replicas_of(residents), replicas.homes))
    run.confirm("osds", osds, ceph.osds_of(victim))
    run.confirm("osd", osd, ceph.osds_of(victim)[0])
    run.confirm("osd_loss", osd_loss, ceph.loss_of(osd))
    run.confirm("host_loss", host_loss, ceph.loss_of(victim))

def test_of_checks(ceph_failure_domain, ceph_networks, checks, run):
    """Checks of Ceph."""
    run.confirm("ceph_failure_domain", ceph_failure_domain.name, checks.ceph_failure_domain().name)
    run.confirm("ceph_networks", ceph_networks.name, checks.ceph_networks().name)
'''

SKIPPED = {"both_lost", "repetition", "runbook", "tiebreaker"}
"""Fixtures that need a fourth Ceph host, an earlier run, an ``organisation`` or a tiebreaker node."""


@pytest.mark.slow
@pytest.mark.parametrize(("site", "suite"), [("stretched", STRETCHED), ("hyperconverged", HYPERCONVERGED)])
def test_released_fixtures_give_what_the_methods_give(bench: Bench, site: str, suite: str) -> None:
    """Each of them, on a site that has what it is about."""
    bench.file("sim.yml", (ROOT / "inventories" / f"sim-{site}.yml").read_text(encoding="utf-8"))
    bench.suite(suite)
    result = bench.armed("-m", "readiness")
    verdicts = {test["id"]: (test["verdict"], test["reason"]) for test in result.verdict["tests"]}
    assert {verdict for verdict, _ in verdicts.values()} == {"accepted"}, verdicts


def test_every_released_fixture_is_compared() -> None:
    """No fixture is missing above but those that these two sites cannot serve."""
    functions = [
        node for node in ast.parse(inspect.getsource(released_fixtures)).body if isinstance(node, ast.FunctionDef)
    ]
    compared = {
        argument.arg
        for suite in (STRETCHED, HYPERCONVERGED)
        for node in ast.walk(ast.parse(suite))
        if isinstance(node, ast.FunctionDef)
        for argument in node.args.args
    }
    assert {function.name for function in functions} - compared == SKIPPED
