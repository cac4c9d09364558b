"""A node is in maintenance, as for work on it."""

import pytest

from pytest_pveha.api import (
    downtime,
    ha,
    ha_timers,
    moves,
    node_state,
    parted,
    time_away,
    time_home,
    time_to_leave,
    upkeep,
    write_stall,
)

LEFT = 6 * ha_timers.ROUND
"""Seconds in which HA must call the node online again (measured: 14)."""

LASTS = {True: "1 min", False: "2 min"}
"""By whether HA can be disarmed. An older LRM can't take a lock again for two minutes after it has released it
(pve-ha-manager before 5.1.2, Env/PVE2.pm)."""


@pytest.mark.scenario("reboot")
@pytest.mark.destructive(blast="one node's guests move", expected="3 min", breaks=("maintenance",))
@pytest.mark.roles("other", "crm-master")
@pytest.mark.needs(losses=1)
def test_maintenance_on_and_off(victim, residents, homes, cluster, nodes, guests, faults, run, objectives):
    """A node in maintenance keeps its vote and is not fenced; HA moves its guests away, and back as its rules say."""
    duration = LASTS[cluster.can_disarm()]
    run.watch(guests, nodes)
    with faults.maintenance(victim):
        run.expect(ha.started(residents, on=nodes - {victim}))
        run.expect(node_state.empty(victim))
        run.expect(node_state.votes(victim))
        run.hold(duration)
    run.expect(ha.online(victim))
    run.expect(homes.returned(residents, victim))
    run.expect(node_state.not_fenced(victim))
    run.expect(ha.answering(guests))
    run.hold("20 s")

    run.claim(time_away(residents, victim), at_most=objectives.unset)
    run.claim(time_to_leave(victim), at_most=LEFT)
    run.claim(time_home(homes.returning(residents, victim), victim), at_most=objectives.unset)
    run.claim(parted(homes), none=True)
    run.claim(downtime(residents), at_most=objectives.live)
    run.claim(write_stall(guests), at_most=objectives.write_stall)
    run.claim(moves(guests), at_most=1)


@pytest.mark.scenario("power-cut/while-off")
@pytest.mark.destructive(
    blast="two nodes and their guests", expected="13 min", breaks=("maintenance", "clean-power-off", "power-cut")
)
@pytest.mark.roles("other")
@pytest.mark.needs(nodes=3, losses=2)
def test_loss_while_another_node_is_off(victim, residents, nodes, guests, faults, run, objectives):
    """If a node loses power while another one is off for work, all HA guests respond again within their RTO."""
    resting = nodes.least_busy(but=victim)
    away = nodes.only(victim, resting)
    run.need_data_without(victim, resting)
    run.watch(guests, nodes)
    with faults.maintenance(resting):
        run.expect(upkeep.emptied(resting))
        with faults.clean_power_off(resting):
            run.expect(ha.shut_down(resting))
            with faults.power_cut(victim):
                run.expect(ha.fenced(victim))
                run.expect(ha.started(guests, on=nodes - away))
                run.expect(ha.answering(guests))
            run.expect(ha.online(victim))
    run.expect(ha.all_online(nodes))
    run.expect(ha.quorum_whole())
    run.expect(ha.answering(guests))

    run.claim(downtime(guests), at_most=objectives.rto)
    run.claim(write_stall(guests), at_most=objectives.write_stall)
