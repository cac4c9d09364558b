"""A node without HA guests loses power: HA has nothing to recover, and the others go on."""

import pytest

from pytest_pveha.api import collateral_resets, fences, ha, write_stall


@pytest.mark.scenario("power-cut")
@pytest.mark.destructive(blast="one node without HA guests", expected="6 min", breaks=("power-cut",))
@pytest.mark.needs(losses=1, guests=1, target=("no-ha-guests", "power-control"))
def test_idle_node_is_lost(node, nodes, guests, faults, run, objectives):
    """When a node without HA guests loses power, the others stay quorate, no HA guest notices, and it returns."""
    run.watch(guests, nodes)
    with faults.power_cut(node):
        run.expect(ha.membership_lost(node))
        run.expect(ha.led_by(nodes - {node}))
        run.hold("1 min")
    run.expect(ha.online(node))
    run.expect(ha.quorum_whole())
    run.expect(ha.answering(guests))

    run.claim(fences(), none=True)
    run.claim(collateral_resets(node), none=True)
    run.claim(write_stall(guests), at_most=objectives.write_stall)
