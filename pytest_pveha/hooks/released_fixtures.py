"""Fixtures that tests written for earlier versions use. New tests call the method that each of them calls here."""

from __future__ import annotations

import pytest

from pytest_pveha.handles.ceph import Ceph
from pytest_pveha.handles.ceph.daemon import OsdDaemon
from pytest_pveha.handles.cluster.corosync import Ring
from pytest_pveha.handles.guests.guest import Guest, Guests, Nodes, Stranded
from pytest_pveha.handles.network.bonds import Card
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage.replicas import Replicas
from pytest_pveha.handles.storage.storage_server import Served
from pytest_pveha.readiness.check import Check
from pytest_pveha.run.current import open_run
from pytest_pveha.run.site_checks import SiteChecks
from pytest_pveha.scenario.ceph import Outlook
from pytest_pveha.scenario.scenario import Scenario
from pytest_pveha.scenario.site_ceph import SiteCeph
from pytest_pveha.scenario.site_guests import SiteGuests
from pytest_pveha.scenario.site_nodes import SiteNodes
from pytest_pveha.scenario.site_ring import SiteRing

# A project may replace ``guests`` or ``nodes`` by some of them, so these fixtures don't call the methods of those two.

# --- guests -------------------------------------------------------------------------------------------------------


@pytest.fixture
def stranded(site: Site, guests: Guests, minority: Nodes) -> Stranded:
    """Superseded by ``guests.on(minority)``."""
    return SiteGuests(site, guests).on(minority)


@pytest.fixture
def roomers(site: Site, guests: Guests, room: Nodes) -> Stranded:
    """Superseded by ``guests.on(room)``."""
    return SiteGuests(site, guests).on(room)


@pytest.fixture
def darkened(site: Site, guests: Guests, dark: Nodes) -> Stranded:
    """Superseded by ``guests.on(dark)``."""
    return SiteGuests(site, guests).on(dark)


@pytest.fixture
def spared(site: Site, guests: Guests, victim: Node) -> Guests:
    """Superseded by ``guests.off(victim, at_least=0)``."""
    return SiteGuests(site, guests).off(victim, at_least=0)


@pytest.fixture
def unhurt(site: Site, guests: Guests, victim: Node) -> Guest:
    """Superseded by ``guests.off(victim)[0]``."""
    return SiteGuests(site, guests).off(victim)[0]


@pytest.fixture
def at_home(site: Site, unhurt: Guest) -> Node:
    """Superseded by ``guests.home_of(unhurt)``."""
    return SiteGuests(site, site.guests).home_of(unhurt)


@pytest.fixture
def elsewhere(site: Site, guest: Guest, home: Node) -> Node:
    """Superseded by ``guests.other_node_for(guest)``."""
    return SiteGuests(site, site.guests).other_node_for(guest)


@pytest.fixture(scope="session")
def guest_networks(site: Site) -> dict[str, frozenset[str]]:
    """Superseded by ``guests.networks``."""
    return SiteGuests(site, site.guests).networks


@pytest.fixture
def untried(site: Site, guest: Guest, elsewhere: Node, guest_networks: dict[str, frozenset[str]]) -> Nodes:
    """Superseded by ``guests.untried_nodes_for(guest)``."""
    guests = SiteGuests(site, site.guests)
    guests.networks = guest_networks
    return guests.untried_nodes_for(guest)


@pytest.fixture
def protected_vm(site: Site, protected: Guest) -> Guest:
    """Superseded by ``guests.restorable_live(protected)``."""
    return SiteGuests(site, site.guests).restorable_live(protected)


@pytest.fixture
def lying(site: Site, guests: Guests, served: Served) -> Guests:
    """Superseded by ``guests.with_disk_on(served)``."""
    return SiteGuests(site, guests).with_disk_on(served)


@pytest.fixture
def replicas(site: Site, residents: Guests, victim: Node) -> Replicas:
    """Superseded by ``guests.replicas_of(residents)``."""
    return SiteGuests(site, site.guests).replicas_of(residents)


@pytest.fixture
def copies(site: Site, roomers: Stranded, room: Nodes) -> Replicas:
    """Superseded by ``guests.replicas_of(roomers, at_least=0)``."""
    return SiteGuests(site, site.guests).replicas_of(roomers, at_least=0)


# --- nodes --------------------------------------------------------------------------------------------------------


@pytest.fixture
def halves(site: Site, nodes: Nodes) -> tuple[Nodes, Nodes]:
    """Superseded by ``nodes.halves()``."""
    return SiteNodes(site, nodes).halves()


@pytest.fixture
def too_many(site: Site, nodes: Nodes) -> Nodes:
    """Superseded by ``nodes.majority()``."""
    return SiteNodes(site, nodes).majority()


@pytest.fixture
def guarding(site: Site, nodes: Nodes) -> Nodes:
    """Superseded by ``nodes.guarding()``."""
    return SiteNodes(site, nodes).guarding()


@pytest.fixture
def mons(site: Site, nodes: Nodes) -> Nodes:
    """Superseded by ``nodes.with_mon()``."""
    return SiteNodes(site, nodes).with_mon()


@pytest.fixture
def dark(site: Site, feed: str) -> Nodes:
    """Superseded by ``nodes.only_on_feed(feed)``."""
    return SiteNodes(site, site.nodes).only_on_feed(feed)


@pytest.fixture
def tiebreaker(site: Site) -> Node:
    """Superseded by ``nodes.tiebreaker()``."""
    return SiteNodes(site, site.nodes).tiebreaker()


@pytest.fixture
def resting(site: Site, victim: Node) -> Node:
    """Superseded by ``nodes.least_busy(but=victim)``."""
    return SiteNodes(site, site.nodes).least_busy(but=victim)


@pytest.fixture
def second(site: Site, victim: Node) -> Node:
    """Superseded by ``nodes.busy(but=victim)``."""
    return SiteNodes(site, site.nodes).busy(but=victim)


@pytest.fixture
def bond_members(site: Site, victim: Node) -> tuple[Card, ...]:
    """Superseded by ``nodes.bond_members(victim)``."""
    return SiteNodes(site, site.nodes).bond_members(victim)


# --- Ceph ---------------------------------------------------------------------------------------------------------


@pytest.fixture
def osds(ceph: Ceph, victim: Node, run: Scenario) -> tuple[OsdDaemon, ...]:
    """Superseded by ``ceph.osds_of(victim)``."""
    return SiteCeph(run.observer).osds_of(victim)


@pytest.fixture
def osd(osds: tuple[OsdDaemon, ...]) -> OsdDaemon:
    """Superseded by ``ceph.osds_of(victim)[0]``."""
    return osds[0]


@pytest.fixture
def osd_loss(osd: OsdDaemon, run: Scenario) -> Outlook:
    """Superseded by ``ceph.loss_of(osd)``."""
    return SiteCeph(run.observer).loss_of(osd)


@pytest.fixture
def host_loss(osds: tuple[OsdDaemon, ...], victim: Node, run: Scenario) -> Outlook:
    """Superseded by ``ceph.loss_of(victim)``."""
    return SiteCeph(run.observer).loss_of(victim)


@pytest.fixture
def both_lost(osds: tuple[OsdDaemon, ...], victim: Node, resting: Node, run: Scenario) -> Outlook:
    """Superseded by ``ceph.loss_during_work(victim, off=resting)``."""
    return SiteCeph(run.observer).loss_during_work(victim, resting)


# --- durations ----------------------------------------------------------------------------------------------------


@pytest.fixture
def blip(ring: Ring) -> str:
    """Superseded by ``ring.harmless_cut()``."""
    return SiteRing.like(ring).harmless_cut()


@pytest.fixture
def blip_of_quorum(ring: Ring, blip: str) -> str:
    """Superseded by ``ring.harmless_loss_of_quorum()``."""
    return SiteRing.like(ring).harmless_loss_of_quorum()


# --- readiness checks ---------------------------------------------------------------------------------------------


@pytest.fixture
def ceph_failure_domain(ceph: Ceph, pytestconfig: pytest.Config) -> Check:
    """Superseded by ``checks.ceph_failure_domain()``."""
    return SiteChecks(open_run(pytestconfig)).ceph_failure_domain()


@pytest.fixture
def ceph_networks(ceph: Ceph, pytestconfig: pytest.Config) -> Check:
    """Superseded by ``checks.ceph_networks()``."""
    return SiteChecks(open_run(pytestconfig)).ceph_networks()


@pytest.fixture
def fence_network(pytestconfig: pytest.Config) -> Check:
    """Superseded by ``checks.fence_network()``."""
    return SiteChecks(open_run(pytestconfig)).fence_network()


@pytest.fixture
def runbook(pytestconfig: pytest.Config) -> Check:
    """Superseded by ``checks.runbook()``."""
    return SiteChecks(open_run(pytestconfig)).runbook()


@pytest.fixture
def repetition(pytestconfig: pytest.Config) -> Check:
    """Superseded by ``checks.repetition()``."""
    return SiteChecks(open_run(pytestconfig)).repetition()


@pytest.fixture
def after_outage(pytestconfig: pytest.Config) -> Check:
    """Superseded by ``checks.after_outage()``."""
    return SiteChecks(open_run(pytestconfig)).after_outage()


@pytest.fixture
def watchdogs_quiet(pytestconfig: pytest.Config) -> Check:
    """Superseded by ``checks.watchdogs_quiet()``."""
    return SiteChecks(open_run(pytestconfig)).watchdogs_quiet()
