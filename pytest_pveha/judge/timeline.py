"""The data of the report's charts: each test's probes and expectations, in seconds since its fault."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import zip_longest

from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.outages import observed
from pytest_pveha.judge.phases import zero_of
from pytest_pveha.judge.rebuild_timeline import RebuildTimeline, rebuild_timeline
from pytest_pveha.judge.records import PROCESSES, TestFacts
from pytest_pveha.logbook.journal import Line
from pytest_pveha.logbook.kinds import ExpectLine, PathLine, Samples


@dataclass(frozen=True, slots=True)
class ChartedAnswers:
    """A probe gave this answer from ``start`` to ``end``. Nobody asked between segments."""

    start: float
    end: float
    answer: str
    saw: str


@dataclass(frozen=True, slots=True)
class ProbeTimeline:
    """One probe's answers in order."""

    probe: str
    subject: str
    what: str
    segments: tuple[ChartedAnswers, ...]


@dataclass(frozen=True, slots=True)
class Expectation:
    """An expected condition and its outcome. It came true between ``low`` and ``high``."""

    condition: str
    within: float | None
    outcome: str
    saw: str
    low: float | None
    high: float | None


@dataclass(frozen=True, slots=True)
class ChartedFault:
    """A fault of the test: its kind as in the coverage map, what it hit, and the node that it was aimed at."""

    fault: str
    of: tuple[str, ...]
    node: str = ""


@dataclass(frozen=True, slots=True)
class TestTimeline:
    """One test on its own time scale. Zero is the fault's effect, or the test's beginning if ``has_fault`` is False."""

    __test__ = False

    test: str
    roles: tuple[tuple[str, str], ...]
    has_fault: bool
    probes: tuple[ProbeTimeline, ...]
    expectations: tuple[Expectation, ...]
    paths: tuple[PathLine, ...] = ()
    broken: tuple[ChartedFault, ...] = ()
    observed: Mapping[str, str] = field(default_factory=dict)
    """Guest or service → the most that its probes saw: ``process``, ``port`` or ``application``."""
    rebuild: RebuildTimeline | None = None
    began: str = ""
    """The moment of its first line, in UTC."""


def timelines(lines: Sequence[Line]) -> list[TestTimeline]:
    """Return the timeline of every test in the order of the run. Never raises, whatever the lines contain."""
    began = {line.test: line.utc for line in reversed(lines)}
    return [replace(_timeline(test), began=began.get(test.id, "")) for test in gather(lines).tests.values()]


def _timeline(test: TestFacts) -> TestTimeline:
    """Return one test's chart data, in seconds since its fault took effect, or else since it began."""
    effect = zero_of(test)
    zero = effect if effect is not None else test.opened_at or 0
    probes = test.watched.keys() | {streak.probe for streak in test.runs}
    charted = sorted(name for name in probes if not name.startswith(PROCESSES))  # those say nothing to readers
    subjects = {watch.subject for watch in test.watched.values()}
    expectations = [_expectation(row, zero) for row in test.expects]
    faults = [fault for fault in test.faults if fault.proves and not fault.trial]
    return TestTimeline(
        test=test.id,
        roles=tuple(sorted(test.roles.items())),
        has_fault=effect is not None,
        probes=tuple(_probe(test, name, zero) for name in charted),
        expectations=(*expectations, *_audits(test)),
        paths=tuple(test.paths),
        rebuild=rebuild_timeline(test, zero),
        observed={subject: observed(test, subject) for subject in subjects},
        broken=tuple(ChartedFault(fault.proves, fault.of, fault.node or "") for fault in faults),
    )


def _probe(test: TestFacts, name: str, zero: int) -> ProbeTimeline:
    """Return the probe's answers as segments of the chart, one for each series of equal answers."""
    streaks = test.sampled(name)
    watch = test.watch(name)
    limit = test.limit(name)
    segments = []
    for streak, following in zip_longest(streaks, streaks[1:]):
        end = _end(streak, following, limit)
        segments.append(ChartedAnswers(_since(streak.first, zero), _since(end, zero), streak.answer, streak.saw))
    return ProbeTimeline(name, watch.subject or streaks[0].subject, watch.what, tuple(segments))


def _end(run: Samples, following: Samples | None, limit: int) -> int:
    """Return until when the last answer counts: until the next question, unless that came too late."""
    if following is None or following.first - run.last_end > limit:
        return run.last_end
    return max(run.first, following.first)


def _audits(test: TestFacts) -> Iterator[Expectation]:
    """Yield what audits and checks saw. After a fault there are a dozen, so those that found nothing are left out."""
    for row in test.audits:
        if row.answer != "yes" or not test.faults:
            yield Expectation(f"check {row.audit}", None, row.answer, row.saw, None, None)


def _expectation(row: ExpectLine, zero: int) -> Expectation:
    """Return an expectation's row for the chart, with its bounds in seconds since ``zero`` (mono ns)."""
    low = row.low
    high = row.high
    return Expectation(
        condition=row.condition,
        within=row.within,
        outcome=row.outcome,
        saw=row.saw,
        low=None if low is None else _since(low, zero),
        high=None if high is None else _since(high, zero),
    )


def _since(moment: int, zero: int) -> float:
    return (moment - zero) // 1000 / 1_000_000
