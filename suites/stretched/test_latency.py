"""The network between the rooms is good enough for corosync. These tests measure from every node, and break nothing."""

import pytest

from pytest_pveha.api import audits, jitter, packet_loss, ring_latency, round_trip, violations


@pytest.mark.scenario("stretched/latency")
@pytest.mark.readiness
@pytest.mark.needs(rooms=2)
def test_ways_between_the_rooms(ways, run, objectives):
    """From every node to the other room, latency, jitter and packet loss are low, and corosync does not complain."""
    run.measure(ways.only_between)
    run.hold("1 min")
    run.audit(audits.RING)

    run.claim(round_trip(ways.between), at_most=objectives.rtt)
    run.claim(ring_latency(ways.between), at_most=objectives.rtt)
    run.claim(jitter(ways.between), at_most=objectives.jitter)
    run.claim(packet_loss(ways.between), at_most=objectives.packet_loss)
    run.claim(violations([audits.RING]), none=True)


@pytest.mark.scenario("stretched")
@pytest.mark.readiness
@pytest.mark.needs(rooms=2, quorum_device=True)
def test_ways_to_the_tiebreaker(ways, run, objectives):
    """From every node to the quorum device's machine, latency and packet loss are low."""
    run.measure(ways.only_to_device)

    run.claim(round_trip(ways.to_device), at_most=objectives.rtt_tiebreaker)
    run.claim(packet_loss(ways.to_device), at_most=objectives.packet_loss)
