"""The lines that say what a result covers."""

from types import SimpleNamespace

import pytest

from pytest_pveha.results.report import scope
from pytest_pveha.terms.completeness import AcceptanceCriterion, Kind, State

WEB = AcceptanceCriterion(Kind.GUEST, "vm:101", "web", State.PROVEN)
PVE1 = AcceptanceCriterion(Kind.NODE, "pve1", "pve1", State.PROVEN)


@pytest.mark.parametrize(
    ("needs", "forecasts", "is_forecast"),
    [
        pytest.param([PVE1, WEB], [], True, id="cluster"),
        pytest.param([WEB], [SimpleNamespace(name="web", ha=True)], True, id="no node was tested"),
        pytest.param([WEB], [], False, id="standby"),
    ],
)
def test_only_the_return_of_ha_guests_is_a_forecast(needs, forecasts, is_forecast):
    *_, guests = scope.facts([], 0, needs, forecasts)
    assert (guests.value, "forecast" in guests.note) == ("1 of 1", is_forecast)
