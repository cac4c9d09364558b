"""A failed node returns: its guests move at most once, to where HA's rules want them."""

import pytest

from pytest_pveha.api import misplaced, moves, parted, recovery_time, unmet


@pytest.mark.scenario("failback/one-node")
@pytest.mark.roles("other", "crm-master")
@pytest.mark.needs(losses=1)
def test_failback(victim, residents, homes, power_loss, guests, run, objectives):
    """When a failed node returns, each HA guest moves once, to where its rule wants it, or stays if it has no rule."""
    run.claim(unmet("homes"), none=True)
    run.claim(misplaced(residents, homes.of), none=True)
    run.claim(parted(homes), none=True)
    run.claim(moves(guests), at_most=1)
    run.claim(recovery_time(residents), at_most=objectives.rto)
