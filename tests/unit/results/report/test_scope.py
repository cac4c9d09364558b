"""The lines that say what a result covers."""

import pytest

from pytest_pveha.judge.recovery import GuestRecovery
from pytest_pveha.judge.stored_verdict import GuestStops, Outage
from pytest_pveha.logbook.kinds import GuestOutlook
from pytest_pveha.results.report import scope
from pytest_pveha.terms.completeness import AcceptanceCriterion, Kind, State

WEB = AcceptanceCriterion(Kind.GUEST, "vm:101", "web", State.PROVEN)
FORECAST = GuestRecovery("vm:101", GuestOutlook("web", ha=True))
PVE1 = AcceptanceCriterion(Kind.NODE, "pve1", "pve1", State.PROVEN)


@pytest.mark.parametrize(
    ("needs", "forecasts", "is_forecast"),
    [
        pytest.param([PVE1, WEB], [], True, id="cluster"),
        pytest.param([WEB], [FORECAST], True, id="no node was tested"),
        pytest.param([WEB], [], False, id="standby"),
    ],
)
def test_only_the_return_of_ha_guests_is_a_forecast(needs, forecasts, is_forecast):
    *_, guests = scope.facts([], 0, needs, forecasts)
    assert (guests.value, "calculated" in guests.note) == ("1 of 1", is_forecast)


@pytest.mark.parametrize(
    ("crashes", "cause", "named", "excused"),
    [(0, "evacuation", False, True), (1, "evacuation", True, False), (0, "fault", False, False)],
)
def test_a_crash_names_its_guest_and_only_a_move_is_called_no_failover(crashes, cause, named, excused):
    stops = [GuestStops(guest="vm:105", crashes=crashes, restarts=1, complete=True)]
    outage = Outage(guest="vm:105", cause=cause, low=529, high=530)
    (fact,) = scope.production(scope.Harm(stops, [outage]), {"vm:105": "wiki"})
    assert ("wiki crashed." in fact.note, "no failover" in fact.note) == (named, excused)


def test_a_service_that_came_back_long_after_its_guest_has_its_own_figure():
    outages = [Outage(guest="ct:105", low=21, high=23, last_service=420)]
    (fact,) = scope.production(scope.Harm([GuestStops("ct:105")], outages), {"ct:105": "app"})
    assert "A service of app was down for at least 7 min." in fact.note


@pytest.mark.parametrize(("observed", "is_named"), [("process", True), ("migration", False)])
def test_a_figure_does_not_pose_as_the_longest_beside_an_outage_without_a_measured_end(observed, is_named):
    outages = [Outage(guest="vm:106", low=1110, high=1110), Outage(guest="vm:105", low=0, high=None, observed=observed)]
    (fact,) = scope.production(scope.Harm([GuestStops("vm:105")], outages), {"vm:105": "lab", "vm:106": "build"})
    assert "The longest measured outage was that of build" in fact.note
    assert ("whole outage of lab. It may have been longer." in fact.note) == is_named


def test_an_outage_that_was_timed_only_until_its_process_ran_says_that_a_boot_follows():
    outages = [Outage(guest=sid, low=low, high=low + 1, observed="process") for sid, low in (("db", 52), ("web", 40))]
    (fact,) = scope.production(scope.Harm([GuestStops("db")], outages), {})
    assert "db: at least 52.0 s, plus the rest of its boot." in fact.note
    assert "whole outage of web." in fact.note


def test_no_guest_is_proven_to_return_on_a_site_that_the_run_has_left_dirty():
    *_, guests = scope.facts([], 0, [PVE1, WEB], [FORECAST], is_dirty=True)
    assert guests.value == "can't tell"
