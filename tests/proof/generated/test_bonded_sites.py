"""From the inventory that ``pveha init`` writes, the acceptance names a miscabled bond member, and no healthy one."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from tests.proof.generated.first_nights import LIMIT
from tests.proof.generated.miscabling import miscable
from tests.support.lasting_site import SITE, LastingSite, lasting_site
from tests.support.one_run import add_to_consent, grant, init, ordered_run, small_site
from tests.support.renewed_site import newest_record

pytestmark = pytest.mark.proof

NODES = ["pve1", "pve2", "pve3"]
WEB = {"id": "vm:101", "node": "pve1"}
WIKI = {"id": "vm:102", "node": "pve2", "vlan": 20}
IN_A_VNET = {"id": "vm:102", "node": "pve2", "settings": {"net0": "virtio=BC:24:11:00:00:66,bridge=office"}}
ALL = ["guest", "corosync0", "corosync1"]


def bonded(mode: str = "active-backup", carries: Any = ("guest",), members: int = 2, **more: Any) -> dict[str, Any]:
    bond = {"members": [f"eno{3 + number}" for number in range(members)], "mode": mode, "carries": carries}
    return small_site(**{"guests": [WEB, WIKI], "bonds": {"bond0": bond}, **more})


@contextmanager
def granted(inventory: dict[str, Any]) -> Iterator[LastingSite]:
    with lasting_site(inventory) as site:
        grant(site, init(site))
        yield site


def events(site: LastingSite, *kinds: str) -> list[dict[str, Any]]:
    return [event for event in site.truth if event["kind"] in kinds]


def nodes_of(record: dict[str, Any]) -> dict[str, dict[str, Any]]:
    return {row["id"]: row for row in record["completeness"]["requirements"] if row["kind"] == "node"}


@pytest.mark.parametrize("mode", ["active-backup", "802.3ad"])
def test_it_names_each_miscabled_member_and_accepts_the_repair(mode: str) -> None:
    """One port lacks all VLANs, also corosync's; one lacks a VLAN, and one the MTU. One night finds all three."""
    with granted(bonded(mode, ALL)) as site:
        site.call(miscable, {"pve1": "everything", "pve2": "VLAN 20", "pve3": "full frames"})
        assert ordered_run(site).returncode == 1
        nodes = nodes_of(newest_record(site))
        assert {row["state"] for row in nodes.values()} == {"failed"}
        assert "vmbr0 doesn't pass eno4 of pve1" in nodes["pve1"]["why"]
        assert "VLAN 20 doesn't pass eno4 of pve2" in nodes["pve2"]["why"]
        assert "MTU of 1500 doesn't pass eno4 of pve3" in nodes["pve3"]["why"]

        site.call(miscable, {})
        assert site.type("run", SITE, "--if-due", limit=LIMIT).returncode == 0
        record = newest_record(site)
        assert (record["completeness"]["complete"], record["tried_cables"]) == (True, NODES)


TWO_BONDS = {
    "bond0": {"members": ["eno3", "eno4"], "carries": ["guest"]},
    "bond1": {"members": ["eno5", "eno6"], "mode": "active-backup", "carries": ["corosync0"]},
}
PAIR = {"nodes": {"pve1": {}, "pve2": {}}, "quorum_device": {"host": "192.0.2.9"}}
HEALTHY = {
    "active-backup": bonded(),
    "LACP": bonded("802.3ad"),
    "corosync's only link": bonded("802.3ad", ["guest", "corosync0"], links=1),
    "four members": bonded("802.3ad", members=4),
    "a second bond": bonded(bonds=TWO_BONDS),
    "two nodes": bonded(carries=ALL) | PAIR,
    "Ceph": bonded("802.3ad", ["guest", "ceph_public"], ceph={"osds_per_node": 2}) | {"ceph": {}},
    "a VNet": bonded(vlan_aware=True, vlan_vnets={"office": 30}, guests=[WEB, IN_A_VNET]),
    "a container": bonded(guests=[WEB, WIKI | {"id": "ct:102"}]),
    "no guest yet": bonded("802.3ad", guests=[], vlan_aware=True, vlan_vnets={"office": 30}),
}


@pytest.mark.parametrize("name", HEALTHY)
def test_a_healthy_site_with_bonds_is_accepted(name: str) -> None:
    with granted(HEALTHY[name]) as site:
        assert ordered_run(site).returncode == 0
        record = newest_record(site)
        assert record["completeness"]["complete"]
        assert (record["tried_cables"], record["untried_cables"]) == (record["nodes"], [])


@pytest.mark.parametrize("word", ["cable-trials", "network-trials"])
def test_without_its_consent_no_bond_changes_and_the_record_lists_the_cables(word: str) -> None:
    """An older consent has ``network`` and ``network-trials``, and still gives a complete record."""
    with granted(bonded()) as site:
        faults = json.loads((site.folder / SITE).read_text())["consent"]["faults"]
        add_to_consent(site, faults=[other for other in faults if other != word])
        ended = ordered_run(site)
        assert events(site, "bond_active", "bond_member") == []
        record = newest_record(site)
        assert ended.returncode == (0 if record["completeness"]["complete"] else 6)
        assert record["untried_cables"] == NODES
        assert {row["state"] for row in nodes_of(record).values()} == {"proven"}
        assert record["completeness"]["complete"] or word == "network-trials"
