"""What a shutdown policy other than ``migrate`` costs when a node reboots."""

from collections.abc import Iterable, Mapping
from typing import Any

from pytest_pveha.judge.measured import Measured, counted
from pytest_pveha.judge.measures.guest_places import judge_not_moved
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.judge.registry import Definition, HasName, HasSid, Measure


def judge_stopped_by_policy(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many of the guests did not leave their node before it left the membership."""
    guests = params.get("guests")
    if not isinstance(guests, list):
        guests = []
    results = [judge_not_moved(test, str(sid), params) for sid in guests]
    surely_stayed = sum(stayed.low > 0 for stayed in results)
    maybe_stayed = sum(stayed.high != 0 for stayed in results)
    return counted(surely_stayed, maybe_stayed)


@Definition(
    judge_stopped_by_policy,
    "count",
    above="{subject} stopped its HA guests for a reboot instead of migrating them (shutdown policy: {policy})",
    title="guests stopped for a reboot",
    remedy="To keep them running, type `pvesh set /cluster/options --ha shutdown_policy=migrate`",
    level="warning",
)
def stopped_by_policy(guests: Iterable[HasSid], victim: HasName, policy: str) -> Measure:
    """How many guests stopped with their node because the shutdown policy isn't ``migrate``."""
    sids = [guest.sid for guest in guests]
    return Measure(subject=victim.name, params={"node": victim.name, "policy": policy, "guests": sids})
