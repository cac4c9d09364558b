"""A node reboots or powers off cleanly, as for an update. The site's shutdown policy decides about its guests."""

import pytest

from pytest_pveha.judge import unmet, write_stall
from pytest_pveha.observe import ha
from pytest_pveha.observe import nodes as node


@pytest.mark.roles("other", "crm-master")
@pytest.mark.needs(losses=1)
def test_clean_reboot(victim, residents, policy, clean_reboot, guests, run, objectives):
    """When a node reboots cleanly, HA treats its guests as the site's shutdown policy promises."""
    run.claim(unmet("policy"), none=True)
    run.claim(policy.on_reboot.outage, at_most=policy.on_reboot.limit)
    run.claim(write_stall(guests), at_most=objectives.write_stall)


@pytest.mark.destructive(blast="one node and its guests", expected="7 min", breaks=("clean-power-off",))
@pytest.mark.roles("other")
@pytest.mark.needs(losses=1)
def test_clean_power_off(victim, residents, policy, nodes, guests, faults, run, objectives):
    """When a node powers off cleanly, HA treats its guests as the site's shutdown policy promises."""
    run.watch(guests, nodes)
    with faults.clean_power_off(victim):
        run.expect(policy.on_power_off.going, within="15 min")
        run.expect(ha.membership_lost(victim), within="10 min")
        run.hold("90 s")
        run.expect(policy.on_power_off.away, within="5 min")
        run.expect(policy.on_power_off.fence, within="1 min")
    run.expect(ha.online(victim), within="15 min")
    run.expect(policy.on_power_off.back, within="10 min")
    run.expect(node.closed_its_watchdog(victim), within="1 min")
    run.expect(ha.quorum_whole(), within="2 min")
    run.expect(ha.answering(guests), within="20 min")

    run.claim(policy.on_power_off.outage, at_most=policy.on_power_off.limit)
    run.claim(write_stall(guests), at_most=objectives.write_stall)


@pytest.mark.roles("other")
@pytest.mark.needs(losses=1)
def test_guests_move_before_a_reboot(victim, residents, policy, clean_reboot, guests, run, objectives):
    """Before a node reboots cleanly, HA migrates its guests if the shutdown policy or the inventory requires it."""
    run.claim(policy.left_behind, none=True)
    run.claim(policy.required.outage, at_most=policy.required.limit)
    run.claim(write_stall(guests), at_most=objectives.write_stall)
