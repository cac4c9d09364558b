"""What earlier runs of a site proved and measured. A store keeps it, so that only new run folders are read.

It may import ``logbook`` and ``judge``.
"""

from pytest_pveha.results.history.entry import HistoryEntry, PastRun
from pytest_pveha.results.history.history import History, history
from pytest_pveha.results.history.runs import Runs, read_runs, remember

__all__ = ["History", "HistoryEntry", "PastRun", "Runs", "history", "read_runs", "remember"]
