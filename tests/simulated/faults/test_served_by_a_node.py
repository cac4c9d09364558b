"""A node that serves a storage takes it along, in the forecast, the readiness checks and the safety check."""

from dataclasses import replace

import pytest

from pytest_pveha.faults.fault import GuestLoss, Reach
from pytest_pveha.faults.safety.objections import storages
from pytest_pveha.faults.safety.objections.survey import Terms
from pytest_pveha.handles.guests.guest import Guests
from pytest_pveha.handles.guests.guest_devices import hardware
from pytest_pveha.handles.storage.storages import Defined
from pytest_pveha.logbook.kinds import RecoveryTimes
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.observe.site_facts.node_shares import NodeShares, ServedMount, node_shares
from pytest_pveha.readiness.self_dependencies import lifelines
from pytest_pveha.run.forecast.outlook import outlook
from pytest_pveha.run.forecast.what_if import what_if
from tests.support.fake_site import guest
from tests.support.provision_kit import Played

PVE2 = "10.99.0.12"
ISO = [("ide2", "share:iso/a.iso,media=cdrom")]


def played(server=PVE2, kind="nfs", storage="share", settings=(), server_name="", **spec):
    """Return a site with the HA guests vm:101 on pve1 and vm:102 on pve2."""
    storages = [
        {"name": "share", "kind": kind, "server": server, "server_name": server_name},
        {"name": "nas", "kind": "nfs", "server": "10.99.8.8"},
    ]
    guests = [
        {"vmid": 100 + n, "name": f"g{n}", "node": f"pve{n}", "storage": storage, "settings": list(settings)}
        for n in (1, 2)
    ]
    kit = Played(storages=storages, guests=guests, **spec)
    kit.site = replace(kit.site, guests=Guests([guest("vm:101"), guest("vm:102")]))
    kit.observer.site = kit.site
    return kit


def servers(kit):
    return node_shares(kit.site, kit.site.nodes.names).servers


def refused(kit, node, *, evacuated=True):
    reach = Reach(frozenset({node}), guests=GuestLoss(evacuated=evacuated))
    survey = storages.StorageSurvey(kit.observer, Terms(None), reach)
    return [why.fields["guests"] for why in storages.served(survey, reach)]


def findings(kit):
    return {(why.code, why.subject, why.level) for why in lifelines.ask(kit.observer).findings}


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ({}, {"share": "pve2"}),
        ({"kind": "iscsi"}, {"share": "pve2"}),
        ({"server": "10.99.1.12", "links": 2}, {"share": "pve2"}),
        ({"server_name": "files.example.org"}, {"share": "pve2"}),
        ({"server": "10.99.8.9", "server_name": "pve2.elsewhere.example"}, {}),
        ({"server": "10.99.8.9"}, {}),
    ],
)
def test_a_server_is_a_node_by_any_of_its_addresses(given, expected):
    assert servers(played(**given)) == expected


def test_a_floating_address_belongs_to_no_node():
    kit = played("10.99.0.50")
    kit.world.points.replace("floating_addresses", lambda none, node: ("10.99.0.50",) if node.name == "pve2" else none)
    assert "10.99.0.50" in kit.site.nodes["pve2"].own_addresses()
    assert servers(kit) == {}


def test_disks_on_a_node_fail_the_site_and_no_time_is_promised():
    kit = played()
    assert findings(kit) == {("storage-lost-with-node", "vm:102", "fail"), ("guests-hang-with-node", "pve2", "fail")}
    rows = {row.name: row for row in what_if(kit.site).rows if row.kind == "node"}
    assert {one.sid: one.fate for one in rows["pve2"].guests} == {"vm:102": "cannot-start", "vm:101": "stops"}
    assert [name for name, row in rows.items() if row.single_point] == ["pve2"]
    guests = outlook(ClusterState(kit.site), {}, {}, RecoveryTimes()).guests
    assert [one.restarts for one in guests.values()] == [False, False]


@pytest.mark.parametrize(
    ("hosts", "expected"),
    [(["pve2"], {"share": "pve2"}), (["pve2", "pve2"], {"share": "pve2"}), (["pve2", "pve3"], {})],
)
def test_cephfs_is_lost_with_the_node_of_all_its_metadata_servers(hosts, expected):
    kit = played("", kind="cephfs", storage="nas", settings=ISO, ceph={})
    kit.world.points.replace("metadata_servers", lambda none: hosts)
    assert servers(kit) == expected
    assert (("storage-lost-with-node", "vm:102", "fail") in findings(kit)) is bool(expected)


def test_only_the_serving_node_is_left_alone():
    kit = played()
    assert (refused(kit, "pve1"), refused(kit, "pve2")) == ([], [["vm:101", "vm:102"]])
    assert refused(kit, "pve2", evacuated=False) == [["vm:101"]]


@pytest.mark.parametrize(("settings", "is_refused"), [(ISO, True), ([("hookscript", "share:snippets/a")], False)])
def test_what_a_guest_needs_to_start_fails_only_that_of_the_serving_node(settings, is_refused):
    kit = played(storage="nas", settings=settings)
    assert findings(kit) == {("storage-lost-with-node", "vm:102", "fail"), ("guest-needs-node", "vm:101", "warning")}
    assert bool(refused(kit, "pve2")) is is_refused


def test_a_share_that_no_guest_uses_costs_nothing():
    kit = played(storage="nas")
    assert (findings(kit), refused(kit, "pve2")) == (set(), [])


@pytest.mark.parametrize(
    ("setting", "home", "is_needed"),
    [
        ("/mnt/pve/share/films,mp=/a,shared=1", "n1", True),
        ("/srv/media/films,mp=/a", "n1", True),
        ("/srv/media/films,mp=/a,shared=1", "n2", True),
        ("/srv/media/films,mp=/a", "n3", False),
        ("folder:1/disk.raw,mp=/a", "n2", True),
        ("/srv/mediathek,mp=/a", "n1", False),
    ],
)
def test_a_path_is_lost_with_the_server_of_its_mount(setting, home, is_needed):
    defined = {
        "share": Defined("share", "cifs", True, frozenset(), path="/mnt/pve/share"),
        "folder": Defined("folder", "dir", True, frozenset(), path="/srv/media/guests"),
    }
    shares = NodeShares({"share": "n2"}, (ServedMount("n1", "/srv/media", "n2"),), defined)
    needs = shares.needs(hardware({"rootfs": "tank:subvol-1-disk-0", "mp0": setting}), home)
    assert [need.node for need in needs] == ["n2"] * is_needed


@pytest.mark.parametrize(
    ("cards", "nodes", "is_single_point"),
    [
        (("vmbr0", "vmbr0.20"), ("pve1", "pve2", "pve3"), True),
        (("enp1s0.10", "enp1s0.20"), ("pve2",), True),
        (("enp1s0.10", "enp2s0.10"), ("pve1", "pve2", "pve3"), False),
    ],
)
def test_corosync_links_on_one_nic_count_as_one(cards, nodes, is_single_point):
    kit = played("10.99.8.9", links=2)
    kit.world.points.replace("corosync_card", lambda card, node, link: cards[link] if node.name in nodes else card)
    assert [row.single_point for row in what_if(kit.site).rows if row.kind == "link"] == [is_single_point] * 2
