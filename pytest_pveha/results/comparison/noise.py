"""Decides whether a figure has really changed, or only shows noise or a larger workload.

Method: contributing/judging.md, "Comparing runs".
"""

import statistics
from collections.abc import Mapping, Sequence
from typing import Final, Literal, NamedTuple

from pytest_pveha.results.history.figures import BOOT, DOWNTIME, PAUSE, RESTORE_TASK, START_TASK, Figure
from pytest_pveha.results.history.samples import (
    CEPH_RECOVERY,
    FENCING,
    LINK_LATENCY,
    MASTER,
    MIGRATION,
    NODE_BOOT,
    OTHER,
    START_BY_HA,
    Sample,
)
from pytest_pveha.terms import ha_timers

State = Literal["worse", "watch", "better", "same", "new", "missing"]
WORST_FIRST: Final[tuple[State, ...]] = ("worse", "watch", "better", "same", "new", "missing")


class Tolerance(NamedTuple):
    """A figure has changed only if it differs by more than both of these."""

    part: float
    amount: float


ROUNDS: Final = 35.0
"""Seconds between the fastest and the slowest recovery that Proxmox's timers allow (120 to 155 s). Measures of whole
recoveries contain these timers."""

_PART: Final = 0.2
_SCATTER: Final = ha_timers.FENCED[1] - ha_timers.FENCED[0]

TOLERANCES: Final[Mapping[str, Tolerance]] = {
    FENCING: Tolerance(0.0, _SCATTER),
    START_TASK: Tolerance(_PART, 15.0),
    BOOT: Tolerance(_PART, 15.0),
    START_BY_HA: Tolerance(0.0, _SCATTER),
    MIGRATION: Tolerance(_PART, 15.0),
    PAUSE: Tolerance(_PART, 3.0),
    RESTORE_TASK: Tolerance(0.5, 30.0),
    NODE_BOOT: Tolerance(0.5, 60.0),
    DOWNTIME: Tolerance(_PART, ROUNDS),
    CEPH_RECOVERY: Tolerance(_PART, 10.0),  # Ceph is asked every few seconds
    LINK_LATENCY: Tolerance(_PART, 0.5),  # ms
}
"""Texts name the figures in this order, in which causes precede their effects."""

TIMERS: Final[Mapping[tuple[str, str], float]] = {
    (FENCING, OTHER): ha_timers.FENCED[1],
    (FENCING, MASTER): ha_timers.MASTER_FENCED[1],
    (START_BY_HA, OTHER): ha_timers.STARTED[1],
    (START_BY_HA, MASTER): ha_timers.STARTED[1],
}
"""Phase of HA and lost node → the most seconds that Proxmox's timers may need."""


def state_of(now: Figure, usual: Sequence[Figure]) -> State:
    """Return how the figure compares with these earlier ones.

    It is "watch" if it has grown, but more work, its wide bounds or the earlier ones' scatter may explain that.
    """
    usual = [figure for figure in usual if _has_as_much_work(now, figure) and _has_as_much_work(figure, now)] or usual
    sample = now.sample
    earlier = [figure.sample for figure in usual]
    middle = statistics.median(other.value for other in earlier)
    highest = max(other.high for other in earlier)
    has_risen = _exceeds(sample, sample.value, middle) and sample.value > highest
    has_fallen = _exceeds(sample, middle, sample.value) and sample.value < min(other.low for other in earlier)
    if not has_risen and not has_fallen:
        return "same"
    if has_risen == sample.more_is_better:
        return "better"
    tolerance = _tolerance(sample)
    values = [other.value for other in earlier]
    own_scatter = 0.0 if (sample.of, sample.subject) in TIMERS else max(values) - min(values)
    is_certain = sample.low > highest + max(tolerance.amount / 2, own_scatter)
    is_slower_for_its_work = _pace(now) > statistics.median(map(_pace, usual)) * (1 + tolerance.part)
    return "worse" if is_certain and is_slower_for_its_work else "watch"


def has_recovered(now: Figure, slow: Figure, usual: Sequence[Figure]) -> bool:
    """Return whether a new figure shows that what made an earlier one slow is gone. Less work alone doesn't."""
    if state_of(now, usual) not in ("same", "better"):
        return False
    return _has_as_much_work(now, slow) or _pace(now) <= max(map(_pace, usual)) * (1 + _PART)


def _has_as_much_work(figure: Figure, other: Figure) -> bool:
    return figure.work * (1 + _PART) >= other.work


def _pace(figure: Figure) -> float:
    return figure.sample.value / figure.work


def _tolerance(sample: Sample) -> Tolerance:
    return TOLERANCES.get(sample.of) or Tolerance(_PART, ROUNDS if sample.unit == "s" else 0.0)


def _exceeds(sample: Sample, greater: float, smaller: float) -> bool:
    """Return whether two values of the sample's figure differ by more than its tolerance and HA's timers allow."""
    tolerance = _tolerance(sample)
    timers = TIMERS.get((sample.of, sample.subject), 0.0)
    return greater > max(smaller * (1 + tolerance.part), smaller + tolerance.amount, timers)
