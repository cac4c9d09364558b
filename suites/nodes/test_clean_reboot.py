"""A node reboots or powers off cleanly, as for an update. The site's shutdown policy decides about its guests.

The event ``clean_reboot`` reboots the node once for all tests that use it, in any folder.
"""

import pytest

from pytest_pveha.api import event, ha, node_state, unmet, write_stall


@event(blast="one node and its guests", expected="4 min", breaks=("clean-reboot",))
def clean_reboot(victim, policy, nodes, guests, faults, run):
    """A node reboots cleanly, and HA treats its guests by the cluster's shutdown policy."""
    run.watch(guests, nodes)
    run.expect_news(*policy.on_reboot.news, about=[victim])
    with faults.clean_reboot(victim):
        run.expect(policy.on_reboot.going)
        run.expect(ha.shut_down(victim))
        run.expect(policy.on_reboot.away, topic="policy")
        run.expect(ha.online(victim))
    run.expect(policy.on_reboot.back)
    run.expect(policy.on_reboot.fence, topic="policy")
    run.expect(node_state.closed_its_watchdog(victim), topic="policy")
    run.expect(ha.quorum_whole())
    run.expect(ha.answering(guests))


@pytest.mark.scenario("reboot/clean")
@pytest.mark.roles("other", "crm-master")
@pytest.mark.needs(losses=1)
def test_clean_reboot(victim, residents, policy, clean_reboot, guests, run, objectives):
    """When a node reboots cleanly, HA treats its guests as the cluster's shutdown policy promises."""
    run.claim(unmet("policy"), none=True)
    run.claim(policy.on_reboot.outage, at_most=policy.on_reboot.limit)
    run.claim(write_stall(guests), at_most=objectives.write_stall)


@pytest.mark.scenario("reboot")
@pytest.mark.destructive(blast="one node and its guests", expected="7 min", breaks=("clean-power-off",))
@pytest.mark.roles("other")
@pytest.mark.needs(losses=1)
def test_clean_power_off(victim, residents, policy, nodes, guests, faults, run, objectives):
    """When a node powers off cleanly, HA treats its guests as the cluster's shutdown policy promises."""
    run.watch(guests, nodes)
    with faults.clean_power_off(victim):
        run.expect(policy.on_power_off.going)
        run.expect(ha.shut_down(victim))
        run.hold("90 s")
        run.expect(policy.on_power_off.away)
        run.expect(policy.on_power_off.fence)
    run.expect(ha.online(victim))
    run.expect(policy.on_power_off.back)
    run.expect(node_state.closed_its_watchdog(victim))
    run.expect(ha.quorum_whole())
    run.expect(ha.answering(guests))

    run.claim(policy.on_power_off.outage, at_most=policy.on_power_off.limit)
    run.claim(write_stall(guests), at_most=objectives.write_stall)


@pytest.mark.scenario("reboot/migration")
@pytest.mark.roles("other")
@pytest.mark.needs(losses=1, target="guests-to-migrate")
def test_guests_move_before_a_reboot(victim, residents, policy, clean_reboot, guests, run, objectives):
    """Before a node reboots cleanly, HA migrates its guests if the shutdown policy or the inventory requires it."""
    run.claim(policy.left_behind, none=True)
    run.claim(policy.required.outage, at_most=policy.required.limit)
    run.claim(write_stall(guests), at_most=objectives.write_stall)
