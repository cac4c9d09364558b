"""Each move, stop, held setting and test guest has its own undo, which every ending tries."""

import pytest

from pytest_pveha.base.errors import HealFailed, PreflightRefused
from pytest_pveha.faults.safety.heartbeat import LOST_AFTER
from pytest_pveha.faults.safety.runs_on_nodes import remembered
from pytest_pveha.logbook.kinds import StageLine
from pytest_pveha.sim.servers import storage_facts
from pytest_pveha.sim.servers.commands import new_guests
from pytest_pveha.staging.moves.changes import Created
from pytest_pveha.staging.moves.held_settings import Held
from pytest_pveha.staging.moves.undo import require_undone
from pytest_pveha.terms.finding import carried_by
from tests.simulated.staging.moves.night_kit import HOME, TEST_GUEST, Night, guest, local
from tests.support.provision_kit import RUN

BALANCED = {"ha": "static", "ha-auto-rebalance": 1}
ALL = (110, 111, 112, 113)


class Killed(BaseException):
    """The runner is gone."""


def mixed(**more):
    night = Night(guest(110, ha=True), guest(111, kind="ct"), local(112), local(113, ha=True), **more)
    night.prefer_home("vm:110")
    night.world.pmxcfs.store.options["crs"] = dict(BALANCED)
    return night


def settings(night):
    onboot = night.site.cluster.setting(f"/nodes/{HOME}/qemu/112/config", "onboot")
    crs = night.world.pmxcfs.store.options["crs"]
    return night.resource("vm:110").get("failback"), night.resource("vm:113")["state"], onboot, crs


AS_FOUND = (None, "started", "1", BALANCED)


def die_when(night, condition):
    def meanwhile():
        if condition():
            night.gate.meanwhile = lambda: None
            night.alive = False
            raise Killed

    night.gate.meanwhile = meanwhile
    with pytest.raises(Killed):
        night.empty()


@pytest.mark.parametrize(
    "change", ["held state of /cluster/ha/resources/vm:9100", "moved vm:110", "stopped ct:111", "stopped vm:112"]
)
def test_the_journal_undoes_a_run_that_dies_right_after_a_request(change):
    night = mixed()
    die_when(night, lambda: any(line.change == change for line in night.changes.lines))
    assert night.heal() == []
    night.gate.play(90)
    assert ({night.where(vmid) for vmid in ALL}, settings(night)) == ({HOME}, AS_FOUND)


@pytest.mark.slow
def test_a_stage_line_of_version_0_2_is_still_undone():
    night = mixed()
    night.empty()
    held = [{key: getattr(one, key) for key in ("path", "key", "before", "during")} for one in night.changes.of(Held)]
    own = [one.guest.to_json() | {"volumes": []} for one in night.changes.of(Created)]
    moves = {"vm:110": night.where(110), "ct:111": night.where(111)}
    night.lines.clear()
    StageLine(own, HOME, moves, {"vm:112": "", "vm:113": ""}, held).write_to(night.observer.write)
    assert (night.heal(), {night.where(vmid) for vmid in ALL}, settings(night)) == ([], {HOME}, AS_FOUND)
    assert TEST_GUEST not in night.world.guests


def test_the_nodes_keep_changes_and_timers_between_tests_and_act_only_when_the_runner_is_lost():
    night = mixed()
    night.empty()
    night.changes.dead_men.clear(keep_changes=True)
    (copy,) = remembered(night.site)[RUN].changes.values()
    assert {line["change"] for line in copy} == {line.change for line in night.changes.lines}
    night.gate.play(2 * LOST_AFTER)
    assert (night.where(112), night.where(113)) == (None, None)

    night.alive = False
    night.gate.play(LOST_AFTER + 30)
    assert (night.where(112), night.where(113), settings(night)) == (HOME, HOME, AS_FOUND)


@pytest.mark.slow
def test_a_timer_waits_for_quorum_and_outlives_a_reboot():
    night = Night(local(112))
    night.empty()
    night.alive = False
    night.sim.cut_network(night.world.nodes[HOME], 2 * LOST_AFTER)
    night.gate.play(3 * LOST_AFTER + 60)
    assert night.where(112) == HOME


def test_nothing_is_changed_if_the_nodes_cannot_keep_its_undo():
    night = Night(local(112))
    night.sim.replace("missing_tools", lambda tools, node: tools | {"systemctl"})
    with pytest.raises(PreflightRefused):
        night.empty()
    assert night.told("guest_process_stop") == []


@pytest.mark.parametrize("starts_there", [True, False])
def test_a_containers_move_ends_without_the_runner(starts_there):
    night = Night(guest(111, kind="ct"))
    night.sim.replace(
        "start_error", lambda _, one, node: "" if starts_there or one.vmid != 111 or node.name == HOME else "no"
    )
    die_when(night, lambda: night.told("guest_process_stop"))
    night.gate.play(30)
    assert night.where(111) in (("pve1", "pve3") if starts_there else (HOME,))


@pytest.mark.slow
def test_a_dead_node_keeps_only_its_own_undos_open():
    night = mixed()
    night.empty()
    night.gate.kill(HOME)
    night.gate.play(240)
    assert {"stopped vm:112", "moved vm:110"} < set(night.end())
    assert night.resource("vm:113")["state"] == "ignored"
    assert night.resource("vm:110")["failback"] == 0, "nobody knows with which software the node will return"
    assert TEST_GUEST not in night.world.guests
    with pytest.raises(HealFailed, match=r"vm:112 is down because of us, so far for \d+ min.*`qm start 112`"):
        require_undone(night.changes)

    night.gate.revive(HOME)
    assert (night.heal(), {night.where(vmid) for vmid in ALL}, settings(night)) == ([], {HOME}, AS_FOUND)


def test_ha_does_not_get_a_guest_with_local_disks_back_while_its_node_is_dead():
    night = Night(local(113, ha=True))
    night.empty()
    night.gate.kill(HOME)
    night.gate.play(240)
    assert night.end()
    assert night.resource("vm:113")["state"] == "ignored"


@pytest.mark.slow
def test_guests_start_first_and_one_that_cannot_holds_up_no_other_undo():
    night = mixed()
    night.empty()
    night.truth.clear()
    night.sim.replace("start_error", lambda _, one, node: "no such file" if one.vmid == 112 else "")
    assert (night.end(), settings(night)) == (["stopped vm:112"], AS_FOUND)
    assert night.told("guest_process_start", "at")[0] < night.told("guest_migrated", "at")[0]


@pytest.mark.slow
def test_accept_leaves_guests_elsewhere_but_starts_those_that_are_down():
    night = Night(guest(110), local(112))
    night.empty()
    there = night.where(110)
    assert (night.heal(accept=True), night.where(110), night.where(112)) == ([], there, HOME)


@pytest.mark.slow
def test_a_colleagues_changes_stay():
    night = Night(guest(110), guest(111, kind="ct"))
    options = night.world.pmxcfs.store.options
    options["crs"] = dict(BALANCED)
    night.empty()
    (third,) = {"pve1", "pve3"} - {night.where(110)}
    night.world.requests.migrate(110, third, "anna@pve")
    night.world.requests.shut_down(111, "anna@pve")
    options["crs"]["ha"] = "dynamic"
    night.gate.play(90)
    assert (night.end(), night.harm, night.where(110), night.where(111)) == ([], [], third, None)
    assert options["crs"] == BALANCED | {"ha": "dynamic"}


@pytest.mark.slow
def test_a_backup_keeps_no_guest_down_beyond_the_plan():
    night = Night(local(112), downtime=600)
    night.empty()
    night.stage.enforce_downtime(200)
    assert night.where(112) is None

    night.world.open_task(night.world.nodes["pve1"], "vzdump", "", "root@pam")
    night.stage.enforce_downtime(200)
    assert night.told("guest_process_start", "at")[0] - night.told("guest_process_stop", "at")[0] < 600
    with pytest.raises(PreflightRefused) as caught:
        night.empty()
    assert carried_by(caught.value)[0].code == "downtime-used-up"


def test_a_guest_starts_within_a_test_when_its_downtime_is_over():
    night = Night(local(112), downtime=200)
    night.empty()
    night.gate.play(200)
    night.observer.look()
    assert night.where(112) == HOME


def test_a_test_guest_is_removed_whatever_its_storage_calls_its_disk(monkeypatch):
    for module in (storage_facts, new_guests):
        monkeypatch.setattr(module, "volume", lambda storage, one, number=0: f"{storage.name}:pm-8f3a_{one.vmid}")
    night = Night()
    assert night.changes.of(Created)[0].guest.volumes[0].endswith(":pm-8f3a_9100")
    assert (night.end(), TEST_GUEST in night.world.guests) == ([], False)


@pytest.mark.slow
def test_a_test_guest_with_a_stuck_task_is_destroyed():
    night = Night()
    night.world.open_task(night.world.nodes[HOME], "qmigrate", str(TEST_GUEST), "root@pam")
    assert (night.end(), TEST_GUEST in night.world.guests) == ([], False)


@pytest.mark.slow
def test_a_living_runner_renews_the_timers_until_it_lets_go():
    night = Night(local(112))
    night.empty()
    night.alive = False
    night.sim.after(3 * LOST_AFTER, night.changes.timers.close)
    night.changes.timers._heartbeat._beat(0.0)
    assert night.where(112) is None
    night.gate.play(LOST_AFTER + 5)
    assert night.where(112) == HOME
