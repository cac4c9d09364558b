"""A run whose probes are capped proves as much as any other, with true bounds, and still sees harm to slow guests."""

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.logbook.journal import of_kind
from pytest_pveha.logbook.kinds import Samples, WatchLine
from tests.support import whole_run

POWER_LOSS = whole_run.ROOT / "suites" / "nodes" / "test_power_loss.py"
SHORT = whole_run.ROOT / "tests" / "support" / "short_suite.py"
CAPPED = ("-k", "other-1", "-p", "tests.support.small_budget")


@pytest.mark.proof
def test_the_guests_of_the_lost_node_are_probed_fast_and_the_others_once_a_second() -> None:
    probes = [{"tcp": {"port": 80}}, {"agent": True}]
    guests = [
        {"id": f"vm:{101 + number}", "tier": "silver", "preferred_node": f"pve{1 + number // 2}", "probes": probes}
        for number in range(6)
    ]
    with whole_run.place() as here:
        outcome = whole_run.run(here.inventory({"guests": guests}), here, *CAPPED, suites=SHORT)
    assert outcome.exit_code == 0, outcome.output
    claims = [claim for claim in outcome.test("other-1")["claims"] if claim["measure"] in ("recovery_time", "downtime")]
    assert claims
    assert all(claim["high"] is not None for claim in claims)  # the oracle has held them to the truth
    streaks = [streak for _, streak in of_kind(outcome.journal, Samples) if streak.probe.startswith("tcp:")]
    lost = {streak.subject for streak in streaks if streak.answer == "bad"}
    assert len(lost) == 2
    for streak in streaks:
        rate = (streak.count - 1) * SECOND / max(streak.last - streak.first, 1)
        assert streak.worst_gap <= SECOND
        assert streak.subject in lost or rate == pytest.approx(1)
        assert streak.answer != "bad" or streak.count == 1 or rate > 3.5
    assert {line.subject for _, line in of_kind(outcome.journal, WatchLine) if line.what == "agent"} == lost


@pytest.mark.proof
@pytest.mark.parametrize(
    ("defect", "code"),
    [("bystander-is-silent", "bystander-outage"), ("bystander-is-slower", "bystander-responds-slower")],
)
def test_harm_to_a_guest_that_is_probed_slowly_is_named(defect: str, code: str) -> None:
    with whole_run.place() as here:
        outcome = whole_run.run(here.inventory(defects=[defect]), here, *CAPPED, suites=POWER_LOSS)
    assert code in {finding["code"] for finding in outcome.test("other-1")["findings"]}
