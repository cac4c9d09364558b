"""How long each part of a run's events took, for each guest, node and link: what runs are compared by.

Method: contributing/judging.md, "Comparing runs".
"""

import statistics
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.crashed_guests import services_back
from pytest_pveha.judge.deaths import death_of
from pytest_pveha.judge.measures.durations import response
from pytest_pveha.judge.outages import OUTAGE_MEASURES
from pytest_pveha.judge.phases import first_start, phases
from pytest_pveha.judge.records import SECOND, RunFacts, TestFacts
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.judge.tested_fault import begin_of
from pytest_pveha.judge.watched_update import reboots
from pytest_pveha.logbook.journal import Line, of_kind
from pytest_pveha.logbook.kinds import Seen, TasksLine
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.tasks import MIGRATIONS
from pytest_pveha.terms.updates import CLEAN, UPDATE, WATCH

GUEST_START: Final = "guest start"
NODE_BOOT: Final = "node boot"
NODE_REBOOT: Final = "node reboot"
MIGRATION: Final = "migration"
RESTORE: Final = "restore"
CEPH_RECOVERY: Final = "Ceph recovery"
LINK_LATENCY: Final = "link latency"
FENCING: Final = "fencing by HA"
START_BY_HA: Final = "start by HA"

MASTER: Final = "CRM master"
"""The subject of HA's phases if the CRM master was lost."""
OTHER: Final = "another node"

_REJOINS: Final = 20
"""A node that is back so few seconds after a cut was healed may have booted long before."""

_PRACTICE: Final = "::test_dr_practice"
"""People decide how long this test takes, so it says nothing about the site's times."""

_MEASURED: Final = {"restore_time": RESTORE}
"""Measure → the phase that it measures."""
_CLEAN: Final = "all placement groups are active+clean"


class Sample(NamedTuple):
    """One measured value. The true value lies between ``low`` and ``high``."""

    of: str
    """The phase, or the measure's name."""
    subject: str
    """The guest, node or link; for HA's phases, which node was lost."""
    event: str
    """The test or event in which it was measured."""
    fault: str
    """The kind of fault, such as ``power-cut``; for measures also whether the CRM master was lost."""
    value: float
    low: float
    high: float
    unit: str = "s"
    more_is_better: bool = False

    def rounded(self) -> Sample:
        return self._replace(value=round(self.value, 3), low=round(self.low, 3), high=round(self.high, 3))


def samples(facts: RunFacts, lines: Iterable[Line], tests: Sequence[JudgedTest]) -> list[Sample]:
    """Return all samples of a run.

    Args:
        facts: of its journal.
        lines: its journal.
        tests: the tests of its verdict.json.
    """
    all_samples = list(_measures(facts, tests))
    seen_events: set[str] = set()
    for test in facts.tests.values():
        if test.stood_still:
            continue
        all_samples += _reboots(test)
        event = test.event or test.id  # tests that share a fault have one event, which is sampled once
        if event in seen_events or not test.faults or _PRACTICE in test.id:
            continue
        seen_events.add(event)
        all_samples += _of_event(test, event)
    all_samples += _migrations(lines)
    if facts.opened.scope == WATCH:  # an update happens once, so each guest and node is an event
        all_samples = [sample._replace(event=sample.subject, fault=UPDATE) for sample in all_samples]
    return [sample.rounded() for sample in all_samples]


def _of_event(test: TestFacts, event: str) -> Iterator[Sample]:
    """Yield a sample for each phase of the test's recovery, and those of its pings; none if no fault took effect."""
    try:
        begin = begin_of(test)
    except Inconclusive:
        return
    for phase, subject, low, high in _phases(test, begin):
        low = max(0.0, low)
        high = max(0.0, high)
        yield Sample(phase, subject, event, _kind(test), (low + high) / 2, low, high)
    yield from _echoes(test, event)


def _reboots(test: TestFacts) -> Iterator[Sample]:
    """Yield for how long each node was away that rebooted cleanly during an update."""
    for reboot in reboots(test):
        away = reboot.away
        if reboot.shutdown == CLEAN and away.low and away.value is not None and away.high is not None:
            yield Sample(NODE_REBOOT, reboot.node, test.id, "", away.value, away.low, away.high)


def _kind(test: TestFacts) -> str:
    fault = test.fault()
    return "" if fault is None else fault.proves


def _measures(facts: RunFacts, tests: Sequence[JudgedTest]) -> Iterator[Sample]:
    """Yield a sample for each claim in the verdict's tests that has both bounds."""
    for judged in tests:
        test = facts.tests.get(judged.id)
        for claim in judged.claims:
            if test is None or _PRACTICE in test.id or claim.low is None or claim.high is None:
                continue
            fault = f"{_kind(test)} of {_lost(test)}"
            if claim.measure in OUTAGE_MEASURES and services_back(test, claim.subject):
                fault += ", until its services"  # a time that ends with its probes' response is shorter
            yield Sample(
                of=_MEASURED.get(claim.measure, claim.measure),
                subject=claim.subject,
                event=test.event or test.id,
                fault=fault,
                value=(claim.low + claim.high) / 2 if claim.value is None else claim.value,
                low=claim.low,
                high=claim.high,
                unit=claim.unit,
                more_is_better=claim.op == "at_least",
            )


class _Duration(NamedTuple):
    """How long a phase took, with bounds in seconds."""

    phase: str
    subject: str
    low: float
    high: float


class _Moment(NamedTuple):
    """The bounds of a moment, in ns."""

    earliest: int
    latest: int


def _phases(test: TestFacts, begin: int) -> Iterator[_Duration]:
    """Yield how long each phase of the test's recovery took: HA's, the guests' starts, node boots, and Ceph's."""
    victims: set[str] = set()
    for fault in test.faults:
        victims.update(fault.of)
    yield from _by_ha(test)
    yield from _guest_starts(test, begin, victims)
    for node in sorted(victims):
        if (boot := _boot(test, node, begin)) is not None:
            yield _Duration(NODE_BOOT, node, *boot)
    yield from _ceph_recoveries(test)


def _guest_starts(test: TestFacts, begin: int, victims: set[str]) -> Iterator[_Duration]:
    """Yield how long each guest took from the start of its process on another node until it responded."""
    for sid in sorted(test.scene.guests):
        start = first_start(test, sid, begin, *victims)
        if start is None or start.low is None:
            continue
        try:
            recovered = response(test, sid)
        except Inconclusive:
            continue
        if recovered.high is not None and recovered.high > start.high:
            seconds = _between(_Moment(start.low, start.high), _Moment(recovered.low, recovered.high))
            yield _Duration(GUEST_START, sid, *seconds)


def _ceph_recoveries(test: TestFacts) -> Iterator[_Duration]:
    """Yield how long Ceph took from the last heal until it was clean."""
    healed = max((fault.heal_at or 0 for fault in test.faults), default=0)
    for expected in test.expects:
        low = expected.low
        high = expected.high
        if expected.condition == _CLEAN and expected.outcome == "met" and low and high and 0 < healed < low:
            yield _Duration(CEPH_RECOVERY, "cluster", *_between(_Moment(healed, healed), _Moment(low, high)))


def _between(start: _Moment, end: _Moment) -> tuple[float, float]:
    """Return the least and the most seconds between two moments."""
    return (end.earliest - start.latest) / SECOND, (end.latest - start.earliest) / SECOND


def _lost(test: TestFacts) -> str:
    """Return ``MASTER`` if the cluster lost its CRM master, which makes a recovery a minute longer; else ``OTHER``."""
    changed = any(seen.old not in (None, "", seen.new) for seen in test.told("master"))
    return MASTER if changed else OTHER


def _by_ha(test: TestFacts) -> Iterator[_Duration]:
    """Yield how long HA took to fence, and then to start the last guest elsewhere."""
    by_name = {phase.name: phase for phase in phases(test)}
    fenced = by_name.get("acknowledged")
    running = by_name.get("running")
    if fenced is None:
        return
    subject = _lost(test)
    yield _Duration(FENCING, subject, fenced.low, fenced.high)
    if running is not None:
        yield _Duration(START_BY_HA, subject, running.low - fenced.high, running.high - fenced.low)


def _boot(test: TestFacts, node: str, begin: int) -> tuple[float, float] | None:
    """Return the least and most seconds from the node's power-on or reset until it rejoined; None if unknown.

    ``begin`` is when the test's fault took effect (mono ns). The boot counts from the power-on if the BMC was seen to
    report “off”, and otherwise from the node's death.
    """
    # ``told`` has the observed changes of a value, each between the moments ``low`` and ``high``
    left_cluster = _change(test.told(f"membership/{node}"), "offline", begin)
    rejoined = None if left_cluster is None else _change(test.told(f"membership/{node}"), "online", left_cluster.high)
    if rejoined is None:
        return None
    heals = [fault.heal_at for fault in test.faults if fault.heal_at is not None]
    off = _change(test.told(f"chassis/{node}"), "off", begin)
    if off is not None:
        on = _power_on(test, node, off, heals)
        if on is None or on.latest > rejoined.high:
            return None
        return _between(on, _Moment(rejoined.low, rejoined.high))
    # it rejoined right after a cut was healed, so it may have booted long before
    if any(rejoined.low - _REJOINS * SECOND < at <= rejoined.high for at in heals):
        return None
    try:
        death = death_of(test, node)
    except Inconclusive:
        return None
    return _between(_Moment(death.low, death.high), _Moment(rejoined.low, rejoined.high))


def _power_on(test: TestFacts, node: str, off: Seen, heals: Sequence[int]) -> _Moment | None:
    """Return when the node got power again after its BMC had said ``off``; None if that wasn't seen."""
    on = _change(test.told(f"chassis/{node}"), "on", off.high)
    if on is None:
        return None
    # only the heal switches the node on, and a late BMC still says "off" after that
    earliest = max((at for at in heals if off.high <= at <= on.high), default=on.low)
    return _Moment(earliest, on.high)


def _change(seen: Iterable[Seen], new: str, since: int) -> Seen | None:
    """Return the first observed change to that value since that moment."""
    return next((row for row in seen if row.new == new and row.old not in (None, new) and row.high >= since), None)


def _echoes(test: TestFacts, event: str) -> Iterator[Sample]:
    """Yield the middle round trip of each way between rooms; each source counts as an event."""
    for echo in test.echoes:
        if echo.times:
            middle = statistics.median(echo.times)
            way = f"{echo.source} → {echo.target}"
            yield Sample(LINK_LATENCY, way, f"{event} from {echo.source}", "", middle, middle, middle, "ms")


def _migrations(lines: Iterable[Line]) -> Iterator[Sample]:
    """Yield how long each migration's task took; Proxmox VE gives whole seconds."""
    for line, tasks in of_kind(lines, TasksLine):
        for task, number, seconds in tasks.took:
            if task in MIGRATIONS:
                subject = str(GuestId(MIGRATIONS[task], number))
                yield Sample(MIGRATION, subject, line.test or "", "", seconds, max(0.0, seconds - 1), seconds + 1)
