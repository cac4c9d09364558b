"""A consent without ``site_reset`` gives a whole run, which names what it leaves out and how to ask for it."""

import pytest

from pytest_pveha.terms.left_out import RESET_NOT_GRANTED
from tests.support import whole_run

pytestmark = pytest.mark.usefixtures("file_in_process")

CONSENT = {
    "destructive": True, "cluster": "pveha-sim", "granted_by": "A. Owner", "ticket": "CHG-1", "targets": "all",
    "not_before": "2020-01-01T00:00:00+00:00", "not_after": "2020-01-02T00:00:00+00:00",
    "faults": ["network"], "bystanders": "all", "purpose": "night", "production": "all",
}  # fmt: skip


@pytest.mark.slow
def test_the_run_ends_with_0_and_resets_nothing() -> None:
    with whole_run.place() as here:
        outcome = whole_run.run(here.inventory({"consent": CONSENT}), here, "-k", "test_quorum_loss")
    assert outcome.exit_code == 0, outcome.output
    assert not [line for line in outcome.truth if line["kind"] == "dead"]
    assert RESET_NOT_GRANTED.name in {row["finding"]["code"] for row in outcome.verdict["not_proven"]}
    assert "test_long_loss_of_quorum_resets_the_site" in outcome.output
    assert "--consent --site-reset" in outcome.output.partition("not covered by this run:")[2]
