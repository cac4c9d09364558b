"""Which packages, NICs and Ceph daemons we record of a node."""

from dataclasses import replace

import pytest

from pytest_pveha.handles.json_reply import an_object
from pytest_pveha.handles.nodes import software
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state.software import read
from pytest_pveha.terms.watched_packages import CEPH_DAEMONS, NICS
from tests.support.provision_kit import Played


def test_storage_plugins_kernel_modules_and_the_boot_loader_are_watched() -> None:
    played = Played()
    installed = dict.fromkeys(("drbd-dkms", "linstor-proxmox", "vendor-plugin", "vim"), "1")
    played.world.points.replace("package_versions", lambda old, node: old | installed)
    played.world.points.replace("storage_plugins", lambda old, node: ["linstor-proxmox", "vendor-plugin"])
    packages = software.read(played.site.nodes["pve1"])["packages"]
    assert installed.keys() - packages.keys() == {"vim"}
    assert "grub-common" in packages


@pytest.mark.parametrize(
    ("module", "driver"), [("softdog", "Software Watchdog"), ("iTCO_wdt", "iTCO_wdt"), ("ipmi_watchdog", "IPMI")]
)
def test_the_watchdog_is_recorded_also_if_sysfs_lacks_it(module: str, driver: str) -> None:
    played = Played(nodes=[{"name": f"pve{number}", "nodeid": number, "watchdog": module} for number in (1, 2, 3)])
    assert software.read(played.site.nodes["pve1"])["watchdog"] == driver


def test_a_vnet_is_no_nic_whatever_its_name() -> None:
    played = Played()
    played.world.points.replace("bridges", lambda old, node: [*old, "dmz", "eng", "eth7"])
    assert software.read(played.site.nodes["pve1"])[NICS] == "eno1"


@pytest.mark.parametrize(
    ("name", "link_type", "kind", "is_nic"),
    [
        ("lan0", "ether", None, True),
        ("eno2", "ether", "veth", True),
        ("ibp3s0", "infiniband", "ipoib", True),
        ("ib0.8001", "infiniband", "ipoib", False),
        ("veth101i0", "ether", "veth", False),
        ("eno1.20", "ether", "vlan", False),
        ("uplink", "ether", "bond", False),
        ("ovs-system", "ether", "openvswitch", False),
        ("lo", "loopback", None, False),
    ],
)
def test_only_physical_nics_count(name: str, link_type: str, kind: str | None, *, is_nic: bool) -> None:
    details = {"info_kind": kind} if kind else {"info_slave_kind": "bridge"}
    link = an_object({"ifname": name, "link_type": link_type, "linkinfo": details}, "a link")
    assert software._is_nic(link) is is_nic


def test_the_versions_that_cephs_daemons_run_are_recorded_for_each_node() -> None:
    played = Played(ceph={})
    assert played.world.ceph is not None
    site = replace(played.site, declares_ceph=True)
    found = read(Observer(site, lambda kind, data: None))
    assert {parts[CEPH_DAEMONS] for parts in found.values()} == {played.world.ceph.version}
