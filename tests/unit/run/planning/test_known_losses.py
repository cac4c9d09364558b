"""A plan warns before it stops a guest that has lost a service in an earlier restart."""

import pytest

from pytest_pveha.logbook.kinds import RecoveryTimes, Services, Timed
from pytest_pveha.results.history import History
from pytest_pveha.run.planning.notices import known_losses
from pytest_pveha.terms.run_plan import GuestPrice, Price
from tests.support.plan_kit import run_plan


@pytest.mark.parametrize(
    ("cost", "by", "closed", "warns"),
    [
        ({"restarts": 1}, Timed.RESTART, [3000], True),
        ({"crashes": 1}, Timed.RESTART, [3000], True),
        ({"migrations": 2}, Timed.RESTART, [3000], False),
        ({"restarts": 1}, Timed.COPY, [3000], False),
        ({"restarts": 1}, Timed.RESTART, [], False),
    ],
)
def test_only_a_stop_of_a_guest_with_a_known_loss_is_announced(cost, by, closed, warns) -> None:
    plan = run_plan(price=Price((GuestPrice(id="ct:105", name="wiki", **cost),)))
    boot = Timed(20, 41, by=by, ended=True, services=Services([22], compared=True, closed=closed))
    warnings = known_losses(plan, History(times=RecoveryTimes(boots={"ct:105": boot})))
    assert ["wiki" in text and "port 3000" in text for text in warnings] == [True] * warns
