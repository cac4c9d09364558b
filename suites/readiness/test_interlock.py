"""The questions that come before each fault, asked without one."""

import pytest


@pytest.mark.scenario("readiness")
@pytest.mark.readiness
def test_interlock_allows_the_loss_of_each_node(interlock, run):
    """No lock, HA rule or lack of votes, memory or replicas would make the loss of a node unsafe."""
    run.check(interlock)
