"""A node that restarts before it is fenced delays its guests, but by no more than page one allows for."""

from __future__ import annotations

import pytest

from pytest_pveha.clock import SECOND
from pytest_pveha.judge.recovery import longest_failover
from pytest_pveha.terms.ha_timers import LOCKS_ANEW
from tests.support.servers_kit import small_site


def seconds_until_restart(boot: float) -> int:
    """Reset the node with the lowest id, and return when its guest runs again."""
    world = small_site(nodes=[{"name": f"pve{n}", "nodeid": n, "boot_seconds": boot} for n in (1, 2, 3)])
    world.timeline.run_until(world.timeline.now + 60 * SECOND)
    world.mains("pve1", False)
    world.mains("pve1", True)
    for second in range(1, 600):
        world.timeline.run_until(world.timeline.now + SECOND)
        if world.guests[101].processes:
            return second
    pytest.fail("the guest stays down")


@pytest.mark.slow
def test_the_locks_begin_anew_at_most_once() -> None:
    longest = max(seconds_until_restart(boot) for boot in range(20, 220, 10))
    assert longest_failover() < longest <= longest_failover() + LOCKS_ANEW
