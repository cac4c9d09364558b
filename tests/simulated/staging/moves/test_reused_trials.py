"""An acceptance doesn't repeat before an evacuation what the return before it has just shown."""

import pytest

from pytest_pveha.logbook.kinds import FaultInject, Trial
from tests.simulated.staging.moves.night_kit import HOME, Night, guest
from tests.simulated.staging.moves.test_failed_calls import with_trial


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
