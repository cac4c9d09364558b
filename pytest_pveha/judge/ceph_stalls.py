"""When the writes of all guests on Ceph waited. A canary that no fault hit stands for them, since they share the OSDs.

Method: contributing/judging.md, "Stalls on Ceph".
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Final

from pytest_pveha.judge import guest_history as history
from pytest_pveha.judge import production, scene
from pytest_pveha.judge.guest_outages import broken_tests, utc_of
from pytest_pveha.judge.intervals import Span, spells_of, touches
from pytest_pveha.judge.measured import seconds_down, seconds_up
from pytest_pveha.judge.measures.writes import STEP, lives_of, since_last_write
from pytest_pveha.judge.records import SECOND, FaultRecord, RunFacts, TestFacts
from pytest_pveha.judge.stored_verdict import Stall
from pytest_pveha.logbook.kinds import NEVER
from pytest_pveha.terms.fault_kinds import Takes, fault_kind

_CUT: Final = "ceph-network-cut"
_STATUS_LAG: Final = 8 * SECOND
"""How late Ceph's status may show a change of a placement group."""


@dataclass(frozen=True, slots=True)
class WriteStall:
    """A time without an acknowledged write. It surely lasted ``low`` ns, and at most ``high``; None if unknown."""

    begin: int
    low: int
    high: int | None
    observed: str = "writes"
    """``writes`` of a canary, ``ceph`` for its late notice of a loss, inactive placement ``groups``, a ``cut`` of some
    guests, or ``nothing``."""
    cut_off: tuple[str, ...] = ()

    @property
    def span(self) -> Span:
        return self.begin, self.begin + self.low


def ceph_stalls(facts: RunFacts) -> list[Stall]:
    """Return a row of verdict.json for each time that writes to Ceph waited, in order. They decide no verdict."""
    stalls = []
    for name, test in broken_tests(facts).items():
        has_ceph = any(guest.stall is not None for guest in test.scene.guests.values())  # no other site sets that
        if has_ceph and not test.stood_still:
            stalls += [(name, stall) for stall in _stalls_of(test, production.own(facts))]

    stalls.sort(key=lambda named: named[1].begin)
    return [_row(facts, name, stall) for name, stall in stalls]


def _row(facts: RunFacts, test: str, stall: WriteStall) -> Stall:
    high = None if stall.high is None else seconds_up(stall.high)
    return Stall(test, stall.observed, utc_of(facts, stall.begin), seconds_down(stall.low), high, stall.cut_off)


def _stalls_of(test: TestFacts, test_guests: frozenset[str]) -> list[WriteStall]:
    of_all_guests = [*_measured(test), *_unmeasured(test)]
    return [*of_all_guests, *_on_inactive_groups(test, of_all_guests), *_cut_off(test, test_guests)]


def _measured(test: TestFacts) -> list[WriteStall]:
    """Return the stalls of the canaries that no fault hit. Of several at the same time, only the longest is kept."""
    stalls: list[WriteStall] = []
    for sid in scene.canaries_on_ceph(test):
        disturbed = _times_disturbed(test, sid)
        stalls += [stall for stall in _gaps(test, sid) if not touches(stall.span, disturbed)]
    kept: list[WriteStall] = []
    for stall in sorted(stalls, key=lambda stall: -stall.low):
        # a stall whose middle lies within a longer one is the same stall
        middle = stall.begin + stall.low // 2
        if not touches((middle, middle), [longer.span for longer in kept]):
            kept.append(stall)
    return kept


def _gaps(test: TestFacts, sid: str) -> Iterator[WriteStall]:
    """Yield the canary's gaps of a second or more between two writes, and one still open at its last reading."""
    for life in lives_of(test, sid):
        if not life.seen:  # without its uptime, this boot's times can't be related to our clock
            continue
        for reading in life.readings:
            for start, stop in reading.long:  # the gaps by the guest's clock, which is exact to a ``STEP``
                _, began_by = life.ours(start)  # the same moment by our clock
                yield WriteStall(began_by, max(0, stop - start - STEP), stop - start + STEP)
        last = life.readings[-1]
        waiting = since_last_write(last)
        if waiting > SECOND:
            yield WriteStall(last.answered - waiting, waiting, None)


def _times_disturbed(test: TestFacts, sid: str) -> list[Span]:
    """Return when the canary says nothing about other guests, because a fault hit it, or it was moved or backed up."""
    guest_and_node = {sid, scene.running(test).get(sid, "")}
    spans = history.asked_for(test, sid)
    for fault in test.injected_faults():
        hit = {*fault.down, *fault.hung}
        if fault.proves == _CUT:
            hit.update(fault.of)
        if guest_and_node & hit:
            spans.append(_in_force(fault))
    return spans


def _unmeasured(test: TestFacts) -> Iterator[WriteStall]:
    """Yield a stall for each fault that may have taken OSDs away, if no undisturbed canary wrote meanwhile."""
    for fault in test.injected_faults():
        takes_osds = fault_kind(fault.proves).takes is Takes.OSDS or not set(fault.down).isdisjoint(test.scene.nodes)
        if takes_osds and not any(_wrote_during(test, sid, fault) for sid in scene.canaries_on_ceph(test)):
            yield _until_noticed(test, fault)


def _wrote_during(test: TestFacts, sid: str, fault: FaultRecord) -> bool:
    """Return whether one boot of the canary was read before and after the fault, and nothing hit it meanwhile."""
    begin, end = _in_force(fault)
    if touches((begin, end), _times_disturbed(test, sid)):
        return False
    for life in lives_of(test, sid):
        readings = life.seen
        if readings and readings[0].asked <= begin and end <= readings[-1].asked:
            return True
    return False


def _until_noticed(test: TestFacts, fault: FaultRecord) -> WriteStall:
    """Return the stall that a loss of OSDs surely caused: from the fault until Ceph noticed the loss.

    A write needs all of its OSDs until Ceph calls the lost ones down. If that time is unknown, the length is 0.
    """
    begin, end = _in_force(fault)
    unknown = WriteStall(begin, low=0, high=None, observed="nothing")
    # a power cut or crash, or a cut of Ceph's network
    silences_osds_at_once = fault.ends_feeding or fault.proves == _CUT
    if not silences_osds_at_once or fault.bounds is None:
        return unknown
    _, lost_by = fault.bounds
    for spell in spells_of(test, "ceph/hurt", value="yes", until=NEVER):  # Ceph reports OSDs down or groups inactive
        unnoticed_until, _ = spell.begin
        if lost_by < unnoticed_until < end:
            return replace(unknown, low=unnoticed_until - lost_by, observed="ceph")
    return unknown


def _on_inactive_groups(test: TestFacts, of_all_guests: list[WriteStall]) -> Iterator[WriteStall]:
    """Yield how long writes may have waited for placement groups to which no canary writes.

    Ceph's status lags. If all guests stalled just before it changed, the wait counts from the start of that stall.
    """
    first_fault = min((fault.before or 0 for fault in test.injected_faults()), default=NEVER)
    for spell in spells_of(test, "ceph/serving", value="no", until=NEVER):
        begin, end = spell.possibly
        if end <= first_fault:
            continue
        earlier_begins = [stall.begin for stall in of_all_guests if touches(stall.span, [(begin - _STATUS_LAG, end)])]
        begin = max(first_fault, min([begin, *earlier_begins]))
        yield WriteStall(begin, low=0, high=None if end == NEVER else end - begin, observed="groups")


def _cut_off(test: TestFacts, test_guests: frozenset[str]) -> Iterator[WriteStall]:
    """Yield a stall for each cut of Ceph's network that hit production guests. It lasted until the heal at least."""
    for fault in test.injected_faults():
        guests = tuple(sid for sid in fault.down if sid not in test_guests)
        if fault.proves == _CUT and guests and fault.bounds is not None:
            _, cut_by = fault.bounds
            until_heal = max(0, (fault.heal_at or cut_by) - cut_by)
            yield WriteStall(cut_by, low=until_heal, high=None, observed="cut", cut_off=guests)


def _in_force(fault: FaultRecord) -> Span:
    return fault.before or 0, fault.heal_at or NEVER
