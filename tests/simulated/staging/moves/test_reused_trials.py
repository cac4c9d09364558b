"""An acceptance doesn't repeat before a move what a trial or a test guest has shown since the last change."""

import pytest

from pytest_pveha.logbook.kinds import AboutFault, FaultClose, FaultInject, FaultPlan, Trial
from pytest_pveha.staging.moves.changes import Stopped
from tests.simulated.staging.moves.night_kit import HOME, TEST_GUEST, Night, guest
from tests.simulated.staging.moves.test_failed_calls import with_trial

BOOTS = dict.fromkeys(("pve1", HOME, "pve3"), "first")


@pytest.mark.parametrize(
    ("since", "trials", "tours"),
    [
        ("nothing", 0, 0),
        ("a fault", 1, 1),
        pytest.param("another node has changed", 1, 0, marks=pytest.mark.slow),
        pytest.param("it is no acceptance", 1, 1, marks=pytest.mark.slow),
    ],
)
def test_only_what_is_unchanged_is_not_tried_again(since, trials, tours):
    night = Night(guest(201))
    outcomes = {HOME: Trial.PASSED, "pve3": Trial.PASSED}
    tries = []

    def run(trial_run, node):
        tries.append(node)
        return [Trial("network", "vmbr0", name, outcome) for name, outcome in outcomes.items()]

    with_trial(night, run)
    night.stage.trials.reuses_results = since != "it is no acceptance"
    night.stage.run_trials()
    night.empty()
    FaultInject("reboot-1", 0, 0).write_to(night.observer.write)
    if since == "another node has changed":
        outcomes["pve3"] = Trial.UNKNOWN
    night.stage.empty(None)
    assert len(tries) == 2
    if since == "a fault":
        FaultInject("reboot-2", 0, 0).write_to(night.observer.write)
    before = len(night.truth)
    night.empty()
    migrated = [event["vmid"] for event in night.truth[before:] if event["kind"] == "guest_migrated"]
    assert (len(tries) - 2, migrated) == (trials, [9100, 9100] * tours + [201])


def another_node_fails(night):
    FaultPlan("cut-1", "PowerCut", about=AboutFault(of=["pve1"], down=["pve1"])).write_to(night.observer.write)
    FaultInject("cut-1", 0, 0).write_to(night.observer.write)


def the_target_fails(night):
    FaultPlan("cut-1", "PowerCut", about=AboutFault(of=["pve3"], down=["pve3"])).write_to(night.observer.write)
    FaultInject("cut-1", 0, 0).write_to(night.observer.write)


def the_target_reboots_by_itself(night):
    night.stage._forget_routes_of_rebooted(BOOTS | {"pve3": "second"})


def both_ends_are_updated(night):
    night.sim.replace("node_version", lambda old, node: "9.3.1")


@pytest.mark.parametrize(
    ("change", "tours"),
    [(another_node_fails, 0), (the_target_fails, 1), (the_target_reboots_by_itself, 1), (both_ends_are_updated, 1)],
)
def test_a_route_is_tried_again_only_after_a_change_of_one_end(change, tours):
    night = Night(guest(201))
    night.stage.trials.reuses_results = True
    night.stage._forget_routes_of_rebooted(BOOTS)
    assert not night.stage._moves.try_routes(HOME, ["pve3"]).has_occurred
    change(night)
    before = len(night.truth)
    night.empty()
    migrated = [(event["vmid"], event["node"]) for event in night.truth[before:] if event["kind"] == "guest_migrated"]
    assert migrated == [(9100, "pve3"), (9100, HOME)] * tours + [(201, "pve3")]


def emptied_acceptance():
    night = Night(guest(201))
    night.stage.trials.reuses_results = True
    night.empty()
    return night


def fault_at_home(night):
    FaultPlan("cut-1", "PowerCut", about=AboutFault(of=[HOME], down=[HOME])).write_to(night.observer.write)
    FaultInject("cut-1", 0, 0).write_to(night.observer.write)
    FaultClose("cut-1", "healed").write_to(night.observer.write)


def test_a_failback_from_another_node_does_not_stand_for_the_way_home():
    night = emptied_acceptance()
    target = night.where(201)
    (other,) = {"pve1", "pve3"} - {target}
    fault_at_home(night)
    night.world.requests.migrate(TEST_GUEST, other, "root@pam")
    night.gate.play(120)  # its HA rule brings it home
    night.stage.note_verdict("accepted")
    before = len(night.truth)
    night.stage.empty(None)
    migrated = [(event["vmid"], event["node"]) for event in night.truth[before:] if event["kind"] == "guest_migrated"]
    assert migrated == [(TEST_GUEST, target), (TEST_GUEST, HOME), (201, HOME)]


def ending_test(night):
    """Plan a trial, and break the emptied node in its last test. Return the list of the trial's attempts."""
    tries = []

    def run(trial_run, node):
        tries.append(node)
        return [Trial("network", "vmbr0", HOME, Trial.PASSED)]

    with_trial(night, run)
    night.stage.run_trials()
    tries.clear()
    fault_at_home(night)
    night.stage.early_trials.returning_to = HOME
    return tries


@pytest.mark.parametrize(("verdict", "attempts"), [("accepted", 1), ("rejected", 2), (None, 2)])
def test_a_trial_beside_a_test_counts_only_if_that_is_accepted(verdict, attempts):
    night = emptied_acceptance()
    tries = ending_test(night)
    night.stage.early_trials.run(is_watching=True)
    assert len(tries) == 1
    if verdict:
        night.stage.note_verdict(verdict)
    night.stage.empty(None)
    assert (len(tries), night.where(201)) == (attempts, HOME)


@pytest.mark.parametrize("reason", ["no wait", "a further test", "a guest is down", "a stop", "a failed test"])
def test_no_trial_runs_beside_a_test_if_that_could_cost_time(reason):
    night = emptied_acceptance()
    tries = ending_test(night)
    match reason:
        case "a further test":
            night.stage.early_trials.returning_to = ""
        case "a guest is down":
            night.changes.open(Stopped("vm:201", HOME, 0.0))
        case "a stop":
            night.stop = "somebody typed pveha stop"
        case "a failed test":
            night.stage.note_verdict("rejected")
    night.stage.early_trials.run(is_watching=reason != "no wait")
    assert tries == []
