"""When a recovered guest starts and responds, in seconds since its node was lost. Pure."""

import math
import statistics
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from pytest_pveha.terms import ha_timers

Span = tuple[float, float]
"""At least and at most so many seconds."""

START_TASK: Final = 25.0
"""Seconds that we allow for a start task if the cluster lists none."""
QUICKEST: Final = 5.0
"""The least that we allow for one."""

SPREAD: Final = 0.25
"""The part by which a boot may be shorter or longer than the measured ones."""
SLACK: Final = 5.0
"""Seconds that it may take beyond that."""


@dataclass(frozen=True, slots=True)
class MeasuredTimes:
    """What earlier runs measured on this site."""

    boots: Mapping[str, Span] = field(default_factory=dict)
    """Guest → from the start of its process until it responded."""
    start: float = 0.0
    """The most seconds from a fence until the last guest's process ran."""
    tasks: Mapping[str, int] = field(default_factory=dict)
    """VMID → the seconds of its start task, also if the cluster's short list has lost it."""


def fenced(*, master: bool | None, noticed: float, lives_on: float = 0.0) -> Span:
    """Return the earliest and the latest second after the fault at which HA has fenced the node.

    Args:
        master: whether the CRM master is among the lost nodes; None if it was lost before and has no successor yet.
        noticed: the most seconds that corosync needs to form a membership without the node.
        lives_on: the most seconds for which the node stays a member after the fault.
    """
    # each constant is (earliest, latest); if ``master`` is None, the span covers both
    low = (ha_timers.MASTER_FENCED if master else ha_timers.FENCED)[0]
    high = (ha_timers.FENCED if master is False else ha_timers.MASTER_FENCED)[1]
    # a slow corosync postpones the latest moment beyond the usual one
    return low, lives_on + max(high, noticed + ha_timers.FENCE_DELAY + 2 * ha_timers.ROUND)


def start_task(vmid: str, took: Mapping[str, int]) -> float:
    """Return the most seconds that a guest's start task takes, by its own recent ones or else by the others'."""
    if not took:
        return START_TASK
    return max(QUICKEST, took.get(vmid, statistics.median(took.values())) + 2)  # tasks have whole seconds


def queued(ahead: Sequence[float], workers: int) -> float:
    """Return the most seconds for which a guest waits for a worker, behind start tasks of these lengths."""
    return sum(ahead) / workers if len(ahead) >= workers else 0.0


def started(fence: Span, *, idle: bool, tasks: float, measured: MeasuredTimes) -> Span:
    """Return the earliest and the latest second at which the guest's process runs, given those of the ``fence``.

    Args:
        idle: whether the LRM of its new node may be idle.
        tasks: the seconds of its start task, and of its wait for a worker.
    """
    earliest_fence, latest_fence = fence
    shortest_round, longest_round = ha_timers.STARTED
    # ``STARTED`` includes the time that an idle LRM needs to wake up
    if not idle:
        longest_round -= ha_timers.IDLE
    # a slower start that an earlier run has measured wins; ``_up`` rounds up
    return earliest_fence + shortest_round, _up(latest_fence + max(longest_round + tasks, measured.start))


def responding(start: Span, boot: Span | None) -> Span | None:
    """Return when the guest responds; None if its boot was never measured."""
    if boot is None:
        return None
    earliest_start, latest_start = start
    shortest_boot, longest_boot = boot
    return _down(earliest_start + shortest_boot * (1 - SPREAD)), _up(latest_start + longest_boot * (1 + SPREAD) + SLACK)


def _down(seconds: float) -> float:
    return 5.0 * math.floor(seconds / 5)


def _up(seconds: float) -> float:
    return 5.0 * math.ceil(seconds / 5)
