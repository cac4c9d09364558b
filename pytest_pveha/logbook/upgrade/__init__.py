"""Turns what earlier versions have stored into today's format, in memory, so that all other code knows one format.

Chains, seals and signatures are checked against the stored bytes, never against these functions' results. They change
neither their arguments nor today's data, and leave damaged parts for the reader to report. They may derive a value from
what was stored, but never add an observation: a missing fact stays "not observed".

Three modules read journals or registers themselves, so their users import them by name: ``sealed_journal``,
``updates`` and ``register``.
"""

from pytest_pveha.logbook.upgrade.journals import journal, opening
from pytest_pveha.logbook.upgrade.plans import plan
from pytest_pveha.logbook.upgrade.records import record
from pytest_pveha.logbook.upgrade.site_files import look, overview_row
from pytest_pveha.logbook.upgrade.verdicts import verdict

__all__ = ["journal", "look", "opening", "overview_row", "plan", "record", "verdict"]
