"""An acceptance doesn't repeat before an evacuation what a trial or a test guest has shown since the last change."""

import pytest

from pytest_pveha.logbook.kinds import AboutFault, FaultInject, FaultPlan, Trial
from tests.simulated.staging.moves.night_kit import HOME, Night, guest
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
    night, outcomes, tries = Night(guest(201)), {HOME: Trial.PASSED, "pve3": Trial.PASSED}, []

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
