"""How long Ceph's rebuild takes, and how fast a load writes before and during it.

Method: contributing/judging.md, "Ceph's rebuild".
"""

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, Protocol

from pytest_pveha.base.errors import Inconclusive, NothingToMeasure
from pytest_pveha.judge.intervals import Span, changes
from pytest_pveha.judge.measured import Measured, between
from pytest_pveha.judge.measures.writes import mean_of, write_ratio
from pytest_pveha.judge.records import SECOND, TestFacts, integer
from pytest_pveha.judge.registry import UNWATCHED, Definition, Measure
from pytest_pveha.logbook import latency
from pytest_pveha.logbook.kinds import LoadWindow, Seen
from pytest_pveha.terms.finding import Premise
from pytest_pveha.terms.sizes import gib

BEFORE: Final = "the load before the fault"
DEGRADED: Final = "the load while the OSD was down"
REBUILDING: Final = "the load during the rebuild"

LAG: Final = 8 * SECOND
"""By how much (ns) Ceph's status may be late: OSDs report every 5 s (mgr_stats_period), and the manager every 2 s."""

LEAST_LOAD: Final = 9 * SECOND
"""The least time (ns) of writes that gives figures: two of the load's windows."""

UNSEEN: Final = 8 * SECOND
"""How much (ns) of a phase may lack writes: its last window ends in the next phase."""

LEAST_DATA = 2**30
LEAST_TIME = 30 * SECOND
"""A rebuild of fewer bytes, or one seen for a shorter time (ns), consists mostly of peering and gives no rate."""

_MIB: Final = 2**20
_CLEAN: Final = "ceph-not-clean"
"""The code of the expectation that all placement groups are active+clean."""
_FASTER: Final = "Check the speed of Ceph's cluster network and disks, and what throttles recovery (mClock's profile)"
_CLIENTS_FIRST: Final = "Give clients priority over recovery, for example with Ceph's mClock profile high_client_ops"


class RebuildWork(Protocol):
    """What a rebuild has to copy, by Ceph's maps."""

    @property
    def rebuild_bytes(self) -> int: ...

    @property
    def receivers(self) -> int: ...


class HostWork(RebuildWork, Protocol):
    """What the rebuild of a whole host has to copy."""

    @property
    def name(self) -> str: ...

    @property
    def by_itself(self) -> bool: ...


class PredictedLoss(Protocol):
    """What Ceph's maps predict of the loss of an OSD."""

    @property
    def told(self) -> RebuildWork: ...

    @property
    def host(self) -> HostWork: ...

    @property
    def nothing_to_copy(self) -> str: ...


# --- when ------------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Rebuild:
    """The moments (mono ns) of a rebuild."""

    broken: int
    """When the OSD was lost."""
    begin: Span
    """When Ceph marked it out."""
    end: Span | None
    """When all placement groups were active+clean; None if the OSD returned before."""
    healed: int

    @property
    def surely(self) -> Span:
        """The time in which it was surely under way."""
        return self.begin[1], self.end[0] if self.end else self.healed


def rebuild_of(test: TestFacts) -> Rebuild:
    """Return when Ceph rebuilt while the test's fault was in force.

    Raises:
        Inconclusive: no OSD was seen to be marked out.
    """
    fault = test.fault()
    if fault is None or fault.before is None or fault.heal_at is None:
        raise Inconclusive("no fault was injected and healed")
    broken_at = fault.before
    healed = fault.heal_at
    # the rebuild begins when the number of OSDs that are in falls
    for osds_in in changes(test, "ceph/in"):
        if broken_at < osds_in.high <= healed and _number(osds_in.new) < _number(osds_in.old):
            return Rebuild(broken_at, osds_in.span, _clean_again(test, osds_in, healed), healed)
    raise Inconclusive("Ceph was not seen to mark an OSD out")


def _clean_again(test: TestFacts, marked_out: Seen, healed: int) -> Span | None:
    """Return the bounds of when all placement groups were active+clean again; None if not seen before the heal.

    The lower bound allows for the ``LAG`` of Ceph's status.
    """
    unclean_counts = [seen for seen in changes(test, "ceph/unclean") if marked_out.high <= seen.high <= healed]
    if unclean_counts and unclean_counts[-1].new == "0":
        return max(marked_out.low, unclean_counts[-1].low - LAG), unclean_counts[-1].high
    for expectation in test.expects:  # the test may see the end first, and then heals at once
        saw_clean = (expectation.code, expectation.outcome) == (_CLEAN, "met")
        if saw_clean and expectation.high and marked_out.high <= expectation.high <= healed:
            return max(marked_out.low, (expectation.low or 0) - LAG), expectation.high
    return None


def _number(text: str | None) -> float:
    """Return the count; NaN, which is neither less nor greater than any, if it is none."""
    return int(text) if text and text.isascii() and text.isdigit() and len(text) < 19 else math.nan


# --- how long --------------------------------------------------------------------------------------------------------


def judge_rebuild_time(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the time from the OSD's being marked out until all placement groups were active+clean."""
    rebuild = rebuild_of(test)
    if rebuild.end is None:
        raise Inconclusive("the end of the rebuild was not seen")
    (begin_low, begin_high), (end_low, end_high) = rebuild.begin, rebuild.end
    took = between(max(0, end_low - begin_high), end_high - begin_low)
    return replace(took, about=f"about {gib(integer(params.get('bytes')) or 0)}")


@Definition(
    judge_rebuild_time,
    "s",
    above="Ceph took {value} to rebuild one OSD (objective: {objective})",
    remedy=_FASTER,
    disproves=Premise.NOTHING,
)
def rebuild_time(loss: PredictedLoss) -> Measure:
    """How long Ceph took to rebuild the lost OSD, from its being marked out."""
    if loss.nothing_to_copy:
        return Measure(params={UNWATCHED: loss.nothing_to_copy}, subject="one OSD")
    return Measure(params={"bytes": loss.told.rebuild_bytes}, subject="one OSD")


def _rebuild_seconds(test: TestFacts, size: int) -> float:
    """Return the seconds of the rebuild of ``size`` bytes. If we healed before its end, extrapolate from its speed.

    Raises:
        NothingToMeasure: it was too small or too short to give a rate.
    """
    rebuild = rebuild_of(test)
    if size < LEAST_DATA:
        raise NothingToMeasure(f"a rebuild of only {size / _MIB:.0f} MiB gives no usable rate")
    begin = sum(rebuild.begin) / 2  # the middle of its bounds
    if rebuild.end is not None:
        seen_for = whole_length = sum(rebuild.end) / 2 - begin
    else:
        missing_copies = [seen for seen in changes(test, "ceph/lacking") if begin <= seen.high <= rebuild.healed]
        seen_for, whole_length = _extrapolated([seen for seen in missing_copies if _number(seen.new) >= 0], begin)
    if seen_for < LEAST_TIME:
        raise NothingToMeasure(f"the rebuild was seen for only {seen_for / SECOND:.0f} s, which gives no usable rate")
    return whole_length / SECOND


def _extrapolated(counts: Sequence[Seen], begin: float) -> tuple[float, float]:
    """Return two durations (ns): how long the missing copies were seen to fall, and the rebuild's estimated length.

    The estimate counts from ``begin``, and assumes that they go on falling at the same rate.
    """
    peak = max(counts, key=lambda seen: _number(seen.new), default=None)  # it grows while groups still peer
    if peak is None or _number(peak.new) <= _number(counts[-1].new):
        raise Inconclusive("the rebuild was not seen to make progress")
    last = counts[-1]
    still_missing = _number(last.new)
    copies_made = _number(peak.new) - still_missing
    seen_for = last.high - peak.high
    time_left = still_missing * seen_for / copies_made
    return seen_for, last.high - begin + time_left


def judge_estimate(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Estimate the seconds to rebuild the claim's ``work_bytes``, at the rate per OSD of the test's own rebuild.

    The test's rebuild copied ``bytes`` to ``receivers`` OSDs. The estimated one has ``work_receivers`` OSDs.
    """
    test_bytes = integer(params.get("bytes")) or 0
    test_receivers = integer(params.get("receivers")) or 0
    work_bytes = integer(params.get("work_bytes")) or 0
    work_receivers = integer(params.get("work_receivers")) or 0
    if test_receivers <= 0 or work_receivers <= 0:
        raise Inconclusive("no OSD is known that would receive the copies")
    rate_per_osd = test_bytes / _rebuild_seconds(test, test_bytes) / test_receivers
    seconds = _rounded_up(work_bytes / (rate_per_osd * work_receivers))
    osds = "OSDs" if work_receivers > 1 else "OSD"
    about = f"an estimate: {gib(work_bytes)} to {work_receivers} {osds}, at {rate_per_osd / _MIB:.1f} MiB/s per OSD"
    if params.get("waits"):
        about += "; Ceph can't rebuild this host elsewhere, so the time begins when the host is replaced"
    return Measured(seconds, seconds, seconds, "s", about=about)


def _rounded_up(seconds: float) -> int:
    """Round an estimate up to ten seconds, a minute or ten minutes. More digits would feign precision."""
    step = 600
    if seconds < 600:
        step = 10
    elif seconds < 7200:
        step = 60
    return math.ceil(seconds / step) * step


def _estimate(loss: PredictedLoss, work: RebuildWork, subject: str, **more: bool) -> Measure:
    """Return the measure that scales the test's rebuild (``loss.told``) up to ``work``; ``more`` adds parameters."""
    if loss.nothing_to_copy:
        return Measure(params={UNWATCHED: loss.nothing_to_copy}, subject=subject)
    seen = {"bytes": loss.told.rebuild_bytes, "receivers": loss.told.receivers}
    wanted = {"work_bytes": work.rebuild_bytes, "work_receivers": work.receivers}
    return Measure(params={**seen, **wanted, **more}, subject=subject)


@Definition(
    judge_estimate,
    "s",
    above="Ceph would take an estimated {value} to rebuild one OSD (objective: {objective})",
    remedy=_FASTER,
    level="warning",
)
def estimated_rebuild_time(loss: PredictedLoss) -> Measure:
    """How long the lost OSD's rebuild would take at its initial rate."""
    return _estimate(loss, loss.told, "one OSD")


@Definition(
    judge_estimate,
    "s",
    above="Ceph would take an estimated {value} to rebuild {subject} (objective: {objective})",
    remedy=_FASTER,
    title="estimated rebuild time",
    level="warning",
)
def host_rebuild_time(loss: PredictedLoss) -> Measure:
    """An estimate of how long the rebuild of the host with the most data would take."""
    return _estimate(loss, loss.host, f"host {loss.host.name}", waits=not loss.host.by_itself)


# --- the load --------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Writes:
    """The load's writes in one phase."""

    seconds: float
    block: int
    took: Counter[int]
    """Step of ``logbook.latency`` → number of writes."""
    hung: int
    """Writes that had been waiting for a second or longer when the phase ended."""

    @classmethod
    def of(cls, windows: Sequence[LoadWindow], block: int) -> Writes:
        """Return the writes of these windows, of which there is at least one."""
        took: Counter[int] = Counter()
        for window in windows:
            took.update(dict(window.took))
        return cls(sum(window.until - window.since for window in windows) / SECOND, block, took, windows[-1].hung)

    @property
    def throughput(self) -> float:
        """MiB a second."""
        return self.took.total() * self.block / _MIB / self.seconds

    @property
    def mean(self) -> tuple[float, float]:
        """The mean seconds of a write, and three standard errors of that. Needs at least one write.

        The slowest 1 % are left out, because a few writes wait for peering in every rebuild.
        """
        fastest: Counter[int] = Counter()
        left_to_take = self.took.total() - self.took.total() // 100
        for step, count in sorted(self.took.items()):  # ``took`` counts the writes in buckets of latency
            middle = sum(latency.span(step)) // latency.STEP  # in twentieths of a millisecond
            fastest[middle] = min(count, left_to_take)
            left_to_take -= fastest[middle]
        # ``mean_of`` takes each unit for 10 ms, which is 200 times ours
        mean, error = mean_of(fastest)
        return mean / 200, error / 200

    def percentile(self, percent: int) -> Measured:
        """Return the milliseconds within which that share of the writes returned, by the nearest rank."""
        all_writes = self.took.total() + self.hung
        rank = (all_writes * percent + 99) // 100  # rounded up
        # a write that still hangs took at least a second, and has no upper bound
        lower_bounds = [(SECOND, self.hung)]
        upper_bounds = []
        for step, count in self.took.items():  # ``took`` counts the writes in buckets of latency
            shortest, longest = latency.span(step)
            lower_bounds.append((shortest, count))
            upper_bounds.append((longest, count))
        low = _ranked(lower_bounds, rank)
        high = _ranked(upper_bounds, rank)
        if low is None or high is None:
            return Measured(None, (low or 0) / 1e6, None, "ms", censored=True)
        return Measured((low + high) / 2e6, low / 1e6, high / 1e6, "ms")


def _ranked(counts: Sequence[tuple[int, int]], rank: int) -> int | None:
    """Return the value at that rank, counted from 1, of pairs of a value and its count; None if there are fewer."""
    passed = 0
    for value, count in sorted(counts):
        passed += count
        if count and passed >= rank:
            return value
    return None


def writes_in(test: TestFacts, phase: str) -> Writes:
    """Return the load's writes in that phase: before the fault, while the OSD was down, or during the rebuild.

    Raises:
        NothingToMeasure: there was no load, or the phase was too short.
        Inconclusive: the load's log doesn't cover the phase.
    """
    if test.load is None or test.load.why_not:
        raise NothingToMeasure(test.load.why_not if test.load else "the test started no load")
    rebuild = rebuild_of(test)
    load_began = min((window.since for window in test.load_windows), default=0)
    broken = rebuild.broken
    (marked_out, _), (_, rebuilt_until) = rebuild.begin, rebuild.surely
    phases = {BEFORE: (load_began, broken), DEGRADED: (broken, marked_out), REBUILDING: (marked_out, rebuilt_until)}
    if phase not in phases:
        raise Inconclusive(f"this version does not know {phase!r}")
    begin, end = phases[phase]
    windows = [window for window in test.load_windows if begin < window.until <= end]
    covered = sum(window.until - window.since for window in windows)
    if end - begin - covered > UNSEEN:
        raise Inconclusive(f"the load's log covers only {covered / SECOND:.0f} of {(end - begin) / SECOND:.0f} s")
    if min(covered, end - begin) < LEAST_LOAD:
        what = "the rebuild" if phase == REBUILDING else "that time"
        raise NothingToMeasure(f"{what} was too short to measure the load; repeat the test when Ceph has more data")
    return Writes.of(windows, test.load.block)


def _of_load(*, during: bool) -> Measure:
    return Measure(subject=REBUILDING if during else BEFORE)


def judge_load_throughput(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the MiB a second that the load wrote in that phase."""
    rate = writes_in(test, subject).throughput
    return Measured(rate, rate, rate, "MiB/s")


@Definition(
    judge_load_throughput,
    "MiB/s",
    below="{subject} wrote only {value} (objective: {objective})",
    remedy=_CLIENTS_FIRST,
    title="throughput",
    disproves=Premise.NOTHING,
)
def load_throughput(*, during: bool) -> Measure:
    """How many MiB a second the load wrote before the fault, or during the rebuild. Its rate is the limit."""
    return _of_load(during=during)


def judge_load_latency(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the 99th percentile of the write times in that phase."""
    return writes_in(test, subject).percentile(99)


@Definition(
    judge_load_latency,
    "ms",
    above="1 in 100 writes of {subject} took {value} or longer (objective: {objective})",
    remedy=_CLIENTS_FIRST,
    title="99th-percentile latency",
    disproves=Premise.NOTHING,
)
def load_latency(*, during: bool) -> Measure:
    """The 99th percentile of the load's write times before the fault or during the rebuild, in ms."""
    return _of_load(during=during)


def judge_load_slowdown(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many times as long a write of the load took during the rebuild as before the fault."""
    before = writes_in(test, BEFORE)
    during = writes_in(test, REBUILDING)
    if min(before.took.total(), during.took.total()) < 2:
        raise Inconclusive("hardly any write of the load returned")
    ratio = write_ratio(before.mean, during.mean, "during the rebuild")
    # writes that still hang leave no upper bound
    return replace(ratio, value=None, high=None) if during.percentile(99).censored else ratio


@Definition(
    judge_load_slowdown,
    "times",
    above="the load's writes took {value} as long while Ceph rebuilt (objective: {objective})",
    remedy=_CLIENTS_FIRST,
    title="slowdown",
    disproves=Premise.NOTHING,
)
def load_slowdown() -> Measure:
    """The load's write time during the rebuild, divided by that before the fault."""
    return _of_load(during=True)
