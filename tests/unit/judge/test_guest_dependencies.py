"""Guests fail together: the sum counts a boot among others, and the guests that a guest needs."""

from dataclasses import replace
from functools import reduce
from typing import Any

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.judge.boot_contention import loads_of
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.recovery import GuestRecovery, recoveries_of, with_needs, with_neighbours
from pytest_pveha.judge.recovery_times import measured, updated
from pytest_pveha.judge.stored_come_back import ComeBack, InTime
from pytest_pveha.logbook.kinds import (
    BootLine,
    BootLoad,
    GroupBoot,
    GuestOutlook,
    RecoveryTimes,
    Services,
    SharedBoot,
    Timed,
)
from pytest_pveha.run.forecast import timing
from pytest_pveha.terms.crashed_disks import mount_wait
from tests.support.journal_builder import TEST, Entry, chained, ns
from tests.unit.judge.test_come_back import journal, restore_of

SHOP = "vm:200"
DB = "vm:201"
DNS = "vm:202"
FILES = "vm:203"
NAS = "10.0.0.5"
FAILOVERS = {"other": Timed(120, 121)}
WHOLE = Services([80], compared=True)
LACKING = Services(compared=True, closed=[80])


def copy(high: float = 20, together: int = 3, **group: Any) -> Timed:
    shown = GroupBoot(**{"copies": 3, "waited": 400} | group)
    shared = SharedBoot(shown.copies, high, "", shown.load) if shown.copies > 1 else None
    boot = Timed(0, high, by=Timed.COPY, ended=True, services=WHOLE, lacked_alone=[], group=shown)
    return replace(boot, shared=shared, starts_together=together)


def restart(high: float = 10, together: int = 3) -> Timed:
    return Timed(high, high, by=Timed.RESTART, ended=True, services=WHOLE, starts_together=together)


def lacking(**group: Any) -> Timed:
    return replace(copy(600, **group), services=LACKING, lacked_alone=LACKING.missing, shared=None)


def merged(*boots: Timed) -> Timed:
    return reduce(updated, (RecoveryTimes(boots={SHOP: boot}) for boot in boots), RecoveryTimes()).boots[SHOP]


def guest(sid: str, boot: Timed | None, **outlook: Any) -> GuestRecovery:
    facts = {"ha": True, "restarts": True, "rto": 400, "starts_together": 3} | outlook
    return GuestRecovery(sid, GuestOutlook(**facts), FAILOVERS, boot)


def shop(*guests: GuestRecovery) -> GuestRecovery:
    """Return the shop among these guests, as a verdict gives it back."""
    linked = with_needs(with_neighbours(guests))
    stored = ComeBack.from_json(ComeBack(FAILOVERS, [one.row() for one in linked.values()]).to_json())
    read = next(one for one in recoveries_of(stored) if one.sid == SHOP)
    assert (read.latest, read.in_time) == (linked[SHOP].latest, linked[SHOP].in_time)
    return read


@pytest.mark.parametrize(
    ("boots", "high", "copies"),
    [
        pytest.param([copy(50), restart()], 50, 3, id="a later restart"),
        pytest.param([restart(), copy(50)], 50, 3, id="an earlier restart"),
        pytest.param([copy(50), copy(20, copies=1)], 50, 3, id="a single copy"),
        pytest.param([copy(50), copy(60, copies=2), restart()], 60, 3, id="a slower, smaller group"),
        pytest.param([copy(50), copy(20)], 20, 3, id="as large a group"),
        pytest.param([copy(50), copy(20, together=2, copies=2)], 20, 2, id="all that HA starts now"),
        pytest.param([copy(50, copies=1), restart()], 10, 1, id="no group"),
    ],
)
def test_only_as_large_a_group_lowers_the_time_of_a_group(boots: list[Timed], high: float, copies: int) -> None:
    recovery = guest(SHOP, merged(*boots), starts_together=boots[-1].starts_together)
    assert (recovery.latest, recovery.booted_with) == (205 + high, copies)


def test_needs_outlast_a_restart_and_a_copy_that_was_not_compared() -> None:
    needy = copy(needs=[DB], gives_up=True)
    assert merged(needy, restart(), replace(copy(), lacked_alone=None)).group == needy.group
    assert merged(needy, copy()).group == copy().group


def running(boot: Timed, *names: str) -> Timed:
    return replace(boot, services=replace(WHOLE, running=["ssh.service", *names]))


@pytest.mark.parametrize(
    ("boots", "in_time"),
    [
        pytest.param([running(copy()), running(restart(), "a.service")], InTime.UNKNOWN, id="a new service"),
        pytest.param([running(copy()), running(restart(), "Docker container a")], InTime.UNKNOWN, id="a container"),
        pytest.param([running(copy()), running(restart(), "a.timer", "UDP port 53")], InTime.YES, id="no service"),
        pytest.param([running(restart(), "a.service"), running(copy())], InTime.YES, id="a removed service"),
        pytest.param(
            [running(restart()), running(copy(), "a.service"), running(restart(), "a.service")],
            InTime.YES,
            id="a later copy had it",
        ),
    ],
)
def test_a_copy_vouches_only_for_the_services_that_it_ran(boots: list[Timed], in_time: InTime) -> None:
    assert shop(guest(SHOP, merged(*boots))).in_time is in_time


def test_a_guest_is_back_after_all_that_it_needs_through_others() -> None:
    chain = guest(SHOP, copy(needs=[DB], resumes=7)), guest(DB, copy(30, needs=[DNS], resumes=11))
    assert shop(*chain, guest(DNS, copy(100), waits=46)).latest == 205 + 46 + 100 + 11 + 7
    assert shop(guest(SHOP, copy(90, needs=[DB], resumes=7)), guest(DB, copy())).latest == 205 + 90


def test_needs_that_boot_side_by_side_are_not_added_up() -> None:
    needs = guest(DB, copy(needs=[DNS], resumes=11)), guest(FILES, copy(needs=[DNS], resumes=30)), guest(DNS, copy())
    assert shop(guest(SHOP, copy(needs=[DB, FILES], resumes=7)), *needs).latest == 205 + 20 + 30 + 7


def test_a_guest_that_only_asks_is_back_no_sooner_than_the_others_and_no_later() -> None:
    name_servers = guest(DNS, copy(90, also_asked=[DB])), guest(DB, copy(60, also_asked=[DNS]))
    asking = shop(guest(SHOP, copy(also_asked=[DB, DNS], waited=0)), *name_servers)
    assert (asking.latest, asking.in_time) == (205 + 90, InTime.YES)
    assert {(one.latest, one.in_time) for one in with_needs(name_servers).values()} == {(205 + 90, InTime.YES)}


def test_a_guest_is_back_no_sooner_than_what_its_need_asks_for() -> None:
    others = guest(DB, copy(also_asked=[DNS])), guest(DNS, copy(90))
    assert shop(guest(SHOP, copy(needs=[DB], resumes=7, waited=35)), *others).latest == 205 + 90


def test_what_a_monitor_polls_does_not_hold_up_those_that_report_to_it() -> None:
    monitor = guest(DNS, copy(30, also_asked=[DB, SHOP]))
    assert shop(guest(SHOP, copy(also_asked=[DNS])), monitor, guest(DB, copy(150))).latest == 205 + 30


@pytest.mark.parametrize(
    ("asked", "in_time"),
    [(guest(DB, None), InTime.UNKNOWN), (guest(DB, copy(200)), InTime.MAYBE), (guest(DB, None, ha=False), InTime.YES)],
)
def test_only_an_asked_guest_under_ha_must_be_proven(asked: GuestRecovery, in_time: InTime) -> None:
    assert shop(guest(SHOP, copy(also_asked=[DB])), asked).in_time is in_time


def test_guests_that_need_each_other_resume_after_the_slower_boot() -> None:
    pair = guest(SHOP, copy(90, needs=[DB], resumes=7)), guest(DB, copy(needs=[SHOP], resumes=11))
    assert (shop(*pair).latest, shop(*pair).in_time) == (205 + 90 + 11 + 7, InTime.YES)


@pytest.mark.parametrize(
    "db",
    [
        guest(DB, None),
        guest(DB, copy(), ha=False),
        guest(DB, copy(), why="a lock"),
        guest(DB, copy(), lacks_memory=1),
        guest(DB, lacking()),
        guest(DB, copy(needs=[DNS])),
        guest(DNS, copy()),
    ],
)
def test_a_guest_is_proven_only_if_its_needs_are(db: GuestRecovery) -> None:
    assert shop(guest(SHOP, copy(needs=[DB])), db).in_time is InTime.UNKNOWN


@pytest.mark.parametrize(("waited", "in_time"), [(115, InTime.YES), (114, InTime.UNKNOWN)])
def test_a_guest_waits_only_as_long_as_its_copy_did(waited: float, in_time: InTime) -> None:
    """Both share their fence, and the database may start 15 s after the shop."""
    assert shop(guest(SHOP, copy(needs=[DB], waited=waited)), guest(DB, copy(100))).in_time is in_time


@pytest.mark.parametrize(
    ("its", "theirs", "in_time"),
    [
        ({}, {}, InTime.UNKNOWN),
        ({"kept_from": [DB]}, {}, InTime.UNKNOWN),
        ({"kept_from": [DB, DNS]}, {}, InTime.YES),
        ({"confined_to": ["a", "b"]}, {}, InTime.UNKNOWN),
        ({"confined_to": ["a", "b"]}, {"confined_to": ["b", "c"]}, InTime.UNKNOWN),
        ({"confined_to": ["a", "b"]}, {"confined_to": ["c", "d"]}, InTime.YES),
    ],
)
def test_a_guest_that_gives_up_must_be_kept_apart_from_all_its_needs(
    its: dict[str, Any], theirs: dict[str, Any], in_time: InTime
) -> None:
    others = guest(DB, copy(needs=[DNS]), **theirs), guest(DNS, copy(), **theirs)
    assert shop(guest(SHOP, copy(needs=[DB], gives_up=True), **its), *others).in_time is in_time


@pytest.mark.parametrize(
    ("boots", "declared", "in_time"),
    [
        pytest.param([lacking(unmet=[NAS]), restart()], [NAS], InTime.YES, id="the line and a restart"),
        pytest.param([restart(), lacking(unmet=[NAS])], [NAS], InTime.YES, id="an earlier restart"),
        pytest.param([lacking(unmet=[NAS]), restart()], [], InTime.UNKNOWN, id="no line"),
        pytest.param([lacking(unmet=[NAS])], [NAS], InTime.MAYBE, id="no restart"),
        pytest.param([lacking(unmet=[NAS, "10.0.0.6"]), restart()], [NAS], InTime.UNKNOWN, id="half a line"),
        pytest.param([lacking(unmet=[DB]), restart()], [NAS], InTime.UNKNOWN, id="a guest's address"),
        pytest.param([lacking(), restart()], [NAS], InTime.UNKNOWN, id="it asked for nothing"),
        pytest.param([lacking(unmet=[NAS], needs=[DB]), restart()], [NAS], InTime.UNKNOWN, id="it may give up"),
        pytest.param([lacking(unmet=[NAS, DB]), restart()], [NAS], InTime.UNKNOWN, id="also on an absent guest"),
    ],
)
def test_the_inventory_excuses_only_outside_machines(boots: list[Timed], declared: list[str], in_time: InTime) -> None:
    assert shop(guest(SHOP, merged(*boots), outside_needs=declared), guest(DB, copy())).in_time is in_time


@pytest.mark.parametrize(("unmet", "in_time"), [([NAS], InTime.YES), ([NAS, DB], InTime.UNKNOWN)])
def test_a_guest_with_a_nas_may_boot_anew_after_the_name_server_for_which_it_waited(
    unmet: list[str], in_time: InTime
) -> None:
    boot = merged(lacking(unmet=unmet, needs=[DNS], resumes=5), restart(10))
    recovery = shop(guest(SHOP, boot, outside_needs=[NAS]), guest(DNS, copy(90)), guest(DB, copy()))
    assert recovery.in_time is in_time
    assert in_time is InTime.UNKNOWN or recovery.latest == 205 + 90 + 5 + 10


def test_the_inventory_can_say_that_a_guest_with_a_nas_only_asks_its_name_server() -> None:
    boot = merged(lacking(unmet=[NAS], needs=[DNS]), restart())
    recovery = shop(guest(SHOP, boot, outside_needs=[NAS], starts_alone=True), guest(DNS, copy(90)))
    assert (recovery.in_time, recovery.latest, recovery.rests_on_inventory) == (InTime.YES, 205 + 90, True)


@pytest.mark.parametrize(
    ("boot", "today", "latest", "in_time"),
    [
        (copy(60), 3, 265, InTime.YES),
        (copy(60), 6, 325, InTime.YES),
        (copy(60, together=6), 6, 265, InTime.YES),
        (copy(60, together=2), 6, 325, InTime.YES),
        (merged(copy(60), restart(together=6)), 6, 325, InTime.YES),
        (copy(60), 12, 445, InTime.UNKNOWN),
        pytest.param(replace(restart(60, together=0), lacked_alone=[]), 12, 265, InTime.YES, id="version 0.7"),
    ],
)
def test_more_guests_at_once_stretch_a_boot(boot: Timed, today: int, latest: float, in_time: InTime) -> None:
    recovery = shop(guest(SHOP, boot, starts_together=today))
    assert (recovery.latest, recovery.in_time, list(recovery.findings())) == (latest, in_time, [])


def test_boots_share_their_time_for_as_long_as_they_overlap() -> None:
    loads = loads_of({SHOP: (0, 90 * SECOND), DB: (0, 50 * SECOND), DNS: (0, 30 * SECOND)})
    assert loads == {SHOP: BootLoad(60, 30), DB: BootLoad(20, 30), DNS: BootLoad(10, 20)}


@pytest.mark.parametrize(
    ("timed", "neighbours", "latest"),
    [
        pytest.param(BootLoad(60, 30), [20, 10], 295, id="the same neighbours"),
        pytest.param(BootLoad(60, 30), [20, 10, 5], 295, id="one more, but HA starts only three"),
        pytest.param(BootLoad(60, 30), [20, 100], 345, id="a slow guest for a quick one"),
        pytest.param(BootLoad(60, 30), [20], 345, id="a guest that was never timed"),
        pytest.param(BootLoad(90, 0), [20, 10], 325, id="its copy had no room beside theirs"),
    ],
)
def test_a_boot_allows_for_the_guests_that_share_its_node_today(
    timed: BootLoad, neighbours: list[float], latest: float
) -> None:
    others = [guest(f"vm:{300 + load}", copy(load=BootLoad(load)), home="pve1") for load in neighbours]
    elsewhere = guest(DB, copy(load=BootLoad(100)), home="pve2")
    recovery = shop(guest(SHOP, copy(90, load=timed), home="pve1"), elsewhere, *others)
    assert (recovery.latest, recovery.booted_with_fewer) == (latest, False)


@pytest.mark.parametrize(("after_failover", "latest"), [(False, 205 + 90 + 60), (True, 205 + 90)])
def test_a_restart_allows_for_its_neighbours_if_its_copy_has_timed_nothing(after_failover: bool, latest: int) -> None:
    """A copy on another storage, or without its NAS, may boot much faster than the guest."""
    boot = replace(restart(90), after_failover=after_failover, group=GroupBoot(2, load=BootLoad(20, 20)))
    neighbour = guest(DB, copy(load=BootLoad(60)), home="pve1", starts_together=2)
    assert shop(guest(SHOP, boot, home="pve1", starts_together=2), neighbour).latest == latest


def test_a_unit_that_is_not_enabled_is_not_blamed_on_a_name_server() -> None:
    services = Services(compared=True, stopped=["snmpd.service"], not_enabled=["snmpd.service"])
    line = BootLine(SHOP, True, ns(400), True, services, group=GroupBoot(unmet=["9.9.9.9"]))
    entries = journal(RecoveryTimes(), *restore_of(SHOP), Entry("boot", line.to_json(), TEST), starts_together=4)
    boot = measured(gather(chained(entries))).boots[SHOP]
    assert (boot.not_enabled, boot.group, boot.starts_together) == (["snmpd.service"], GroupBoot(), 4)


@pytest.mark.parametrize("ahead", range(13))
def test_each_wave_of_containers_waits_for_its_mounts(ahead: int) -> None:
    assert timing.queued([mount_wait(1)] * ahead, workers=4) >= ahead // 4 * mount_wait(1)


def test_a_slow_boot_that_only_a_probe_has_timed_ends_with_the_next_quick_one() -> None:
    slow, quick = (replace(restart(seconds), services=None) for seconds in (440, 20))
    with_services = copy(30, copies=1)
    assert merged(with_services, slow).high == 440
    assert merged(with_services, slow, quick).high == merged(slow, with_services, quick).high == 30
