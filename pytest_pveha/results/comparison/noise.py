"""Tells a real change of a phase or measure from noise. Pure: samples in, answers out.

Method: contributing/judging.md, "Comparing runs".
"""

import math
import statistics
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, Literal, NamedTuple

from pytest_pveha.results.history.samples import (
    CEPH_RECOVERY,
    FENCING,
    GUEST_START,
    LINK_LATENCY,
    MASTER,
    MIGRATION,
    NODE_BOOT,
    OTHER,
    RESTORE,
    START_BY_HA,
    Sample,
)
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.updates import UPDATE

State = Literal["worse", "watch", "better", "same", "new", "missing"]
WORST_FIRST: Final[tuple[State, ...]] = ("worse", "watch", "better", "same", "new", "missing")

LEAST: Final = 0.15
"""The least change that counts, as a part of the earlier median."""
_UNCHANGED: Final = 0.05
"""Two medians look the same to a reader if they differ by at most this fraction."""
EVENTS: Final = 2
"""The least number of events of a run that must show a change, unless it is drastic."""
DRASTIC: Final = 2.0
"""One event shows a change of a phase in ``SITE`` if it takes so many times the earlier median, and ``ROUNDS`` longer
than any before. Other times depend on which guests the event happened to hit."""

SITE: Final = (GUEST_START, NODE_BOOT, MIGRATION, RESTORE, CEPH_RECOVERY, LINK_LATENCY)
"""The phases that depend on the site, and not on Proxmox's timers."""

TIMERS: Final[Mapping[tuple[str, str], tuple[float, float]]] = {
    (FENCING, OTHER): (ha_timers.FENCED[0] - ha_timers.ROUND, ha_timers.FENCED[1]),
    (FENCING, MASTER): (ha_timers.MASTER_FENCED[0] - ha_timers.ROUND, ha_timers.MASTER_FENCED[1]),
    (START_BY_HA, OTHER): ha_timers.STARTED,
    (START_BY_HA, MASTER): ha_timers.STARTED,
}
"""Phase of HA and lost node → the least and most seconds that Proxmox's timers may need. A fence that comes a round
early is no change."""

_SPREAD: Final[Mapping[str, float]] = {
    CEPH_RECOVERY: 10.0,  # Ceph is asked every few seconds
    LINK_LATENCY: 0.5,  # ms
    **dict.fromkeys((GUEST_START, NODE_BOOT, MIGRATION, RESTORE, FENCING, START_BY_HA), 0.0),
    # these depend on when the last copy was made, and their objectives judge them
    **dict.fromkeys(
        ("backup_age", "data_loss", "lost_span", "older_than_told", "worst_lost_span", "worst_loss"), math.inf
    ),
}
"""Phase or measure → by how much a value may lie outside of the earlier range."""

ROUNDS: Final = 35.0
"""Seconds between the fastest and the slowest recovery that Proxmox's timers allow (120 to 155 s). Measures of whole
recoveries contain these timers."""


@dataclass(frozen=True, slots=True)
class Compared:
    """A phase or measure of a run, compared with earlier runs."""

    of: str
    state: State
    unit: str
    before: float | None
    """The median of the earlier samples of the same guests, nodes or links."""
    now: float | None
    """The median of this run's samples."""
    events: int = 0
    """In how many events of the run it was clearly different."""

    @property
    def percent(self) -> int | None:
        """The change in percent; None if it can't be told as such."""
        if self.before is None or self.now is None or self.before <= 0:
            return None
        return round(100 * (self.now / self.before - 1))

    def to_json(self) -> dict[str, Any]:
        """As environment.json has it."""
        return {
            "of": self.of,
            "state": self.state,
            "unit": self.unit,
            "before": None if self.before is None else round(self.before, 3),
            "now": None if self.now is None else round(self.now, 3),
            "percent": self.percent,
            "events": self.events,
        }


def compare(earlier: Iterable[Sample], now: Iterable[Sample]) -> list[Compared]:
    """Compare every phase and measure; the worst come first, and phases before measures.

    Args:
        earlier: the samples of all earlier runs that count.
        now: the samples of the run.
    """
    before = grouped(earlier, lambda sample: sample.of)
    after = grouped(now, lambda sample: sample.of)
    rows = [_compared(of, before.get(of, []), after.get(of, [])) for of in {*before, *after}]
    return sorted(rows, key=_rank)


def _rank(row: Compared) -> tuple[int, bool, bool, str]:
    is_measure = " " not in row.of  # the names of measures are identifiers
    return WORST_FIRST.index(row.state), row.of not in SITE, is_measure, row.of


class _Pair(NamedTuple):
    """A sample of the run, and the earlier samples that it can be compared with."""

    sample: Sample
    earlier: Sequence[Sample]


def _compared(of: str, earlier: Sequence[Sample], now: Sequence[Sample]) -> Compared:
    """Compare the samples of one phase or measure.

    An event is one injected fault. The state is "worse" if at least ``EVENTS`` events were worse than before, or one
    was drastically so. With fewer worse events it is "watch".
    """
    if not now:
        return Compared(of, "missing", earlier[0].unit, _median(earlier), None)
    unit = now[0].unit
    # each pair has one sample of this run, and the earlier samples to compare it with
    pairs = _pairs(earlier, now)
    if not pairs:
        return Compared(of, "new", unit, None, _median(now))
    worse_events, better_events = _changed_events(pairs)
    state: State = "same"
    if worse_events:
        # one event suffices only for the site's own phases; other times depend on which guests it has hit
        is_drastic = of in SITE and any(_is_drastic(pair.sample, pair.earlier) for pair in pairs)
        state = "worse" if worse_events >= EVENTS or is_drastic else "watch"
    elif better_events >= EVENTS:
        state = "better"
    before, after = _medians(pairs)
    if worse_events and abs(after - before) <= before * _UNCHANGED:  # most values would hide the few that changed
        before, after = _medians([pair for pair in pairs if _direction(pair.sample, pair.earlier)])
    return Compared(of, state, unit, before, after, worse_events or better_events)


def _pairs(earlier: Sequence[Sample], now: Sequence[Sample]) -> list[_Pair]:
    """Return the run's samples whose subject and fault an earlier run has had too."""
    by_key = grouped(earlier, _key)
    faults = {sample.fault for sample in earlier}
    return [_Pair(sample, by_key[_key(sample)]) for sample in now if _key(sample) in by_key and sample.fault in faults]


def _changed_events(pairs: Sequence[_Pair]) -> tuple[int, int]:
    """Return in how many events most samples are clearly worse, and in how many most are clearly better."""
    votes_by_event: dict[str, list[int]] = {}
    for sample, earlier in pairs:
        change = _direction(sample, earlier)
        votes_by_event.setdefault(sample.event, []).append(-change if sample.more_is_better else change)
    worse = better = 0
    for votes in votes_by_event.values():
        if votes.count(1) > len(votes) / 2:
            worse += 1
        elif votes.count(-1) > len(votes) / 2:
            better += 1
    return worse, better


def _medians(pairs: Sequence[_Pair]) -> tuple[float, float]:
    """Return the median before, and the median now."""
    return statistics.median(_median(pair.earlier) for pair in pairs), _median([pair.sample for pair in pairs])


def _key(sample: Sample) -> tuple[str, str]:
    """Return (subject, circumstances). A sample is only compared with earlier ones that have the same key.

    The circumstances are the kind of fault, or nothing for the phases in ``SITE``, such as boots, which depend on
    the site. A guest's downtime depends on the test, and on whether its node was the one to fall in that run.
    """
    if sample.of == "downtime" and sample.fault != UPDATE:
        return sample.subject, f"{sample.event} {'down' if sample.low else 'spared'}"
    return sample.subject, "" if sample.of in SITE else sample.fault


def _median(samples: Sequence[Sample]) -> float:
    return statistics.median(sample.value for sample in samples)


def _is_drastic(sample: Sample, earlier: Sequence[Sample]) -> bool:
    """Return whether the duration is so much longer that chance doesn't explain it."""
    if sample.unit != "s" or sample.more_is_better or _direction(sample, earlier) < 1:
        return False
    return sample.low >= max(DRASTIC * _median(earlier), max(row.high for row in earlier) + ROUNDS)


def _direction(sample: Sample, earlier: Sequence[Sample]) -> int:
    """Return 1 if the value is clearly higher than all earlier ones, -1 if it is clearly lower, else 0.

    "Clearly" means beyond their range, Proxmox's timers and the usual spread, and ``LEAST`` (15 %) off their median.
    """
    middle = _median(earlier)
    spread = _SPREAD.get(sample.of, ROUNDS if sample.unit == "s" else 0.0)
    timer_bounds = TIMERS.get((sample.of, sample.subject), ())
    lowest_usual = min(*timer_bounds, *(row.low for row in earlier), math.inf) - spread
    highest_usual = max(*timer_bounds, *(row.high for row in earlier), -math.inf) + spread
    if sample.low > highest_usual and sample.value >= middle * (1 + LEAST):
        return 1
    if sample.high < lowest_usual and sample.value <= middle / (1 + LEAST):
        return -1
    return 0
