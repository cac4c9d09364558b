"""The watchdog of a node with HA guests resets it when a daemon that feeds it dies or hangs."""

import pytest

from pytest_pveha.judge import half_alive, reset_after, reset_after_last_feed
from pytest_pveha.observe import ha, life

KILLED = 10 + 2
"""Seconds: the hardware timeout that watchdog-mux sets, and two for the reset (pve-ha-manager, watchdog-mux.c)."""
STARVED = 60 + KILLED
"""Seconds: the same after the minute for which the multiplexer waits for a silent client."""
AS_THE_MULTIPLEXER = pytest.mark.repeats("test_killed_daemon_resets_its_node[{victim}-watchdog-mux]")


@pytest.mark.destructive(blast="one node and its guests", expected="6 min", breaks=("daemon-killed",))
@pytest.mark.roles("each")
@pytest.mark.needs(losses=1)
@pytest.mark.parametrize("daemon", ["watchdog-mux", pytest.param("pve-ha-lrm", marks=AS_THE_MULTIPLEXER)])
def test_killed_daemon_resets_its_node(victim, daemon, residents, nodes, guests, faults, run):
    """A node whose watchdog multiplexer or LRM is killed is reset by its watchdog within 12 seconds."""
    run.watch(guests)
    with faults.daemon_killed(victim, daemon):
        run.expect(life.silent(victim), within="3 min")
        run.expect(life.reset(victim), within="15 min")
        run.expect(life.recovered(residents, victim), within="10 min")
        run.expect(ha.answering(residents), within="20 min")
    run.expect(ha.online(victim), within="15 min")
    run.expect(ha.quorum_whole(), within="2 min")
    run.expect(ha.answering(guests), within="2 min")

    run.claim(reset_after(victim), at_most=KILLED)
    run.claim(half_alive(residents, victim), none=True)


@pytest.mark.destructive(blast="one node and its guests", expected="6 min 30 s", breaks=("daemons-frozen",))
@pytest.mark.roles("each")
@pytest.mark.needs(losses=1)
@pytest.mark.repeats("test_hang_of_one_node[{victim}]", "test_minority_stops_before_majority_starts[{victim}]")
def test_starved_lrm_resets_its_node(victim, residents, nodes, guests, faults, run):
    """A node whose LRM hangs is reset by its watchdog within 72 seconds after the LRM last fed it."""
    run.watch(guests)
    with faults.daemon_frozen(victim, "pve-ha-lrm"):
        run.expect(life.silent(victim), within="4 min")
        run.expect(life.reset(victim), within="15 min")
        run.expect(life.recovered(residents, victim), within="10 min")
        run.expect(ha.answering(residents), within="20 min")
    run.expect(ha.online(victim), within="15 min")
    run.expect(ha.quorum_whole(), within="2 min")
    run.expect(ha.answering(guests), within="2 min")

    run.claim(reset_after_last_feed(victim), at_most=STARVED)
    run.claim(half_alive(residents, victim), none=True)
