"""What a run writes down: its journal, its lease, and the faults that it leaves open.

This isn't the acceptance record that people sign; that is in ``acceptance``. It imports no other layer.
"""

from __future__ import annotations

from pytest_pveha.record.journal import Journal, Line, read
from pytest_pveha.record.open_runs import OpenFault, OpenRuns, open_faults, open_runs

__all__ = ["Journal", "Line", "OpenFault", "OpenRuns", "open_faults", "open_runs", "read"]
