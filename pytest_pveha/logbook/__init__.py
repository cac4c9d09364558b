"""What a run writes down: its journal, its lease, and the faults that it leaves open.

It imports no other layer.
"""

from pytest_pveha.logbook.journal import Journal, Line, read
from pytest_pveha.logbook.open_runs import OpenFault, OpenRuns, open_faults, open_runs

__all__ = ["Journal", "Line", "OpenFault", "OpenRuns", "open_faults", "open_runs", "read"]
