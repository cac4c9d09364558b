"""Advice on how corosync and the bonds are wired."""

import json
from typing import Any

import pytest

from pytest_pveha.handles.layout import Layout
from pytest_pveha.readiness.networks import (
    bond_switches,
    corosync_bond_mode,
    corosync_dedicated,
    corosync_redundancy,
)
from tests.unit.readiness.design_site import DesignSite

UNDECLARED = ("not-in-inventory", "warning", "")


def wired(*rings: str, mode: str = "802.3ad", lldp: str = "", bridge: str = "bridge") -> DesignSite:
    """Two nodes whose corosync links go over these interfaces. vmbr0 has the node's own address, on bond0.

    Args:
        lldp: the neighbours, such as ``eno1=a eno2=b``.
    """
    site = DesignSite(2)
    for number, outputs in enumerate(site.outputs.values(), 1):
        links: dict[str, dict[str, Any]] = {
            "eno1": {},
            "eno2": {},
            "eno3": {"master": "bond0"},
            "eno4": {"master": "bond0"},
            "eno1.5": {"link": "eno1", "linkinfo": {"info_kind": "vlan"}},
            "bond0": {"master": "vmbr0", "linkinfo": {"info_kind": "bond", "info_data": {"mode": mode}}},
            "vmbr0": {"linkinfo": {"info_kind": bridge}, "addr_info": [{"local": f"192.0.2.{number}"}]},
            "vmbr0.5": {"link": "vmbr0", "linkinfo": {"info_kind": "vlan"}},
        }
        for link, name in enumerate(rings):
            links[name].setdefault("addr_info", []).append({"local": f"10.0.{link}.{number}"})
            site.replies["/cluster/config/nodes"][number - 1][f"ring{link}_addr"] = f"10.0.{link}.{number}"
        outputs["addr show"] = json.dumps([{"ifname": name, **link} for name, link in links.items()])
        outputs["lldpctl"] = "".join(
            f"lldp.{nic}.via=LLDP\nlldp.{nic}.chassis.mac=id-of-{name}\nlldp.{nic}.chassis.name={name}\n"
            for nic, name in (pair.split("=") for pair in lldp.split())
        )
    return site


def test_one_link_warns() -> None:
    assert wired("eno1").found(corosync_redundancy) == [("corosync-one-link", "warning", "")]


def test_two_links_over_one_nic_warn() -> None:
    found = wired("eno1", "eno1.5").found(corosync_redundancy)
    assert found == [("corosync-one-nic", "warning", "n1"), ("corosync-one-nic", "warning", "n2")]


@pytest.mark.parametrize(
    ("declared", "lldp", "found"),
    [
        (("a", "b"), "", None),
        (("ab", "ab"), "", None),
        (("a", "a"), "", ("corosync-one-switch", "warning", "a")),
        (("a", ""), "", UNDECLARED),
        ((), "", UNDECLARED),
        ((), "eno1=a eno2=b", None),
        ((), "eno1=a eno2=a", ("corosync-one-switch", "warning", "a")),
        (("a", "b"), "eno1=c eno2=c", ("corosync-one-switch", "warning", "c")),
        ((), "eno1=a", UNDECLARED),
        pytest.param((), "eno1=a eno1=b eno2=b", UNDECLARED, id="behind an unmanaged switch"),
        pytest.param((), "eno1=n2.example.org eno2=n2.example.org", None, id="direct cables"),
    ],
)
def test_switches_of_the_links(declared: tuple[str, ...], lldp: str, found: object) -> None:
    site = wired("eno1", "eno2", lldp=lldp)
    site.layout = Layout(switches={f"corosync{link}": tuple(over) for link, over in enumerate(declared)})
    assert site.found(corosync_redundancy) == ([found] if found else [])


@pytest.mark.parametrize(
    ("layout", "lldp", "found"),
    [
        (Layout(switches={"guest": ("a",)}, interfaces={"guest": "vmbr0"}), "", ("bond-switches", "warning", "bond0")),
        (Layout(switches={"guest": ("a", "b")}, interfaces={"guest": "vmbr0"}), "", None),
        (
            Layout(switches={"migration": ("a",)}, cidrs={"migration": "192.0.2.0/24"}),
            "",
            ("bond-switches", "warning", "bond0"),
        ),
        (Layout(switches={"corosync0": ("a",)}), "", UNDECLARED),
        (Layout(), "eno3=a eno4=a", ("bond-switches", "warning", "bond0")),
        (Layout(), "eno3=a eno4=b", None),
    ],
)
def test_switches_of_a_bond(layout: Layout, lldp: str, found: object) -> None:
    site = wired("eno1", lldp=lldp)
    site.layout = layout
    assert site.found(bond_switches) == ([found] if found else [])


@pytest.mark.parametrize(
    ("link", "mode", "level"),
    [
        *(("vmbr0.5", f"balance-{kind}", "warning") for kind in ("rr", "xor", "tlb", "alb")),
        ("vmbr0.5", "802.3ad", ""),
        ("vmbr0.5", "active-backup", ""),
        ("vmbr0.5", "balance-new", "?"),
        ("eno2", "balance-rr", ""),
    ],
)
def test_mode_of_a_bond_below_corosync(link: str, mode: str, level: str) -> None:
    found = wired("eno1", link, mode=mode).found(corosync_bond_mode)
    assert found == ([("corosync-bond-mode", level, "bond0")] if level else [])


def test_a_bond_has_the_switch_of_the_link_with_that_number() -> None:
    site = wired("eno1", "vmbr0.5")
    for row in site.replies["/cluster/config/nodes"]:
        row["ring2_addr"] = row.pop("ring1_addr")
    site.layout = Layout(switches={"corosync2": ("a",)})
    assert site.found(bond_switches) == [("bond-switches", "warning", "bond0")]


def test_a_bridge_over_one_nic_warns_on_a_node_without_bonds() -> None:
    site = wired("eno1", lldp="eno3=a eno4=b")
    links = [{"ifname": "eno1", "master": "vmbr0"}, {"ifname": "vmbr0", "linkinfo": {"info_kind": "bridge"}}]
    site.outputs["n2"]["addr show"] = json.dumps(links)
    (finding,) = site.findings(bond_switches)
    assert (finding.code, finding.level, finding.fields) == ("no-bond", "warning", {"nodes": ["n2"]})


def sharing(site: DesignSite) -> list[str]:
    return [kind for finding in site.findings(corosync_dedicated) for kind in finding.fields["traffic"]]


def test_only_the_preferred_link_must_be_dedicated() -> None:
    site = wired("eno1", "vmbr0.5")
    assert sharing(site) == []
    site.replies["/cluster/config/totem"] = {"interface": {"1": {"knet_link_priority": "20"}, "0": {"linknumber": "0"}}}
    assert sharing(site) == ["migration"]


def test_the_migration_network_replaces_the_nodes_own_address() -> None:
    site = wired("eno1", "eno1.5")
    site.replies["/cluster/options"] = {"migration": {"network": "10.0.1.0/24"}}
    assert sharing(site) == ["migration"]


@pytest.mark.parametrize("server", ["198.51.100.7", "198.51.100.7:3260", "[2001:db8::7]:3260"])
@pytest.mark.parametrize(("content", "shared"), [("images", ["storage san"]), ("iso", [])])
def test_the_route_to_a_storage_of_guests_counts(server: str, content: str, shared: list[str]) -> None:
    site = wired("eno1")
    site.replies["/storage"] = [{"storage": "san", "type": "iscsi", "portal": server, "content": content}]
    for outputs in site.outputs.values():
        outputs["route get"] = '[{"dev": "eno1.5"}]'
    assert sharing(site) == shared


def test_open_vswitch_cant_tell() -> None:
    site = wired("vmbr0", bridge="openvswitch")
    for check in (corosync_dedicated, corosync_bond_mode):
        assert site.found(check) == [(check.name, "?", "")]
