"""What the inventory puts out of scope."""

from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_pveha.inventory import InventoryFile
from pytest_pveha.run.selection.needs import not_applicable, ruled_out, unprovable
from pytest_pveha.run.selection.targets import corosync_links


def inventory(nodes: int, algorithm: str | None) -> InventoryFile:
    """So many nodes, and a quorum device of that algorithm."""
    device = None if algorithm is None else SimpleNamespace(algorithm=algorithm)
    model = SimpleNamespace(
        nodes=dict.fromkeys(range(nodes)),
        quorum_device=device,
        simulator=None,
        standby=None,
        guests=[SimpleNamespace(ha=True)],
        cluster=SimpleNamespace(proxmox=True),
        test_guests=None,
    )
    return cast("InventoryFile", SimpleNamespace(model=model, own=(), lacks_guests=False))


def item(**needs: Any) -> pytest.Item:
    """A test that needs this."""
    return cast("pytest.Item", SimpleNamespace(iter_markers=lambda _: [SimpleNamespace(args=(), kwargs=needs)]))


@pytest.mark.parametrize(
    ("nodes", "algorithm", "left", "quorum"), [(3, None, 1, 2), (4, None, 2, 3), (2, "ffsplit", 1, 2), (2, "lms", 1, 2)]
)
def test_a_loss_that_quorum_does_not_outlive(nodes: int, algorithm: str | None, left: int, quorum: int) -> None:
    """The votes are counted, and the sum is told."""
    why = not_applicable(item(losses=2), inventory(nodes, algorithm))
    assert why is not None
    assert why == ruled_out(item(losses=2), inventory(nodes, algorithm))
    assert ruled_out(item(losses=2, nodes=9), inventory(nodes, algorithm)) is None
    assert f"the loss of 2 nodes leaves {left}, and quorum takes {quorum}" in why


@pytest.mark.parametrize(("nodes", "algorithm"), [(5, None), (4, "ffsplit"), (3, "lms")])
def test_a_loss_that_quorum_outlives(nodes: int, algorithm: str | None) -> None:
    """Then it applies."""
    assert not_applicable(item(losses=2), inventory(nodes, algorithm)) is None


def test_one_guest_is_no_two() -> None:
    """What is about two guests says nothing against a site that has one."""
    proxmox = SimpleNamespace(proxmox=True)
    model = SimpleNamespace(cluster=proxmox, ha_guests=["vm:101"], simulator=None, ceph=None, standby=None)
    site: Any = SimpleNamespace(model=model, tested=model.ha_guests)
    assert not_applicable(item(guests=2), site) == "it needs 2 HA guests, the inventory has 1"
    assert not_applicable(item(guests=1), site) is None


def networked(networks: dict[str, Any]) -> InventoryFile:
    """A real site with these networks."""
    proxmox = SimpleNamespace(proxmox=True)
    model = SimpleNamespace(
        cluster=proxmox, simulator=None, networks=networks, ceph=None, quorum_device=None, standby=None
    )
    return cast("InventoryFile", SimpleNamespace(model=model, simulated=False))


@pytest.mark.parametrize(
    ("switches", "why"),
    [
        ([], "the inventory names no corosync link, so a second one isn't known"),
        ([()], "corosync has one link, so nodes that lose it lose quorum"),
        ([("sw-1",), ("sw-1",)], "all 2 corosync links go over switch sw-1 alone"),
        ([("sw-1",), ("sw-2",)], ""),
        ([("sw-1", "sw-2"), ("sw-1", "sw-2")], ""),
        ([("sw-1",), ()], ""),
    ],
)
def test_missing_redundancy_rules_a_test_out(switches: list[tuple[str, ...]], why: str) -> None:
    """A cluster that its one link or switch takes down doesn't survive the loss of networks, and no test tries."""
    networks = {f"corosync{number}": SimpleNamespace(switch=names) for number, names in enumerate(switches)}
    site = networked(networks)
    assert not_applicable(item(second_link=True), site) == ruled_out(item(second_link=True), site)
    assert (ruled_out(item(second_link=True), site) or "").startswith(why)
    assert (ruled_out(item(second_link=True), site) is None) == (not why)
    assert ruled_out(item(links=2), site) is None  # what a user's suite needs stays a matter of scope


def test_links_keep_the_numbers_that_the_inventory_gives_them() -> None:
    assert corosync_links(networked(dict.fromkeys(["corosync2", "guest", "corosync0"]))) == [0, 2]


def test_unknown_switches_are_no_redundancy() -> None:
    """If no switch is named, one may carry all. If each network has two, there is no single one to lose."""
    needs = item(switches=True, second_link=True)
    for names, unknown in (((), True), (("sw-1", "sw-2"), False)):
        site = networked({f"corosync{link}": SimpleNamespace(switch=names) for link in (0, 1)})
        assert not_applicable(needs, site) is not None
        assert (ruled_out(needs, site) is not None) == unknown
        assert not_applicable(item(switches=True), site) is not None  # in a user's suite it stays a matter of scope


def test_two_nodes_without_a_quorum_device_lack_redundancy() -> None:
    """That a site survives the loss of one node is then not proven, rather than not applicable."""
    assert not_applicable(item(losses=1), inventory(2, None)) is None
    assert "add a quorum device" in (unprovable(item(losses=1), inventory(2, None)) or "")
    assert unprovable(item(losses=1), inventory(2, "ffsplit")) is None
