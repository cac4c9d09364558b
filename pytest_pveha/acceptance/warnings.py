"""The record's warnings: those of every result that counts, and of today's checks."""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Final

from pytest_pveha.acceptance.sealed_runs import Result
from pytest_pveha.acceptance.stored_record import WarningRow, stamp
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.terms.verdicts import GATE

_HAVE_A_ROW: Final = ("fence-network", "runbook")
"""The checks whose findings are in the rows of their scenarios."""


def warnings(site: Evidence) -> list[WarningRow]:
    """Return the newest warnings of each code and subject. What tests observed comes before what checks say."""
    counted = list(dict.fromkeys([*site.fresh, *site.passes]))
    of_tests = _newest(result for result in counted if result.id != GATE)
    of_checks = _newest(result for result in counted if result.id == GATE)
    if site.present.is_live and site.present.checks:  # today's checks replace the runs', but keep a known one's date
        known = {replace(warning, run=None, at=None): warning for warning in of_checks}
        of_checks = [known.get(warning, warning) for warning in dict.fromkeys(_of_today(site))]
    checked = set(map(_topic, of_checks))
    observed = [warning for warning in of_tests if _topic(warning) not in checked]
    observed.sort(key=lambda warning: warning.code)
    of_checks.sort(key=lambda warning: (warning.run is not None, warning.code))  # new ones come before the known ones
    if unread := site.present.unread_journals:
        observed.insert(0, WarningRow("outages-unread", unread, ""))
    return [*observed, *of_checks]


def _topic(warning: WarningRow) -> tuple[str, str]:
    return warning.code, warning.subject or warning.headline


def _newest(results: Iterable[Result]) -> list[WarningRow]:
    """Return for each topic the warnings of the newest run that has any."""
    by_topic: dict[tuple[str, str], list[WarningRow]] = {}
    for result in sorted(results, key=lambda result: result.run.folder):
        for finding in result.findings:
            if finding.counts:
                continue
            warning = WarningRow(finding.code, finding.headline, finding.subject, finding.remedy, **stamp(result.run))
            of_this_run = [other for other in by_topic.get(_topic(warning), ()) if other.run == warning.run]
            by_topic[_topic(warning)] = list(dict.fromkeys([*of_this_run, warning]))
    return [warning for same_topic in by_topic.values() for warning in same_topic]


def _of_today(site: Evidence) -> Iterator[WarningRow]:
    """Yield what the latest checks have found, unless the record shows it elsewhere."""
    objections = {objection.finding for objection in site.objections}
    for check in site.checks:
        for finding in site.inventory.levels.of(check.findings):
            if check.id not in _HAVE_A_ROW and finding not in objections:
                yield WarningRow(finding.code, finding.headline, finding.subject, finding.remedy)
