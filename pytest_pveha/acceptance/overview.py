"""A site's row for ``pveha due``, ``status``, ``metrics`` and the page of all sites."""

from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, date, datetime, time, timedelta
from pathlib import Path
from typing import Final

from pytest_pveha.acceptance.attestation import criteria
from pytest_pveha.acceptance.comparison import what_is_worse
from pytest_pveha.acceptance.model import Status
from pytest_pveha.acceptance.owners_answer import owners_answer
from pytest_pveha.acceptance.sealed_runs import SourceRun
from pytest_pveha.acceptance.status import read_status
from pytest_pveha.acceptance.unsealed_run import open_run
from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import PvehaError
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.judge import display_names
from pytest_pveha.results.overview.index import INDEX, known_sites, write_index
from pytest_pveha.results.overview.site import AcceptanceState, DeclaredSite, DueFaults, OpenRun, RunSummary, SiteStatus
from pytest_pveha.results.report.comparison_text import since
from pytest_pveha.results.report.files import environment_of
from pytest_pveha.results.report.key_figures import figures
from pytest_pveha.results.report.owners_question import Answer
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.summary import still_open, summarise
from pytest_pveha.run.selection.waivers import in_force
from pytest_pveha.terms import words
from pytest_pveha.terms.completeness import Completeness, State
from pytest_pveha.terms.lists import listed

MOST_RUNS: Final = 6
"""How many destructive runs the trend has."""


def standing(reports: Path, inventory: InventoryFile, now: datetime) -> SiteStatus:
    """Return the row of a site as it was seen last."""
    return _with_open_run(reports, site_row(read_status(reports, inventory, None, now)))


def known_standings(reports: Path) -> list[SiteStatus]:
    """Return all sites as their last runs left them, each with the run that is open now."""
    return [_with_open_run(reports, row) for row in known_sites(reports)]


def _with_open_run(reports: Path, row: SiteStatus) -> SiteStatus:
    last_test = row.tested[-1].folder if row.tested else ""
    return replace(row, open_run=open_run(reports / row.declared.site, after=last_test))


def list_site(reports: Path, inventory: InventoryFile, status: Status | None = None) -> list[str]:
    """Update the page of all sites. Return a line for the terminal if that failed: it spoils no run."""
    if status is None:
        return _list(reports, lambda now: standing(reports, inventory, now))
    return _list(reports, lambda _: _with_open_run(reports, site_row(status)))


def list_open_run(reports: Path, inventory: InventoryFile, folder: Path) -> list[str]:
    """Name a run that has just begun on the page of all sites, because after a crash nobody does. See ``list_site``."""

    def row(_: datetime) -> SiteStatus:
        stored = (known for known in known_sites(reports) if known.declared.site == inventory.name)
        before = next(stored, SiteStatus(DeclaredSite.by(inventory)))
        return replace(before, open_run=OpenRun(folder.name, OpenRun.RUNNING))

    return _list(reports, row)


def _list(reports: Path, row_at: Callable[[datetime], SiteStatus]) -> list[str]:
    now = LiveClock().utc()
    try:
        write_index(reports, [row_at(now)], now)
    except (OSError, ValueError, LookupError, TypeError, PvehaError) as error:
        return [f"{reports / INDEX} was not updated: {error}"]
    return []


def site_row(status: Status) -> SiteStatus:
    """Return the site's row: its newest run, the last runs with faults, and what is proven and due."""
    site = status.evidence
    declared = DeclaredSite.by(site.inventory)
    runs = site.runs
    if not runs:
        return SiteStatus(declared, uncounted=len(site.gaps))
    tested = [run for run in runs if run.entry.targets and not run.watched][-MOST_RUNS:]
    summaries = [_in_short(run, with_page_one=run is tested[-1]) for run in tested]
    if summaries:
        summaries[-1] = replace(summaries[-1], regression=_regression(status, summaries[-1]))
    return SiteStatus(
        declared,
        latest=_in_short(runs[-1]),
        tested=tuple(summaries),
        proof=max((run.began.isoformat() for run in runs if run.entry.proofs), default=None),
        proven=len(status.having(State.PROVEN)),
        provable=len(status.requirements),
        due=_due(status),
        uncounted=len(site.gaps),
        extended=sum(run.entry.appended > 0 for run in runs),
        unprovable=tuple(words.clean(f"{gap.name}: {gap.explanation}") for gap in status.unprovable),
        acceptance=_acceptance(status),
    )


def _regression(status: Status, last_test: RunSummary) -> str:
    """Return what is worse than before. A run's own words count until the signer accepts its figures."""
    is_accepted = any(decision.last_run >= last_test.folder for decision in status.accepted_figures)
    return what_is_worse(status) or ("" if is_accepted else last_test.regression)


def _acceptance(status: Status) -> AcceptanceState:
    answer = owners_answer(status) or Answer()
    progress = Completeness(criteria(status), (), "")
    open_text = still_open(progress)
    if progress.is_complete and progress.open:
        open_text = f"Accepted without proof: {listed([needed.label for needed in progress.open])}."
    lead, open_text, lost_data = words.clean([answer.lead, open_text, answer.lost_data])
    return AcceptanceState(status.verdict, status.is_complete, lead, open_text, answer.within, lost_data)


def _due(status: Status) -> tuple[DueFaults, ...]:
    """Return what falls due, grouped by date and reason, earliest first: requirements, exceptions and waivers.

    A requirement that is already open counts as due since the newest run.
    """
    site = status.evidence
    names: dict[tuple[datetime, str], list[str]] = {}
    for requirement in status.requirements:
        if requirement.is_due:
            key = min(site.now, site.runs[-1].began), requirement.explanation or "No run has proven it yet."
        elif requirement.since is not None:
            key = site.expiry(requirement.since), f"The proof of run {requirement.since.id} expires."
        elif requirement.exception is not None:
            key = _end_of(requirement.exception.last_day), "Its exception expires."
        else:
            continue
        names.setdefault(key, []).append(words.clean(requirement.name))
    for waiver in in_force(site.inventory, site.today):
        end = _end_of(waiver.expires)
        names.setdefault((end, "Its waiver expires."), []).append(words.clean(display_names.name(waiver.test)))
    by_date = sorted(names, key=lambda date_and_reason: date_and_reason[0])
    return tuple(DueFaults(tuple(names[at, why]), at.isoformat(), words.clean(why)) for at, why in by_date)


def _end_of(day: date) -> datetime:
    return datetime.combine(day + timedelta(days=1), time()).astimezone(UTC)


def _in_short(run: SourceRun, *, with_page_one: bool = False) -> RunSummary:
    """Return a run's verdict and key figures. ``with_page_one`` adds its report's first sentence and scope."""
    stored = StoredRun.read(run.stored, environment_of(run.path, ()))
    verdict = run.entry.past.verdict
    compared = since(stored.environment.comparison, verdict)
    worse = f"{compared.sentence}. {compared.changes}." if compared and compared.state == "worse" else ""
    short = RunSummary(run.id, run.folder, run.began.isoformat(), verdict, figures(stored.verdict), worse)
    short = replace(short, on_test_guests=run.spared)
    if not with_page_one:
        return short
    summary = summarise(stored)
    return replace(short, sentence=summary.sentence, scope={fact.label: fact.value for fact in summary.scope})
