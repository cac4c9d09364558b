"""An update goes through the cluster node by node: no guest fails, and no node is fenced."""

import pytest

from pytest_pveha.api import downtime, fences, ha, upkeep, write_stall


@pytest.mark.scenario("reboot")
@pytest.mark.destructive(
    blast="every node in turn, its guests moved away first", expected="18 min", breaks=("maintenance", "clean-reboot")
)
@pytest.mark.needs(losses=1)
@pytest.mark.repeats("test_clean_reboot[other-1]", "test_maintenance_on_and_off[other-1]")
@pytest.mark.repeats("test_clean_reboot[crm-master]", "test_maintenance_on_and_off[crm-master]")
def test_rolling_reboot(nodes, guests, faults, run, objectives):
    """During a rolling update each node is emptied and rebooted in turn, and no guest fails."""

    def update(node):
        with faults.maintenance(node):
            run.expect(upkeep.emptied(node))
            with faults.clean_reboot(node):
                run.expect(upkeep.rebooted(node, run.before))
        run.expect(ha.online(node))
        run.hold("30 s")
        run.expect(upkeep.settled(guests, run.before))
        run.expect(ha.answering(guests))

    run.watch(guests, nodes)
    run.in_turn(nodes, update)
    run.hold("20 s")
    run.expect(ha.quorum_whole())
    run.expect(upkeep.same_version(nodes))

    run.claim(downtime(guests), at_most=objectives.live)
    run.claim(write_stall(guests), at_most=objectives.write_stall)
    run.claim(fences(), none=True)


@pytest.mark.scenario("reboot")
@pytest.mark.destructive(blast="the HA daemons of every node, in turn", expected="150 s", breaks="service-restarted")
@pytest.mark.needs(nodes=2)
def test_rolling_restart_of_ha(nodes, guests, faults, run, objectives):
    """When LRM and CRM restart on one node after another, as in an update of HA, no guest is interrupted."""

    def update(node):
        with faults.service_restarted(node, "pve-ha-lrm"):
            run.expect(upkeep.ha_working(nodes))
            run.expect(upkeep.home(guests, run.before))
        with faults.service_restarted(node, "pve-ha-crm"):
            run.expect(upkeep.ha_working(nodes))
            run.expect(upkeep.home(guests, run.before))

    run.watch(guests, nodes)
    run.in_turn(nodes, update)
    run.hold("20 s")
    run.expect(ha.quorum_whole())
    run.expect(upkeep.same_version(nodes))

    run.claim(downtime(guests), at_most=5)
    run.claim(write_stall(guests), at_most=objectives.write_stall)
    run.claim(fences(), none=True)
