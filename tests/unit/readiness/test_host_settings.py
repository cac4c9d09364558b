"""Huge pages, MTUs and pending changes of HA guests."""

import json

import pytest

from pytest_pveha.readiness.host_settings import pages_and_mtu, pending_changes
from tests.unit.readiness.design_site import DesignSite

MISSING = ("huge-pages-missing", "fail", "vm:101")
UNRESERVED = ("huge-pages-unreserved", "warning", "vm:101")
TOO_SMALL = ("bridge-mtu-too-small", "fail", "vm:101")
DIFFERS = ("bridge-mtu-differs", "warning", "vmbr0")
MAC = "BC:24:11:00:00:01"


@pytest.mark.parametrize(
    ("wanted", "free_on_n2", "found"),
    [
        ("1024", 4, []),
        ("1024", 3, [UNRESERVED]),
        ("1024", None, [MISSING]),
        ("any", 0, [UNRESERVED]),
        ("any", None, []),
        ("2", 0, []),
        ("512", 4, [("huge-pages-unreserved", "?", "vm:101")]),
    ],
)
def test_huge_pages(wanted: str, free_on_n2: int | None, found: object) -> None:
    site = DesignSite(2)
    site.guest("vm:101", "n1", 4, hugepages=wanted)
    for outputs, free in zip(site.outputs.values(), (0, free_on_n2), strict=True):
        outputs |= {"-2048kB": "0\n"} | ({} if free is None else {"-1048576kB": f"{free}\n"})
    assert site.found(pages_and_mtu) == found


def with_bridges(*mtus: int) -> DesignSite:
    site = DesignSite(len(mtus))
    for outputs, mtu in zip(site.outputs.values(), mtus, strict=True):
        outputs["addr show"] = json.dumps([{"ifname": "vmbr0", "mtu": mtu}])
    return site


@pytest.mark.parametrize(
    ("nic", "found"),
    [
        (f"virtio={MAC},bridge=vmbr0,mtu=9000", [TOO_SMALL]),
        (f"virtio={MAC},bridge=vmbr0,mtu=1500", []),
        (f"virtio={MAC},bridge=vmbr0,mtu=1", [DIFFERS]),
        (f"virtio={MAC},bridge=vmbr0", [DIFFERS]),
        (f"e1000={MAC},bridge=vmbr0,mtu=9000", []),
        (f"virtio={MAC},bridge=vmbr7,mtu=9000", []),
    ],
)
def test_mtu_of_a_vm(nic: str, found: object) -> None:
    site = with_bridges(9000, 9000, 1500)
    site.guest("vm:101", "n1", net0=nic)
    assert site.found(pages_and_mtu) == found


def test_mtu_of_a_container() -> None:
    site = with_bridges(9000, 9000, 1500)
    site.guest("ct:101", "n1", rootfs="nfs:101/disk.raw", net0="name=eth0,bridge=vmbr0,mtu=9000")
    (finding,) = site.findings(pages_and_mtu)
    assert (finding.subject, finding.fields) == ("ct:101", {"nodes": ["n3"], "bridge": "vmbr0", "mtu": 9000})


@pytest.mark.parametrize(("more", "found"), [({}, []), ({"weight": "7"}, [("places-unknown", "?", "vm:101")])])
def test_a_node_that_a_rule_excludes_or_may_exclude_fails_nothing(more: dict[str, str], found: object) -> None:
    site = with_bridges(9000, 9000, 1500)
    site.guest("vm:101", "n1", net0=f"virtio={MAC},bridge=vmbr0,mtu=9000")
    site.bind("vm:101", "n1,n2", **more)
    assert site.found(pages_and_mtu) == found


def test_pending_changes_are_named_without_their_values() -> None:
    site = DesignSite()
    site.guest("vm:101", "n1")
    site.guest("vm:102", "n1", ha="")
    site.replies["/nodes/n1/qemu/101/pending"] = [
        {"key": "cores", "value": 2},
        {"key": "cipassword", "pending": "secret"},
        {"key": "net1", "value": f"virtio={MAC}", "delete": 1},
    ]
    (finding,) = site.findings(pending_changes)
    assert (finding.level, finding.subject) == ("warning", "vm:101")
    assert finding.fields == {"settings": ["cipassword", "net1"]}
    assert "secret" not in finding.text
