"""The watchdog of a node with HA guests resets it when a daemon that feeds it dies or hangs."""

import pytest

from pytest_pveha.api import ha, ha_timers, half_alive, life, reset_after, reset_after_last_feed

AS_THE_MULTIPLEXER = pytest.mark.repeats("test_killed_daemon_resets_its_node[{victim}-watchdog-mux]")
RESET_WITHIN = {"watchdog-mux": ha_timers.WATCHDOG_RESETS, "pve-ha-lrm": ha_timers.WATCHDOG_GIVEN_UP}


@pytest.mark.scenario("watchdog/killed")
@pytest.mark.destructive(blast="one node and its guests", expected="6 min", breaks=("daemon-killed",))
@pytest.mark.roles("each")
@pytest.mark.needs(losses=1)
@pytest.mark.parametrize("daemon", ["watchdog-mux", pytest.param("pve-ha-lrm", marks=AS_THE_MULTIPLEXER)])
def test_killed_daemon_resets_its_node(victim, daemon, residents, nodes, guests, faults, run):
    """A node's watchdog resets it within 12 seconds if its multiplexer is killed, and within 22 if its LRM is."""
    run.watch(guests)
    with faults.daemon_killed(victim, daemon):
        run.expect(life.silent(victim))
        run.expect(life.reset(victim))
        run.expect(life.recovered(residents, victim))
        run.expect(ha.answering(residents))
    run.expect(ha.online(victim))
    run.expect(ha.quorum_whole())
    run.expect(ha.answering(guests))

    run.claim(reset_after(victim), at_most=RESET_WITHIN[daemon])
    run.claim(half_alive(residents, victim), none=True)


@pytest.mark.scenario("watchdog/starved")
@pytest.mark.destructive(blast="one node and its guests", expected="6 min 30 s", breaks=("daemons-frozen",))
@pytest.mark.roles("each")
@pytest.mark.needs(losses=1)
@pytest.mark.repeats("test_hang_of_one_node[{victim}]", "test_minority_stops_before_majority_starts[{victim}]")
def test_starved_lrm_resets_its_node(victim, residents, nodes, guests, faults, run):
    """A node whose LRM hangs is reset by its watchdog within 82 seconds after the LRM last fed it."""
    run.watch(guests)
    with faults.daemon_frozen(victim, "pve-ha-lrm"):
        run.expect(life.silent(victim))
        run.expect(life.reset(victim))
        run.expect(life.recovered(residents, victim))
        run.expect(ha.answering(residents))
    run.expect(ha.online(victim))
    run.expect(ha.quorum_whole())
    run.expect(ha.answering(guests))

    run.claim(reset_after_last_feed(victim), at_most=ha_timers.WATCHDOG_CLIENT + ha_timers.WATCHDOG_GIVEN_UP)
    run.claim(half_alive(residents, victim), none=True)
