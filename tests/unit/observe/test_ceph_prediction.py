"""What Ceph loses when OSDs go, from maps alone: recorded ones of a real Ceph, and ones made up."""

import json
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pytest_pveha.faults.fault import CephLoss, Reach
from pytest_pveha.faults.safety.objections import ceph_data
from pytest_pveha.handles.ceph.maps import (
    CrushPlace,
    CrushRule,
    CrushStep,
    Osd,
    OsdMap,
    OsdUsage,
    Pg,
    Pool,
    Take,
    osd_map_of,
    osd_usage_of,
    pgs_of,
    places_of,
    rules_of,
    stored_of,
)
from pytest_pveha.handles.json_reply import an_object, some_rows
from pytest_pveha.observe.ceph_facts.ceph_prediction import CephMap, room_for, without
from tests.support.fake_site import ManualClock, fake_observer

RECORDED: dict[str, Any] = json.loads((Path(__file__).parents[1] / "recorded" / "ceph-16.2.15.json").read_text("utf-8"))
GIB = 2**30


def recorded(state: str) -> CephMap:
    told = RECORDED[state]
    return CephMap(
        osd_map_of(an_object(told["osd dump"], "dump")),
        places_of(an_object(told["osd tree"], "tree")),
        rules_of(some_rows(told["osd crush rule dump"], "rules")),
        pgs_of(an_object(told["pg dump pgs_brief"], "pgs").rows("pg_stats")),
        osd_usage_of(an_object(told["osd df"], "df").rows("nodes")),
        stored_of(an_object(told["df"], "df")),
    )


def made(
    hosts: int,
    per_host: int,
    *,
    size: int = 3,
    min_size: int = 2,
    domain: str = "host",
    used: float = 0.4,
    pgs: int = 60,
) -> CephMap:
    """Hosts with OSDs of 100 GiB, two of them in a room; placement groups on the OSDs in turn."""
    count = hosts * per_host
    used = 0.4
    places = {
        osd: CrushPlace(
            {"root": "default", "room": f"r{osd // per_host // 2}", "host": f"h{osd // per_host}"}, "ssd", 0.1
        )
        for osd in range(count)
    }
    groups = []
    for number in range(pgs):
        if domain == "host":
            acting = [((number + copy) % hosts) * per_host + number % per_host for copy in range(min(size, hosts))]
        else:
            acting = [(number + copy) % count for copy in range(min(size, count))]
        groups.append(Pg(f"1.{number:x}", "active+clean", tuple(acting), tuple(acting)))
    rule = CrushRule(0, "replicated_rule", (Take("default", "", (CrushStep(0, domain),)),))
    return CephMap(
        OsdMap(
            {osd: Osd(osd, True, True, 1.0) for osd in range(count)},
            {1: Pool(1, "vmdata", size, min_size, 0, pgs)},
            frozenset(),
            0.85,
            0.9,
            0.95,
        ),
        places,
        {0: rule},
        tuple(groups),
        {osd: OsdUsage(100 * GIB, round(used * 100 * GIB)) for osd in range(count)},
        {1: round(used * 100 * GIB * count / size)},
    )


def test_what_really_happened_was_to_be_foreseen() -> None:
    """From the maps of a real Ceph before: who is undersized once an OSD is down, and once a host is."""
    whole, one, host = (recorded(name) for name in ("whole", "one down", "host down"))
    short = {pg.id for pg in one.pgs if len(pg.acting) < 3}
    assert short
    told = without(whole, [0])
    assert (set(told.undersized), told.inactive, told.clean_again, told.receivers) == (short, (), True, 1)
    told = without(whole, [4, 5])
    assert {pg.id for pg in whole.pgs} == set(told.undersized)
    assert told.no_place == (
        "pool vmdata stays undersized: with one copy per host, replicated_rule can place only 2 of 3",
        "pool device_health_metrics stays undersized: with one copy per host, replicated_rule can place only 2 of 3",
    )
    # then osd.0 had been marked out, and of the host's two only one followed it: three quarters must stay in
    assert without(host, []).osds == frozenset()
    assert [osd.id for osd in host.osd_map.osds.values() if osd.up] == [1, 2, 3]


def test_a_laggy_group_can_be_counted_on_only_if_a_lost_osd_explains_it():
    ceph = recorded("one down")
    laggy = replace(ceph, pgs=tuple(replace(pg, state=f"{pg.state}+laggy") for pg in ceph.pgs))
    told = without(laggy, [2])
    assert told.unsure == tuple(pg.id for pg in ceph.pgs if 2 not in pg.acting)
    assert 0 < len(told.unsure) < len(ceph.pgs)


def test_degraded_groups_can_be_counted_on_unless_they_are_being_rebuilt() -> None:
    """An acting OSD has all of a group that is only undersized; of one that recovers, that cannot be told."""
    one = recorded("one down")
    told = without(one, [2])
    assert told.unsure == ()
    assert told.inactive  # those that had 0 and 2
    pgs = tuple(replace(pg, state=pg.state.replace("degraded", "recovering+degraded")) for pg in one.pgs)
    told = without(replace(one, pgs=pgs), [2])
    assert told.unsure
    assert told.serves is (False if told.inactive else None)
    assert not told.clean_again


@pytest.mark.parametrize(
    ("hosts", "per_host", "lost", "undersized", "inactive", "clean"),
    [
        (3, 2, 1, 60, 0, False),
        (4, 2, 1, 45, 0, True),
        (4, 1, 1, 45, 0, True),
        (5, 4, 1, 36, 0, True),
        (3, 1, 2, 0, 60, False),
        (4, 2, 2, 30, 30, False),
    ],
)  # fmt: skip
def test_hosts_that_go(hosts: int, per_host: int, lost: int, undersized: int, inactive: int, clean: bool) -> None:
    """By size, min_size and what the rule still finds: three hosts with size 3 cannot become clean on two."""
    ceph = made(hosts, per_host)
    told = without(ceph, ceph.osds_of("host", *(f"h{n}" for n in range(lost))))
    assert (len(told.undersized), len(told.inactive), told.clean_again) == (undersized, inactive, clean)
    assert told.unreadable == ()
    assert told.serves is (inactive == 0)


def test_a_room_is_not_marked_out() -> None:
    """Mons leave in what is down as a whole rack or more, so nothing of it is rebuilt."""
    ceph = made(10, 1)
    told = without(ceph, ceph.osds_of("room", "r0"))
    assert told.stays_in == {0, 1}
    assert told.rebuild_bytes == 0
    assert not told.clean_again


def test_a_quarter_at_most_is_marked_out() -> None:
    """Mons stop when less than three quarters are in."""
    ceph = made(3, 4)
    assert len(without(ceph, ceph.osds_of("host", "h0")).stays_in) == 0
    ceph = made(3, 6)
    assert len(without(ceph, ceph.osds_of("host", "h0")).stays_in) == 1


def test_noout_keeps_everything_where_it_is() -> None:
    """Nothing is rebuilt, and nothing becomes clean again by itself."""
    told = without(made(4, 2), [0], noout=True)
    assert (told.rebuild_bytes, told.clean_again, told.stays_in) == (0, False, {0})


def test_unreadable() -> None:
    """Without any copy nothing can be read; of an erasure-coded pool, with fewer pieces than k."""
    ceph = made(3, 1)
    told = without(ceph, [0, 1, 2])
    assert len(told.unreadable) == len(told.inactive) == 60
    pool = replace(ceph.osd_map.pools[1], size=3, min_size=3, needed=2, erasure=True)
    ceph = replace(ceph, osd_map=replace(ceph.osd_map, pools={1: pool}))
    assert without(ceph, [0]).unreadable == ()
    assert len(without(ceph, [0]).inactive) == 60
    assert len(without(ceph, [0, 1]).unreadable) == 60


def test_bytes_and_fill() -> None:
    """What an OSD held is rebuilt; where there are as many hosts as copies, its host's others take all of it."""
    tight = made(3, 2)
    wide = made(6, 2)
    one = without(tight, [0])
    assert one.rebuild_bytes == pytest.approx(40 * GIB, rel=0.01)
    assert one.receivers == 1
    assert one.fill == pytest.approx(0.8, rel=0.01)
    assert one.seconds(20 * 2**20) == pytest.approx(2048, rel=0.01)
    many = without(wide, [0])
    assert many.receivers == 11
    assert 0.42 < many.fill < 0.5
    host = without(made(4, 2), [0, 1])
    assert host.fill == pytest.approx(0.4 * 4 / 3, rel=0.01)
    assert host.receivers == 6  # a copy goes to the one of three hosts that has none


def test_rules() -> None:
    """Two copies in each of two rooms need two rooms with two hosts; another root or class has no place for them."""
    ceph = made(4, 1)
    stretched = Take("default", "", (CrushStep(2, "room"), CrushStep(2, "host")))
    assert stretched.failure_domain == "host"
    assert Take("default", "", (CrushStep(0, "room"), CrushStep(1, "host"))).failure_domain == "room"
    assert places_for(ceph, 4, range(4), stretched) == 4
    assert places_for(ceph, 4, range(3), stretched) == 3
    assert places_for(ceph, 4, range(2), stretched) == 2
    assert places_for(ceph, 4, range(4), replace(stretched, root="other")) == 0
    assert places_for(ceph, 4, range(4), replace(stretched, device_class="hdd")) == 0
    assert places_for(ceph, 4, range(4), replace(stretched, device_class="ssd")) == 4
    assert places_for(ceph, 3, range(4), Take("default", "", (CrushStep(-1, "host"),))) == 2


def places_for(ceph: CephMap, size: int, usable: Iterable[int], *takes: Take) -> int:
    """How many of so many copies a rule of those parts places on these OSDs."""
    return room_for(CrushRule(1, "any", takes), size, ceph.places, usable)


def test_a_rule_that_takes_twice() -> None:
    """Two copies in each room, as Ceph's documentation has it for stretch mode: neither takes in the other's."""
    ceph = made(6, 1, size=4)  # rooms r0 to r2 with two hosts each
    rooms = [Take(room, "", (CrushStep(2, "host"),)) for room in ("r0", "r1")]
    assert [places_for(ceph, 4, usable, *rooms) for usable in (range(6), (0, 2, 3), (0, 1), (4, 5))] == [4, 3, 2, 0]
    assert CrushRule(1, "stretch_rule", tuple(rooms)).failure_domain == "host"
    found = without(replace(ceph, rules={0: CrushRule(0, "stretch_rule", tuple(rooms))}), [0])
    assert found.no_place == (
        "pool vmdata stays undersized: with one copy per host, stretch_rule can place only 3 of 4",
    )


def test_a_copy_on_flash_and_the_others_on_disks() -> None:
    """Its parts have the same hosts, so that two copies may lie in one: no more than an OSD is kept apart."""
    ceph = made(3, 2)
    places = {osd: replace(place, device_class="ssd" if osd % 2 else "hdd") for osd, place in ceph.places.items()}
    takes = Take("default", "ssd", (CrushStep(1, "host"),)), Take("default", "hdd", (CrushStep(-1, "host"),))
    mixed = replace(ceph, places=places, rules={0: CrushRule(0, "mixed", takes)})
    assert places_for(mixed, 3, range(6), *takes) == 3
    assert mixed.rules[0].failure_domain == "osd"
    assert without(mixed, [1]).receivers == 2  # the flash of the two other hosts
    assert without(mixed, [0]).receivers == 2


@pytest.mark.slow
@given(
    hosts=st.integers(1, 6),
    per_host=st.integers(1, 3),
    size=st.integers(1, 4),
    less=st.integers(0, 3),
    lost=st.sets(st.integers(0, 17)),
    domain=st.sampled_from(["host", "osd"]),
)
def test_each_group_is_counted_once_and_by_its_copies(
    hosts: int, per_host: int, size: int, less: int, lost: set[int], domain: str
) -> None:
    """Undersized or inactive by the copies that are left; and losing more never leaves more."""
    ceph = made(hosts, per_host, size=size, min_size=max(1, size - less), domain=domain, pgs=24)
    gone = {osd for osd in lost if osd < hosts * per_host}
    told = without(ceph, gone)
    pool = ceph.osd_map.pools[1]
    for pg in ceph.pgs:
        left = len(set(pg.acting) - gone)
        assert (pg.id in told.inactive) == (left < pool.min_size)
        assert (pg.id in told.undersized) == (pool.min_size <= left < size)
        assert (pg.id in told.unreadable) == (left == 0)
    assert 0 <= told.fill <= told.fullest
    more = without(ceph, {*gone, 0})
    assert set(told.inactive) <= set(more.inactive)
    assert told.stays_in <= gone


@pytest.mark.parametrize("state", ["whole", "one down", "host down"])
def test_recorded_maps_fit_together(state: str) -> None:
    """A real Ceph's answers speak of the same OSDs, pools and placement groups, whatever is down."""
    assert recorded(state).gaps == ()


def test_maps_that_do_not_fit_together_are_told() -> None:
    """An answer in which an OSD, a pool or placement groups are missing is no ground for saying what would be left."""
    whole = recorded("whole")
    assert replace(whole, rooms={}).gaps[0] == "osd.0 is not in `osd df`"
    assert replace(whole, places={}).gaps[0] == "osd.0 is not in `osd tree`"
    assert replace(whole, stored={}).gaps[0].startswith("pool ")
    assert "31 of 32 placement groups of pool vmdata are told" in replace(whole, pgs=whole.pgs[1:]).gaps


@pytest.mark.parametrize(
    ("state", "lasts", "waited", "serves"),
    [("peering", 4, 4, True), ("stale+active+clean", 600, 45, None), ("active+recovering", 600, 0, None)],
)
def test_the_interlock_waits_a_while_for_groups_that_our_own_fault_unsettles(monkeypatch, state, lasts, waited, serves):
    ceph = recorded("one down")
    clock = ManualClock(0)
    changing = replace(ceph, pgs=tuple(replace(pg, state=state) for pg in ceph.pgs))
    monkeypatch.setattr(ceph_data, "read", lambda *_: changing if clock.seconds < lasts else ceph)
    observer = fake_observer(clock=clock)
    monkeypatch.setattr(observer, "look", lambda: None)
    reach = Reach(frozenset(), ceph=CephLoss(degraded=True))
    maps = ceph_data.CephSurvey(observer, None, reach)._steady_maps(reach, (0,))
    assert (clock.seconds, without(maps, [0]).serves) == (waited, serves)
