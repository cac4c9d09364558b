"""What became of canaries' numbered writes: whether they were lost, hung, came from two lives at once, or got slower.

Method: docs/explanation/method.md, "Writes". A guest's times are its own uptime. Each reading returned that uptime
between two moments of our clock, which relates the two.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import combinations
from math import sqrt
from typing import Any, Final, Protocol, TypeVar

from pytest_pveha.errors import Inconclusive
from pytest_pveha.judge.intervals import spells_of
from pytest_pveha.judge.measured import Measured, at_least, counted, number, seconds_down, seconds_up
from pytest_pveha.judge.measures.process_overlaps import ran_on
from pytest_pveha.judge.records import SECOND, TestFacts, text
from pytest_pveha.judge.registry import UNWATCHED, Definition, HasSid, Measure
from pytest_pveha.record.kinds import MOST, LedgerCheck, LedgerLine, LedgerRead, LedgerSilent, LedgerStart
from pytest_pveha.terms.finding import Premise
from pytest_pveha.terms.placement import Placement, node_in, seen_name

L = TypeVar("L", bound=LedgerLine)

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


@dataclass(slots=True)
class Life:
    """One incarnation of a guest, with its readings in order."""

    name: str
    readings: list[WritesReading] = field(default_factory=list)

    def offset(self) -> tuple[int, int]:
        """Return by how much our clock is ahead of its uptime (ns), by all readings: least and greatest."""
        offsets = [(reading.asked - reading.uptime - STEP, reading.answered - reading.uptime) for reading in self.seen]
        return min(low for low, _ in offsets), max(high for _, high in offsets)

    @property
    def seen(self) -> list[_Seen]:
        """The readings that have its uptime."""
        return [
            _Seen(reading.asked, reading.answered, reading.uptime)
            for reading in self.readings
            if reading.uptime is not None
        ]

    def ours(self, uptime: int) -> tuple[int, int]:
        """Return between which moments of our clock it had that uptime, by the reading nearest to it."""
        near = min(self.seen, key=lambda reading: abs(reading.uptime - uptime))
        astray = round(abs(near.uptime - uptime) * RATE)
        offset = uptime - near.uptime
        return near.asked + offset - STEP - astray, near.answered + offset + STEP + astray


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
    """Return whether the canary is replicated, HA recovered it from its node, and it lost no more than its RPO."""
    rpo = test.scene.canary(subject).rpo
    home = Placement.of(test.scene.guest(subject).was).node
    if not rpo or not (test.told(f"boots/{home}") or any(home in fault.down for fault in test.faults)):
        return False
    try:
        most = judge_data_loss(test, subject, {}).high
    except Inconclusive:  # no write is left if the replica is older than the first
        most = _span_of_lost_writes(test, subject)
    return most is not None and most <= rpo


def _span_of_lost_writes(test: TestFacts, subject: str) -> float | None:
    """Return for how long the canary wrote at most. A node that is cut off goes on writing after the fault."""
    started = {row.incarnation: row.asked for row in reversed(_events(test, subject, "start", LedgerStart))}
    losses = [row for row in _checks(test, subject) if row.lost > 0]
    if any(row.of not in started for row in losses):
        return None
    lives, fault = {life.name: life for life in lives_of(test, subject)}, test.fault()

    def end(row: LedgerCheck) -> int:
        life = lives.get(row.of)
        if fault is None or fault.bounds is None or life is None or not life.seen or row.last_ack is None:
            return row.answered
        return min(row.answered, max(fault.bounds[1], life.ours(row.last_ack)[1]))

    return seconds_up(max(end(row) - started[row.of] for row in losses))


def judge_lost_writes(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many writes that had been read back as durable were missing at a later check.

    A write whose chain is broken counts too, since its content was changed.
    """
    del params
    begin = _begin(test)
    lives = lives_of(test, subject)
    before = [row.answered for life in lives for row in life.readings if row.answered <= begin and row.last_ack]
    if not before:
        raise Inconclusive(f"no write of {subject} was read back before the fault{_why_unread(test, subject)}")
    old = begin - max(before)
    if old > FRESH:
        raise Inconclusive(
            f"its writes were read back last {seconds_up(old):.1f} s before the fault, which is too early to tell"
        )
    checks = _looked(test, subject, begin)
    lost = surely_lost(test, subject)
    broken = sum(row.broken for life in lives for row in life.readings)
    durable = max(row.durable for row in checks)
    gone = _silent_later(test, subject)
    count = counted(lost + broken, None if gone else lost + broken)
    details = f"of {durable} that were durable" + (f", {broken} of them changed" if broken else "") + gone
    if not lost and any(check.lost for check in checks):
        details += "; its replica lacked the last ones, within its RPO"
    return Measured(count.value, count.low, count.high, "count", about=details)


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
    """Return the seconds of acknowledged writes that are lost.

    They count at least until the last write that was read back, and at most until the fault. With ``copy`` in the
    parameters they are those missing in that copy, until it was checked first.
    """
    copy = text(params.get("copy"))
    begin = _begin(test) if not copy else 0
    checks = [
        row
        for row in _events(test, subject, "copy" if copy else "check", LedgerCheck)
        if row.asked >= begin and (not copy or row.copy == copy)
    ]
    if not checks:
        raise Inconclusive(f"its writes were not looked for{' in ' + copy if copy else ' after the fault'}")
    worst = max(checks, key=lambda row: row.lost)
    life = {row.name: row for row in lives_of(test, subject)}.get(worst.kept_of or "")
    kept, last = worst.kept_ack, worst.last_ack
    if life is None or kept is None or last is None or not life.seen:
        raise Inconclusive(f"when the last write of {subject} that is left was made cannot be told")
    if copy:
        low, high = life.ours(kept)
        end = worst.asked
        return Measured(None, seconds_down(max(0, end - high)), seconds_up(max(0, end - low)), "s")
    fault = test.fault()
    bounds = None if fault is None else fault.bounds
    if bounds is None:
        raise Inconclusive("when the fault took effect was not seen")
    surely = max(0, last - kept) if worst.of == life.name and worst.lost else 0
    kept_low, _ = life.ours(kept)
    rest = _acks_after(life, kept, bounds[1]) if not worst.lost else kept_low
    return Measured(None, seconds_down(surely), seconds_up(max(surely, bounds[1] - rest)), "s")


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


def _acks_after(life: Life, kept: int, end: int) -> int:
    """Return the earliest moment at which the last write that is left can have been acknowledged."""
    acks = [reading.last_ack for reading in life.readings if reading.last_ack is not None and reading.last_ack >= kept]
    return min(end, max((life.ours(ack)[0] for ack in acks), default=life.ours(kept)[0]))


def judge_write_stall(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the longest time in seconds without an acknowledged write since the fault, within one life of the guest.

    The clock of a guest that was frozen stood still too, so the time that passed on our clock is added. If the guest's
    clock jumped, the time that can't have passed on ours is subtracted.
    """
    del params
    fault = test.fault()
    begin = 0 if fault is None or fault.before is None else fault.before
    stalls: list[Measured] = []
    hung: list[Measured] = []
    spread: Counter[int] = Counter()
    lives = lives_of(test, subject)
    for life, later in zip(lives, [*lives[1:], None], strict=False):
        ended = None if later is None else _ended(test, subject, life, later)
        fenced = life is lives[0] and ended is not None and _loses_ceph_with_its_node(test, subject)
        for index, reading in enumerate(life.readings):
            if reading.answered > begin:
                spread.update(reading.gaps)
                drift = _drift(life.readings, index)
                stalls += _longest(reading, drift, life, begin)
                if reading is life.readings[-1] and not fenced:
                    hung += _unfinished(reading, drift, life, ended)
    if not stalls and not hung:
        raise Inconclusive(f"no write of {subject} was read back since the fault{_why_unread(test, subject)}")
    details = ""
    if count := sum(spread.values()):
        half, most = _share(spread, 0.5), _share(spread, 0.99)
        details = f"of {count} writes half came within {half:.2f} s of the one before, 99 % within {most:.2f} s"
    worst = max([*stalls, *hung], key=lambda reading: (reading.low, reading.high or 0))
    if worst.censored or (_checked(test, subject) >= begin and not _silent_later(test, subject)):
        # a shorter one that went on at the last look may have become the longest
        ends = [reading.high for reading in (worst, *hung)]
        high = None if None in ends else max(end for end in ends if end is not None)
        return Measured(worst.value if high == worst.high else None, worst.low, high, "s", worst.censored, details)
    return Measured(None, worst.low, None, "s", about=f"it was not read to the end{_why_unread(test, subject)}")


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


def _ended(test: TestFacts, subject: str, life: Life, later: Life) -> int | None:
    """Return by when (mono ns) that life was over: with its process or its node, or else when the next life wrote.

    None if that is unknown.
    """
    acks = [item.first_ack for item in later.readings if item.first_ack is not None]
    if not acks or not later.seen:
        return None
    last, until = life.readings[-1], later.ours(min(acks))[1]
    if until <= last.answered:
        return None  # both lived at the same time
    nodes = {node_in(item.what) for item in test.seen if item.what.startswith(seen_name("process", subject))}
    spells = [spell for node in nodes for spell in ran_on(test, subject, node, last.asked, until)]
    end = max((spell.end[1] for spell in spells if spell.begin[0] <= last.answered), default=until)
    # a process that began before the other's end may be the same life after a live migration
    return until if any(last.answered < spell.begin[0] <= end for spell in spells) else end


def _longest(reading: WritesReading, drift: tuple[int, int], life: Life, begin: int) -> list[Measured]:
    """Return the longest finished gap in one reading; nothing if it has none since the fault."""
    low_off, high_off = drift
    gaps = [stop - start for start, stop in reading.long if life.seen and life.ours(stop)[1] >= begin]
    short = max((gap for gap in reading.gaps if gap * STEP < SECOND), default=0) * STEP
    gap = max([*gaps, short])
    if not reading.gaps and not since_last_write(reading):
        return []
    if low_off > SECOND:  # the guest was frozen for so long, which its own clock didn't count
        return [Measured(None, seconds_down(max(low_off, gap)), seconds_up(gap + high_off + STEP), "s")]
    low, high = max(0, gap + min(0, low_off) - STEP), gap + max(0, high_off) + STEP
    return [Measured(seconds_down((low + high) // 2), seconds_down(low), seconds_up(high), "s")]


def _unfinished(last: WritesReading, drift: tuple[int, int], life: Life, ended: int | None) -> list[Measured]:
    """Return the gap that was not over at the last reading of a life. Other gaps are in the next reading."""
    since = since_last_write(last)
    if since + min(0, drift[1]) <= SECOND or last.last_ack is None:  # time by which the guest's clock jumped is no gap
        return []
    least = max(0, since + min(0, drift[0]))
    if ended is None:
        return [at_least(least)]
    most = max(least, ended - life.ours(last.last_ack)[0])  # it was over with that life
    return [Measured(None, seconds_down(least), seconds_up(most), "s")]


def since_last_write(reading: WritesReading) -> int:
    """Return the time (ns) from the last acknowledged write to the reading, by the guest's clock."""
    return 0 if reading.uptime is None or reading.last_ack is None else reading.uptime - reading.last_ack


def _drift(readings: list[WritesReading], index: int) -> tuple[int, int]:
    """Return by how much our clock advanced more than the guest's since the last reading: least and greatest (ns)."""
    before = [reading for reading in readings[:index] if reading.uptime is not None][::-1]
    after = [reading for reading in readings[index:] if reading.uptime is not None]
    if not before or not after or after[0] is not readings[index]:
        return 0, 0
    was_low, was_high = _ahead(before)
    is_low, is_high = _ahead(after)
    return is_low - was_high, is_high - was_low


def _ahead(readings: list[WritesReading]) -> tuple[int, int]:
    """Return by how much our clock is ahead of the guest's at the first of these readings: least and greatest (ns).

    The other readings narrow the bounds as long as they agree. Those with a quick answer are the most exact.
    """
    first = readings[0]
    low, high = -(1 << 62), 1 << 62
    for reading in readings[:NEAR]:
        assert reading.uptime is not None
        assert first.uptime is not None
        astray = round(abs(reading.uptime - first.uptime) * RATE)
        least, most = reading.asked - reading.uptime - STEP - astray, reading.answered - reading.uptime + astray
        if max(low, least) > min(high, most):
            break
        low, high = max(low, least), min(high, most)
    return low, high


def judge_double_runs(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many pairs of the guest's lives overlapped: the earlier still wrote after the later had begun."""
    del params
    lives = [
        life for life in lives_of(test, subject) if any(reading.first_ack is not None for reading in life.readings)
    ]
    if not lives:
        raise Inconclusive(f"no write of {subject} was read back{_why_unread(test, subject)}")
    _looked(test, subject, _begin(test))
    surely = perhaps = 0
    for first, second in combinations(lives, 2):
        if not first.seen or not second.seen:
            perhaps += 1  # one of them was never read while it lived
            continue
        (one_from, one_to), (other_from, other_to) = _span(first), _span(second)
        surely += max(one_from[1], other_from[1]) < min(one_to[0], other_to[0])
        perhaps += max(one_from[0], other_from[0]) < min(one_to[1], other_to[1])
    gone = _silent_later(test, subject)
    return replace(counted(surely, None if gone else max(surely, perhaps)), about=gone.removeprefix("; "))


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


def _span(life: Life) -> tuple[tuple[int, int], tuple[int, int]]:
    """Return the bounds (mono ns) of its first and of its last acknowledged write."""
    firsts = [reading.first_ack for reading in life.readings if reading.first_ack is not None]
    lasts = [reading.last_ack for reading in life.readings if reading.last_ack is not None]
    return life.ours(min(firsts)), life.ours(max(lasts))


def judge_write_slowdown(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many times as long a write takes after the last heal as before the first fault.

    If Ceph was watched, only writes after its rebuild count. ``rebuild_slowdown`` judges the earlier ones. With the
    parameter ``during``, the writes from the first fault to the last heal take the place of the later ones.
    The parameter ``enough`` takes the place of ``ENOUGH``.
    """
    begin = _begin(test)
    healed = max((fault.healed_at or begin for fault in test.faults), default=begin)
    enough = params.get("enough", ENOUGH)
    if params.get("during"):
        during = [one for one, span in _readings_with_spans(test, subject) if begin < one.answered and span[0] < healed]
        return _slower(test, subject, during, "during the fault", "during it", enough)
    after = [
        reading
        for reading, span in _readings_with_spans(test, subject)
        if reading.answered > healed and not _rebuilt(test, span)
    ]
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
    del params
    begin = _begin(test)
    if not any(surely[1] > max(begin, surely[0]) for surely, _ in _rebuilds(test)):
        raise Inconclusive("Ceph was not seen to make copies since the fault")
    meanwhile = [
        reading
        for reading, span in _readings_with_spans(test, subject)
        if span[0] >= begin and _rebuilt(test, span, all_=True)
    ]
    return _slower(test, subject, meanwhile, "while Ceph made copies", "meanwhile")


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
    begin = _begin(test)
    first = [reading for life in lives_of(test, subject) for reading in life.readings if reading.answered <= begin]
    before = _mean(first, subject, "before the fault", enough)
    return write_ratio(before, _mean(readings, subject, when, enough), word)


def write_ratio(before: tuple[float, float], after: tuple[float, float], word: str = "after") -> Measured:
    """Return how many times as long writes take, from two results of ``mean_of``."""
    low = max(0.0, after[0] - after[1]) / (before[0] + before[1])
    least = before[0] - before[1]
    high = None if least <= 0 else (after[0] + after[1]) / least
    means = f"{number(before[0] * 1000)} ms before, {number(after[0] * 1000)} ms {word}"
    return Measured(after[0] / before[0] if before[0] else None, low, high, "times", about=means)


def _readings_with_spans(test: TestFacts, subject: str) -> list[tuple[WritesReading, tuple[int, int]]]:
    """Return each reading, with the moments (mono ns) between which its writes were acknowledged.

    For an incarnation's first reading the first moment is unknown, and therefore 0.
    """
    return [
        (reading, (readings[index - 1].asked if index else 0, reading.answered))
        for life in lives_of(test, subject)
        for readings in [life.readings]
        for index, reading in enumerate(readings)
    ]


def _rebuilds(test: TestFacts) -> list[tuple[tuple[int, int], tuple[int, int]]]:
    """Return when Ceph surely made copies, and when it possibly did."""
    return test.once(("rebuilds",), lambda: _read_rebuilds(test))


def _read_rebuilds(test: TestFacts) -> list[tuple[tuple[int, int], tuple[int, int]]]:
    until = max((seen.high for seen in test.seen), default=0)
    last = max((run.last_end for run in test.runs if run.subject == "node:ceph:inside"), default=until)
    return [(spell.surely, spell.possibly) for spell in spells_of(test, "ceph/rebuilding", "yes", max(until, last))]


def _rebuilt(test: TestFacts, span: tuple[int, int], *, all_: bool = False) -> bool:
    """Return whether Ceph possibly made copies in some of that time or, with ``all_``, surely in all of it."""
    if all_:
        return any(surely[0] <= span[0] and span[1] <= surely[1] for surely, _ in _rebuilds(test))
    return any(possibly[0] < span[1] and span[0] < possibly[1] for _, possibly in _rebuilds(test))


def _mean(readings: list[WritesReading], subject: str, when: str, enough: int) -> tuple[float, float]:
    spread: Counter[int] = Counter()
    for reading in readings:  # a write that hung counts as a stall
        spread.update({size: times for size, times in reading.took.items() if size * STEP < SECOND})
    if (count := spread.total()) < enough:
        raise Inconclusive(f"{count} writes of {subject} were read back {when}, {enough} are needed")
    return mean_of(spread)


def mean_of(spread: Counter[int]) -> tuple[float, float]:
    """Return how many seconds a write took on average, and three standard errors of that.

    Args:
        spread: hundredths of a second → number of writes.
    """
    count = spread.total()
    mean = sum(value * times for value, times in spread.items()) / count
    variance = sum((value - mean) ** 2 * times for value, times in spread.items()) / count
    # begin and end are both rounded down to a step, so the errors cancel out on average
    return mean / 100, 3 * sqrt((variance + 1 / 6) / count) / 100


def _share(spread: Counter[int], part: float) -> float:
    """Return the value in seconds that this part of the counts doesn't exceed."""
    left = part * sum(spread.values())
    for value in sorted(spread):
        left -= spread[value]
        if left <= 0:
            break
    return (value + 1) / 100


def _looked(test: TestFacts, subject: str, begin: int) -> Sequence[LedgerCheck]:
    """Return all checks for durable writes. Raises Inconclusive if there was none after the fault."""
    if _checked(test, subject) < begin:
        raise Inconclusive(f"its writes were not looked for after the fault{_why_unread(test, subject)}")
    return _checks(test, subject)


def _checked(test: TestFacts, subject: str) -> int:
    """Return when (mono ns) durable writes were checked last; -1 if never."""
    return max((check.asked for check in _checks(test, subject)), default=-1)


def _silent_later(test: TestFacts, subject: str) -> str:
    """Return the end of a sentence if the guest was silent at a later reading, else an empty string."""
    last = _checked(test, subject)
    silent = any(silence.asked > last for silence in _events(test, subject, "silent", LedgerSilent))
    return f"; it was not read to the end{_why_unread(test, subject)}" if silent else ""


def _begin(test: TestFacts) -> int:
    fault = test.fault()
    if test.update is not None and test.opened_at is not None:
        return test.opened_at
    if fault is None or fault.before is None:
        raise Inconclusive("the test broke nothing, so there is no before and after")
    return fault.before


def _checks(test: TestFacts, subject: str) -> Sequence[LedgerCheck]:
    return _events(test, subject, "check", LedgerCheck)


def _events(test: TestFacts, subject: str, event: str, model: type[L]) -> Sequence[L]:
    lines = test.once(("ledger",), lambda: _by_guest(test.ledger)).get((subject, event), ())
    return [line for line in lines if isinstance(line, model)]


def _by_guest(ledger: Iterable[LedgerLine]) -> dict[tuple[str, str], list[LedgerLine]]:
    """Return the ledger's lines by guest and event."""
    lines: dict[tuple[str, str], list[LedgerLine]] = {}
    for line in ledger:
        lines.setdefault((line.guest, line.event), []).append(line)
    return lines


def _why_unread(test: TestFacts, subject: str) -> str:
    """Return the end of a sentence that says why nothing could be read."""
    silent = _events(test, subject, "silent", LedgerSilent)
    if silent:
        return f": {silent[-1].saw[:300]}"
    return "" if any(line.guest == subject for line in test.ledger) else ": it was not watched"


def lives_of(test: TestFacts, subject: str) -> list[Life]:
    """Return the guest's incarnations in the order of their first reading."""
    return test.once(("lives", subject), lambda: _read_lives(test, subject))


def _read_lives(test: TestFacts, subject: str) -> list[Life]:
    lives: dict[str, Life] = {}
    for line in _events(test, subject, "read", LedgerRead):
        name = line.of
        if name:
            lives.setdefault(name, Life(name)).readings.append(_reading(line))
    return list(lives.values())


def _reading(line: LedgerRead) -> WritesReading:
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
