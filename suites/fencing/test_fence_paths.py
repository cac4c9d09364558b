"""Every node can cut the power of every other one, by its BMC and over a network path of its own."""

import pytest

from pytest_pveha.api import broken_paths, collateral_resets, fence_path_time, ha, wrong_machines


@pytest.mark.scenario("fence-command/paths")
@pytest.mark.readiness
@pytest.mark.needs(nodes=2, any_bmc=True, proxmox=False)
def test_every_node_reaches_every_bmc(nodes, run, objectives):
    """Every node reaches every other node's own BMC, and may switch its power."""
    fenced = nodes.with_bmc()
    run.try_fence_paths(within=objectives.fence_path)

    run.claim(broken_paths(fenced), none=True)
    run.claim(fence_path_time(fenced), at_most=objectives.fence_path)
    run.claim(wrong_machines(fenced), none=True)


@pytest.mark.scenario("fence-command/power")
@pytest.mark.destructive(blast="one node and its guests", expected="6 min", breaks=("power-cut-by-peer",))
@pytest.mark.roles("each")
@pytest.mark.needs(losses=1, proxmox=False)
def test_a_peer_cuts_the_power(victim, nodes, guests, faults, run):
    """A command on one node cuts the power of another node, and of no other machine."""
    run.watch(guests, nodes)
    with faults.power_cut_by_peer(victim):
        run.expect(ha.membership_lost(victim))
    run.expect(ha.online(victim))
    run.expect(ha.quorum_whole())

    run.claim(collateral_resets(victim), none=True)
