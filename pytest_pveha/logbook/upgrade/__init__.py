"""Turns what earlier versions have stored into today's format, in memory, so that all other code knows one format.

Each function takes data whose chain, seal or signature its caller has checked against the stored bytes. It changes
neither its argument nor today's data, and it leaves damaged parts for the reader to report. It may derive a value from
what was stored, but it never adds an observation: a missing fact stays "not observed".

``sealed_journal`` finds the sealed part of a journal to which an earlier version has appended a heal.
"""

from pytest_pveha.logbook.upgrade.journals import journal, line_data
from pytest_pveha.logbook.upgrade.plans import plan
from pytest_pveha.logbook.upgrade.records import record
from pytest_pveha.logbook.upgrade.verdicts import verdict

__all__ = ["journal", "line_data", "plan", "record", "verdict"]
