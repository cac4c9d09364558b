"""The network trial tries the networks that no guest uses yet, and fails only those that guests will surely need."""

import pytest

from pytest_pveha.handles.network.underlying_nics import RingWiring
from pytest_pveha.sim.defects.site import Site
from pytest_pveha.sim.world.configs import config_of
from pytest_pveha.staging.trials.networks import networks_of
from pytest_pveha.staging.trials.survey import TrialSurvey
from tests.simulated.staging.moves.night_kit import guest
from tests.simulated.staging.test_network_trial import NODES, PLAIN, VLAN, Cluster, drop_vlan
from tests.support.provision_kit import Played


class NewCluster(Cluster):
    """Three nodes with only these guests."""

    def __init__(self, *guests, **spec):
        self.played = Played(guests=list(guests), **spec)
        self.sim = Site(self.played.world)
        self.results = []

    def cut(self, bridge, node):
        def reachable(reached, one, where):
            is_on_bridge = f"bridge={bridge}," in config_of(self.sim.world, one).get("net0", "")
            return reached and not (is_on_bridge and where.name == node)

        self.sim.replace("guest_reachable", reachable)


@pytest.mark.parametrize("aware", [False, True])
def test_an_empty_cluster_has_its_bridges_and_vnets_tried(aware):
    cluster = NewCluster(vlan_vnets={"dmz": 30}, vxlan_vnets=["far"], nat_bridges=["vmbr1"], vlan_aware=aware)
    assert {str(one.link): one.mtu for one in cluster.plan().announced} == {"dmz": 1500, "far": 1450, PLAIN: 1500}
    assert cluster.not_passed() == {}


@pytest.mark.parametrize(
    ("guests", "vnets", "bridge", "outcome"),
    [
        ([], {}, PLAIN, "failed"),
        ([], {"dmz": 30}, "dmz", "failed"),
        ([], {"dmz": 30}, PLAIN, "unknown"),
        ([guest(100, node="pve1", ha=False)], {"dmz": 30}, "dmz", "unknown"),
    ],
    ids=["the only bridge", "a VNet", "the bridge below it", "a VNet that the guests don't use"],
)
def test_a_dead_network_fails_only_if_guests_will_surely_use_it(guests, vnets, bridge, outcome):
    cluster = NewCluster(*guests, vlan_vnets=vnets)
    cluster.cut(bridge, "pve3")
    assert cluster.not_passed() == {(bridge, "pve3"): outcome}


@pytest.mark.parametrize("kind", [NewCluster, Cluster])
def test_a_named_vlan_must_reach_every_node(kind):
    cluster = kind(block={"try_vlans": {"vmbr0": (30,)}})
    drop_vlan(cluster.sim, "pve3")
    assert cluster.not_passed() == {(VLAN, "pve3"): "failed"}


def test_a_named_vlan_that_passes_nowhere_or_lacks_its_bridge_only_warns():
    cluster = NewCluster(block={"try_vlans": {"vmbr0": (30,), "vmbr9": (30,)}})
    drop_vlan(cluster.sim, *NODES)
    assert cluster.not_passed() == {("vmbr9 VLAN 30", ""): "unknown"} | {(VLAN, node): "unknown" for node in NODES}


def link(kind="", **row):
    return {"mtu": 1500, "linkinfo": {"info_kind": kind}, **row}


@pytest.mark.parametrize(
    ("guests", "joined"),
    [
        ([], {"ceph", "dmz", PLAIN}),
        ([guest(100, node="pve1", ha=False)], {"dmz", PLAIN}),
        ([guest(100, node="pve1", ha=True)], {PLAIN}),
    ],
    ids=["empty", "without HA", "with HA"],
)
def test_no_test_guest_joins_the_nodes_own_bridge_while_a_guest_runs(guests, joined):
    survey = TrialSurvey(NewCluster(*guests, vlan_vnets={"dmz": 30}).played.site)
    for wiring in survey.wiring.values():
        wiring.links.update(ceph=link("bridge", addr_info=[{"local": "10.9.9.1"}]), eno9=link(master="ceph"))
    assert {str(network.link) for network in networks_of(survey)} == joined


QINQ = RingWiring(
    {
        "eno1": link(master="vmbr0"),
        "vmbr0": link("bridge"),
        "sv_tenant": link("vlan", link="eno1", master="z_tenant"),
        "z_tenant": link("bridge"),
        "ln_tenant": link("veth", link="pr_tenant", master="z_tenant"),
        "pr_tenant": link("veth", link="ln_tenant", master="office"),
        "office": link("bridge"),
        "z_tenant.7": link("vlan", link="z_tenant", master="dev7"),
        "dev7": link("bridge"),
        "docker0": link("bridge"),
        "veth12ab": link("veth", master="docker0"),
        "fwbr100i0": link("bridge"),
        "vrfbr_evpn": link("bridge"),
        "vrfvx_evpn": link("vxlan", master="vrfbr_evpn"),
    }
)


def test_only_bridges_and_vnets_are_offered_to_guests():
    assert QINQ.guest_bridges() == {"vmbr0", "office", "dev7"}


@pytest.mark.parametrize("vnet", ["office", "dev7"])
def test_a_vnet_of_a_qinq_zone_is_a_vlan_on_the_zones_nic(vnet):
    assert (QINQ.is_on_a_vlan(vnet), QINQ.cards(vnet), QINQ.is_below("vmbr0", vnet)) == (True, {"eno1"}, True)
