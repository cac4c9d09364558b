"""One failed call never turns into permission to move production."""

from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import HealFailed, Interrupted, NotMet, PreflightRefused, Unreachable
from pytest_pveha.faults.safety.dead_man import DeadMen
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.logbook.kinds import FaultInject, Trial
from pytest_pveha.observe.progress import TRIES
from pytest_pveha.observe.state.snapshot import take
from pytest_pveha.staging.healing.site_as_found import heal_site
from pytest_pveha.staging.moves import guarded_moves, maintenance, undo
from pytest_pveha.staging.moves.changes import Unproven
from pytest_pveha.staging.moves.liveness import learn
from pytest_pveha.staging.moves.mover import AGAIN, Goal, Mover
from pytest_pveha.staging.moves.planned_moves import at_once
from tests.simulated.staging.moves.night_kit import HOME, TEST_GUEST, Night, freeze, guest, local
from tests.support.provision_kit import Played


def fail_once(monkeypatch, owner, name, when=lambda: True, times=1):
    """Let the first call of that function fail for which the condition holds, or the first few."""
    function = getattr(owner, name)
    failed = []

    def failing(*arguments):
        if len(failed) < times and when():
            failed.append(name)
            raise Unreachable("no answer")
        return function(*arguments)

    monkeypatch.setattr(owner, name, failing)


@pytest.mark.slow
def test_production_does_not_follow_a_harmed_test_guest_after_an_error(monkeypatch):
    night = Night(guest(201), guest(202))
    night.empty()
    night.on_arrival(lambda one, node: node == HOME and freeze(one))
    fail_once(monkeypatch, guarded_moves, "release")
    night.end()
    assert [subject for _, subject in night.harm] == [f"vm:{TEST_GUEST}"]
    assert HOME not in (night.where(201), night.where(202))


@pytest.mark.slow
def test_failback_stays_off_after_harm_on_the_way_home_and_an_error(monkeypatch):
    night = Night(guest(201, ha=True), guest(202))
    night.prefer_home("vm:201")
    night.empty()
    night.on_arrival(lambda one, node: node == HOME and freeze(one))
    fail_once(monkeypatch, undo, "_still_away", when=lambda: night.harm)
    night.end()
    night.site.clock.sleep(700)
    assert night.where(201) != HOME


@pytest.mark.slow
def test_no_guest_returns_if_an_error_hides_whether_the_started_ones_respond(monkeypatch):
    night = Night(guest(201), local(202))
    night.empty()
    fail_once(monkeypatch, guarded_moves.GuardedMoves, "confirm_starts")
    assert night.end()
    assert night.where(201) != HOME
    assert night.heal() == []
    assert night.where(201) == HOME


@pytest.mark.slow
def test_a_timer_that_could_not_be_withdrawn_is_reported_and_does_not_fire(monkeypatch):
    night = Night(guest(201, ha=True), guest(202))
    night.prefer_home("vm:201")
    night.empty()
    fail_once(monkeypatch, DeadMen, "withdraw")
    with pytest.raises(PreflightRefused):
        undo.keep_ha_away(night.changes, HOME, protects=True)
    night.site.clock.sleep(700)
    assert night.where(201) != HOME


@pytest.mark.slow
def test_a_timer_is_armed_again_if_only_the_reply_to_its_withdrawal_was_lost(monkeypatch):
    night = Night(guest(201, ha=True))
    night.prefer_home("vm:201")
    night.empty()
    withdraw = DeadMen.withdraw

    def without_reply(*arguments):
        withdraw(*arguments)
        raise Unreachable("no answer")

    monkeypatch.setattr(DeadMen, "withdraw", without_reply)
    with pytest.raises(PreflightRefused):
        undo.keep_ha_away(night.changes, HOME, protects=True)
    undo.keep_ha_away(night.changes, HOME, protects=False)
    night.alive = False
    night.gate.play(700)
    assert night.where(201) == HOME


@pytest.mark.slow
@pytest.mark.parametrize("updated_before", [False, True])
def test_an_update_that_is_refused_for_a_timer_keeps_production_only_off_a_changed_node(monkeypatch, updated_before):
    night = Night(guest(201, ha=True))
    night.prefer_home("vm:201")
    night.empty()
    if updated_before:
        night.changes.open(Unproven(HOME))
    fail_once(monkeypatch, DeadMen, "withdraw")
    with pytest.raises(PreflightRefused):
        night.stage.servicing.distrust(HOME)
    assert bool(night.end()) == updated_before
    assert (night.where(201) != HOME) == updated_before


def tolerated(night):
    return [line.data["tolerated"] for line in night.lines if line.data.get("tolerated")]


def with_trial(night, run):
    """Plan a trial that guards moves, and that runs that function."""
    trial = SimpleNamespace(name="network", title="", guards_moves=True, run=run, seconds=lambda node: 1)
    trial.guards_faults = True
    trial.step = lambda node: f"network_trial[{node}]"
    night.stage.trials.planned = (trial, *night.stage.trials.planned)


@pytest.mark.slow
@pytest.mark.parametrize(("errors", "returns"), [(1, True), (2, False)])
@pytest.mark.parametrize("step", ["trial", "test guest"])
def test_production_returns_only_after_its_way_was_tried_to_the_end(monkeypatch, step, errors, returns):
    night = Night(guest(201, ha=True))
    night.prefer_home("vm:201")
    night.empty()
    site = SimpleNamespace(run=lambda trial_run, node: [Trial("network", "vmbr0", HOME, Trial.PASSED)])
    with_trial(night, lambda *given: site.run(*given))
    night.stage.run_trials()
    FaultInject("reboot-1", 0, 0).write_to(night.observer.write)
    fail_once(monkeypatch, *((site, "run") if step == "trial" else (guarded_moves, "hold")), times=errors)
    assert (night.end() == []) == returns
    night.gate.play(60)
    assert (night.where(201) == HOME) == returns
    assert "Unreachable: no answer" in tolerated(night)


@pytest.mark.slow
def test_failback_stays_off_if_an_error_ends_the_return(monkeypatch):
    night = Night(guest(201, ha=True))
    night.prefer_home("vm:201")
    night.empty()
    fail_once(monkeypatch, undo, "_travel_home")
    assert night.end() == ["held failback of /cluster/ha/resources/vm:201", "moved vm:201"]
    assert (night.heal(), night.where(201)) == ([], HOME)


def test_no_trial_begins_after_a_signal_that_came_while_the_last_one_cleaned_up(monkeypatch):
    night = Night()
    begun = []
    sleep = night.site.clock.sleep

    def interruptible(seconds):
        if begun and not night.changes._undoing:
            raise Interrupted
        sleep(seconds)

    monkeypatch.setattr(night.site.clock, "sleep", interruptible)
    for _ in range(2):
        with_trial(night, lambda trial_run, node: begun.append(node) or [])
    with pytest.raises(Interrupted):
        night.stage.run_trials()
    assert len(begun) == 1


@pytest.mark.parametrize("production", [guest(201), local(201)], ids=["migration", "shutdown"])
def test_no_guest_leaves_after_a_signal_that_came_during_the_last_checks(monkeypatch, production):
    night = Night(production)
    signals = []
    is_prepared = []
    sleep = night.site.clock.sleep
    ask = night.stage.require_unharmed
    prepare = guarded_moves.GuardedMoves.prepare

    def asking(**limits):
        ask(**limits)
        if is_prepared:
            signals.append("SIGINT")

    def interruptible(seconds):
        if signals and not night.changes._undoing:
            raise Interrupted
        sleep(seconds)

    def preparing(self, row, *more):
        is_prepared.extend([row.sid] if row.sid == "vm:201" else [])
        return prepare(self, row, *more)

    monkeypatch.setattr(guarded_moves.GuardedMoves, "prepare", preparing)
    monkeypatch.setattr(night.stage, "require_unharmed", asking)
    monkeypatch.setattr(night.site.clock, "sleep", interruptible)
    with pytest.raises(Interrupted):
        night.empty()
    night.gate.play(120)
    assert (night.where(201), night.told("guest_process_stop")) == (HOME, [])


def signal_while_recording(monkeypatch, night, kind):
    """Let one signal come while the nodes are told of a change of that kind."""
    record = night.changes.open
    sleep = night.site.clock.sleep_until
    signals = []

    def recording(*changes):
        if not night.changes._undoing and any(type(change).__name__ == kind for change in changes):
            signals.append("SIGINT")
        record(*changes)

    def interruptible(mono):
        if signals and not night.changes._undoing:
            signals.clear()
            raise Interrupted
        sleep(mono)

    monkeypatch.setattr(night.changes, "open", recording)
    monkeypatch.setattr(night.site.clock, "sleep_until", interruptible)


@pytest.mark.parametrize(("production", "kind"), [(guest(201), "Moved"), (local(201), "Stopped")])
def test_no_guest_leaves_after_a_signal_that_came_while_the_nodes_were_armed(monkeypatch, production, kind):
    night = Night(production)
    signal_while_recording(monkeypatch, night, kind)
    with pytest.raises(Interrupted):
        night.empty()
    assert (night.end(), night.told("guest_migrated"), night.told("guest_process_stop")) == ([], [], [])


def test_no_setting_changes_after_a_signal(monkeypatch):
    night = Night(local(201, ha=True))
    signal_while_recording(monkeypatch, night, "Held")
    with pytest.raises(Interrupted):
        night.empty()
    assert night.site.cluster.wanted()["vm:201"] == "started"


def test_no_node_goes_into_maintenance_after_a_signal(monkeypatch):
    night = Night()
    signal_while_recording(monkeypatch, night, "Maintained")
    with pytest.raises(Interrupted):
        night.stage.servicing.take_out(HOME)
    night.gate.play(40)
    assert night.site.cluster.manager().nodes[HOME] == "online"


@pytest.mark.parametrize(
    ("errors", "leaves"),
    [([Unreachable("no answer")], True), ([Unreachable("no answer")] * 2, False), ([NotMet("no", "no")] * 2, True)],
)
def test_a_first_trial_that_broke_off_is_repeated_before_production_leaves(errors, leaves):
    night = Night(guest(201))
    tries = []

    def run(trial_run, node):
        tries.append(night.where(201))
        if len(tries) <= len(errors):
            raise errors[len(tries) - 1]
        return [Trial("network", "vmbr0", HOME, Trial.PASSED)]

    with_trial(night, run)
    night.stage.run_trials()
    with nullcontext() if leaves else pytest.raises(PreflightRefused, match="no answer"):
        night.empty()
    assert (tries, night.where(201) != HOME) == ([HOME, HOME], leaves)


@pytest.mark.slow
def test_production_stays_away_if_no_request_for_the_test_guest_is_answered(monkeypatch):
    night = Night(guest(201))
    night.empty()
    fail_once(monkeypatch, Mover, "_send", times=TRIES)
    assert night.end() == ["moved vm:201"]
    assert (night.heal(), night.where(201)) == ([], HOME)


@pytest.mark.slow
def test_one_lost_call_does_not_start_a_guest_that_a_colleague_has_retired(monkeypatch):
    night = Night(local(201, boot_seconds=10))
    night.empty()
    for ask in (night.world.requests.start, night.world.requests.shut_down):
        ask(201, "anna@pve")
        night.gate.play(60)
    fail_once(monkeypatch, undo, "stopped_by_others")
    assert (night.end(), night.where(201)) == ([], None)


def test_one_lost_call_leaves_no_guest_less_watched(monkeypatch):
    played = Played()
    fail_once(monkeypatch, Cluster, "guest_addresses")
    assert learn(played.observer, "vm:101", "pve1", "pve3").by_network


def test_errors_that_change_how_guests_move_are_recorded(monkeypatch):
    night = Night(guest(201))
    fail_once(monkeypatch, Cluster, "guest_addresses", times=2)
    learn(night.observer, "vm:201", HOME)
    fail_once(monkeypatch, Cluster, "ring_addresses")
    assert at_once(night.site, [HOME], night.observer.tolerate) == 1
    assert tolerated(night) == ["Unreachable: no answer"] * 2


@pytest.mark.parametrize("ha", [False, True])
def test_a_failed_migration_is_repeated_once_and_not_waited_for(ha):
    night = Night(guest(201, ha=ha))
    tries = []

    def refuse(*_):
        tries.append(night.world.timeline.now)
        return "ERROR: no way"

    night.sim.replace("migration_error", refuse)
    mover = Mover(night.observer, None, {"vm:201": Goal("pve3")})
    mover.reach("vm:201 is on pve3")
    assert "no way" in mover.failed["vm:201"]
    assert len(tries) == TRIES
    assert (night.world.timeline.now - tries[-1]) / SECOND < AGAIN / 2


def test_a_guest_that_ha_keeps_running_does_not_count_as_shut_down():
    mover = Mover(Played().observer, None, {"vm:101": Goal(state="stopped")})
    mover.reach("vm:101 is shut down")
    assert list(mover.failed) == ["vm:101"]


@pytest.mark.slow
def test_lost_requests_are_no_reason_to_restart_a_vm_at_home(monkeypatch):
    night = Night()
    found = take(night.observer)
    night.world.requests.migrate(101, "pve3", "root@pam")
    night.gate.play(90)
    night.observer.opened += 3600  # as after a failover, no task shows who moved it
    fail_once(monkeypatch, Cluster, "migrate", times=2)
    heal_site(night.observer, found, 300)
    assert (night.where(101), night.told("guest_process_stop")) == ("pve1", [])


def test_healing_that_loses_sight_of_the_site_names_the_guests_that_were_away(monkeypatch):
    night = Night()
    found = take(night.observer)
    night.world.requests.migrate(101, "pve3", "root@pam")
    night.gate.play(90)
    night.observer.look()
    fail_once(monkeypatch, Cluster, "membership", times=1000)
    with pytest.raises(HealFailed, match=r"last answered, vm:101 was started@pve3 instead of started@pve1\. Repair"):
        heal_site(night.observer, found, 10)


def test_a_node_that_may_still_be_in_service_is_not_updated(monkeypatch):
    night = Night()
    fail_once(monkeypatch, maintenance, "enter")
    with pytest.raises(PreflightRefused, match="no answer"):
        night.stage.servicing.take_out(HOME)


def test_the_test_guest_goes_first_although_the_cluster_does_not_know_its_state(monkeypatch):
    """While a node's pvestatd hangs, the cluster lists its guests as unknown."""
    night = Night(guest(201))
    listed = Cluster.guests

    def without_states(*arguments):
        return {sid: replace(row, status="unknown") for sid, row in listed(*arguments).items()}

    monkeypatch.setattr(Cluster, "guests", without_states)
    night.on_arrival(lambda one, node: freeze(one))
    with pytest.raises(PreflightRefused):
        night.empty()
    assert [subject for _, subject in night.harm] == [f"vm:{TEST_GUEST}"]
