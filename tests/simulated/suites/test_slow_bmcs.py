"""BMCs that answer slowly cost time, and no evidence."""

import pytest

from tests.proof.mutants.sites import guests_on
from tests.support import whole_run

NAMES = [f"pve{number}" for number in range(1, 5)]


@pytest.mark.proof
def test_the_site_is_watched_while_their_logs_are_read() -> None:
    """Reading four logs one by one takes 44 s. If nobody asked the nodes meanwhile, the split would be inconclusive."""
    blocks = {
        "nodes": {name: {"room": name, "bmc": {"driver": "redfish"}} for name in NAMES},
        "guests": guests_on(*NAMES),
        "quorum_device": {"host": "10.99.9.9"},
    }
    with whole_run.place() as here:
        slow = [{"vendor": "ilo", "answer_seconds": 2}]
        inventory = here.inventory(blocks, guests=[], boot_seconds=40, bmcs=slow)
        suite = whole_run.ROOT / "suites" / "quorum" / "test_partition.py"
        outcome = whole_run.run(inventory, here, "-k", "even_split", suites=suite)
    assert outcome.exit_code == 0, outcome.output
