"""What a job must measure to see whether a worse figure is as usual again, and whether an update has slowed boots."""

from collections.abc import Iterator
from datetime import timedelta
from typing import Final, NamedTuple

from pytest_pveha.acceptance.model import Status
from pytest_pveha.acceptance.proving_runs import TRIES
from pytest_pveha.acceptance.regressions import has_left, regressions
from pytest_pveha.acceptance.sealed_runs import SourceRun
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.results.comparison.yardstick import Compared, rows
from pytest_pveha.results.history.figures import OF_COPIES, Figure
from pytest_pveha.results.history.samples import NODE_BOOT
from pytest_pveha.results.report.comparison_text import name_of
from pytest_pveha.terms.guest_id import GuestId, is_guest
from pytest_pveha.terms.pytest_ids import target_of
from pytest_pveha.terms.watched_packages import Proofs

SECOND_TRY: Final = timedelta(days=6)
"""After that time, a weekly job measures once more although it sees no change. It can't see every repair."""


class NewMeasurement(NamedTuple):
    """What measures a figure again. Without a restore, a test or a node, any node's turn does."""

    why: str
    restore: str = ""
    test: str = ""
    node: str = ""

    def was_tried_by(self, run: SourceRun) -> bool:
        if self.restore:
            return self.restore in run.selected
        if self.node and not run.has_tried(self.node):
            return False
        return self.test in run.selected if self.test else bool(run.tested_nodes)


def new_measurements(status: Status) -> Iterator[NewMeasurement]:
    """Yield one for each worse figure if the cluster or the inventory has changed since, or its second try is due."""
    site = status.evidence
    runs = {run.folder: run for run in site.runs}
    for worse in regressions(status):
        measured_in = runs[worse.now.run.folder]
        again = _new_measurement(site, worse, measured_in)
        last_usual = worse.before.run.folder if worse.before else ""
        later_runs = [run for run in site.tries if run.folder > last_usual]
        tries = [run for run in later_runs if _has_measured(run, worse.now.figure) or again.was_tried_by(run)]
        has_waited = not tries or site.now >= tries[-1].began + SECOND_TRY
        # a run that doesn't get as far as the figure is no try, but it has disturbed the site too
        in_vain = sum(run.folder > measured_in.folder for run in later_runs)
        if has_waited and len(tries) < TRIES and in_vain <= TRIES:
            yield again


def _has_measured(run: SourceRun, figure: Figure) -> bool:
    return any(other.key == figure.key for other in run.entry.figures)


def _new_measurement(site: Evidence, worse: Compared, run: SourceRun) -> NewMeasurement:
    figure = worse.now.figure
    subject = figure.sample.subject
    why = f"Run {run.id} found this worse than before, so it is measured again: {name_of(rows([worse])[0])}."
    if figure.conditions in OF_COPIES and is_guest(subject):
        return NewMeasurement(why, restore=site.restore_test(subject))
    node = subject if figure.sample.of == NODE_BOOT else ""
    if is_guest(subject):
        guest = (site.present.guests or {}).get(subject)
        node = guest.node if guest else site.runs[-1].homes.get(subject, "")
    return NewMeasurement(why, test=_test_of(figure, run), node=node)


def _test_of(figure: Figure, run: SourceRun) -> str:
    """Return the id of a test with the figure's fault and target; empty if no particular fault is needed."""
    sample = figure.sample
    for result in run.results if figure.conditions else ():
        if sample.fault in result.faults and target_of(result.id) == target_of(sample.event):
            return result.id
    return ""


def kinds_to_boot(site: Evidence) -> set[str]:
    """Return the kinds of guest, ``vm`` or ``ct``, whose boot we must time again after an update.

    A new guest's first boot has nothing to be compared with, and a guest that is gone has taken its figures along.
    """
    last_boots: dict[str, SourceRun] = {}
    booted: set[str] = set()
    for run in site.runs:
        sids = [sid for sid in run.entry.times.boots if not has_left(site, sid, run)]
        for sid in sids:
            kind = GuestId.of(sid).kind
            if sid in booted or kind not in last_boots:
                last_boots[kind] = run
        booted.update(sids)
    return {kind for kind, run in last_boots.items() if site.versions.updates_since(run.versions, Proofs.RESTORE)}


def was_copied_before_update(site: Evidence, sid: str) -> bool:
    """Return whether the guest was last restored before an update that may slow boots."""
    run = site.copied_in(sid)
    return run is not None and bool(site.versions.updates_since(run.versions, Proofs.RESTORE))
