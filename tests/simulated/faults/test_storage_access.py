"""A guest may stay down if the other nodes need a guest of its node to reach its storage, or the quorum device."""

import json
from dataclasses import replace

import pytest

from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.base.passes import one_pass
from pytest_pveha.handles.layout import Layout
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.storage.storages import Storages
from pytest_pveha.logbook.kinds import RecoveryTimes
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.observe.site_facts.guest_needs import Needs
from pytest_pveha.observe.site_facts.storage_access import StorageAccess
from pytest_pveha.run.forecast.outlook import outlook
from tests.support.provision_kit import Played

NAME = "nas.example.org"
ON_PVE1 = "10.99.0.53"
ALSO_ON_PVE1 = "10.99.0.54"
ON_PVE2 = "10.99.0.55"
OUTSIDE = "10.99.0.1"
MAC = "bc:24:11:00:00:54"


def forecast(monkeypatch, *, dns=(ON_PVE1,), name=NAME, hosts="", gateway="", server="10.99.8.8", trunks=""):
    """Return the guests' outlooks and the commands. vm:101 and vm:103 run on pve1, and vm:102 on pve2."""
    second_nic = [("net2", "virtio=BC:24:11:00:00:99,bridge=vmbr0,tag=8")] if gateway and not trunks else []
    settings = {
        101: [("ipconfig0", f"ip={ON_PVE1}/24")],
        102: [("ipconfig0", f"ip={ON_PVE2}/24")],
        103: [("net1", f"virtio={MAC.upper()},bridge=vmbr0{trunks}"), *second_nic],
    }
    guests = [
        {"vmid": vmid, "name": f"g{vmid}", "node": node, "storage": "nas", "settings": settings[vmid]}
        for vmid, node in {101: "pve1", 102: "pve2", 103: "pve1"}.items()
    ]
    site = Played(storages=[{"name": "nas", "kind": "nfs", "server": server, "server_name": name}], guests=guests).site
    return outlook_of(monkeypatch, site, dns=dns, hosts=hosts, gateway=gateway, server=server)


def outlook_of(monkeypatch, site, *, dns=(), hosts="", gateway="", server=""):
    answers = {
        "cat /etc/hosts": hosts,
        "cat /etc/resolv.conf": "".join(f"nameserver {address}\n" for address in dns),
        f"ip neigh show to {ALSO_ON_PVE1}": f"{ALSO_ON_PVE1} dev vmbr0 lladdr {MAC} STALE\n",
        f"ip -j route get {server}": json.dumps([{"gateway": gateway}]),
    }
    commands = []
    real = Node.command

    def command(node, deadline=None, *words):
        commands.append(" ".join(words))
        answer = answers.get(" ".join(words))
        if isinstance(answer, Exception):
            raise answer
        return real(node, deadline, *words) if answer is None else answer

    monkeypatch.setattr(Node, "command", command)
    with one_pass(site.clock):
        return outlook(ClusterState(site), {}, {}, RecoveryTimes()).guests, commands


@pytest.mark.parametrize(
    ("given", "remedy"),
    [
        ({}, "/etc/hosts"),
        ({"dns": (ON_PVE1, ALSO_ON_PVE1)}, "/etc/hosts"),
        ({"hosts": f"# 10.99.8.8 {NAME}\n10.99.8.8 nas\n"}, "/etc/hosts"),
        ({"name": "", "gateway": ALSO_ON_PVE1}, "gateway"),
        ({"name": "", "gateway": ALSO_ON_PVE1, "trunks": ",trunks=2-4094"}, "gateway"),
    ],
)
def test_guests_that_fail_with_the_way_to_their_storage_may_stay_down(monkeypatch, given, remedy):
    guests, _ = forecast(monkeypatch, **given)
    assert {sid for sid, guest in guests.items() if remedy in guest.why} == {"vm:101", "vm:103"}
    assert all(guest.restarts for guest in guests.values())


@pytest.mark.parametrize(("server", "in_doubt"), [(ALSO_ON_PVE1, {"vm:101"}), (OUTSIDE, set())])
@pytest.mark.parametrize("need", [("ide2", "isos:iso/a.iso,media=cdrom"), ("hookscript", "isos:snippets/a.sh")])
def test_a_guest_may_stay_down_if_its_neighbour_serves_a_file_for_its_start(monkeypatch, need, server, in_doubt):
    guests = [
        {"vmid": 101, "name": "app", "node": "pve1", "settings": [need]},
        {"vmid": 103, "name": "files", "node": "pve1", "settings": [("net1", f"virtio={MAC},bridge=vmbr0")]},
    ]
    storages = [{"name": "isos", "kind": "nfs", "server": server}, {"name": "nas", "kind": "nfs", "server": OUTSIDE}]
    site = Played(storages=storages, guests=guests).site
    defined = site.storages.defined()
    without_disks = replace(defined["isos"], content=frozenset({"iso", "snippets"}))
    monkeypatch.setattr(Storages, "defined", lambda *_: defined | {"isos": without_disks})
    monkeypatch.setattr(Needs, "_lacking_files", lambda *_: iter(()))  # simulated storages list no snippets
    outlooks, _ = outlook_of(monkeypatch, site)
    assert {sid for sid, guest in outlooks.items() if "its server files would fail" in guest.why} == in_doubt


@pytest.mark.parametrize(
    ("nodes", "gateway", "in_doubt"),
    [(2, ALSO_ON_PVE1, {"vm:102", "vm:103"}), (2, OUTSIDE, set()), (4, ALSO_ON_PVE1, set())],
)
def test_all_guests_may_stay_down_if_a_guest_routes_a_vote_that_is_needed(monkeypatch, nodes, gateway, in_doubt):
    device = "10.99.9.9"
    nics = [("net1", f"virtio={MAC},bridge=vmbr0"), ("net2", "virtio=BC:24:11:00:00:99,bridge=vmbr0,tag=8")]
    site = Played(
        nodes=[{"name": f"pve{number}", "nodeid": number} for number in range(1, nodes + 1)],
        qdevice="ffsplit",
        guests=[
            {"vmid": 102, "name": "app", "node": "pve2"},
            {"vmid": 103, "name": "firewall", "node": "pve1", "settings": nics},
        ],
    ).site
    outlooks, _ = outlook_of(monkeypatch, replace(site, layout=Layout(device=device)), gateway=gateway, server=device)
    assert {sid for sid, guest in outlooks.items() if "quorum device through firewall" in guest.why} == in_doubt


def test_an_unreadable_way_to_the_storage_leaves_its_guests_in_doubt(monkeypatch):
    guests, _ = forecast(monkeypatch, hosts=ProtocolError("unreadable"))
    assert [(guest.restarts, "(unreadable)" in guest.why) for guest in guests.values()] == [(True, True)] * 3


def test_a_guest_with_an_unreadable_configuration_is_in_doubt(monkeypatch):
    read = ClusterState.hardware
    monkeypatch.setattr(ClusterState, "hardware", lambda state, sid: None if sid == "vm:102" else read(state, sid))
    guests, _ = forecast(monkeypatch, name="")
    assert [sid for sid, guest in guests.items() if guest.why] == ["vm:102"]


@pytest.mark.parametrize(
    "given",
    [
        {"hosts": f"10.99.8.8 nas {NAME.upper()}\n"},
        {"dns": (ON_PVE1, OUTSIDE)},
        {"dns": (ON_PVE1, ON_PVE2)},
        {"dns": ("127.0.0.1", ON_PVE1)},
        {"dns": ()},
        {"name": "", "gateway": OUTSIDE},
        {"name": "", "gateway": ALSO_ON_PVE1, "server": "10.99.0.200"},
    ],
)
def test_a_storage_that_the_nodes_still_reach_is_no_doubt(monkeypatch, given):
    guests, _ = forecast(monkeypatch, **given)
    assert [(guest.restarts, guest.why) for guest in guests.values()] == [(True, "")] * 3


def test_a_server_with_an_address_costs_no_command(monkeypatch):
    guests, commands = forecast(monkeypatch, name="")
    assert not any(guest.why for guest in guests.values())
    monkeypatch.undo()
    monkeypatch.setattr(StorageAccess, "why_lost", lambda *_: None)
    assert sorted(commands) == sorted(forecast(monkeypatch, name="")[1])
