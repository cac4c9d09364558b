"""The figures of a run that an update can slow, each with the conditions under which two of them are alike.

Method: contributing/judging.md, "Comparing runs".
"""

import hashlib
import json
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain
from typing import Final, NamedTuple

from pytest_pveha.judge.guest_outages import live_migrations
from pytest_pveha.judge.records import FaultRecord, RunFacts, TestFacts, real
from pytest_pveha.judge.recovery_times import timed_boots, undamaged
from pytest_pveha.logbook.kinds import GroupBoot, GuestOutlook, Services, Timed
from pytest_pveha.results.history.samples import FENCING, MIGRATION, NODE_BOOT, START_BY_HA, Sample
from pytest_pveha.terms.fault_kinds import fault_kind
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.pytest_ids import function_of
from pytest_pveha.terms.tasks import STARTS
from pytest_pveha.terms.updates import WATCH

START_TASK: Final = "start task"
BOOT: Final = "boot"
PAUSE: Final = "migration's pause"
RESTORE_TASK: Final = "restore task"
DOWNTIME: Final = "downtime"

TEST_GUEST: Final = "test guest"
"""The subject of all test VMs. They are alike, and their nodes take turns."""
TEST_CONTAINER: Final = "test container"
OF_COPIES: Final = (Timed.COPY, Timed.LIVE_COPY)
"""The conditions of the figures that a restore measures."""

_AFTER_FAILOVER: Final = "failover"
_RESTORES: Final = ("qmrestore", "vzrestore")


class Figure(NamedTuple):
    """What one run has measured of one thing."""

    sample: Sample
    conditions: str = ""
    """How it was measured, such as in which test. Each has its own earlier figures."""
    setup: str = ""
    """A digest of what the owner may change, such as a guest's hardware. Another one begins anew."""
    work: float = 1.0
    """How much was done at once, such as bytes or boots. More work may take longer in proportion."""

    @property
    def key(self) -> tuple[str, str, str]:
        return self.sample.of, self.sample.subject, self.conditions


def figures(facts: RunFacts, samples: Sequence[Sample], test_guests: Collection[str]) -> list[Figure]:
    """Return one figure for each thing that the run has measured, from its facts and its samples."""
    guests = facts.outlook.guests if facts.outlook else {}
    samples_by_event = grouped(samples, lambda sample: sample.event)
    tests = [test for test in undamaged(facts) if not test.is_trial]
    groups = grouped(tests, lambda test: test.group or test.id)
    found: list[Figure] = []
    for test in tests:
        event = _Event(test, groups[test.group or test.id], guests, test_guests)
        found += event.figures(samples_by_event.get(event.name, ()))
    if facts.opened.scope == WATCH:
        found += [Figure(sample, WATCH) for sample in samples if sample.of == DOWNTIME]
    return typical(with_alike_test_guests(figure, test_guests) for figure in found)


def with_alike_test_guests(figure: Figure, test_guests: Collection[str]) -> Figure:
    sample = figure.sample
    if sample.subject not in test_guests:
        return figure
    subject = TEST_GUEST if GuestId.of(sample.subject).is_vm else TEST_CONTAINER
    return figure._replace(sample=sample._replace(subject=subject), setup="")


def typical(found: Iterable[Figure]) -> list[Figure]:
    """Return the middle one of each key's figures; of HA's phases the slowest, since timers have no outliers."""
    chosen = []
    for (of, _, _), alike in sorted(grouped(found, lambda figure: figure.key).items()):
        in_order = sorted(alike, key=lambda figure: (figure.sample.value, figure))
        chosen.append(in_order[-1] if of in (FENCING, START_BY_HA) else in_order[(len(in_order) - 1) // 2])
    return chosen


@dataclass(frozen=True)
class _Event:
    """One fault, one move of a node's guests, or one restore."""

    test: TestFacts
    group: Sequence[TestFacts]
    """The restores that were made together, with this one."""
    guests: Mapping[str, GuestOutlook]
    test_guests: Collection[str]

    @property
    def name(self) -> str:
        return self.test.event or self.test.id

    def figures(self, samples: Iterable[Sample]) -> Iterator[Figure]:
        yield from self._boots()
        yield from self._start_tasks()
        yield from self._restore_tasks()
        yield from filter(None, map(self._of_sample, samples))

    def _of_sample(self, sample: Sample) -> Figure | None:
        if sample.of == FENCING:
            return Figure(sample, self._fault_in_detail)
        if sample.of == START_BY_HA:  # it lasts until the last guest runs
            return Figure(sample, self._fault_in_detail, work=self._started_guests)
        if sample.of == NODE_BOOT:
            return Figure(sample, self._fault_in_detail)
        if sample.of == MIGRATION and sample.subject in self.test_guests:  # others depend on what their memory holds
            return Figure(sample)
        if sample.of == DOWNTIME and self._is_orderly and self._has_only_migrated(sample.subject):
            pause = sample._replace(of=PAUSE, fault=self._kind, value=round((sample.low + sample.high) / 2, 3))
            return Figure(pause, self._kind, self._setup_of(sample.subject))
        return None

    def _boots(self) -> Iterator[Figure]:
        for sid, boot in timed_boots(self.test, self.guests):
            if boot.missing or boot.unfinished:  # that has timed only our patience
                continue
            # a boot's lower bound is its first response, which says nothing about its end
            low = boot.low if sid in self.test_guests else boot.high
            sample = self._sample(BOOT, sid, boot.high, low, boot.high)
            conditions = _AFTER_FAILOVER if boot.after_failover else boot.by
            setup = _digest(self._setup_of(sid), _what_was_awaited(boot))
            yield Figure(sample, conditions, setup, self._boots_at_once(sid, boot))

    def _boots_at_once(self, sid: str, boot: Timed) -> float:
        """Return how many guests booted meanwhile, with this one: on average in a group, and else at most."""
        if boot.group is None:
            return max(1, self.guests.get(sid, GuestOutlook()).starts_together)
        load = boot.group.load
        return round(1 + load.delay / load.own, 3) if load and load.own else boot.group.copies

    @property
    def _restores_with_own_numbers(self) -> list[FaultRecord]:
        """A group gives a removed copy's number to the next one. We can't tell the tasks of these two apart."""
        faults = chain.from_iterable((*test.faults, *test.background) for test in self.group)
        uses = Counter(_number_of_copy(fault) for fault in faults if "copy" in fault.params)
        return [fault for fault in _restores(self.test) if uses[_number_of_copy(fault)] == 1]

    def _start_tasks(self) -> Iterator[Figure]:
        originals = {_number_of_copy(fault): fault.restores for fault in self._restores_with_own_numbers}
        for task, number, seconds in self.test.task_seconds:
            if task not in STARTS or (_restores(self.test) and number not in originals):
                continue
            guest = GuestId.vm(number) if task == "qmstart" else GuestId.container(number)
            if guest.is_container and not (originals or self._is_orderly):  # a crashed one waits for its disks
                continue
            sid = originals.get(number, str(guest))
            conditions = Timed.COPY if originals else ""
            yield Figure(self._task(START_TASK, sid, seconds), conditions, self._setup_of(sid), self._started_guests)

    def _restore_tasks(self) -> Iterator[Figure]:
        took = {number: seconds for task, number, seconds in self.test.task_seconds if task in _RESTORES}
        for fault in self._restores_with_own_numbers:
            seconds = took.get(_number_of_copy(fault))
            at_once = _restores(*self.group) if fault.params.get("is_shared") else [fault]
            size = sum(real(other.params.get("size")) or 0 for other in at_once)
            if seconds is not None and size:
                conditions = Timed.LIVE_COPY if fault.params.get("live") else Timed.COPY
                storages = _digest(fault.params.get("storage"), str(fault.params.get("volume")).partition(":")[0])
                yield Figure(self._task(RESTORE_TASK, fault.restores, seconds), conditions, storages, size)

    def _task(self, of: str, sid: str, seconds: float) -> Sample:
        """Proxmox VE gives whole seconds."""
        return self._sample(of, sid, seconds, max(0.0, seconds - 1), seconds + 1)

    def _sample(self, of: str, sid: str, value: float, low: float, high: float) -> Sample:
        return Sample(of, sid, self.name, self._kind, value, low, high).rounded()

    @property
    def _kind(self) -> str:
        fault = self.test.fault()
        return fault.proves if fault else ""

    @property
    def _fault_in_detail(self) -> str:
        fault = self.test.fault()
        daemon = fault.params.get("daemon", "") if fault else ""
        return f"{self._kind} {function_of(self.name)} {daemon}".rstrip()

    @property
    def _is_orderly(self) -> bool:
        """Whether the guests were only moved, and nothing has crashed."""
        return self.test.moves or (bool(self._kind) and fault_kind(self._kind).shuts_node_down)

    @property
    def _started_guests(self) -> int:
        return max(1, len({number for task, number, _ in self.test.task_seconds if task in STARTS}))

    def _has_only_migrated(self, sid: str) -> bool:
        number = GuestId.of(sid).number
        was_shut_down = any((task, of) == ("qmshutdown", number) for task, of, _ in self.test.task_seconds)
        return bool(live_migrations(self.test, sid)) and not was_shut_down

    def _setup_of(self, sid: str) -> str:
        return _digest(self.guests.get(sid, GuestOutlook()).settings)


def _restores(*tests: TestFacts) -> list[FaultRecord]:
    faults = chain.from_iterable(test.faults for test in tests)
    return [fault for fault in faults if fault.restores]


def _number_of_copy(restore: FaultRecord) -> str:
    return GuestId.of(str(restore.params.get("copy"))).number


def _what_was_awaited(boot: Timed) -> list[object]:
    """Return what else decides when a boot ends for us, such as a new service."""
    services = boot.services or Services()
    group = boot.group or GroupBoot()
    ports = sorted(services.ports)
    return [boot.ended, ports, services.from_network, bool(group.needs), group.gives_up, group.had_less_memory]


def _digest(*values: object) -> str:
    return hashlib.sha256(json.dumps(values, sort_keys=True).encode()).hexdigest()[:12]
