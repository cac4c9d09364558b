"""A surviving node is asked often enough while the test waits for dead ones."""

import pytest

from tests.proof.mutants.sites import guests_on
from tests.support.whole_run import place, run


@pytest.mark.slow
def test_a_node_without_ha_guests_outlives_the_loss_of_quorum_under_watch() -> None:
    on = [{"id": "vm:101", "node": "pve1"}, {"id": "vm:102", "node": "pve3"}]
    with place() as here:
        inventory = here.inventory(
            {"guests": guests_on("pve1", "pve3")},
            boot_seconds=150,
            guests=[*on, {"id": "vm:200", "node": "pve2", "ha": False}],
        )
        outcome = run(inventory, here, "-k", "long_loss_of_quorum")
    assert outcome.exit_code == 0, outcome.output
