"""Keeps a test from passing if the test machine lost its network, because any outage could hide in that time."""

from typing import Final

from pytest_pveha.judge import scene
from pytest_pveha.judge.measured import seconds_down
from pytest_pveha.judge.outages import NOTICED
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.logbook.kinds import NEVER
from pytest_pveha.terms.finding import Finding, define

NETWORK_LOST: Final = define(
    "network-lost",
    "the test machine reached no node and no guest for {seconds:duration}, so we can't tell what happened meanwhile",
    "Check the test machine's network. Its path to the cluster must not depend on a node, guest or switch that the "
    "test takes down. Then repeat the test",
    "unknown",
)


def findings(test: TestFacts) -> list[Finding]:
    """Return a finding if the test machine had no network for five seconds or more in a test with faults.

    If the network never came back, the finding names the guests that the fault may have left down.
    """
    last_look = max((streak.last_end for streak in test.runs), default=0)
    offline_ns = sum(min(end, last_look) - begin for begin, end in test.without_network)
    if offline_ns < NOTICED or not test.injection_times():
        return []
    seconds = int(seconds_down(offline_ns))
    hit_guests = sorted(scene.running(test).keys() - scene.bystanders(test).keys())
    _, network_back = test.without_network[-1]
    if network_back < NEVER or not hit_guests:
        return [NETWORK_LOST(seconds=seconds)]
    return [NETWORK_LOST("", f"the fault may have left {', '.join(hit_guests)} down", seconds=seconds)]
