"""Which of a site's figures are worse than before. No requirement reads this.

A figure stays worse until a run measures it as usual, or the signer accepts it.
"""

from collections.abc import Collection
from dataclasses import replace
from typing import Final

from pytest_pveha.acceptance.model import Status
from pytest_pveha.acceptance.stored_record import AcceptedFigures
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.results.comparison.yardstick import Compared, Measurement, Yardstick, rows
from pytest_pveha.results.history.samples import NODE_BOOT
from pytest_pveha.results.report.comparison_text import row_in_words
from pytest_pveha.terms.guest_id import is_guest

REGRESSION: Final = "regression"
"""The name with which the signer accepts all worse figures."""


def regressions(status: Status) -> list[Compared]:
    return [compared for compared in _yardstick(status).worse if _is_still_there(status.evidence, compared.now)]


def newest_figures(status: Status) -> list[Compared]:
    """Return the last word on each figure of the guests and nodes that the site still has."""
    return [compared for compared in _yardstick(status).newest if _is_still_there(status.evidence, compared.now)]


def _yardstick(status: Status) -> Yardstick:
    # the other samples are many, and none of them can be a regression
    runs = [replace(run.entry, samples=()) for run in status.evidence.runs if run.entry.figures and not run.watched]
    return Yardstick.of(runs, [decision.last_run for decision in status.accepted_figures])


def _is_still_there(site: Evidence, measurement: Measurement) -> bool:
    subject = measurement.sample.subject
    if measurement.sample.of == NODE_BOOT:
        return subject in site.members
    if not is_guest(subject):
        return True
    run = next(run for run in site.runs if run.folder == measurement.run.folder)
    was_under_ha = subject in run.forecasts and run.forecasts[subject].outlook.ha
    if site.is_another_guest(subject, run) or (was_under_ha and not site.is_under_ha(subject)):
        return False
    return subject in next((newer.production for newer in reversed(site.runs) if newer.production), ())


def with_decision(status: Status, accepted: Collection[str], withdrawn: Collection[str]) -> Status:
    """Return the status after the signer has accepted or withdrawn these names. A withdrawal ends the last decision."""
    if REGRESSION in withdrawn:
        return replace(status, accepted_figures=status.accepted_figures[:-1])
    worse = regressions(status) if REGRESSION in accepted else ()
    if not worse:
        return status
    site = status.evidence
    decision = AcceptedFigures(site.runs[-1].folder, str(site.today), "; ".join(map(row_in_words, rows(worse))))
    return replace(status, accepted_figures=(*status.accepted_figures, decision))
