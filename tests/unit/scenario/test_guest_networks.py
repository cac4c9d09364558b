"""Which address shows which of a guest's networks, and what the answers of several nodes add up to."""

from collections.abc import Iterable
from contextlib import nullcontext
from ipaddress import ip_interface
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.base.errors import Unreachable
from pytest_pveha.faults.switches import SwitchPulled
from pytest_pveha.handles.guests.guest_devices import NicLink, hardware
from pytest_pveha.handles.network import pings
from pytest_pveha.handles.network.pings import Ping
from pytest_pveha.handles.network.underlying_nics import RingWiring
from pytest_pveha.observe.watchers.guest_networks import Crossing, NetworkProbes
from pytest_pveha.scenario.guest_networks import _addresses_in, _Search, _to_ping

FIRST = "bc:24:11:00:00:01"
SECOND = "bc:24:11:00:00:02"
ROUTER = {
    "net0": f"virtio={FIRST.upper()},bridge=vmbr0,trunks=20;30;40",
    "net1": f"virtio={SECOND.upper()},bridge=vmbr1,tag=50",
    "ipconfig1": "ip=10.0.50.2/24,gw=10.0.50.1",
    "net2": "virtio=BC:24:11:00:00:03,bridge=vmbr0,link_down=1",
    "ipconfig2": "ip=10.0.60.2/24",
}
CARDS = {
    ("eth0", FIRST): frozenset({ip_interface("10.0.1.2/24")}),
    ("eth0.20", FIRST): frozenset({ip_interface("10.0.20.2/24")}),
    ("vlan30", FIRST): frozenset({ip_interface("10.0.30.2/24")}),
    ("docker0", "02:42:00:00:00:01"): frozenset({ip_interface("172.17.0.1/16")}),
}


@pytest.mark.parametrize(
    ("link", "expected"),
    [
        (NicLink("vmbr0"), ["10.0.1.2"]),
        (NicLink("vmbr0", 20), ["10.0.20.2"]),
        (NicLink("vmbr0", 30), ["10.0.30.2"]),
        (NicLink("vmbr0", 40), []),
        (NicLink("vmbr1", 50), ["10.0.50.2"]),
    ],
)
def test_an_address_shows_only_its_own_network(link: NicLink, expected: list[str]) -> None:
    assert _addresses_in(link, hardware(ROUTER), CARDS) == expected


def test_only_addresses_that_lead_to_the_guest_are_pinged() -> None:
    assert _to_ping(["127.0.0.1", "fe80::1", "shop.example.org", "2001:db8::2", "10.0.1.2"]) == ["10.0.1.2"]
    assert _to_ping(["fe80::1", "2001:db8::2"]) == ["2001:db8::2"]


def test_a_nodes_address_shows_only_its_own_vlan() -> None:
    vlan = {"link": "vmbr0", "linkinfo": {"info_kind": "vlan", "info_data": {"id": 20}}}
    wiring = RingWiring(
        {"vmbr0": {"addr_info": [{"local": "10.0.1.1"}]}, "storage": {**vlan, "addr_info": [{"local": "10.0.20.1"}]}}
    )
    assert [wiring.addresses_in("vmbr0", tag) for tag in (0, 20, 30)] == [{"10.0.1.1"}, {"10.0.20.1"}, set()]


OWN = Ping("10.0.1.2")
FLOATING = Ping("10.0.1.100")
OTHER = Ping("10.0.1.3")


@pytest.mark.parametrize(
    ("replies", "expected"),
    [
        ({"pve2": [OWN, FLOATING]}, "good"),
        ({"pve2": [OTHER]}, "good"),
        ({"pve2": [], "pve3": [OTHER]}, "good"),
        ({"pve3": [OTHER]}, "good"),
        ({"pve2": [FLOATING], "pve3": [FLOATING]}, "bad"),
        ({}, "unknown"),
    ],
)
def test_a_network_works_if_any_node_reaches_all_addresses_of_one_guest(
    monkeypatch: pytest.MonkeyPatch, replies: dict[str, list[Ping]], expected: str
) -> None:
    """A node without replies can't be asked."""

    def answered(node: str, wanted: Iterable[Ping], deadline: object) -> dict[Ping, str]:
        if node not in replies:
            raise Unreachable(node)
        return {ping: "10.0.0.1" for ping in wanted if ping in replies[node]}

    monkeypatch.setattr(pings, "answered", answered)
    clock = SimpleNamespace(now=lambda: SimpleNamespace(mono=0), deadline=lambda seconds: None)
    lines: list[dict[str, Any]] = []
    site = SimpleNamespace(clock=clock, nodes={"pve2": "pve2", "pve3": "pve3"})
    observer: Any = SimpleNamespace(site=site, write=lambda kind, data: lines.append(data))
    crossings = [Crossing(node, "vm:101", (OWN, FLOATING)) for node in site.nodes]
    crossings += [Crossing(node, "vm:102", (OTHER,)) for node in site.nodes]
    probes = NetworkProbes(observer)
    probes._round({"network:pve1:vmbr0": crossings})
    probes.stop()
    assert [line["answer"] for line in lines] == [expected]


@pytest.mark.parametrize(("sender", "counts"), [("10.1.0.2", False), ("10.2.0.2", False), ("10.3.0.2", True)])
def test_no_node_pings_from_an_address_behind_the_pulled_switch(
    monkeypatch: pytest.MonkeyPatch, sender: str, counts: bool
) -> None:
    """Its pings would fail whatever becomes of the guests' networks."""
    monkeypatch.setattr(pings, "answered", lambda node, wanted, deadline: dict.fromkeys(wanted, sender))
    site = SimpleNamespace(
        guests=(),
        without_ha=(),
        nodes={"pve2": "pve2"},
        clock=SimpleNamespace(deadline=lambda seconds: None),
        cluster=SimpleNamespace(link_addresses=lambda: {"pve2": {0: "10.1.0.2", 1: "10.3.0.2"}}),
        layout=SimpleNamespace(cidrs={"migration": "10.2.0.0/24"}, on_switch=lambda switch: ["migration"]),
    )
    observer: Any = SimpleNamespace(site=site, tolerating=lambda *why: nullcontext())
    fault = SwitchPulled("sw-a", "pulled", ("pve2",), links=(0,), others=(1,), device=False)
    assert _Search(observer, fault)._answered("pve2", [OWN]) == ({OWN} if counts else set())
