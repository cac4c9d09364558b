"""An OSD fails: clients go on writing, and Ceph restores the lost copies if there is a place for them."""

import pytest

from pytest_pveha.api import (
    answer_slowdown,
    ceph_state,
    flaps,
    full_ratios,
    ha,
    host_rebuild_time,
    load_latency,
    load_slowdown,
    load_throughput,
    lost_writes,
    rebuild_slowdown,
    rebuilt,
    unreadable_data,
    unserved,
    write_slowdown,
    write_stall,
)


@pytest.mark.scenario("osd-failure/killed")
@pytest.mark.destructive(blast="one OSD", expected="1 min 30 s", breaks=("osd-killed",))
@pytest.mark.roles("other")
@pytest.mark.needs(ceph=True, target="osds")
def test_killed_osd_comes_back(victim, ceph, guests, faults, run, objectives):
    """A killed OSD restarts by itself, and meanwhile writes stall no longer than promised."""
    osd = ceph.osds_of(victim)[0]
    run.watch(guests)
    run.watch_ceph()
    with faults.osd_killed(osd):
        run.expect(ceph_state.back(osd))
    run.expect(ceph_state.clean())
    run.hold("20 s")
    run.expect(ha.answering(guests))

    run.claim(write_stall(guests), at_most=objectives.write_stall)
    run.claim(lost_writes(guests), at_most=0)
    run.claim(unserved(), at_most=objectives.peering)
    run.claim(unreadable_data(), none=True)
    run.claim(full_ratios(), none=True)
    run.claim(flaps([osd]), none=True)


@pytest.mark.scenario("osd-failure/rebuild-starts")
@pytest.mark.destructive(blast="one OSD", expected="2 min", breaks=("osd-lost",))
@pytest.mark.roles("other")
@pytest.mark.needs(ceph=True, target="osds")
@pytest.mark.repeats("test_lost_osd_is_rebuilt[{victim}]")
def test_rebuild_starts(victim, ceph, guests, faults, run, objectives):
    """Once a lost OSD is marked out, Ceph starts to restore its copies where there is a place, while clients write."""
    osd = ceph.osds_of(victim)[0]
    loss = ceph.loss_of(osd)
    run.watch(guests)
    run.watch_ceph()
    with faults.osd_lost(osd, out=loss.rebuilds_by_itself):
        run.expect(loss.begun())
        run.expect(loss.under_way())
    run.expect(ceph_state.all_up([osd]))
    run.expect(ceph_state.clean())
    run.expect(ha.answering(guests))

    run.claim(write_stall(guests), at_most=objectives.write_stall)
    run.claim(lost_writes(guests), at_most=0)
    run.claim(rebuilt(loss.nothing_to_copy), none=True)
    run.claim(unserved(), at_most=objectives.peering)
    run.claim(unreadable_data(), none=True)
    run.claim(full_ratios(), none=True)
    run.claim(flaps([osd]), none=True)


@pytest.mark.scenario("osd-failure/rebuilt")
@pytest.mark.destructive(blast="one OSD", expected="13 min", breaks=("osd-lost",), may=("ceph-load",))
@pytest.mark.roles("other")
@pytest.mark.needs(ceph=True, target="osds")
def test_lost_osd_is_rebuilt(victim, ceph, guests, faults, run, objectives):
    """Ceph marks out an OSD that stays away and restores its copies where there is a place, while clients write."""
    osd = ceph.osds_of(victim)[0]
    loss = ceph.loss_of(osd)
    run.watch(guests)
    run.watch_ceph()
    with faults.ceph_load(osd, ceph.load), faults.osd_lost(osd):
        run.expect(ceph_state.as_predicted(loss.told))
        run.expect(loss.given_up(osd))
        run.expect(loss.begun())
        run.expect(loss.mended())
    run.expect(ceph_state.all_up([osd]))
    run.expect(ceph_state.clean())
    run.hold("20 s")
    run.expect(ha.answering(guests))

    run.claim(loss.duration, at_most=objectives.rebuild_time)
    run.claim(host_rebuild_time(loss), at_most=objectives.host_rebuild_time)
    run.claim(load_throughput(during=False), at_least=objectives.unset)
    run.claim(load_throughput(during=True), at_least=objectives.unset)
    run.claim(load_latency(during=False), at_most=objectives.unset)
    run.claim(load_latency(during=True), at_most=objectives.rebuild_latency)
    run.claim(load_slowdown(), at_most=objectives.rebuild_slowdown)
    run.claim(write_stall(guests), at_most=objectives.write_stall)
    run.claim(rebuild_slowdown(guests, loss.nothing_to_copy), at_most=objectives.rebuild_slowdown)
    run.claim(write_slowdown(guests), at_most=objectives.slowdown)
    run.claim(answer_slowdown(guests), at_most=objectives.slowdown)
    run.claim(lost_writes(guests), at_most=0)
    run.claim(rebuilt(loss.unproven), none=True)
    run.claim(unserved(), at_most=objectives.peering)
    run.claim(unreadable_data(), none=True)
    run.claim(full_ratios(), none=True)
    run.claim(flaps([osd]), none=True)
