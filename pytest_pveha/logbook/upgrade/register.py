"""Upgrades the register of open runs. Only this upgrade writes to the disk; the register has no seal."""

import os

from pytest_pveha.logbook.lease import Lease
from pytest_pveha.logbook.open_runs import OpenRuns, open_runs


def adopt_simulated_runs(site: str, runs: OpenRuns) -> None:
    """Move the entries of version 0.1.0, which registered simulated sites by name only, to the present register."""
    old = open_runs(site, os.environ)
    if Lease(site).holder() is None:
        for path in old.list():
            runs.add(path)
            old.remove(path)
