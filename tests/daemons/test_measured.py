"""The sampler on a real clock: every interval that it reports holds what really happened.

Lateness and tight intervals depend on the machine, so ``make bench`` holds them against their goals.
"""

import os
import shutil

import pytest
from measured import may_come_first, measured

pytestmark = [
    pytest.mark.daemons,
    pytest.mark.skipif(os.geteuid() != 0, reason="needs root, for a network namespace"),
    pytest.mark.skipif(shutil.which("nft") is None, reason="nft is not installed: apt-get install nftables"),
]

BUSY = 2.0
"""Seconds within which a begin, an end and a duration are told on a machine that others use; 1.1 was seen there."""


@pytest.mark.parametrize("seed", [1, 2])
def test_every_interval_holds_the_truth(seed: int) -> None:
    """Begin, end and duration of each outage of many targets, silent or refusing, however busy the machine is."""
    found = measured(30, 8, seed)
    assert found.outages > 20
    assert found.outside == []
    assert found.tools["ours"].missed == 0
    # how tight they are an undisturbed machine shows; whoever gets no time is honest about it, and wide
    widest = {name: width for name, width in found.widths.items() if width > BUSY}
    assert widest == {}, f"who only sleeps was held up by {found.held_up[1]:.3f} s at worst"
    assert found.tools["ours"].cores < 1


FIRST = pytest.mark.skipif(not may_come_first(), reason="we may not run before everything else here (CAP_SYS_NICE)")


@FIRST
@pytest.mark.parametrize(("count", "seconds"), [(200, 12), (500, 8)])
def test_hundreds_of_targets(count: int, seconds: float) -> None:
    """No outage is missed, and each is held by its interval."""
    found = measured(count, seconds, first_of_all=True)
    assert found.outages > 200
    assert found.outside == []
    assert found.tools["ours"].missed == 0
