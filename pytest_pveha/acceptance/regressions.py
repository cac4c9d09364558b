"""Which of a site's figures are worse than before. No requirement reads this.

A figure stays worse until a run measures it as usual, or the signer accepts it.
"""

from collections.abc import Collection
from dataclasses import replace
from typing import Final

from pytest_pveha.acceptance.model import Status
from pytest_pveha.acceptance.sealed_runs import SourceRun
from pytest_pveha.acceptance.stored_record import AcceptedFigures
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.results.comparison.yardstick import Compared, Measurement, Yardstick, rows
from pytest_pveha.results.history.samples import NODE_BOOT
from pytest_pveha.results.report.comparison_text import row_in_words
from pytest_pveha.terms.guest_id import GuestId, is_guest

REGRESSION: Final = "regression"
"""The name with which the signer accepts all worse figures."""


def regressions(status: Status) -> list[Compared]:
    return [compared for compared in _yardstick(status).worse if _is_still_there(status.evidence, compared.now)]


def slowed_kinds(status: Status) -> set[str]:
    """Return the kinds of guest, ``vm`` or ``ct``, of which one was worse and is gone. The cause may be left."""
    gone = [worse for worse in _yardstick(status).worse if not _is_still_there(status.evidence, worse.now)]
    return {GuestId.of(worse.now.sample.subject).kind for worse in gone if is_guest(worse.now.sample.subject)}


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
    if has_left(site, subject, run):
        return False
    return subject in next((newer.production for newer in reversed(site.runs) if newer.production), ())


def has_left(site: Evidence, sid: str, run: SourceRun) -> bool:
    """Return whether the guest that this run found was replaced since, or is no longer under HA."""
    was_under_ha = sid in run.forecasts and run.forecasts[sid].outlook.ha
    return site.is_another_guest(sid, run) or (was_under_ha and not site.is_under_ha(sid))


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
