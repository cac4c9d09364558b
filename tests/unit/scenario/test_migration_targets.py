"""Which nodes a guest is moved to, so that its network is tried from each of them."""

import pytest

from pytest_pveha.scenario.site_guests import untried

NODES = frozenset(("pve1", "pve2", "pve3", "pve4"))
PLAIN = frozenset(("vmbr0",))
VLAN = frozenset(("vmbr0 VLAN 20",))


def test_a_network_with_a_guest_on_each_node_needs_no_visit() -> None:
    """Each guest answers from its own node: that is shown."""
    running = {f"vm:{number}": node for number, node in enumerate(sorted(NODES))}
    for sid in running:
        assert untried(sid, running, dict.fromkeys(running, PLAIN), dict.fromkeys(running, NODES)) == frozenset()


def test_the_only_guest_of_a_network_tries_every_node() -> None:
    """Others on these nodes have other networks, and show nothing of this one."""
    running = {"vm:1": "pve1", "vm:2": "pve2", "vm:3": "pve3"}
    networks = {"vm:1": PLAIN | VLAN, "vm:2": PLAIN, "vm:3": PLAIN}
    may = {"vm:1": NODES - {"pve4"}, "vm:2": NODES, "vm:3": NODES}
    assert untried("vm:1", running, networks, may) == {"pve2", "pve3"}


@pytest.mark.parametrize("may", [{}, {"vm:1": frozenset(("pve1", "pve4"))}])
def test_guests_of_one_network_share_the_nodes(may: dict[str, frozenset[str]]) -> None:
    """Each node is tried by one of them, and only by one that may run there."""
    running = {"vm:1": "pve1", "vm:2": "pve1", "vm:3": "pve2"}
    networks = dict.fromkeys(running, VLAN)
    may = dict.fromkeys(running, NODES) | may
    tried = [(sid, node) for sid in running for node in untried(sid, running, networks, may)]
    assert sorted(node for _, node in tried) == ["pve3", "pve4"]
    assert len({sid for sid, _ in tried}) == 2
    assert all(node in may[sid] for sid, node in tried)
