"""Corosync's counters."""

import pytest

from pytest_pveha.handles.cluster.ring_stats import stats
from tests.support.fake_site import fake_node


@pytest.mark.parametrize("wraps", [0, 1, 7])
def test_the_token_wait_does_not_depend_on_the_uptime(wraps: int) -> None:
    """Before 3.1.9, corosync adds 2**32 ms for every 49.7 days."""
    counters = {"time_since_token_last_received": wraps * 2**32 + 2400, "operational_token_lost": 1, "mcast_retx": 9}
    text = "".join(f"stats.srp.{name} (u64) = {value}\n" for name, value in counters.items())
    read = stats(fake_node(command=text))
    assert (read.token_wait, read.tokens_lost, read.retransmits) == (2400, 1, 9)
