"""The two parts of a recovery that a run measured: the cluster's failover, and each guest's own boot.

Method: contributing/judging.md.

A *stay* is the time for which one process of a guest ran, with bounds for its begin and end (mono ns). A *copy* is a
guest that was restored from its backup.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from pytest_pveha.judge import guest_history, production
from pytest_pveha.judge.crash import CRASHED
from pytest_pveha.judge.guest_outages import live_migrations, stays_of
from pytest_pveha.judge.intervals import Span, ValuePeriod, spells_of, touches
from pytest_pveha.judge.measured import seconds_down, seconds_up
from pytest_pveha.judge.measured_crashes import loss_of_a_node, measured_crashes
from pytest_pveha.judge.outages import OBSERVES, asked_by, readdressed, timing_probes
from pytest_pveha.judge.phases import first_start, reassigned
from pytest_pveha.judge.records import RunFacts, TestFacts, strings
from pytest_pveha.judge.rejoin_times import rejoins
from pytest_pveha.logbook.kinds import (
    NEVER,
    BootLine,
    GroupBoot,
    GuestOutlook,
    RecoveryTimes,
    Services,
    SharedBoot,
    Timed,
)
from pytest_pveha.terms.autostart import containers_among, new_among, port_name, units_among
from pytest_pveha.terms.boot_settings import BOOT_STORAGE, boot_storage, changed_settings
from pytest_pveha.terms.crashed_disks import mount_wait, without_mounts
from pytest_pveha.terms.expectations import BOOTED, COPY_BOOTS, COPY_RUNS, copy_state, system_state
from pytest_pveha.terms.fault_kinds import fault_kind
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.ha_timers import QUICK_START
from pytest_pveha.terms.tasks import STARTS

NETWORK_WAIT: Final = 120.0
"""Seconds that a copy may lose because it lacks its network: the default of systemd-networkd-wait-online(8)."""
SLOW_TEST_GUEST: Final = 120.0
"""Seconds beyond which a test guest's boot shows that something delays crashed guests. It usually needs a few."""
_NO_SERVICES: Final = (".socket", ".timer", ".path")
_FIRST_DYNAMIC_PORT: Final = 32768


def measured(facts: RunFacts) -> RecoveryTimes:
    """Return the failover times and the guests' boot times that this run measured, each as one range."""
    test_guests = production.own(facts)
    timings_by_role = _timings(facts, lambda test: _failovers(test, test_guests))
    failovers = {lost: _range_of(timings) for lost, timings in timings_by_role.items()}
    boots = _boot_times(facts)
    for sid, crash in measured_crashes(facts, undamaged(facts)).items():
        if (boot := boots.get(sid)) and not boot.missing:
            boots[sid] = replace(boot, crash=replace(crash, boot=boot.high))
    for sid in test_guests:  # test guests are left out
        boots.pop(sid, None)
    return RecoveryTimes(failovers, boots, _rejoin_times(facts) or None)


def _rejoin_times(facts: RunFacts) -> dict[str, Timed]:
    """Return for each kind of restart how long the node with the lowest id stayed away, if guests may run on it."""
    guests = facts.outlook.guests.values() if facts.outlook else ()
    node = next((guest.lowest_id for guest in guests if guest.lowest_id), None)
    if node is None:
        return {}
    return {how: _range_of(timings) for how, timings in _timings(facts, lambda test: rejoins(test, node)).items()}


def _boot_times(facts: RunFacts) -> dict[str, Timed]:
    """Return guest → the range of its boot times in this run.

    A guest's own restart outranks the boot of its restored copy, unless only the copy showed the system's start.
    A timing ``shows_system`` if we saw more than an agent's or a ping's first response.
    """
    guests = facts.outlook.guests if facts.outlook else {}
    restarts_by_guest = _timings(facts, lambda test: _boots(test, guests))

    boots = {sid: _range_of(timings) for sid, timings in restarts_by_guest.items()}
    for sid, timings in _timings(facts, _boots_of_copies).items():
        not_live = [timed for timed in timings if timed.by == Timed.COPY]  # a live restore slows the boot down
        of_copy = _range_of(not_live or timings)
        if sid not in boots:
            boots[sid] = of_copy
        elif _shows_more(of_copy, boots[sid]):
            # the copy has timed the part of the boot that the restart didn't
            boots[sid] = _completed(boots[sid], of_copy)
        if shared := _in_largest_group(not_live):
            boots[sid] = replace(boots[sid], high=max(boots[sid].high, shared.high), shared=shared)
    for test in facts.tests.values():
        for line in test.boots:
            if line.afterwards and line.ended and line.guest in restarts_by_guest:
                boots[line.guest] = replace(boots[line.guest], afterwards=line.services)
    for sid, services in _lost_by_restarts(facts).items():  # that counts even if the boot wasn't timed
        boot = boots.get(sid, Timed(high=0.0, run=facts.opened.run))
        boots[sid] = replace(boot, by=Timed.RESTART, services=services)
    for sid, line in _ends_of_copies(facts).items():
        if line.services and line.services.missing:  # that counts even if the copy's boot wasn't timed
            boots.setdefault(sid, Timed(high=0.0, run=facts.opened.run, by=Timed.COPY, services=line.services))
        if sid in boots:
            boots[sid] = _with_facts_of_copy(boots[sid], line)
    for sid in boots.keys() & guests.keys():
        boots[sid] = replace(boots[sid], starts_together=guests[sid].starts_together)
    for sid, storage in _restored_to_storage_of_others(facts, guests).items():
        if sid in boots and boots[sid].by != Timed.RESTART and (settings := boots[sid].settings):
            boots[sid] = replace(boots[sid], settings={**settings, BOOT_STORAGE: storage})
    return boots


def timed_boots(test: TestFacts, guests: Mapping[str, GuestOutlook]) -> Iterator[tuple[str, Timed]]:
    """Yield each boot of a guest or of its copy that the test has timed, before any are merged."""
    yield from _boots(test, guests)
    yield from _boots_of_copies(test)


def _restored_to_storage_of_others(facts: RunFacts, guests: Mapping[str, GuestOutlook]) -> dict[str, str]:
    """Return guest → its copy's storage, if only other HA guests boot from that.

    Before version 0.9, ``init`` chose the majority's storage, and a copy's settings didn't name its own.
    """
    own = {sid: storage for sid, guest in guests.items() if guest.ha and (storage := boot_storage(guest.settings))}
    in_use = set(own.values())
    storages = {}
    for test in facts.tests.values():
        for fault in test.faults:
            storage = str(fault.params.get("storage"))
            is_named = BOOT_STORAGE in _pairs(fault.params.get("boot_settings"))
            if not is_named and storage in in_use and own.get(fault.restores, storage) != storage:
                storages[fault.restores] = storage
    return storages


def _in_largest_group(copies: Sequence[Timed]) -> SharedBoot | None:
    """Return the slowest of the boots that copies completed among others, with the size of the largest group."""
    timings = [timed for timed in copies if timed.group and timed.group.copies > 1]
    timings = [timed for timed in timings if not (timed.unfinished or timed.missing)]
    if not timings:
        return None
    largest = max((timed.group for timed in timings if timed.group), key=lambda group: group.copies)
    return SharedBoot(largest.copies, max(timed.high for timed in timings), timings[0].run, largest.load)


def _with_facts_of_copy(boot: Timed, line: BootLine) -> Timed:
    services = line.services or Services()
    group = line.group
    if group and services.not_enabled:  # that explains the loss, whichever machines the copy happened to ask
        group = replace(group, unmet=())
    return replace(boot, lacked_alone=_lacked_alone(line), group=group, not_enabled=services.not_enabled)


def _lacked_alone(line: BootLine) -> list[str] | None:
    """Return what a copy came up without; None if it hasn't shown whether all its services start by themselves."""
    services = line.services
    if services is None or not _was_compared(line):
        return None
    if line.group and line.group.unmet:  # its own firewall may hide an application too, but that asks for nothing
        return [*services.missing, *(port_name("tcp", port) for port in services.unanswered)]
    if services.missing or not (services.unanswered or services.not_in_backup):
        return services.missing
    return None


def _was_compared(line: BootLine) -> bool:
    return line.services is not None and (bool(line.services.missing) or (line.ended and line.services.compared))


def _ends_of_copies(facts: RunFacts) -> dict[str, BootLine]:
    """Return for each guest the line of its copy that says most: a lacking service, then needs, then a comparison."""
    lines: dict[str, list[BootLine]] = {}
    for test in facts.tests.values():
        restored_live = {fault.restores for fault in test.faults if fault.params.get("live")}
        for line in test.boots:
            if line.of_copy and line.guest not in restored_live and (line.group or _was_compared(line)):
                lines.setdefault(line.guest, []).append(line)
    return {sid: max(reversed(its_lines), key=_weight) for sid, its_lines in lines.items()}


def _weight(line: BootLine) -> tuple[bool, ...]:
    group = line.group or GroupBoot()
    lacks_a_service = bool(line.services and line.services.missing)
    may_give_up = group.gives_up or bool(group.leased_by)
    return lacks_a_service, bool(group.unmet), may_give_up, bool(group.needs), _was_compared(line)


def _lost_by_restarts(facts: RunFacts) -> dict[str, Services]:
    """Return what each guest offered that came back from one of our restarts without a service."""
    lost = dict(facts.lost_services)
    for test in facts.tests.values():
        for line in test.boots:
            if line.services and line.services.missing and not line.of_copy:
                lost.setdefault(line.guest, line.services)
    return lost


def _shows_more(copy: Timed, restart: Timed) -> bool:
    """Return whether a guest's copy has shown its system or its services, and the guest's own restart hasn't."""
    if copy.shows_services and not (restart.shows_services or restart.missing or restart.unfinished):
        return True
    return copy.shows_system and not restart.shows_system


def _timings(facts: RunFacts, measure: Callable[[TestFacts], Iterator[tuple[str, Timed]]]) -> dict[str, list[Timed]]:
    """Run ``measure`` on each intact test, and group its timings by guest or role.

    Each timing gets this run's id and its guest's settings. One that was measured with other hardware is dropped.
    """
    guests = facts.outlook.guests if facts.outlook else {}
    timings: dict[str, list[Timed]] = {}
    for test in undamaged(facts):
        for subject, timed in measure(test):
            settings = guests[subject].settings if subject in guests else None
            if changed_settings(timed.settings, settings):  # a copy with former hardware, or on another storage
                continue
            timings.setdefault(subject, []).append(replace(timed, run=facts.opened.run, settings=settings))
    return timings


def updated(old: RecoveryTimes, new: RecoveryTimes) -> RecoveryTimes:
    """Return the newest measurement of each thing."""
    boots = dict(old.boots)
    for sid, boot in new.boots.items():
        earlier = old.boots.get(sid)
        if earlier is None:
            boots[sid] = boot
            continue
        earlier_crash = None if changed_settings(earlier.settings, boot.settings) else earlier.crash
        merged = _with_copies(_newest_boot(earlier, boot), earlier, boot)
        boots[sid] = replace(merged, crash=boot.crash or earlier_crash)
    newest_rejoins = {**(old.rejoins or {}), **(new.rejoins or {})}
    return RecoveryTimes({**old.failovers, **new.failovers}, boots, newest_rejoins or None)


def _with_copies(merged: Timed, old: Timed, new: Timed) -> Timed:
    """Return the merged boot with what the newest copy has shown. That outlasts restarts, and copies that show less."""
    shows_as_much = new.lacked_alone is not None or (new.group is not None and old.lacked_alone is None)
    copy = new if shows_as_much else old
    shared = new.shared if changed_settings(old.settings, new.settings) else _shared_boot(old.shared, new)
    is_timed_by_old_group = shared is not None and new.group is None
    ran_alone = set(copy.ran_alone) or _services_had(copy) if copy.lacked_alone is not None else set[str]()
    # a copy that lacked nothing says nothing about a service that it didn't have
    is_outgrown = copy is old and not old.lacked_alone and ran_alone and new_among(_services_run(new), ran_alone)
    return replace(
        merged,
        high=max(merged.high, shared.high) if shared else merged.high,
        lacked_alone=None if is_outgrown else copy.lacked_alone,
        ran_alone=() if is_outgrown or ran_alone == _services_had(merged) else sorted(ran_alone),
        group=copy.group,
        not_enabled=copy.not_enabled,
        shared=shared,
        starts_together=old.starts_together if is_timed_by_old_group else new.starts_together,
    )


def _services_run(boot: Timed) -> set[str]:
    """Return the services and containers of a boot. Fixed ports stand for them if we couldn't look into the guest."""
    seen = boot.services or Services()
    if seen.from_network:
        return {port_name("tcp", port) for port in seen.ports if port < _FIRST_DYNAMIC_PORT}
    units = [name for name in units_among(seen.running) if not name.endswith(_NO_SERVICES)]
    return {*units, *containers_among(seen.running)}


def _services_had(boot: Timed) -> set[str]:
    """Return those, and the units that may run only now and then; nothing if the boot lists no service."""
    running = _services_run(boot)
    return running.union(boot.services.not_awaited) if running and boot.services else running


def _shared_boot(old: SharedBoot | None, new: Timed) -> SharedBoot | None:
    """Return the boot in a group that counts. A smaller group replaces it only if HA starts no more guests."""
    if old is None or new.group is None or new.missing or new.unfinished:
        return new.shared or old
    if new.group.copies >= min(old.copies, new.starts_together or old.copies):
        return new.shared
    return replace(old, high=max(old.high, new.shared.high)) if new.shared else old


def undamaged(facts: RunFacts) -> list[TestFacts]:
    """Return the tests with intact lines and times that no crash has cut off. Those of one event count once."""
    whole = [test for test in facts.tests.values() if not (test.spoilt or test.stood_still)]
    if facts.close is not None and facts.close.exit_reason == CRASHED:
        whole = [test for test in whole if test.closes]
    # several tests may judge one shared fault, their event
    return list({test.event or test.id: test for test in whole}.values())


def _newest_boot(old: Timed | None, new: Timed) -> Timed:
    """Merge a guest's boot time from earlier runs with a new one. The new one wins, unless the old one showed more.

    A restart of the guest shows more than a copy, and the end of a boot more than an agent's response. A new time that
    shows less can only widen the old range.
    """
    if old is not None and old.missing and old.by == Timed.RESTART:
        return _after_a_loss(old, new)
    if old is None or changed_settings(old.settings, new.settings):
        return new
    if old.missing:  # that copy has timed nothing
        tells_more = new.services is not None or (new.by == Timed.RESTART and new.ended)
        return new if tells_more else old
    is_copy_after_restart = old.by == Timed.RESTART and new.by != Timed.RESTART
    if is_copy_after_restart:
        return _with_later_copy(old, new)
    if old.can_prove and new.by == Timed.LIVE_COPY:  # it shows less, and boots more slowly than the guest would
        return old
    is_restart = new.by == Timed.RESTART
    if new.after_failover and old.can_prove and _has_only_shown_less(new):  # a crash then takes no proof away
        return _showing(replace(new, high=max(new.high, old.high), afterwards=old.afterwards), old)
    if old.shows_system and not new.ended:  # the new boot wasn't timed to its end, so the old upper bound stays
        longer = replace(new, high=max(old.high, new.high), unfinished=old.unfinished or new.unfinished)
        is_first_response = is_restart and not (new.unfinished or new.services)
        return _showing(longer, old) if is_first_response and old.can_prove else longer
    if is_restart and old.shows_services and _is_explained_by(new, old):
        return _showing(replace(new, high=max(new.high, old.services_within or old.high)), old)
    return new


def _has_only_shown_less(boot: Timed) -> bool:
    """Return whether a boot can't prove its guest, although we saw it lack nothing. A floating address may move."""
    services = boot.services or Services()
    may_lack_something = services.doubtful and not services.moved
    return not (boot.can_prove or boot.missing or boot.unfinished or may_lack_something)


def _is_explained_by(new: Timed, complete: Timed) -> bool:
    """Return whether an earlier boot has shown all that the new one left in doubt.

    A probe of one port doesn't show the later ones, and a restart doesn't show the application behind Docker's port.
    """
    if new.services is None or not new.services.compared:
        return not new.missing
    responded = complete.services.ports if complete.services else ()
    is_only_unanswered = replace(new.services, held=()).is_complete and not new.services.is_complete
    return is_only_unanswered and set(new.services.unanswered) <= set(responded)


def _showing(boot: Timed, earlier: Timed) -> Timed:
    """Return the boot with the services that an earlier one has shown."""
    return replace(
        boot,
        ended=True,
        services=earlier.services,
        services_within=(earlier.services_within or earlier.high) if earlier.services else 0.0,
        after_failover=boot.after_failover or earlier.after_failover,
    )


def _after_a_loss(lacking: Timed, new: Timed) -> Timed:
    """Return the boot that counts after a restart has lost services. They stay missing until a boot offers them.

    If nobody has started them again, a later restart or copy is like the guest before it, and misses nothing.
    """
    assert lacking.services is not None
    unchanged = replace(lacking, settings=new.settings or lacking.settings)
    seen = new.services or new.afterwards
    if seen is None or not (new.by == Timed.RESTART or new.shows_services):
        return unchanged
    services = _with_earlier_losses(seen, lacking.services)
    if not services.missing:
        return new
    return replace(new, services=services) if new.by == Timed.RESTART else unchanged


def _with_earlier_losses(seen: Services, lost: Services) -> Services:
    """Return what a boot has offered, and as missing also what an earlier one lost and this one lacks too.

    Whoever changes the guest's probes after the loss says that it needs nothing that was lost, except their ports.
    """
    still_local = set(lost.closed).intersection(lost.local, seen.local)
    closed = set(lost.closed).difference(seen.ports) | still_local
    stopped = set(lost.stopped).difference(seen.running)
    if seen.probed and set(seen.probed) != set(lost.probed):
        closed.intersection_update(seen.probed)
        stopped.clear()
    failed = set(lost.failed_units).intersection(seen.failed_again)
    if not (closed or failed or stopped):
        return seen
    return replace(
        seen,
        closed=sorted(closed.union(seen.closed)),
        failed_units=sorted(failed.union(seen.failed_units)),
        stopped=sorted(stopped.union(seen.stopped)),
    )


def _with_later_copy(restart: Timed, copy: Timed) -> Timed:
    """Return a guest's boot time from its own restart, completed or widened by the later boot of its restored copy.

    A boot has ``ended`` if it was timed to its end. It ``shows_system`` if we saw more than an agent's or a ping's
    first response.
    """
    if restart.unfinished:  # the guest was still booting when we stopped waiting, and a copy can't settle that
        return restart
    if restart.services_within and copy.shows_services:  # only an earlier boot had shown its services
        restart = replace(restart, services=None, services_within=0.0)
    if _shows_more(copy, restart):
        return _completed(restart, copy)
    if copy.missing:  # it has timed nothing
        return restart

    restart = replace(restart, settings=restart.settings or copy.settings)
    merged = _range_of([restart, copy])
    ranges_overlap = copy.low <= restart.high and restart.low <= copy.high
    copy_ended_later = copy.ended and copy.high > restart.high
    if ranges_overlap and not copy_ended_later:
        return replace(restart, nodes=merged.nodes)  # the copy confirms the restart's time
    return merged


def _completed(restart: Timed, copy: Timed) -> Timed:
    """Return the boot of a guest whose copy showed more than its own restart."""
    return replace(_range_of([restart, copy] if restart.ended else [copy, restart]), low=restart.low)


def _range_of(timings: Sequence[Timed]) -> Timed:
    """Return one timing that covers all of these. Its run, method and settings are those of the first."""
    has_ended = any(timed.ended for timed in timings)
    high = max(timed.high for timed in timings)
    with_services = max((timed.services_within or timed.high for timed in timings if timed.shows_services), default=0.0)
    return replace(
        timings[0],
        low=min(timed.low for timed in timings),
        high=high,
        services_within=with_services if with_services < high else 0.0,
        nodes=sorted({node for timed in timings for node in timed.nodes}),
        slow_start=max(timed.slow_start for timed in timings),
        ended=has_ended,
        unfinished=not has_ended and any(timed.unfinished for timed in timings),
        services=_services_of(timings),
        after_failover=any(timed.after_failover for timed in timings),
    )


def _services_of(timings: Sequence[Timed]) -> Services | None:
    """Return what stands for these boots of one guest. One that lacked a service outweighs all others."""
    lacking = [timed for timed in timings if timed.missing]
    complete = [timed for timed in timings if timed.shows_services]
    return next((timed.services for timed in (*lacking, *complete, *timings) if timed.services), None)


def _between(start: Span, end: Span) -> Timed:
    return Timed(seconds_down(max(0, end[0] - start[1])), seconds_up(max(0, end[1] - start[0])))


def _failovers(test: TestFacts, test_guests: Collection[str]) -> Iterator[tuple[str, Timed]]:
    """Yield the lost node's role, and the time from its sudden loss until the first of its guests started elsewhere.

    Only a test with one fault that cost one node yields anything.
    """
    fault = loss_of_a_node(test)
    effect = fault.bounds if fault else None
    if effect is None:
        return
    lost_since, _ = effect

    lost_nodes = set()
    starts = []
    for sid in test.scene.guests:
        if failover := reassigned(test, sid):
            lost_nodes.add(failover.lost_node)
            start = first_start(test, sid, lost_since, failover.lost_node)
            if start is not None and start.low is not None:
                starts.append((start.low, start.high))
    if starts and len(lost_nodes) == 1:
        was_master = any(seen.old in lost_nodes and seen.high >= lost_since for seen in test.told("master"))
        role = RecoveryTimes.MASTER if was_master else RecoveryTimes.OTHER
        timed = _between(effect, min(starts))
        yield role, replace(timed, high=round(timed.high + _delay_after_crash(test, test_guests), 3))


def _delay_after_crash(test: TestFacts, test_guests: Collection[str]) -> float:
    """Return the boot time of a test guest that was very slow after the failover, or else 0.

    The same may delay any crashed guest, and neither its clean restart nor its copy would show that.
    """
    boots = []
    for sid in test.scene.guests.keys() & test_guests:
        for _, stay in stays_of(test, sid):
            if _is_cold_start(test, sid, stay) and (responded := _first_response(test, sid, stay)):
                boots.append(_between(stay.begin, responded))
    return max((boot.high for boot in boots if boot.low > SLOW_TEST_GUEST), default=0.0)


def _boots(test: TestFacts, guests: Mapping[str, GuestOutlook]) -> Iterator[tuple[str, Timed]]:
    """Yield the guest and its boot time for each cold start in the test, unless a fault may have hindered the boot."""
    # a trial, such as the handover of the CRM master, is over before a guest's crash
    faults = [fault for fault in test.faults if not (fault.trial and test.crashes)]
    if not all(fault_kind(fault.proves).times_boots for fault in faults):
        return
    main_fault = test.fault()
    has_effect = main_fault is not None and main_fault.bounds is not None  # an evacuation has no fault
    never_started = guest_history.stayed_put(test)
    for sid in test.scene.guests:
        if sid in never_started:
            continue
        guest = guests.get(sid, GuestOutlook())
        # the outlook records the probes only of HA guests, and a move watches a guest by its probe
        is_serving = guest.ha and guest.serves
        failover = reassigned(test, sid) if has_effect else None
        former_node = None
        for node, stay in stays_of(test, sid):
            if _is_cold_start(test, sid, stay) and (boot := _boot(test, sid, stay, guest.rto, is_serving=is_serving)):
                if failover and former_node == failover.lost_node:
                    boot = replace(_without_mounts(boot, guest.late_mounts), after_failover=True)
                yield sid, replace(boot, by=Timed.RESTART, nodes=[node])
            former_node = node


def _without_mounts(boot: Timed, disks: int) -> Timed:
    """Return a crashed container's boot without the wait for its disks, which every forecast adds by itself.

    Its process begins before it mounts them.
    """
    if not disks:
        return boot
    low = max(0.0, boot.low - mount_wait(disks))
    return replace(boot, low=round(low, 3), high=round(without_mounts(boot.high, disks), 3))


def _boot(test: TestFacts, sid: str, stay: ValuePeriod, rto: float | None, *, is_serving: bool) -> Timed | None:
    """Return the time from the start of a guest's process to its first response, or to the end of its boot if later.

    A port or an application that responds shows the end of the boot. An agent or a ping doesn't, so then what the
    guest's system reported decides. Returns None if nothing of the boot was seen.
    """
    (started, _), (_, ended_by) = stay.begin, stay.end
    reports = [line for line in _reports(test, sid, of_copy=False) if started <= line.at < ended_by]
    responded = _first_response(test, sid, stay)
    if not reports and (responded is None or _was_left_booting(test, sid)):
        return None
    observed_layers = {OBSERVES.get(asked_by(test, name), "process") for name in _boot_probes(test, sid)}
    has_served = is_serving  # without a probe of the test, a move has watched the guest
    if observed_layers:
        has_served = observed_layers != {"process"}
    has_served = has_served and responded is not None
    low, high = responded or stay.begin
    if not reports or (has_served and not _tells_of_services(reports[-1])):
        return replace(_between(stay.begin, (low, high)), ended=has_served)
    report = reports[-1]
    has_ended = report.ended or has_served
    if _has_opened_too_late(report, stay, rto):
        low = max(low, report.closed_at)
    boot = _between(stay.begin, (low, max(high, report.at)))
    return replace(boot, ended=has_ended, unfinished=not has_ended, services=report.services)


def _was_left_booting(test: TestFacts, sid: str) -> bool:
    """Return whether a move ended early, while we still waited for the guest's services."""
    is_awaited = any(offer.guest == sid and offer.offered is not None for offer in test.offers)
    return test.moves and is_awaited and any(close.error for close in test.closes)


def _has_opened_too_late(report: BootLine, stay: ValuePeriod, rto: float | None) -> bool:
    """Return whether a port was seen closed for longer than the whole RTO, before it opened.

    A shorter delay sets no lower bound, because the service may have waited for another guest that we had stopped.
    """
    if rto is None or report.services is None or report.services.missing:
        return False
    _, started_by = stay.begin
    return seconds_down(report.closed_at - started_by) > rto


def _tells_of_services(report: BootLine) -> bool:
    """Return whether the report shows that all services are back, or that some aren't."""
    return report.services is not None and (report.ended or bool(report.services.missing))


def _reports(test: TestFacts, sid: str, *, of_copy: bool) -> list[BootLine]:
    """Return how far the guest or its copy had booted. Before version 0.7, journals had only its system's state."""
    states = test.told(copy_state(sid) if of_copy else system_state(sid))
    former = [BootLine(sid, of_copy, state.high, ended=state.new == BOOTED) for state in states]
    timed = [line for line in test.boots if not line.afterwards]
    return former + [line for line in timed if (line.guest, line.of_copy) == (sid, of_copy)]


def _is_cold_start(test: TestFacts, sid: str, stay: ValuePeriod) -> bool:
    if not stay.begin[0]:  # it ran before the test
        return False
    return not touches(stay.begin, [*live_migrations(test, sid), *guest_history.live_migrations(test, sid)])


def _boot_probes(test: TestFacts, sid: str) -> list[str]:
    """Return the guest's probes that its process alone can't answer. A container's shell responds at once."""
    need_no_boot = ("process",) if GuestId.of(sid).is_vm else ("process", "agent")
    return [name for name in timing_probes(test, sid) if asked_by(test, name) not in need_no_boot]


def _first_response(test: TestFacts, sid: str, stay: ValuePeriod) -> Span | None:
    """Return when the last of the probes that need a booted guest first got a response; None if one never did.

    The result is the bounds of that moment, for the process ``stay``. It is None too if the guest got a new address
    meanwhile, since the probes then asked the old one.
    """
    (start_low, start_high), (_, ended_by) = stay.begin, stay.end
    probes = _boot_probes(test, sid)
    if not probes:
        silences = spells_of(test, f"responds/{sid}", value="no", until=NEVER)  # noted while the run moved the guest
        boot_silence = _silence_during_boot(silences, start_low, ended_by)
        if boot_silence is None or readdressed(test, sid, boot_silence.surely):
            return None
        # a container's shell responds as soon as it runs, which says nothing about its boot
        may_be_its_shell = GuestId.of(sid).is_container and boot_silence.end[0] <= start_high
        return None if may_be_its_shell else boot_silence.end

    responses = []
    for name in probes:
        boot_silence = _silence_during_boot(guest_history.silences(test, name), start_low, ended_by)
        response = boot_silence.end if boot_silence else _response_without_silence(test, name, stay)
        if response is None or readdressed(test, sid, boot_silence.surely if boot_silence else response):
            return None
        responses.append(response)
    return max(low for low, _ in responses), max(high for _, high in responses)


def _response_without_silence(test: TestFacts, probe: str, stay: ValuePeriod) -> Span | None:
    """Return when a guest first responded that booted while the probe looked for it on its old node."""
    (start_low, start_high), (ran_until, _) = stay.begin, stay.end
    for streak in test.sampled(probe):
        if streak.answer == "good" and start_high <= streak.first and streak.first_end < ran_until:
            return start_low, streak.first_end
    return None


def _silence_during_boot(silences: Sequence[ValuePeriod], started: int, ended: int) -> ValuePeriod | None:
    """Return the first silence that began before the guest's process started, and ended while that process ran."""
    for silence in silences:
        since, until = silence.possibly
        if since <= started < until < ended:
            return silence
    return None


def _boots_of_copies(test: TestFacts) -> Iterator[tuple[str, Timed]]:
    """Yield each restored guest, with the time from its copy's start until it was back or its agent responded.

    Services may wait long for the network that a copy lacks. So the lower bound rests on the first response alone.
    """
    for fault in test.faults:
        sid = fault.restores
        marks = _marks_reached(test, sid)  # when the copy began to run, and when it first responded
        # a live restore has no link, and still copies the disks, so its services say little about the guest's
        reports = [] if fault.params.get("live") else _reports(test, sid, of_copy=True)
        if any(report.services and report.services.lost_settings for report in reports):
            continue
        # a container's shell responds at once, so only its system's report times its boot
        has_only_a_shell = GuestId.of(sid).is_container and not reports
        if has_only_a_shell or COPY_RUNS not in marks or COPY_BOOTS not in marks:
            continue
        responded_from, latest = marks[COPY_BOOTS]
        for report in reports:
            latest = max(latest, report.own_end)
        has_ended = any(report.ended for report in reports)
        boot = replace(
            _between(marks[COPY_RUNS], (responded_from, latest)),
            nodes=[fault.node or ""],
            ended=has_ended,
            unfinished=bool(reports) and not has_ended,
            services=reports[-1].services if reports else None,
            settings=_pairs(fault.params.get("boot_settings")),
            slow_start=_slow_start(test, str(fault.params.get("copy"))),
            group=next((line.group for line in reversed(test.boots) if line.of_copy and line.guest == sid), None),
        )
        if reports and reports[-1].alone_since:  # HA may spread the guests, so only the part without the others is sure
            boot = replace(boot, low=min(boot.low, seconds_down(max(0, responded_from - reports[-1].alone_since))))
        if fault.params.get("live"):  # a live restore boots while its disks are still being copied
            yield sid, replace(boot, by=Timed.LIVE_COPY, low=0.0)
        else:
            # the real guest wouldn't wait for its network, as the copy may have
            yield sid, replace(boot, by=Timed.COPY, low=max(0.0, boot.low - NETWORK_WAIT))


def _slow_start(test: TestFacts, copy: str) -> float:
    """Return the seconds by which the copy's start task took longer than a quick one."""
    number = GuestId.of(copy).number
    took = [seconds for kind, vmid, seconds in test.task_seconds if kind in STARTS and vmid == number]
    return max([QUICK_START, *took]) - QUICK_START


def _marks_reached(test: TestFacts, sid: str) -> dict[str, Span]:
    """Return when the guest's restore reached each mark that a claim names, by the code of the mark."""
    claimed_marks = set()
    for claim in test.claims:
        if claim.subject == sid:
            claimed_marks.update(strings(claim.params.get("marks")))
    reached = {}
    for expectation in test.expects:
        is_reached_mark = expectation.outcome == "met" and expectation.condition in claimed_marks
        if is_reached_mark and expectation.low and expectation.high:
            reached[expectation.code] = expectation.low, expectation.high
    return reached


def _pairs(stored: object) -> dict[str, str]:
    """Return a stored list of pairs as a dict, without what is damaged."""
    rows = stored if isinstance(stored, list | tuple) else ()
    return {str(row[0]): str(row[-1]) for row in rows if row and isinstance(row, list | tuple)}
