"""The time limits of conditions that depend on the site. Method: contributing/judging.md, "Time limits"."""

from collections.abc import Iterable

from pytest_pveha.handles.node import Node
from pytest_pveha.observe.condition import Limit
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.boots import boot_time
from pytest_pveha.terms import ha_timers

ASKING = 60.0
"""Seconds for reading something that is already so, or isn't. They only allow for requests that fail."""


def after_membership(seconds: float) -> Limit:
    """Return the limit of something that takes that long once corosync has a new membership, by the site's token."""
    return lambda observer: observer.incident.settles + seconds


HA_ACTS = after_membership(ha_timers.RECOVERED)
"""The limit of anything that HA does by its timers."""


def after_boot(nodes: Iterable[Node], seconds: float) -> Limit:
    """Return a time limit for a wait: the time allowed for the slowest of these nodes to boot, plus ``seconds``."""
    names = [node.name for node in nodes]

    def limit(observer: Observer) -> float:
        return max((boot_time(observer, name).allowance for name in names), default=0.0) + seconds

    return limit
