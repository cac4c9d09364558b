"""A guest that we have moved is watched until the run ends. What people do to it on purpose is no harm."""

from dataclasses import replace

import pytest

from pytest_pveha.base.clock import SECOND, Instant
from pytest_pveha.base.errors import PreflightRefused, StopAsked, Unreachable
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.logbook.kinds import AboutFault, FaultPlan
from pytest_pveha.staging.moves.later_watch import EXPLAINS
from tests.simulated.staging.moves.night_kit import HOME, Night, freeze, guest, local


def back_home(**how):
    night = Night(guest(201, boot_seconds=10, **how))
    night.empty()
    night.stage.empty(None)
    return night


def test_a_guest_that_freezes_after_its_return_stops_the_run_and_stays_open():
    night = back_home()
    frozen_at = night.site.clock.now().mono + 120 * SECOND
    night.sim.after(120, lambda: freeze(night.world.guests[201]))
    with pytest.raises(PreflightRefused, match="vm:201 stopped responding"):
        night.stage.watch(600)
    with pytest.raises(PreflightRefused):
        night.stage.empty("pve1")
    assert (night.harm, night.stage.harmed_on) == ([("silent-after-move", "vm:201")], {HOME})
    assert night.end() == ["silent vm:201"]
    assert "vm:201 doesn't respond, so far for" in night.changes.lines[0].told(0)
    silence = [line.data for line in night.lines if line.data.get("what") == "responds/vm:201"][-1]
    assert silence["low"] <= frozen_at <= silence["high"] < frozen_at + 90 * SECOND


@pytest.mark.slow
def test_a_moved_vm_that_installs_updates_for_long_holds_the_run_up_but_is_not_harmed():
    night = back_home()
    vm = night.world.guests[201]
    night.gate.play(30)
    vm.spec = replace(vm.spec, boot_seconds=1500)
    night.sim.reboot_guest(vm)
    with pytest.raises(PreflightRefused, match="can't tell why vm:201 is silent"):
        night.stage.require_unharmed()
    assert (night.end(), night.harm) == ([], [])


@pytest.mark.slow
def test_a_guest_that_was_shut_down_and_started_is_watched_too():
    night = Night(local(202, boot_seconds=10))
    night.empty()
    night.stage.empty(None)
    night.sim.after(30, lambda: night.sim.kill_guest(night.world.guests[202]))
    with pytest.raises(PreflightRefused, match=f"vm:202 failed on {HOME}, where we had shut it down"):
        night.stage.watch(600)
    assert (night.stage.harmed_on, night.end(), night.where(202)) == ({HOME}, [], HOME)


@pytest.mark.slow
def test_no_node_is_updated_after_a_guest_has_frozen_elsewhere_and_its_way_home_does_not_hide_that():
    night = Night(guest(201))
    night.empty()
    night.sim.every(1, lambda: freeze(night.world.guests[201]))
    night.gate.play(30)
    with pytest.raises(PreflightRefused):
        night.stage.servicing.distrust(HOME)
    assert night.end() == ["silent vm:201"]


@pytest.mark.slow
def test_a_guest_that_crashes_after_the_last_test_is_counted_and_started():
    night = back_home()
    night.sim.kill_guest(night.world.guests[201])
    night.gate.play(30)
    assert (night.end(), night.harm) == ([], [("crashed-after-move", "vm:201")])
    assert night.world.guest_answering(201)


@pytest.mark.parametrize("what", ["shutdown", "migration", "own reboot", "fault"])
@pytest.mark.slow
def test_what_others_do_to_a_moved_guest_is_no_harm(what):
    night = back_home()
    one = night.world.guests[201]
    requests = night.world.requests
    night.gate.play(30)
    if what == "shutdown":
        requests.shut_down(201, "anna@pve")
    elif what == "migration":
        requests.migrate(201, "pve3", "anna@pve")
    elif what == "own reboot":
        night.sim.reboot_guest(one)
    else:
        FaultPlan("crash-1", about=AboutFault(of=["vm:201"])).write_to(night.observer.write)
        night.sim.kill_guest(one)
    night.stage.require_unharmed()
    night.stage.watch(90)
    assert (night.harm, night.where(201)) == ([], {"migration": "pve3", "own reboot": HOME}.get(what))


@pytest.mark.slow
def test_a_container_that_ha_restarts_between_two_questions_has_crashed_but_its_own_reboot_is_no_harm():
    night = Night(guest(201, kind="ct", boot_seconds=5, ha=True))
    night.empty()
    one = night.world.guests[201]
    night.gate.play(20)
    night.sim.reboot_guest(one)
    night.gate.play(20)
    night.stage.require_unharmed()
    night.gate.play(EXPLAINS)
    night.stage.require_unharmed()

    night.sim.kill_guest(one)
    night.gate.play(40)
    assert one.answering
    with pytest.raises(PreflightRefused, match="ct:201 crashed"):
        night.stage.require_unharmed()
    assert night.harm == [("crashed-after-move", "ct:201")]


def test_our_own_start_of_a_container_is_no_crash_after_the_test_machine_has_slept(monkeypatch):
    night = Night(guest(201, kind="ct", boot_seconds=5, ha=True))
    true_time = night.site.clock.now
    with monkeypatch.context() as patch:  # our calendar is behind until the step's end notices the sleep
        patch.setattr(night.site.clock, "now", lambda: Instant(true_time().mono, true_time().utc - 180 * SECOND))
        night.empty()
    night.gate.play(60)
    night.stage.require_unharmed()
    assert night.harm == []


@pytest.mark.slow
@pytest.mark.parametrize(("by_a_colleague", "harm"), [(False, [("crashed-after-move", "ct:201")]), (True, [])])
def test_a_containers_restart_while_the_others_still_move_is_judged_too(by_a_colleague, harm):
    boots = {201: 5, 202: 200, 203: 200}
    night = Night(*(guest(vmid, kind="ct", boot_seconds=boots[vmid], ha=True) for vmid in boots))
    one = night.world.guests[201]
    requests = night.world.requests
    done = []

    def restart():
        if by_a_colleague:
            requests.shut_down(201, "anna@pve")
            night.sim.after(60, lambda: requests.start(201, "anna@pve"))
        else:
            night.sim.kill_guest(one)

    def once_it_works_elsewhere():
        if one.answering and one.config_node != HOME and not done:
            done.append(night.sim.after(45, restart))

    night.sim.every(1, once_it_works_elsewhere)
    night.empty()
    assert (night.end(), night.harm) == ([], harm)


@pytest.mark.slow
def test_a_guest_that_cannot_be_asked_is_not_harmed_but_nothing_more_moves(monkeypatch):
    def silent(*_):
        raise Unreachable("no answer")

    night = back_home()
    night.gate.play(30)
    monkeypatch.setattr(Cluster, "guest_state", silent)
    with pytest.raises(PreflightRefused, match="can't tell whether vm:201"):
        night.stage.require_unharmed()
    assert night.harm == []

    night.stop = "anna asked"
    with pytest.raises(StopAsked):
        night.stage.watch(600)


@pytest.mark.parametrize("task", ["qmsnapshot", pytest.param("vzdump", marks=pytest.mark.slow)])
def test_a_snapshot_or_backup_that_has_ended_does_not_explain_a_crash(task):
    night = back_home()
    night.gate.play(5)
    night.world.close_task(night.world.open_task(night.world.nodes[HOME], task, "201", "anna@pve"), "OK")
    night.sim.kill_guest(night.world.guests[201])
    night.gate.play(30)
    assert (night.end(), night.harm, night.where(201)) == ([], [("crashed-after-move", "vm:201")], HOME)


@pytest.mark.slow
def test_a_crash_during_a_backup_counts_when_the_backup_has_ended():
    night = back_home()
    night.world.guests[201].lock = "backup"
    night.sim.kill_guest(night.world.guests[201])
    night.gate.play(30)
    night.stage.require_unharmed()
    night.world.guests[201].lock = ""
    night.gate.play(30)
    assert (night.end(), night.harm, night.where(201)) == ([], [("crashed-after-move", "vm:201")], HOME)
