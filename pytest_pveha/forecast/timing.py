"""When a recovered guest starts and responds, in seconds since its node was lost. Pure."""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from pytest_pveha.terms import ha_timers

Span = tuple[float, float]
"""At least and at most so many seconds."""

START_TASK: Final = 5.0
"""Seconds that we allow for one start task, until the site's own starts were measured."""

SPREAD: Final = 0.25
"""The part by which a boot may be shorter or longer than the measured ones."""
SLACK: Final = 5.0
"""Seconds that it may take beyond that."""


@dataclass(frozen=True, slots=True)
class Measured:
    """What earlier runs measured on this site."""

    boots: Mapping[str, Span] = field(default_factory=dict)
    """Guest → from the start of its process until it responded."""
    start: float = 0.0
    """The most seconds from a fence until the last guest's process ran."""


def fenced(*, master: bool, noticed: float, lives_on: float = 0.0) -> Span:
    """Return when HA has fenced the node.

    Args:
        master: whether the CRM master is lost.
        noticed: the most seconds that corosync needs to form a membership without the node.
        lives_on: the most seconds for which the node stays a member after the fault.
    """
    low, high = ha_timers.MASTER_FENCED if master else ha_timers.FENCED
    return low, lives_on + max(high, noticed + ha_timers.FENCE_DELAY + 2 * ha_timers.ROUND)


def started(fence: Span, *, idle: bool, ahead: int, workers: int, measured: Measured) -> Span:
    """Return when the guest's process runs.

    Args:
        idle: whether the LRM of its new node may be idle.
        ahead: how many guests that node may start before it.
        workers: how many an LRM starts at a time.
    """
    round_ = ha_timers.STARTED[1] - (0.0 if idle else ha_timers.IDLE)
    tasks = START_TASK * (ahead // workers + 1)
    return fence[0] + ha_timers.STARTED[0], _up(fence[1] + max(round_ + tasks, measured.start))


def responding(start: Span, boot: Span | None) -> Span | None:
    """Return when the guest responds; None if its boot was never measured."""
    if boot is None:
        return None
    return _down(start[0] + boot[0] * (1 - SPREAD)), _up(start[1] + boot[1] * (1 + SPREAD) + SLACK)


def _down(seconds: float) -> float:
    return 5.0 * math.floor(seconds / 5)


def _up(seconds: float) -> float:
    return 5.0 * math.ceil(seconds / 5)
