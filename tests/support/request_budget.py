"""What the quick run of version 0.7's demo sends to its nodes, and how much that may be. That site never changes."""

import json

from tests.support import whole_run
from tests.support.warm_start import IN_PROCESS, run_pytest

MOST = {
    "API requests": 7600,
    "SSH commands": 3450,
    "storage listings": 85,
    "listings of the backup server": 14,
    "ceph commands": 610,
    "questions for HA groups": 6,
    "reads repeated at the same instant": 1580,
}
"""Limits for the counts of ``benchmarks/counted.py``. Each is a few percent above what the run needs."""


def of_the_quick_run() -> dict[str, int]:
    """Play the run, and return each count that has a limit."""
    with whole_run.place() as here:
        inventory = here.folder / "sim-demo.yml"
        counts = here.folder / "counted.json"
        inventory.write_text((whole_run.ROOT / "tests/released/28d8127e/inventories" / inventory.name).read_text())
        words = whole_run.typed(inventory, here, "--pveha-preset=quick", "-p", "benchmarks.counted")
        environment = {**here.environment, **IN_PROCESS, "PVEHA_COUNTED": str(counts)}
        done = run_pytest(words, env=environment, cwd=whole_run.ROOT)
        assert done.returncode == 0, done.output
        counted = json.loads(counts.read_text())
    return {kind: counted.get(kind, 0) for kind in MOST}
