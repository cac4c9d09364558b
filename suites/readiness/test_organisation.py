"""What people have to provide: a separate fencing network, a known runbook, and regular repetition."""

import pytest


@pytest.mark.scenario("fence-network/check")
@pytest.mark.readiness
@pytest.mark.needs(any_bmc=True)
def test_fencing_network_is_apart(checks, run):
    """The BMCs have switches of their own, so that one failure cannot stop both production and fencing."""
    run.check(checks.fence_network())


@pytest.mark.scenario("runbook/check")
@pytest.mark.readiness
def test_runbook_is_known(checks, run):
    """The runbook for failures exists, and whoever needs it has acknowledged it recently enough."""
    run.check(checks.runbook())


@pytest.mark.scenario("repetition")
@pytest.mark.readiness
def test_repeated_after_updates_and_in_time(checks, run):
    """High availability was proven again within the promised interval, and since the last update."""
    run.check(checks.repetition())
