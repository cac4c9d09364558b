"""The two parts of a recovery that a run measured: the cluster's failover, and each guest's own boot.

Method: docs/explanation/come-back.md.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from typing import Final

from pytest_pveha.judge import guest_history, production
from pytest_pveha.judge.crash import CRASHED
from pytest_pveha.judge.guest_outages import live_migrations, stays_of
from pytest_pveha.judge.intervals import Span, ValuePeriod, spells_of, touches
from pytest_pveha.judge.measured import seconds_down, seconds_up
from pytest_pveha.judge.outages import OBSERVES, asked_by, readdressed, timing_probes
from pytest_pveha.judge.phases import first_start, reassigned
from pytest_pveha.judge.records import RunFacts, TestFacts, strings
from pytest_pveha.record.kinds import NEVER, RecoveryTimes, Timed
from pytest_pveha.terms.boot_settings import changed_settings
from pytest_pveha.terms.expectations import BOOTED, COPY_BOOTS, COPY_RUNS, copy_state, system_state
from pytest_pveha.terms.guest_id import GuestId

NETWORK_WAIT: Final = 120.0
"""Seconds that a copy may lose because its links are down: the default of systemd-networkd-wait-online(8)."""

SUDDEN_LOSSES: Final = frozenset({"power-cut", "mains-cut", "isolation", "partition", "kernel-crash"})
_RESTARTS: Final = SUDDEN_LOSSES | {"guest-killed", "guest-moved", "clean-reboot", "clean-power-off", "maintenance"}
"""Faults that leave a booting guest its storage and its network."""


def measured(facts: RunFacts) -> RecoveryTimes:
    """Return what this run measured. Several measurements of one thing become one range."""
    failovers: dict[str, list[Timed]] = {}
    boots: dict[str, list[Timed]] = {}
    copies: dict[str, list[Timed]] = {}
    guests = facts.outlook.guests if facts.outlook else {}
    serving = {sid for sid, guest in guests.items() if guest.serves}
    for test in undamaged(facts):
        restarts = _boots(test, serving)
        for found, into in ((_failovers(test), failovers), (restarts, boots), (_boots_of_copies(test), copies)):
            for subject, timed in found:
                present = guests[subject].settings if subject in guests else None
                if changed_settings(timed.settings, present):  # the backup has the guest's former hardware
                    continue
                into.setdefault(subject, []).append(replace(timed, run=facts.opened.run, settings=present))
    ranges = {sid: _range_of(timings) for sid, timings in boots.items()}
    for sid, timings in copies.items():
        copy = _range_of([timed for timed in timings if timed.by == Timed.COPY] or timings)
        if sid not in ranges:
            ranges[sid] = copy
        elif copy.ended and not ranges[sid].ended:
            ranges[sid] = _completed(ranges[sid], copy)
    return RecoveryTimes(
        {lost: _range_of(timings) for lost, timings in failovers.items()},
        {sid: boot for sid, boot in ranges.items() if sid not in production.own(facts)},
    )


def updated(old: RecoveryTimes, new: RecoveryTimes) -> RecoveryTimes:
    """Return the newest measurement of each thing."""
    boots = {sid: _newest_boot(old.boots.get(sid), boot) for sid, boot in new.boots.items()}
    return RecoveryTimes({**old.failovers, **new.failovers}, {**old.boots, **boots})


def undamaged(facts: RunFacts) -> list[TestFacts]:
    """Return the tests whose lines are intact, and that no crash has cut off. Those of one event count once."""
    whole = [test for test in facts.tests.values() if not test.spoilt]
    if facts.close is not None and facts.close.exit_reason == CRASHED:
        whole = [test for test in whole if test.closes]
    return list({test.event or test.id: test for test in whole}.values())


def _newest_boot(old: Timed | None, new: Timed) -> Timed:
    """Return the new boot, unless the old one showed more. Then the new one can still cast doubt on it.

    The guest itself shows more than a copy, and the end of a boot shows more than an agent.
    """
    if old is None or changed_settings(old.settings, new.settings):
        return new
    if old.by != Timed.RESTART or new.by == Timed.RESTART:
        return replace(new, high=max(old.high, new.high)) if old.ended and not new.ended else new
    if new.ended and not old.ended:
        return _completed(old, new)
    old = replace(old, settings=old.settings or new.settings)
    agrees = new.low <= old.high and old.low <= new.high
    both = _range_of([old, new])
    if agrees and not (new.ended and new.high > old.high):
        return replace(old, nodes=both.nodes)
    return both


def _completed(restart: Timed, copy: Timed) -> Timed:
    """Return the boot of a guest whose restart showed only its agent, and whose copy showed the end of the boot."""
    return replace(_range_of([copy, restart]), low=restart.low)


def _range_of(timings: Sequence[Timed]) -> Timed:
    return replace(
        timings[0],
        low=min(timed.low for timed in timings),
        high=max(timed.high for timed in timings),
        nodes=sorted({node for timed in timings for node in timed.nodes}),
        ended=any(timed.ended for timed in timings),
    )


def _between(start: Span, end: Span) -> Timed:
    return Timed(seconds_down(max(0, end[0] - start[1])), seconds_up(max(0, end[1] - start[0])))


def _failovers(test: TestFacts) -> Iterator[tuple[str, Timed]]:
    """Yield the time from a single node's sudden loss until HA had started the first of its guests elsewhere."""
    faults = [fault for fault in test.faults if not fault.trial]
    if len(faults) != 1 or faults[0].proves not in SUDDEN_LOSSES or (lost := faults[0].bounds) is None:
        return
    homes = {sid: moved[0] for sid in test.scene.guests if (moved := reassigned(test, sid))}
    found = (first_start(test, sid, lost[0], home) for sid, home in homes.items())
    starts = [(start[0], start[1]) for start in found if start is not None and start[0] is not None]
    if starts and len({*homes.values()}) == 1:
        had_master = any(seen.old in homes.values() and seen.high >= lost[0] for seen in test.told("master"))
        yield RecoveryTimes.MASTER if had_master else RecoveryTimes.OTHER, _between(lost, min(starts))


def _boots(test: TestFacts, serving: Collection[str]) -> Iterator[tuple[str, Timed]]:
    """Yield the time from each cold start of a guest until it responded, or until its system told that it had started.

    Args:
        serving: the guests with a probe of a port or an application. A move watches them by that probe.
    """
    if any(fault.proves not in _RESTARTS for fault in test.faults):
        return
    for sid in test.scene.guests:
        for node, stay in stays_of(test, sid):
            if _is_cold_start(test, sid, stay) and (responded := _first_response(test, sid, stay)):
                levels = {OBSERVES.get(asked_by(test, name), "process") for name in _boot_probes(test, sid)}
                ended = levels != {"process"} if levels else sid in serving
                states = [state for state in test.told(system_state(sid)) if stay.begin[0] <= state.low < stay.end[0]]
                if states and not ended:  # also if it was still booting when we gave up
                    responded, ended = (responded[0], max(responded[1], states[-1].high)), states[-1].new == BOOTED
                yield sid, replace(_between(stay.begin, responded), by=Timed.RESTART, nodes=[node], ended=ended)


def _is_cold_start(test: TestFacts, sid: str, stay: ValuePeriod) -> bool:
    if not stay.begin[0]:  # it ran before the test
        return False
    return not touches(stay.begin, [*live_migrations(test, sid), *guest_history.live_migrations(test, sid)])


def _boot_probes(test: TestFacts, sid: str) -> list[str]:
    """Return the guest's probes that its process alone can't answer. A container's shell responds at once."""
    need_no_boot = ("process",) if GuestId.of(sid).is_vm else ("process", "agent")
    return [name for name in timing_probes(test, sid) if asked_by(test, name) not in need_no_boot]


def _first_response(test: TestFacts, sid: str, stay: ValuePeriod) -> Span | None:
    """Return when all probes that need a booted guest got an answer from that process; None if that wasn't seen."""
    probes = _boot_probes(test, sid)
    ways = [guest_history.silences(test, name) for name in probes] or [spells_of(test, f"responds/{sid}", "no", NEVER)]
    ends = []
    for silences in ways:
        booting = next((one for one in silences if one.begin[0] <= stay.begin[0] < one.end[1] < stay.end[1]), None)
        if booting is None or readdressed(test, sid, booting.surely):
            return None
        ends.append(booting.end)
    low, high = max(low for low, _ in ends), max(high for _, high in ends)
    may_be_its_shell = not probes and GuestId.of(sid).is_container and low <= stay.begin[1]
    return None if may_be_its_shell else (low, high)


def _boots_of_copies(test: TestFacts) -> Iterator[tuple[str, Timed]]:
    """Yield the time from the start of each restored copy until its system had started, or else its agent responded.

    Services may wait long for the network that a copy lacks. So the lower bound rests on the first response alone.
    """
    met = [row for row in test.expects if row.outcome == "met"]
    for fault in test.faults:
        sid = fault.restores
        marks = [mark for claim in test.claims if claim.subject == sid for mark in strings(claim.params.get("marks"))]
        reached = {row.code: (row.low, row.high) for row in met if row.condition in marks and row.low and row.high}
        states = test.told(copy_state(sid))
        has_only_a_shell = GuestId.of(sid).is_container and not states
        if has_only_a_shell or not reached.keys() >= {COPY_RUNS, COPY_BOOTS}:
            continue
        responded_from, latest = reached[COPY_BOOTS]
        latest = max([latest, *(state.high for state in states)])  # also if it was still booting when we gave up
        boot = replace(_between(reached[COPY_RUNS], (responded_from, latest)), nodes=[fault.node or ""])
        boot = replace(boot, ended=any(state.new == BOOTED for state in states))
        boot = replace(boot, settings=_pairs(fault.params.get("boot_settings")))
        if fault.params.get("live"):
            yield sid, replace(boot, by=Timed.LIVE_COPY, low=0.0)
        else:
            yield sid, replace(boot, by=Timed.COPY, low=max(0.0, boot.low - NETWORK_WAIT))


def _pairs(stored: object) -> dict[str, str]:
    rows = stored if isinstance(stored, list | tuple) else ()
    return {str(row[0]): str(row[-1]) for row in rows if row and isinstance(row, list | tuple)}
