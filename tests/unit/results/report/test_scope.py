"""The lines that say what a result covers."""

import pytest

from pytest_pveha.results.report import scope
from pytest_pveha.terms.completeness import AcceptanceCriterion, Kind, State

WEB = AcceptanceCriterion(Kind.GUEST, "vm:101", "web", State.PROVEN)
PVE1 = AcceptanceCriterion(Kind.NODE, "pve1", "pve1", State.PROVEN)


@pytest.mark.parametrize(
    ("needs", "source", "is_forecast"),
    [
        pytest.param([PVE1, WEB], {}, True, id="cluster"),
        pytest.param([WEB], {"come_back": {"guests": [{"name": "web", "ha": True}]}}, True, id="no node was tested"),
        pytest.param([WEB], {"come_back": None}, False, id="standby"),
    ],
)
def test_only_the_return_of_ha_guests_is_a_forecast(needs, source, is_forecast):
    *_, guests = scope.facts([], 0, needs, source, {})
    assert (guests.value, "forecast" in guests.note) == ("1 of 1", is_forecast)
