"""Safeguards follow the cluster, whichever blocks the inventory has."""

import math
from dataclasses import replace

import pytest

from pytest_pveha.base.errors import ProtocolError, SiteError, Unreachable
from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.dry_run import NOTHING, DryRun
from pytest_pveha.faults.safety.objections.survey import Terms
from pytest_pveha.handles.guests.guest import Guests, Nodes
from pytest_pveha.handles.site_parts import SiteParts
from pytest_pveha.handles.storage.storages import Defined
from pytest_pveha.handles.storage.storages_on_nodes import storages_on_nodes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.needed_services import storage_servers
from pytest_pveha.observe.site_facts.node_shares import NodeShares, ServedMount
from pytest_pveha.readiness.check import PARTS
from pytest_pveha.readiness.storage import replicas
from tests.support import site_kit
from tests.support.fake_site import fake_node, fake_site, guest, printed, state
from tests.support.provision_kit import ZFS, Played

MESH = {"undeclared": True, "mesh": True, "osds_per_node": 1, "pgs": 8}
DRBD = {"mirror": {"type": "drbd"}}
IMAGES = frozenset({"images"})


def objections(observer):
    """Return the interlock's findings about each node that it refuses."""
    dry_run = DryRun(observer, Terms(None))
    found = {node: dry_run.objections(Reach(frozenset({node}))) for node in observer.site.nodes.names}
    return {node: findings for node, findings in found.items() if findings}


def codes(findings):
    return {finding.code for finding in findings}


def test_a_degraded_ceph_refuses_faults_without_its_block(monkeypatch):
    with site_kit.site(monkeypatch, ceph=MESH, defects=["ceph-degraded"]) as observer:
        assert PARTS["ceph"](observer.site)
        assert codes(objections(observer)["pve2"]) >= {"ceph-still-recovering", "ceph-not-ok-to-stop"}


def test_only_the_node_between_the_ends_of_a_dead_cable_is_refused(monkeypatch):
    with site_kit.site(monkeypatch, ceph=MESH, defects=["mesh-cable-dead"]) as observer:
        ((node, (finding,)),) = objections(observer).items()
        assert (node, finding.code) == ("pve1", "ceph-link-missing")
        assert (finding.fields["first"], finding.fields["second"]) == ("pve2", "pve3")
        assert "mesh3" in finding.details
        assert "10.98.0.11" in observer.site.nodes["pve1"].own_addresses()
        state(observer.site.nodes["pve3"], ask_all=Unreachable("no SSH"))
        assert "ceph-routes-unknown" in codes(objections(observer)["pve2"])


def test_a_storage_on_the_nodes_needs_a_health_command(monkeypatch):
    with site_kit.site(monkeypatch, storages={"unused": {"type": "drbd"}, **DRBD}) as observer:
        (finding,) = objections(observer)["pve2"]
        assert (finding.code, finding.subject) == ("storage-health-unasked", "mirror")
        assert DryRun(observer, Terms(None)).objections(NOTHING) == []


@pytest.mark.slow
def test_a_whole_mesh_and_a_healthy_storage_refuse_nothing(monkeypatch):
    blocks = {"storages": {"mirror": {"healthy": ["true"]}}}
    guests = [{"id": "vm:101", "storage": "mirror"}]
    with site_kit.site(monkeypatch, blocks, ceph=MESH, storages=DRBD, guests=guests) as observer:
        assert objections(observer) == {}


@pytest.mark.parametrize(
    ("kind", "is_used", "blocks", "refusals"),
    [
        ("vendor", True, {}, {"storage-type-unknown"}),
        ("vendor", True, {"storages": {"mirror": {"healthy": ["true"]}}}, set()),
        ("vendor", False, {}, set()),
        ("purestorage", True, {}, set()),
    ],
)
def test_a_storage_of_an_unknown_type_needs_a_word_in_the_inventory(monkeypatch, kind, is_used, blocks, refusals):
    guests = [{"id": "vm:101", "storage": "mirror" if is_used else "other"}]
    with site_kit.site(monkeypatch, blocks, storages={**DRBD, "other": {"type": "nfs"}}, guests=guests) as observer:
        defined = observer.site.storages.defined()
        state(observer.site.storages, defined=defined | {"mirror": replace(defined["mirror"], type=kind)})
        findings = DryRun(observer, Terms(None)).objections(Reach(frozenset({"pve2"})))
        assert codes(findings) == refusals
        assert all('storages.mirror.healthy in the inventory to ["true"]' in finding.remedy for finding in findings)


@pytest.mark.parametrize(
    ("kind", "keys", "output", "addresses"),
    [
        ("nvmeof", {"further_servers": ("192.0.2.8:4420", "192.0.2.9")}, "", [("192.0.2.8", "192.0.2.9")]),
        ("dir", {"path": "/mnt/a/b"}, "nas:/a /mnt/a nfs4 rw,addr=192.0.2.9\n", [("192.0.2.9",)]),
        ("dir", {"path": "/srv"}, "/dev/sda / ext4 rw\nnas:/a /mnt/a nfs4 rw,addr=192.0.2.9\n", []),
    ],
)
def test_portals_and_the_servers_of_shared_folders_are_sought_among_the_guests(kind, keys, output, addresses):
    defined = {"vault": Defined("vault", kind, True, IMAGES, **keys)}
    site = fake_site(nodes=[fake_node(ssh=printed(output))], storages=dict(defined=defined))
    assert [server.addresses for server in storage_servers(site, holding_guests=True)] == addresses


def test_a_folder_that_one_node_exports_has_no_copies():
    defined = {name: Defined(name, "dir", True, IMAGES, path=f"/mnt/{name}") for name in ("a", "b")}
    shares = NodeShares(mounts=(ServedMount("n2", "/mnt/a", "n1"),), defined=defined)
    assert [name for name in defined if shares.has_one_server(name)] == ["a"]


LVM_ON = "/dev/{0} {0}  disk   \n/dev/mapper/vg-vm--1 dm-3 {0} lvm   \n"


@pytest.mark.parametrize(
    ("kind", "keys", "output", "is_on_nodes"),
    [
        ("glusterfs", {"server": "N1.example.org"}, "", True),
        ("iscsi", {"server": "192.0.2.1:3260"}, "", True),
        ("nfs", {"server": "192.0.2.9"}, "", False),
        ("lvm", {"group": "vg"}, LVM_ON.format("drbd0"), True),
        ("lvm", {"group": "vg"}, LVM_ON.format("sdb"), False),
        ("dir", {"path": "/mnt/a/b"}, "/dev/sda / ext4 rw\nlocalhost:/a /mnt/a fuse.glusterfs rw\n", True),
        ("dir", {"path": "/mnt/a"}, "/dev/drbd1 /mnt/a ocfs2 rw\n", True),
        ("dir", {"path": "/mnt/a"}, "192.0.2.1:/ /mnt/a ceph rw\n", False),
        ("vitastor", {}, "", True),
        ("vendor", {}, "", True),
        ("purestorage", {}, "", False),
        ("blockbridge", {}, "", False),
        ("zfspool", {}, "", False),
        ("glusterfs", {"server": "gluster-a"}, "192.0.2.1 STREAM gluster-a\n", True),
        ("glusterfs", {"server": "192.0.2.9", "further_servers": ("192.0.2.1",)}, "", True),
        ("nfs", {"server": "floating.example.org"}, "192.0.2.1 STREAM floating.example.org\n", True),
        ("nfs", {"server": "nas.example.org"}, "192.0.2.9 STREAM nas.example.org\n", False),
        ("nvmeof", {"further_servers": ("192.0.2.9:4420", "192.0.2.1:4420")}, "", True),
        ("nvmeof", {"further_servers": ("192.0.2.9:4420",)}, "", False),
        ("dir", {"path": "/mnt/a"}, "//floating/a /mnt/a cifs rw,addr=192.0.2.1\n", True),
        ("dir", {"path": "/mnt/a"}, "//nas/a /mnt/a cifs rw,addr=192.0.2.9\n", False),
    ],
)
def test_a_storage_counts_as_on_the_nodes_by_evidence_or_by_an_unknown_type(kind, keys, output, is_on_nodes):
    storage = Defined("vault", kind, True, IMAGES, **keys)
    nodes = Nodes([fake_node(ssh=printed(output))])
    assert ("vault" in storages_on_nodes([storage], nodes, ["n1", "192.0.2.1"])) is is_on_nodes


def with_parts(site):
    return replace(site, parts=SiteParts(site.storages, site.ceph))


def test_ceph_counts_although_no_storage_uses_it():
    site = Played(ceph={"pgs": 8}).site
    state(site.storages, defined={})
    assert with_parts(site).has_ceph


@pytest.mark.parametrize("error", ["binary not installed", "rados_connect failed - No such file or directory"])
def test_an_external_or_a_removed_ceph_does_not_count(error):
    storages = {"far": Defined("far", "rbd", True, IMAGES, external=True)}
    site = fake_site(storages=dict(defined=storages), ceph=dict(status=ProtocolError(error, status=500)))
    assert not with_parts(site).runs_ceph()


@pytest.mark.parametrize("error", [Unreachable("timeout"), ProtocolError("got timeout", status=500)])
def test_a_ceph_that_does_not_respond_is_asked_again(error):
    storages = {"local": Defined("local", "dir", False, IMAGES)}
    site = with_parts(fake_site(storages=dict(defined=storages), ceph=dict(status=error)))
    for _ in range(2):
        with pytest.raises(SiteError):
            site.runs_ceph()


def test_a_lost_answer_is_not_taken_for_a_cluster_without_ceph():
    site = with_parts(fake_site(storages=dict(defined=Unreachable("timeout"))))
    with pytest.raises(SiteError):
        site.runs_ceph()
    state(site.storages, defined={"vms": Defined("vms", "rbd", True, IMAGES)})
    assert site.runs_ceph()


@pytest.mark.parametrize(("kind", "is_checked"), [("lvm", True), ("vendor", True), ("nfs", False)])
def test_the_paths_of_a_san_are_checked_without_its_block(kind, is_checked):
    site = fake_site(storages=dict(defined={"vault": Defined("vault", kind, True, IMAGES)}))
    assert PARTS["storage paths"](with_parts(site)) is is_checked


@pytest.mark.parametrize(
    ("max_age", "due_in", "failures", "found"),
    [
        (None, 600, 3, [("replica-stale", "unsafe")]),
        (None, -3600, 0, [("replica-stale", "unsafe")]),
        (None, 600, 0, []),
        (math.inf, 600, 0, []),
        (math.inf, -3600, 0, [("replica-stale", "unsafe")]),
        (math.inf, 600, 3, [("replicas", "fail")]),
        (1800.0, 600, 0, [("replicas", "fail")]),
    ],
)
def test_a_replica_without_a_promised_age_is_judged_by_its_schedule(max_age, due_in, failures, found):
    played = Played(
        guests=[{"vmid": 101, "name": "db", "node": "pve1", "kind": "vm", "storage": "tank"}],
        storages=[ZFS],
        replication=[{"guest": "vm:101", "target": "pve2"}],
    )
    site = replace(played.site, replica_age=max_age, guests=Guests([guest()] if max_age else []))
    (job,), now = site.replication.on("pve1").values(), int(played.world.utc())
    job = replace(job, last_sync=now - 7200, next_sync=now + due_in, fail_count=failures, running=False)
    state(site.replication, on={job.id: job})
    answer = replicas.ask(Observer(site, lambda kind, data: None))
    assert [(finding.code, finding.level) for finding in answer.findings] == found
    assert (answer.verdict == "yes") is (not found)
