"""Faults cut the corosync link that has their number, also if the cluster's numbers have gaps."""

from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.faults import network, packet_filter, rooms, switches
from pytest_pveha.faults.verbs import Faults
from pytest_pveha.handles.layout import Layout
from pytest_pveha.handles.node import SshAddresses
from pytest_pveha.observe.observer import Observer
from pytest_pveha.run.recorded_outcome import Ending
from pytest_pveha.terms.refusals import CUTS_US_OFF, INVENTORY_DIFFERS, NO_SPARE_PATH
from tests.support.fake_site import fake_node, fake_site, printed


@pytest.fixture(autouse=True)
def no_rules_yet(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(packet_filter, "exist", lambda *_: False)


def faults_on(links: tuple[int, ...], named: tuple[int, ...] = ()) -> Faults:
    """Return verbs that return their fault, for two nodes with these links. We reach them over link 2.

    Args:
        named: the inventory's numbers of the links, if they differ. Link N goes over the switch sw-N.
    """
    status = "".join(f"LINK ID {link} udp\n  nodeid: 1: localhost\n  nodeid: 2: connected\n" for link in links)
    nodes = [
        fake_node(
            f"n{node}",
            ssh=lambda: printed(status),
            own_addresses=frozenset(),
            way=SshAddresses("10.0.2.200", f"10.0.2.{node}"),
        )
        for node in (1, 2)
    ]
    addresses = {f"n{node}": {link: f"10.0.{link}.{node}" for link in links} for node in (1, 2)}
    rings = {name: tuple(ring.values()) for name, ring in addresses.items()}
    site = fake_site(
        nodes=nodes,
        cluster=dict(link_addresses=addresses, ring_addresses=rings),
        layout=Layout(switches={f"corosync{link}": (f"sw-{link}",) for link in named or links}),
        switch_operators={},
    )
    run = SimpleNamespace(site=site, reached=site.nodes, observer=Observer(site, lambda *_: None))
    run.break_with = lambda make, *_, **__: make("pveha-0a1b2c3d-fault-1")
    return Faults(cast("Any", run))


def refusal_of(fault: Any, faults: Faults) -> object:
    try:
        fault.preflight(faults.run.observer)
    except PreflightRefused as refused:
        return Ending.of(refused).findings[0].code
    return None


@pytest.mark.parametrize(("links", "lost"), [((0, 2), 2), ((1, 2), 1), ((1, 2), 2)])
@pytest.mark.parametrize("by_switch", [False, True])
def test_the_rules_drop_that_link(
    monkeypatch: pytest.MonkeyPatch, links: tuple[int, ...], lost: int, by_switch: bool
) -> None:
    faults = faults_on(links)
    added = {}
    monkeypatch.setattr(packet_filter, "add", lambda node, tag, *traffic, deadline: added.update({node.name: traffic}))
    fault: Any = faults.switch_loss(f"sw-{lost}") if by_switch else faults.link_loss(faults.run.site.nodes, lost)
    assert refusal_of(fault, faults) is None
    fault.inject(faults.run.observer)
    (traffic,) = added["n1"]
    assert f"10.0.{lost}.2" in traffic.addresses
    assert traffic.udp == (5405 + lost, 5405 + lost)


def test_the_only_link_is_never_cut() -> None:
    faults = faults_on((1,))
    assert refusal_of(network.link_loss(faults, faults.run.site.nodes, 1), faults) == NO_SPARE_PATH.name
    assert refusal_of(rooms.switch_loss(faults, "sw-1"), faults) == NO_SPARE_PATH.name


def test_a_pulled_switch_expects_only_links_that_exist() -> None:
    faults = faults_on((0, 2))
    fault: Any = switches.switch_pulled(faults, "sw-0")
    assert (fault.links, fault.others) == ((0,), (2,))
    assert refusal_of(fault, faults) is None
    assert refusal_of(switches.switch_pulled(faults, "sw-2"), faults) == CUTS_US_OFF.name


def test_an_inventory_that_counts_the_links_from_0_is_refused() -> None:
    """Its sw-1 carries link 2, so a cut of link 1 would prove nothing about that switch."""
    faults = faults_on((1, 2), named=(0, 1))
    link_0 = faults.link_loss(faults.run.site.nodes, 0)
    for fault in (link_0, faults.switch_loss("sw-1"), faults.switch_pulled("sw-1")):
        assert refusal_of(fault, faults) == INVENTORY_DIFFERS.name
