"""``pveha due``: list what must be tested again, when, and why."""

import argparse
from datetime import datetime, timedelta
from pathlib import Path

from pytest_pveha.base.errors import UsageError
from pytest_pveha.base.whole_files import rewrite
from pytest_pveha.cli.output import complain, say
from pytest_pveha.cli.sites import UNUSABLE, add_sites, load_sites
lazy from pytest_pveha.acceptance.overview import standing
lazy from pytest_pveha.base.clock import LiveClock
lazy from pytest_pveha.inventory import parse_duration
lazy from pytest_pveha.results.overview.calendar import calendar
lazy from pytest_pveha.results.overview.site import SiteStatus

NOTHING_DUE = 0
SOMETHING_DUE = 1


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "due",
        help="list what must be tested again, when and why",
        description="Lists what each cluster's acceptance lacks, and when its proofs expire, by the same rules as "
        "`pveha acceptance`. Connects to nothing, so it knows the cluster as the last run, record or job found it. "
        "Exit code 0: nothing is due; 1: something is; 4: an inventory can't be used.",
    )
    add_sites(parser)
    parser.add_argument(
        "--within", metavar="DURATION", default="", help='also what is due soon, such as within "30 days"'
    )
    parser.add_argument("--calendar", metavar="FILE", type=Path, help="write the dates as an iCalendar file")
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Print what is due; return the exit code."""
    now = datetime.fromisoformat(LiveClock().now().iso())
    until = now + timedelta(seconds=_seconds(options.within))
    sites, all_loaded = load_sites(options.sites)
    standings = [standing(options.reports, site, now) for site in sites]
    for status in standings:
        for line in lines(status, until):
            say(line)
    if options.calendar is not None:
        try:
            rewrite(options.calendar, calendar(standings, now))
        except OSError as error:
            raise UsageError(f"--calendar {options.calendar}: {error.strerror}") from None
    if not all_loaded:
        complain("the list is incomplete: see the inventories above")
        return UNUSABLE
    return SOMETHING_DUE if any(status.overdue(until) for status in standings) else NOTHING_DUE


def lines(standing: SiteStatus, until: datetime) -> list[str]:
    """Return whether the site's tests are due by ``until``, then a line for each due test and each gap in its proof."""
    site = f"{standing.declared.site}{' (SIMULATED)' if standing.declared.simulated else ''}"
    rows = []
    if standing.proof is None:
        rows.append(f"DUE         {site}: no run that counts has proven anything yet")
    elif standing.overdue(until):
        rows.append(f"DUE         {site}")
    elif standing.next_due is not None:
        rows.append(f"OK          {site}: next test due on {_day(standing.next_due)}")
    for test in standing.due:
        rows.append(f"  {_day(test.moment)}  {', '.join(test.faults)}: {test.why}")
    for gap in standing.unprovable:
        rows.append(f"  unprovable  {gap}")
    if standing.uncounted:
        rows.append(f"  {standing.uncounted} runs don't count: missing, changed, never sealed, or of another cluster")
    if standing.extended:
        rows.append(f"  runs that count as far as they were sealed, without a later heal's lines: {standing.extended}")
    return rows


def _day(moment: datetime) -> str:
    return moment.astimezone().date().isoformat()


def _seconds(duration: str) -> float:
    try:
        return parse_duration(duration) if duration else 0.0
    except ValueError as error:
        raise UsageError(f"--within {duration}: {error}") from None
