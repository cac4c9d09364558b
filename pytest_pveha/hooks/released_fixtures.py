"""Fixtures that tests written for earlier versions use. New tests call the method that each of them calls here."""

from __future__ import annotations

import pytest

from pytest_pveha.handles.bonds import Card
from pytest_pveha.handles.ceph import Ceph
from pytest_pveha.handles.ceph.daemon import OsdDaemon
from pytest_pveha.handles.corosync import Ring
from pytest_pveha.handles.guest import Guest, Guests, Nodes, Stranded
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.replicas import Replicas
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage_server import Served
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
    """The HA guests that run on ``minority``."""
    return SiteGuests(site, guests).on(minority)


@pytest.fixture
def roomers(site: Site, guests: Guests, room: Nodes) -> Stranded:
    """The HA guests that run in ``room``."""
    return SiteGuests(site, guests).on(room)


@pytest.fixture
def darkened(site: Site, guests: Guests, dark: Nodes) -> Stranded:
    """The HA guests that run on ``dark``."""
    return SiteGuests(site, guests).on(dark)


@pytest.fixture
def spared(site: Site, guests: Guests, victim: Node) -> Guests:
    """The HA guests that run on other nodes than ``victim``."""
    return SiteGuests(site, guests).off(victim, at_least=0)


@pytest.fixture
def unhurt(site: Site, guests: Guests, victim: Node) -> Guest:
    """One HA guest that runs on another node than ``victim``."""
    return SiteGuests(site, guests).off(victim)[0]


@pytest.fixture
def at_home(site: Site, unhurt: Guest) -> Node:
    """The node on which ``unhurt`` runs."""
    return SiteGuests(site, site.guests).home_of(unhurt)


@pytest.fixture
def elsewhere(site: Site, guest: Guest, home: Node) -> Node:
    """A node to which ``guest`` can move and where HA leaves it."""
    return SiteGuests(site, site.guests).other_node_for(guest)


@pytest.fixture(scope="session")
def guest_networks(site: Site) -> dict[str, frozenset[str]]:
    """The networks of each HA guest."""
    return SiteGuests(site, site.guests).networks


@pytest.fixture
def untried(site: Site, guest: Guest, elsewhere: Node, guest_networks: dict[str, frozenset[str]]) -> Nodes:
    """The nodes on which no HA guest shows yet that the networks of ``guest`` work."""
    guests = SiteGuests(site, site.guests)
    guests.networks = guest_networks
    return guests.untried_nodes_for(guest)


@pytest.fixture
def protected_vm(site: Site, protected: Guest) -> Guest:
    """``protected``, if it is a VM."""
    return SiteGuests(site, site.guests).restorable_live(protected)


@pytest.fixture
def lying(site: Site, guests: Guests, served: Served) -> Guests:
    """The HA guests that have a disk on ``served``."""
    return SiteGuests(site, guests).with_disk_on(served)


@pytest.fixture
def replicas(site: Site, residents: Guests, victim: Node) -> Replicas:
    """Those of ``residents`` that are replicated."""
    return SiteGuests(site, site.guests).replicas_of(residents)


@pytest.fixture
def copies(site: Site, roomers: Stranded, room: Nodes) -> Replicas:
    """Those of ``roomers`` that are replicated; maybe none."""
    return SiteGuests(site, site.guests).replicas_of(roomers, at_least=0)


# --- nodes --------------------------------------------------------------------------------------------------------


@pytest.fixture
def halves(site: Site, nodes: Nodes) -> tuple[Nodes, Nodes]:
    """Two halves of the nodes."""
    return SiteNodes(site, nodes).halves()


@pytest.fixture
def too_many(site: Site, nodes: Nodes) -> Nodes:
    """So many nodes that the cluster has no quorum without them."""
    return SiteNodes(site, nodes).majority()


@pytest.fixture
def guarding(site: Site, nodes: Nodes) -> Nodes:
    """The nodes with an active LRM."""
    return SiteNodes(site, nodes).guarding()


@pytest.fixture
def mons(site: Site, nodes: Nodes) -> Nodes:
    """The nodes that have a Ceph mon."""
    return SiteNodes(site, nodes).with_mon()


@pytest.fixture
def dark(site: Site, feed: str) -> Nodes:
    """The nodes that have no other power feed than ``feed``."""
    return SiteNodes(site, site.nodes).only_on_feed(feed)


@pytest.fixture
def tiebreaker(site: Site) -> Node:
    """The node that stands alone in a third room."""
    return SiteNodes(site, site.nodes).tiebreaker()


@pytest.fixture
def resting(site: Site, victim: Node) -> Node:
    """The node with the fewest HA guests, except for ``victim`` and the CRM master."""
    return SiteNodes(site, site.nodes).least_busy(but=victim)


@pytest.fixture
def second(site: Site, victim: Node) -> Node:
    """A node with HA guests, except for ``victim`` and the CRM master."""
    return SiteNodes(site, site.nodes).busy(but=victim)


@pytest.fixture
def bond_members(site: Site, victim: Node) -> tuple[Card, ...]:
    """Every network card of every bond of ``victim``."""
    return SiteNodes(site, site.nodes).bond_members(victim)


# --- Ceph ---------------------------------------------------------------------------------------------------------


@pytest.fixture
def osds(ceph: Ceph, victim: Node, run: Scenario) -> tuple[OsdDaemon, ...]:
    """The OSDs on ``victim`` that are up and in."""
    return SiteCeph(run.observer).osds_of(victim)


@pytest.fixture
def osd(osds: tuple[OsdDaemon, ...]) -> OsdDaemon:
    """One OSD on ``victim``."""
    return osds[0]


@pytest.fixture
def osd_loss(osd: OsdDaemon, run: Scenario) -> Outlook:
    """What Ceph's maps predict of the loss of ``osd``."""
    return SiteCeph(run.observer).loss_of(osd)


@pytest.fixture
def host_loss(osds: tuple[OsdDaemon, ...], victim: Node, run: Scenario) -> Outlook:
    """What Ceph's maps predict of the loss of ``victim``."""
    return SiteCeph(run.observer).loss_of(victim)


@pytest.fixture
def both_lost(osds: tuple[OsdDaemon, ...], victim: Node, resting: Node, run: Scenario) -> Outlook:
    """What Ceph's maps predict of the loss of ``victim`` while ``resting`` is off."""
    return SiteCeph(run.observer).loss_during_work(victim, resting)


# --- durations ----------------------------------------------------------------------------------------------------


@pytest.fixture
def blip(ring: Ring) -> str:
    """How long a cut may last that must reset nobody."""
    return SiteRing.like(ring).harmless_cut()


@pytest.fixture
def blip_of_quorum(ring: Ring, blip: str) -> str:
    """How long a loss of quorum may last that must reset nobody."""
    return SiteRing.like(ring).harmless_loss_of_quorum()


# --- readiness checks ---------------------------------------------------------------------------------------------


@pytest.fixture
def ceph_failure_domain(ceph: Ceph, pytestconfig: pytest.Config) -> Check:
    """Whether Ceph survives the loss that the inventory promises."""
    return SiteChecks(open_run(pytestconfig)).ceph_failure_domain()


@pytest.fixture
def ceph_networks(ceph: Ceph, pytestconfig: pytest.Config) -> Check:
    """Whether Ceph's networks and the guests' are apart."""
    return SiteChecks(open_run(pytestconfig)).ceph_networks()


@pytest.fixture
def fence_network(pytestconfig: pytest.Config) -> Check:
    """Whether production uses no switch of the BMCs."""
    return SiteChecks(open_run(pytestconfig)).fence_network()


@pytest.fixture
def runbook(pytestconfig: pytest.Config) -> Check:
    """Whether the runbook exists and was acknowledged in time."""
    return SiteChecks(open_run(pytestconfig)).runbook()


@pytest.fixture
def repetition(pytestconfig: pytest.Config) -> Check:
    """Whether everything was proven again in time."""
    return SiteChecks(open_run(pytestconfig)).repetition()


@pytest.fixture
def after_outage(pytestconfig: pytest.Config) -> Check:
    """Whether every node switches on by itself when its power returns."""
    return SiteChecks(open_run(pytestconfig)).after_outage()


@pytest.fixture
def watchdogs_quiet(pytestconfig: pytest.Config) -> Check:
    """Whether no watchdog fired, or nearly, since the last run."""
    return SiteChecks(open_run(pytestconfig)).watchdogs_quiet()
