"""``pveha status``: the last results of all sites of an organisation."""

import argparse
from datetime import datetime

from pytest_pveha.base import garbage
from pytest_pveha.base.errors import UsageError
from pytest_pveha.cli.output import say
from pytest_pveha.cli.sites import UNUSABLE, add_sites, load_sites
lazy from pytest_pveha.acceptance.overview import known_standings, standing
lazy from pytest_pveha.base.clock import LiveClock
lazy from pytest_pveha.results.overview.index import changes, when_due, write_index
lazy from pytest_pveha.results.overview.site import SiteStatus
lazy from pytest_pveha.results.report.badges import of_run
lazy from pytest_pveha.results.report.key_figures import NODE_LOSS
lazy from pytest_pveha.terms.durations import length


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "status",
        help="show all clusters: acceptance, last test, next test, trend",
        description="Shows each cluster's acceptance, last test, next due date and trend, from its run folders. "
        "Connects to nothing. Without SITE, it shows all clusters in the folder of reports as their last runs left "
        "them. Exit code 0, whatever the verdicts are; 4: an inventory can't be used.",
    )
    add_sites(parser, optional=True)
    parser.add_argument("--html", action="store_true", help="also write index.html into the folder of reports")
    parser.set_defaults(run=run)


@garbage.none_made()
def run(options: argparse.Namespace) -> int:
    """Print a line for each site; return the exit code."""
    now = datetime.fromisoformat(LiveClock().now().iso())
    sites, all_loaded = load_sites(options.sites)
    named_sites = [standing(options.reports, site, now) for site in sites]
    # without inventories, show all sites as their last runs left them
    shown = named_sites if options.sites else known_standings(options.reports)
    if not shown and all_loaded:
        say(f"no run has written its results to {options.reports} yet")
    for line in table(shown, now):
        say(line)
    for site in shown:
        for line in _remarks(site):
            say(f"{site.declared.site}: {line}")
    if options.html:
        try:
            say(f"page: {write_index(options.reports, shown, now).absolute()}")
        except OSError as error:
            raise UsageError(f"{error.filename or options.reports}: cannot be written: {error.strerror}") from None
    return 0 if all_loaded else UNUSABLE


def _remarks(site: SiteStatus) -> list[str]:
    """Return the owner's answer, what is left open, and what became worse."""
    if site.open_run:
        return [site.open_run.sentence]
    remarks = [site.regression]
    if site.acceptance:
        remarks = [site.acceptance.answer, site.acceptance.still_open, site.regression]
    return [remark for remark in remarks if remark]


def table(standings: list[SiteStatus], now: datetime) -> list[str]:
    """Return the table's lines. The last runs are signs, as in the reports: ✓ accepted, ✗ rejected."""
    if not standings:
        return []
    rows = [("CLUSTER", "ACCEPTANCE", "LAST TEST", "DUE", "TREND"), *(_row(site, now) for site in standings)]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return ["  ".join(map(str.ljust, row, widths, strict=True)).rstrip() for row in rows]


def _row(site: SiteStatus, now: datetime) -> tuple[str, ...]:
    """Return the site's cells: name, acceptance, last test, due date and trend."""
    acceptance = "unknown"
    last_test = "none"
    if site.acceptance:
        acceptance = site.acceptance.badge.text.lower()
    if site.tested:
        last_test = f"{site.tested[-1].at[:10]} {of_run(site.tested[-1].verdict).text.lower()}"
    if site.open_run:
        acceptance = site.open_run.badge.text.lower()
        last_test = f"{site.open_run.day} {'cut off' if site.open_run.is_cut_off else 'running'}"
    if site.declared.simulated:
        acceptance += " (simulated)"
    signs = "".join(of_run(run.verdict).sign for run in site.tested)
    return site.declared.site, acceptance, last_test, when_due(site, now), f"{signs}  {_recovery(site)}"


def _recovery(site: SiteStatus) -> str:
    """Return the time that the record promises. Without one, return the last test's figures, and say so."""
    if site.acceptance and site.acceptance.within and not site.open_run:
        return f"{NODE_LOSS}: within {length(site.acceptance.within)}"
    recoveries = [figure for figure in changes(site) if figure.startswith("Recovery")]
    return f"{'; '.join(recoveries)} (measured, not promised)" if recoveries else ""
