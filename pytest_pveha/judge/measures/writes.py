"""What became of canaries' numbered writes: whether they were lost, hung, came from two lives at once, or got slower.

Method: contributing/judging.md, "Writes". A guest's times are its own uptime. Each reading returned that uptime
between two moments of our clock, which relates the two. A *life*, or incarnation, is one boot of the guest.
``life.ours(uptime)`` returns the earliest and the latest moment of our clock for that uptime. *Drift* is how much
further our clock advanced than the guest's: positive if the guest was frozen, and negative if its clock jumped ahead.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import combinations, islice, zip_longest
from math import sqrt
from typing import Any, Final, Protocol

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.intervals import ValuePeriod, shared, spells_of
from pytest_pveha.judge.measured import Measured, at_least, counted, greatest, number, seconds_down, seconds_up
from pytest_pveha.judge.measures.process_overlaps import ran_on
from pytest_pveha.judge.records import SECOND, TestFacts, text
from pytest_pveha.judge.registry import UNWATCHED, Definition, HasSid, Measure
from pytest_pveha.logbook.kinds import MOST, NEVER, LedgerCheck, LedgerLine, LedgerRead, LedgerSilent, LedgerStart
from pytest_pveha.terms.finding import Premise
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.placement import Placement, node_in, seen_name

STEP: Final = 10_000_000
"""The unit (ns) to which /proc/uptime is rounded down: proc(5)."""

FRESH: Final = 5 * SECOND
"""The greatest age (ns) of the last reading before a fault."""

ENOUGH: Final = 30
"""How many writes before the fault, and after it, are enough to compare them."""

NEAR: Final = 8
"""From how many readings on either side the offset of the guest's clock is taken."""

RATE: Final = 0.001
"""By which share a duration may differ between the guest's clock and ours: each is slewed by 500 ppm at most
(adjtimex(2)).
"""


@dataclass(frozen=True, slots=True)
class WritesReading:
    """One reading of one incarnation's writes, without impossible values."""

    asked: int
    answered: int
    uptime: int | None
    """The incarnation's uptime at the reading; None if another one lives by now."""
    broken: int
    first_ack: int | None
    last_ack: int | None
    gaps: Mapping[int, int]
    took: Mapping[int, int]
    long: tuple[tuple[int, int], ...]


@dataclass(frozen=True)
class Life:
    """One incarnation of a guest, with its readings in order."""

    name: str
    readings: list[WritesReading]

    @cached_property
    def drifts(self) -> list[tuple[int, int]]:
        """The ``_drift`` of each reading."""
        return [_drift(self.readings, index) for index in range(len(self.readings))]

    @cached_property
    def seen(self) -> list[_Seen]:
        """The readings that have its uptime."""
        return [
            _Seen(reading.asked, reading.answered, reading.uptime)
            for reading in self.readings
            if reading.uptime is not None
        ]

    @property
    def first_ack(self) -> int | None:
        """Its uptime at its first acknowledged write; None if no write was read back."""
        return min((reading.first_ack for reading in self.readings if reading.first_ack is not None), default=None)

    def ours(self, uptime: int) -> tuple[int, int]:
        """Return the earliest and latest moment of our clock at which this boot had that uptime."""
        nearest = min(self.seen, key=lambda reading: abs(reading.uptime - uptime))
        offset = uptime - nearest.uptime
        error = STEP + round(abs(offset) * RATE)
        return nearest.asked + offset - error, nearest.answered + offset + error


@dataclass(frozen=True, slots=True)
class _Seen:
    asked: int
    answered: int
    uptime: int


class HasCanary(HasSid, Protocol):
    """A guest that may be a canary."""

    @property
    def canary(self) -> bool: ...


def _of_canaries(guests: Iterable[HasCanary], params: dict[str, Any] | None = None) -> Measure:
    chosen = tuple(guest for guest in guests if guest.canary)
    if chosen:
        return Measure(guests=chosen, params=params or {})
    why = "none of the guests it is about is made for tests, so nobody writes in them (guests: canary: true)"
    return Measure(params={UNWATCHED: why})


def surely_lost(test: TestFacts, subject: str) -> int:
    """Return how many writes that had been read back as durable were missing when they were looked for.

    What a replica lacks within its RPO doesn't count.
    """
    lost = sum(max(0, row.lost) for row in _checks(test, subject))
    return 0 if lost and _within_rpo(test, subject) else lost


def _within_rpo(test: TestFacts, subject: str) -> bool:
    """Return whether the canary has an RPO, its node was lost, and it lost no more writes than that RPO allows."""
    rpo = test.scene.canary(subject).rpo
    if not rpo:
        return False
    home = Placement.of(test.scene.guest(subject).was).node
    lost_its_node = test.told(f"boots/{home}") or any(home in fault.down for fault in test.faults)
    if not lost_its_node:
        return False
    try:
        most = judge_data_loss(test, subject, {}).high
    except Inconclusive:  # no write is left if the replica is older than the first
        most = _span_of_lost_writes(test, subject)
    return most is not None and most <= rpo


def _span_of_lost_writes(test: TestFacts, subject: str) -> float | None:
    """Return the most seconds for which a boot of the canary that lost writes can have written.

    Returns None if the start of such a boot is unknown. A check's ``of`` names the boot whose writes it looked for.
    """
    started: dict[str, int] = {}
    for start in _events(test, subject, "start", LedgerStart):
        started.setdefault(start.incarnation, start.asked)
    losses = [check for check in _checks(test, subject) if check.lost > 0]
    if any(check.of not in started for check in losses):
        return None
    return seconds_up(max(_wrote_until(test, subject, check) - started[check.of] for check in losses))


def _wrote_until(test: TestFacts, subject: str, check: LedgerCheck) -> int:
    """Return by when the checked boot ("life") stopped writing. On an isolated node, that may be after the fault."""
    fault = test.fault()
    life = _life_named(test, subject, check.of)
    if fault is None or fault.bounds is None or life is None or check.last_ack is None:
        return check.answered
    _, fault_by = fault.bounds
    _, last_write_by = life.ours(check.last_ack)
    return min(check.answered, max(fault_by, last_write_by))


def _life_named(test: TestFacts, subject: str, name: str | None) -> Life | None:
    """Return that life of the guest; None unless it was read while it lived, which relates its clock to ours."""
    return next((life for life in lives_of(test, subject) if life.name == name and life.seen), None)


def _all_readings(test: TestFacts, subject: str) -> list[WritesReading]:
    readings = []
    for life in lives_of(test, subject):
        readings += life.readings
    return readings


def judge_lost_writes(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many writes that had been read back as durable were missing at a later check.

    A write that no longer fits the chain of hashes counts too, since its content was changed.
    """
    begin = _begin(test)
    readings = _all_readings(test, subject)
    before_fault = [reading.answered for reading in readings if reading.answered <= begin and reading.last_ack]
    if not before_fault:
        raise Inconclusive(f"no write of {subject} was read back before the fault{_why_unread(test, subject)}")
    age = begin - max(before_fault)
    if age > FRESH:
        raise Inconclusive(
            f"its writes were read back last {seconds_up(age):.1f} s before the fault, which is too early to tell"
        )

    checks = _require_checks(test, subject, begin)
    lost = surely_lost(test, subject)
    # ``broken`` counts the writes that don't fit the chain
    changed = sum(reading.broken for reading in readings)
    why_incomplete = _why_not_read_to_the_end(test, subject)
    details = f"of {max(check.durable for check in checks)} that were durable"
    if changed:
        details += f", {changed} of them changed"
    details += why_incomplete
    if not lost and any(check.lost for check in checks):
        details += "; its replica lacked the last ones, within its RPO"
    return replace(counted(lost + changed, None if why_incomplete else lost + changed), about=details)


@Definition(
    judge_lost_writes,
    "count",
    above="{subject} lost {value} of the writes that its disk had acknowledged",
    remedy="Check the disk's cache mode, and that the storage's caches survive a power loss",
    disproves=Premise.WRITES,
)
def lost_writes(guests: Iterable[HasCanary]) -> Measure:
    """How many confirmed writes each canary has lost."""
    return _of_canaries(guests)


def judge_data_loss(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the seconds from the last write that survived to the fault, which is the span of lost writes.

    The lower bound reaches only to the last write that we had read back. With ``copy`` in the parameters, it is the age
    of that copy's last write when the copy was checked.

    A life is one boot of the guest. The check has the uptimes of the last surviving write (``kept_ack``) and of the
    last one that we read back (``last_ack``). ``life.ours`` turns an uptime into bounds on our clock.
    """
    copy = text(params.get("copy"))
    check = _worst_check(test, subject, copy)
    life = _life_named(test, subject, check.kept_of)
    if life is None or check.kept_ack is None or check.last_ack is None:
        raise Inconclusive(f"when the last write of {subject} that is left was made cannot be told")
    kept_low, kept_high = life.ours(check.kept_ack)  # when the last surviving write was acknowledged
    if copy:
        least = max(0, check.asked - kept_high)
        most = max(0, check.asked - kept_low)
        return Measured(None, seconds_down(least), seconds_up(most), "s")

    fault = test.fault()
    if fault is None or fault.bounds is None:
        raise Inconclusive("when the fault took effect was not seen")
    _, fault_by = fault.bounds
    least = 0
    # nothing was lost, so the last write that we read back later has survived too
    if not check.lost:
        kept_low = _earliest_last_ack(life, check.kept_ack, fault_by)
    elif check.of == life.name:  # only the times of one life can be compared
        least = max(0, check.last_ack - check.kept_ack)
    return Measured(None, seconds_down(least), seconds_up(max(least, fault_by - kept_low)), "s")


def _worst_check(test: TestFacts, subject: str, copy: str) -> LedgerCheck:
    """Return the check that missed the most writes: in that copy, or else in the guest itself since the fault."""
    if copy:
        checks = [check for check in _events(test, subject, "copy", LedgerCheck) if check.copy == copy]
    else:
        begin = _begin(test)
        checks = [check for check in _checks(test, subject) if check.asked >= begin]
    if not checks:
        raise Inconclusive(f"its writes were not looked for{' in ' + copy if copy else ' after the fault'}")
    return max(checks, key=lambda check: check.lost)


@Definition(
    judge_data_loss,
    "s",
    above="{subject} lost the last {value} of its writes (objective: {objective})",
    remedy="Replicate or back up the guest more often, or move it to shared storage",
    disproves=Premise.NOTHING,
)
def data_loss(guests: Iterable[HasCanary], copy: str | None = None) -> Measure:
    """Seconds from each canary's last surviving write to the fault.

    Args:
        copy: of this guest, which was restored or started from a replica, and looked into with ``run.ledger``.
    """
    return _of_canaries(guests, {"copy": copy} if copy else {})


def _earliest_last_ack(life: Life, kept: int, end: int) -> int:
    """Return the earliest moment of our clock for the life's last write from uptime ``kept`` on; ``end`` at most."""
    acks = [reading.last_ack for reading in life.readings if reading.last_ack is not None and reading.last_ack >= kept]
    return min(end, max((life.ours(ack)[0] for ack in acks), default=life.ours(kept)[0]))


def judge_write_stall(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the longest time in seconds without an acknowledged write since the fault, within one life of the guest.

    The clock of a guest that was frozen stood still too, so the time that passed on our clock is added. If the guest's
    clock jumped, the time that can't have passed on ours is subtracted.
    """
    fault = test.fault()
    begin = 0 if fault is None or fault.before is None else fault.before
    finished = list(_finished_stalls(test, subject, begin))
    unfinished = list(_unfinished_stalls(test, subject, begin))
    if not finished and not unfinished:
        raise Inconclusive(f"no write of {subject} was read back since the fault{_why_unread(test, subject)}")

    # ``censored``: it hadn't ended at the last reading
    worst = max([*finished, *unfinished], key=lambda stall: (stall.low, stall.high or 0))
    was_read_to_the_end = _last_checked_at(test, subject) >= begin and not _why_not_read_to_the_end(test, subject)
    if not was_read_to_the_end and not worst.censored:
        return Measured(None, worst.low, None, "s", about=f"it was not read to the end{_why_unread(test, subject)}")
    # a shorter one that went on at the last look may have become the longest
    high = greatest(stall.high for stall in (worst, *unfinished))
    value = worst.value if high == worst.high else None
    return Measured(value, worst.low, high, "s", worst.censored, _gaps_in_words(test, subject, begin))


def _finished_stalls(test: TestFacts, subject: str, begin: int) -> Iterator[Measured]:
    """Yield the longest finished gap between two writes in each reading since ``begin``."""
    for life in lives_of(test, subject):
        for reading, drift in zip(life.readings, life.drifts, strict=True):
            if reading.answered > begin and (reading.gaps or since_last_write(reading)):
                yield _longest_finished_gap(reading, drift, life, begin)


def _unfinished_stalls(test: TestFacts, subject: str, begin: int) -> Iterator[Measured]:
    """Yield the gap in writing that was still open at each boot's last reading, if that came after ``begin``."""
    lives = lives_of(test, subject)
    for life, next_life in zip_longest(lives, lives[1:]):
        if life.readings[-1].answered <= begin:
            continue
        ended = None if next_life is None else _end_of_life(test, subject, life, next_life)
        # the last writes on a node that was cut off count as downtime, not as a stall
        was_fenced = life is lives[0] and ended is not None and _loses_ceph_with_its_node(test, subject)
        if not was_fenced and (stall := _open_stall(life, ended)):
            yield stall


def _gaps_in_words(test: TestFacts, subject: str, begin: int) -> str:
    """Return how closely the writes since ``begin`` followed each other; empty if there were none."""
    gaps: Counter[int] = Counter()
    for reading in _all_readings(test, subject):
        if reading.answered > begin:
            gaps.update(reading.gaps)
    if not gaps.total():
        return ""
    half = _percentile(gaps, 0.5)
    most = _percentile(gaps, 0.99)
    return f"of {gaps.total()} writes half came within {half:.2f} s of the one before, 99 % within {most:.2f} s"


@Definition(
    judge_write_stall,
    "s",
    above="the writes of {subject} hung for {value} (objective: {objective})",
    remedy="Check how long the storage takes to fail over: its timeouts, paths and monitors",
    disproves=Premise.CEPH | Premise.IF_TRIED,
)
def write_stall(guests: Iterable[HasCanary]) -> Measure:
    """The longest time without an acknowledged write since the fault while each canary lived, in seconds."""
    return _of_canaries(guests)


def _loses_ceph_with_its_node(test: TestFacts, subject: str) -> bool:
    """Return whether a fault takes its node down. One that is cut off can't write until its reset: that is downtime."""
    home = Placement.of(test.scene.guest(subject).was).node
    return bool(test.scene.canary(subject).ceph) and any(home in fault.down for fault in test.faults)


def _end_of_life(test: TestFacts, subject: str, life: Life, later: Life) -> int | None:
    """Return by when (mono ns) one boot ("life") of the guest was over; None if that is unknown.

    It ended with its process or its node, or at the latest when the ``later`` boot wrote.
    """
    if later.first_ack is None or not later.seen:
        return None
    last = life.readings[-1]
    _, next_wrote_by = later.ours(later.first_ack)
    if next_wrote_by <= last.answered:
        return None  # both lived at the same time
    process_spans = []
    for node in {node_in(seen.what) for seen in test.told(seen_name("process", subject))}:
        process_spans += [stay.possibly for stay in ran_on(test, subject, node, last.asked, next_wrote_by)]
    # the end of the process that ran at this boot's last reading
    process_end = max((end for start, end in process_spans if start <= last.answered), default=next_wrote_by)
    # a process that began before the other's end may be the same life after a live migration
    may_have_migrated = any(last.answered < start <= process_end for start, _ in process_spans)
    return next_wrote_by if may_have_migrated else process_end


def _longest_finished_gap(reading: WritesReading, drift: tuple[int, int], life: Life, begin: int) -> Measured:
    """Return the longest finished gap since ``begin`` in one reading, corrected by the ``drift`` of the guest's clock.

    A reading counts gaps under a second by their length, and lists the longer ones with their times.
    """
    short_gaps = [steps * STEP for steps in reading.gaps if steps * STEP < SECOND]  # ``gaps`` counts in steps
    gap = max(short_gaps, default=0)
    for start, stop in reading.long:
        if life.seen and life.ours(stop)[1] >= begin:  # by our clock, the gap may have ended after ``begin``
            gap = max(gap, stop - start)
    least_drift, most_drift = drift  # how much further our clock advanced than the guest's
    if least_drift > SECOND:  # the guest was frozen for so long, which its own clock didn't count
        return Measured(None, seconds_down(max(least_drift, gap)), seconds_up(gap + most_drift + STEP), "s")
    # a jump of the guest's clock can only shorten the true gap, and a freeze only lengthen it
    low = max(0, gap + min(0, least_drift) - STEP)
    high = gap + max(0, most_drift) + STEP
    return Measured(seconds_down((low + high) // 2), seconds_down(low), seconds_up(high), "s")


def _open_stall(life: Life, ended: int | None) -> Measured | None:
    """Return the gap in writing that was still open at the life's last reading; None if it is a second or less.

    ``ended`` is by when the life was over, which bounds the gap; None if that is unknown.
    """
    last = life.readings[-1]
    gap_by_guest = since_last_write(last)
    least_drift, most_drift = life.drifts[-1]
    # A jump of the guest's clock (negative drift) is no gap. This test subtracts the smallest possible jump, and the
    # lower bound below subtracts the largest.
    if last.last_ack is None or gap_by_guest + min(0, most_drift) <= SECOND:
        return None
    shortest = max(0, gap_by_guest + min(0, least_drift))
    if ended is None:
        return at_least(shortest)
    earliest_last_write, _ = life.ours(last.last_ack)
    return Measured(None, seconds_down(shortest), seconds_up(max(shortest, ended - earliest_last_write)), "s")


def since_last_write(reading: WritesReading) -> int:
    """Return the time (ns) from the last acknowledged write to the reading, by the guest's clock."""
    return 0 if reading.uptime is None or reading.last_ack is None else reading.uptime - reading.last_ack


def _drift(readings: list[WritesReading], index: int) -> tuple[int, int]:
    """Return the bounds (ns) of how much further our clock advanced than the guest's since the previous reading."""
    if readings[index].uptime is None:
        return 0, 0
    earlier_newest_first = _nearest(readings, range(index - 1, -1, -1))
    if not earlier_newest_first:
        return 0, 0
    old_low, old_high = _clock_offset(earlier_newest_first)
    new_low, new_high = _clock_offset(_nearest(readings, range(index, len(readings))))
    return new_low - old_high, new_high - old_low


def _nearest(readings: list[WritesReading], indexes: range) -> list[WritesReading]:
    """Return the first ``NEAR`` readings at these indexes that have an uptime."""
    return list(islice((readings[index] for index in indexes if readings[index].uptime is not None), NEAR))


def _clock_offset(readings: list[WritesReading]) -> tuple[int, int]:
    """Return by how much our clock is ahead of the guest's at the first of these readings: least and greatest (ns).

    The guest read its uptime, rounded down to a ``STEP``, between our question and its answer. The nearest other
    readings narrow the bounds as long as they agree, with an allowance for the clocks' different rates (``slew``).
    """
    first_uptime = readings[0].uptime or 0
    low = -NEVER
    high = NEVER
    for reading in readings:
        uptime = reading.uptime or 0
        slew = round(abs(uptime - first_uptime) * RATE)
        narrower_low = max(low, reading.asked - uptime - STEP - slew)
        narrower_high = min(high, reading.answered - uptime + slew)
        if narrower_low > narrower_high:
            break
        low = narrower_low
        high = narrower_high
    return low, high


def judge_double_runs(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many pairs of the guest's boots ("lives") overlapped: one still wrote after the next had begun.

    The lower bound counts the pairs that surely did, and the upper one those that may have.
    """
    lives = [life for life in lives_of(test, subject) if life.first_ack is not None]
    if not lives:
        raise Inconclusive(f"no write of {subject} was read back{_why_unread(test, subject)}")
    _require_checks(test, subject, _begin(test))  # raises unless it was read after the fault
    surely = perhaps = 0
    for first, second in combinations(lives, 2):
        if not first.seen or not second.seen:
            perhaps += 1  # one of them was never read while it lived
            continue
        both = [[_writing_time(first)], [_writing_time(second)]]
        if shared(both, surely=True):
            surely += 1
        if shared(both, surely=False):
            perhaps += 1
    why_incomplete = _why_not_read_to_the_end(test, subject)
    most = None if why_incomplete else max(surely, perhaps)
    return replace(counted(surely, most), about=why_incomplete.removeprefix("; "))


@Definition(
    judge_double_runs,
    "count",
    above="{subject} ran twice at the same time, and both copies wrote to its disk",
    remedy="Find out why the guest's old node wasn't reset in time. If the guest is yours, check its disks for damage",
    disproves=Premise.WATCHDOG | Premise.TESTED,
)
def double_runs(guests: Iterable[HasCanary]) -> Measure:
    """How many pairs of a canary's instances wrote at the same time."""
    return _of_canaries(guests)


def _writing_time(life: Life) -> ValuePeriod:
    """Return the time from the life's first to its last acknowledged write, by our clock."""
    last_ack = max(reading.last_ack for reading in life.readings if reading.last_ack is not None)
    return ValuePeriod(life.ours(life.first_ack or 0), life.ours(last_ack))


def judge_write_slowdown(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many times as long a write takes after the last heal as before the first fault.

    If Ceph was watched, only writes after its rebuild count. ``rebuild_slowdown`` judges the earlier ones. With the
    parameter ``during``, the writes from the first fault to the last heal take the place of the later ones.
    The parameter ``enough`` takes the place of ``ENOUGH``.
    """
    begin = _begin(test)
    healed = max((fault.healed_at or begin for fault in test.faults), default=begin)
    enough = params.get("enough", ENOUGH)
    readings = _readings_with_spans(test, subject)
    if params.get("during"):
        during = [reading for reading, (since, until) in readings if begin < until and since < healed]
        return _slower(test, subject, during, "during the fault", "during it", enough)
    after = [reading for reading, span in readings if reading.answered > healed and not _may_have_rebuilt(test, span)]
    return _slower(test, subject, after, "after the heal", "after", enough)


@Definition(
    judge_write_slowdown,
    "times",
    above="the writes of {subject} take {value} as long as before the fault (objective: {objective})",
    remedy="Check the storage's load, and that all its paths are back",
    disproves=Premise.NOTHING,
)
def write_slowdown(guests: Iterable[HasCanary]) -> Measure:
    """Each canary's write time after the recovery, divided by that before."""
    return _of_canaries(guests)


def judge_rebuild_slowdown(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many times as long a write takes while Ceph makes copies as before the first fault.

    Raises:
        Inconclusive: no copies were seen being made, or too few writes were read back that were made meanwhile.
    """
    begin = _begin(test)
    rebuilds = [rebuild.surely for rebuild in _rebuilds(test)]
    if not any(end > max(begin, start) for start, end in rebuilds):
        raise Inconclusive("Ceph was not seen to make copies since the fault")
    during_rebuilds = []
    for reading, (since, until) in _readings_with_spans(test, subject):
        if since >= begin and any(start <= since and until <= end for start, end in rebuilds):
            during_rebuilds.append(reading)
    return _slower(test, subject, during_rebuilds, "while Ceph made copies", "meanwhile")


@Definition(
    judge_rebuild_slowdown,
    "times",
    above="the writes of {subject} took {value} as long while Ceph rebuilt (objective: {objective})",
    remedy="Give clients priority over recovery, for example with Ceph's mClock profile high_client_ops",
    disproves=Premise.NOTHING,
)
def rebuild_slowdown(guests: Iterable[HasCanary], why_not: str = "") -> Measure:
    """Each canary's write time while Ceph rebuilds, divided by that before the fault.

    Args:
        why_not: why none are to be made; then it is listed as not proven.
    """
    if why_not:
        return Measure(params={UNWATCHED: why_not})
    return _of_canaries(guests)


def _slower(
    test: TestFacts, subject: str, readings: list[WritesReading], when: str, word: str, enough: int = ENOUGH
) -> Measured:
    """Return how many times as long the writes of these readings took as those before the fault.

    Args:
        when: names their time in the error for too few writes; ``word`` does so beside their mean.
    """
    begin = _begin(test)
    before_fault = [reading for reading in _all_readings(test, subject) if reading.answered <= begin]
    mean_before = _mean(before_fault, subject, "before the fault", enough)
    return write_ratio(mean_before, _mean(readings, subject, when, enough), word)


def write_ratio(before: tuple[float, float], after: tuple[float, float], word: str = "after") -> Measured:
    """Return how many times as long writes take, from two pairs of a mean write time and its error (s).

    ``word`` names the later time in the remark.
    """
    (old, old_error) = before
    (new, new_error) = after
    value = new / old if old else None
    low = max(0.0, new - new_error) / (old + old_error)
    high = (new + new_error) / (old - old_error) if old > old_error else None
    means = f"{number(old * 1000)} ms before, {number(new * 1000)} ms {word}"
    return Measured(value, low, high, "times", about=means)


def _readings_with_spans(test: TestFacts, subject: str) -> list[tuple[WritesReading, tuple[int, int]]]:
    """Return each reading, with the moments (mono ns) between which its writes were acknowledged.

    For an incarnation's first reading the first moment is unknown, and therefore 0.
    """
    readings = []
    for life in lives_of(test, subject):
        since = 0
        for reading in life.readings:
            readings.append((reading, (since, reading.answered)))
            since = reading.asked
    return readings


def _rebuilds(test: TestFacts) -> list[ValuePeriod]:
    """Return when Ceph made copies."""
    return test.once_per_event(("rebuilds",), lambda: _read_rebuilds(test))


def _read_rebuilds(test: TestFacts) -> list[ValuePeriod]:
    last_change = max((seen.high for seen in test.seen), default=0)
    last_answer = max((streak.last_end for streak in test.runs if streak.subject == "node:ceph:inside"), default=0)
    return spells_of(test, "ceph/rebuilding", "yes", max(last_change, last_answer))


def _may_have_rebuilt(test: TestFacts, span: tuple[int, int]) -> bool:
    """Return whether Ceph possibly made copies in some of that time."""
    since, until = span
    return any(rebuild.begin[0] < until and since < rebuild.end[1] for rebuild in _rebuilds(test))


def _mean(readings: list[WritesReading], subject: str, when: str, enough: int) -> tuple[float, float]:
    """Return ``mean_of`` the readings' write times. Raises Inconclusive if they have fewer than ``enough`` writes."""
    writes_by_length: Counter[int] = Counter()
    for reading in readings:  # a write that hung counts as a stall
        writes_by_length.update({size: times for size, times in reading.took.items() if size * STEP < SECOND})
    if (count := writes_by_length.total()) < enough:
        raise Inconclusive(f"{count} writes of {subject} were read back {when}, {enough} are needed")
    return mean_of(writes_by_length)


def mean_of(spread: Counter[int]) -> tuple[float, float]:
    """Return how many seconds a write took on average, and three standard errors of that.

    Args:
        spread: hundredths of a second → number of writes.
    """
    count = spread.total()
    mean = sum(value * times for value, times in spread.items()) / count
    variance = sum((value - mean) ** 2 * times for value, times in spread.items()) / count
    # begin and end are both rounded down to a step; that cancels out on average, and adds 1/6 to the variance
    return mean / 100, 3 * sqrt((variance + 1 / 6) / count) / 100


def _percentile(spread: Counter[int], part: float) -> float:
    """Return the percentile ``part``, such as 0.99, in seconds. ``spread`` counts hundredths of a second."""
    writes_left = part * sum(spread.values())
    for value in sorted(spread):
        writes_left -= spread[value]
        if writes_left <= 0:
            break
    return (value + 1) / 100  # the values are rounded down, so take the upper end


def _require_checks(test: TestFacts, subject: str, begin: int) -> Sequence[LedgerCheck]:
    """Return all checks for durable writes. Raises Inconclusive if there was none after the fault."""
    if _last_checked_at(test, subject) < begin:
        raise Inconclusive(f"its writes were not looked for after the fault{_why_unread(test, subject)}")
    return _checks(test, subject)


def _last_checked_at(test: TestFacts, subject: str) -> int:
    """Return when (mono ns) durable writes were checked last; -1 if never."""
    return max((check.asked for check in _checks(test, subject)), default=-1)


def _why_not_read_to_the_end(test: TestFacts, subject: str) -> str:
    """Return the end of a sentence if the guest was silent at a later reading, else an empty string."""
    last = _last_checked_at(test, subject)
    silent = any(silence.asked > last for silence in _events(test, subject, "silent", LedgerSilent))
    return f"; it was not read to the end{_why_unread(test, subject)}" if silent else ""


def _begin(test: TestFacts) -> int:
    """Return when the fault was injected, or when the watched update began (mono ns)."""
    fault = test.fault()
    if test.update is not None and test.opened_at is not None:
        return test.opened_at
    if fault is None or fault.before is None:
        raise Inconclusive("the test broke nothing, so there is no before and after")
    return fault.before


def _checks(test: TestFacts, subject: str) -> Sequence[LedgerCheck]:
    return _events(test, subject, "check", LedgerCheck)


def _events[L: LedgerLine](test: TestFacts, subject: str, event: str, model: type[L]) -> Sequence[L]:
    ledger = test.once_per_event(("ledger",), lambda: grouped(test.ledger, lambda line: (line.guest, line.event)))
    return [line for line in ledger.get((subject, event), ()) if isinstance(line, model)]


def _why_unread(test: TestFacts, subject: str) -> str:
    """Return the end of a sentence that says why nothing could be read."""
    silent = _events(test, subject, "silent", LedgerSilent)
    if silent:
        return f": {silent[-1].saw[:300]}"
    return "" if any(line.guest == subject for line in test.ledger) else ": it was not watched"


def lives_of(test: TestFacts, subject: str) -> list[Life]:
    """Return the guest's incarnations in the order of their first reading."""
    return test.once_per_event(("lives", subject), lambda: _read_lives(test, subject))


def _read_lives(test: TestFacts, subject: str) -> list[Life]:
    lines_by_life = grouped(_events(test, subject, "read", LedgerRead), lambda line: line.of)
    return [Life(name, list(map(_reading, lines))) for name, lines in lines_by_life.items() if name]


def _reading(line: LedgerRead) -> WritesReading:
    """Convert a journal line, without its impossible values. Only the life that answered (``mine``) has an uptime."""
    return WritesReading(
        asked=line.asked,
        answered=line.answered,
        uptime=line.uptime if line.mine else None,
        broken=max(0, line.broken),
        first_ack=line.first_ack,
        last_ack=line.last_ack,
        gaps=_spread(line.gaps),
        took=_spread(line.took),
        long=tuple((start, stop) for start, stop in line.long if start <= stop),
    )


def _spread(pairs: Iterable[tuple[int, int]]) -> dict[int, int]:
    return {size: count for size, count in pairs if size >= 0 and 0 < count < MOST}
