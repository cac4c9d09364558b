"""Two nodes that don't hear each other while all others hear both: what corosync 3.1.7 did, and what follows for HA."""

import pytest

from pytest_pveha.sim.world.network import IN, OUT, Chain, FirewallRule, FirewallTable
from tests.support.ha_kit import Site, guest, journal


def site_of(nodes: int) -> Site:
    """So many nodes with a guest each."""
    return Site(*(guest(100 + number, f"pve{number}") for number in range(1, nodes + 1)), nodes=nodes)


def cut(site: Site, one: int, other: int) -> None:
    """These two nodes don't hear each other any more."""
    for here, there in ((one, other), (other, one)):
        node = site.world.nodes[f"pve{here}"]
        far = site.world.nodes[f"pve{there}"]
        address = frozenset({site.world.network.address(far)})
        chains = {
            "from": Chain("from", IN, rules=[FirewallRule("", "drop", sources=address)]),
            "to": Chain("to", OUT, rules=[FirewallRule("", "drop", destinations=address)]),
        }
        site.world.network.tables(node)["inet cut"] = FirewallTable("inet cut", chains=chains)
        site.world.network.changed(node)


def heal(site: Site) -> None:
    for node in site.world.nodes.values():
        if site.world.network.tables(node):
            site.world.network.tables(node).clear()
            site.world.network.changed(node)


def quorate(site: Site) -> list[int]:
    return [node.nodeid for node in site.world.nodes.values() if site.world.quorate(node)]


def writing(site: Site) -> list[int]:
    """The nodes that can write to the cluster file system now."""
    return [node.nodeid for node in site.world.nodes.values() if site.world.quorate(node) and not node.syncing]


@pytest.mark.parametrize(("nodes", "pair"), [(4, (1, 3)), (4, (2, 4)), (5, (1, 3)), (5, (2, 4))])
def test_the_token_goes_round_without_them(nodes: int, pair: tuple[int, int]) -> None:
    """Two nodes that aren't neighbours in the ring stay in it; the others send again what the two miss."""
    site = site_of(nodes)
    cut(site, *pair)
    for _ in range(60):
        site.play(1)
        assert len(writing(site)) == nodes
    (other, *_) = (number for number in range(1, nodes + 1) if number not in pair)
    assert journal(site.world.nodes[f"pve{other}"], "Retransmit List")
    assert not journal(site.world.nodes[f"pve{other}"], "new membership")


@pytest.mark.parametrize(("nodes", "pair"), [(3, (2, 3)), (4, (2, 3)), (4, (3, 4)), (5, (4, 5))])
def test_the_others_write_now_and_then(nodes: int, pair: tuple[int, int]) -> None:
    """One of the two is alone, and the others' ring stands for a third of the time."""
    site = site_of(nodes)
    cut(site, *pair)
    site.play(20)
    moments = []
    for _ in range(300):
        site.play(0.1)
        assert quorate(site) == [number for number in range(1, nodes + 1) if number != pair[0]]
        moments.append(len(writing(site)))
    assert set(moments) == {0, nodes - 1}
    assert 0.25 < sum(map(bool, moments)) / len(moments) < 0.5


@pytest.mark.parametrize(("nodes", "pair"), [(3, (1, 2)), (3, (1, 3)), (4, (1, 2)), (4, (1, 4)), (5, (1, 2))])
def test_nobody_writes_if_the_lowest_node_is_one_of_them(nodes: int, pair: tuple[int, int]) -> None:
    """The others call themselves quorate and write nothing, until the watchdogs reset all nodes."""
    site = site_of(nodes)
    cut(site, *pair)
    site.play(15)
    for _ in range(35):
        site.play(1)
        assert (len(quorate(site)), writing(site)) == (nodes - 1, [])
    site.play(40)
    assert all(node.life for node in site.world.nodes.values())


@pytest.mark.parametrize("pair", [(1, 2), (2, 3)])
def test_all_are_one_ring_again_when_they_hear_each_other(pair: tuple[int, int]) -> None:
    """Within seconds, and for good."""
    site = site_of(3)
    cut(site, *pair)
    site.play(30)
    heal(site)
    site.play(8)
    for _ in range(30):
        assert writing(site) == [1, 2, 3]
        assert all(len(node.members) == 3 for node in site.world.nodes.values())
        site.play(1)
