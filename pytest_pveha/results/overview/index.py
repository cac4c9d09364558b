"""``reports/index.html``: all sites of an organisation on one page.

Each site's row is kept in its own folder. So the end of a run reads only its own site's runs, however many sites there
are.
"""

import contextlib
import fcntl
import json
import os
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import quote

from pytest_pveha.base.whole_files import write_whole
from pytest_pveha.logbook.evidence.manifest import RECORDS
from pytest_pveha.results.overview.site import RunSummary, SiteStatus
from pytest_pveha.results.report.badges import WORST_FIRST, Badge, of_run, worst
from pytest_pveha.terms import durations, words
from pytest_pveha.terms.counts import counted
lazy from pytest_pveha.results.report.html import STYLE, style, templates

INDEX: Final = "index.html"
_ROW: Final = ".overview.json"
_MOST_NAMED: Final = 3
"""How many faults are named before they are only counted."""


def write_index(reports: Path, standings: Sequence[SiteStatus], now: datetime) -> Path:
    """Store these sites' rows, write the page with all sites that have one, and return its path.

    Raises:
        OSError: a file can't be written.
    """
    with _alone(reports):
        for standing in standings:
            site = reports / standing.declared.site
            site.mkdir(mode=0o700, exist_ok=True)
            write_whole(site / _ROW, json.dumps(standing.to_json(), ensure_ascii=True).encode(), 0o600)
        known = list(_rows(reports))
        write_whole(reports / STYLE, style().encode(), 0o600)
        write_whole(reports / INDEX, page(known, now, reports).encode("utf-8", "replace"), 0o600)
    return reports / INDEX


def known_sites(reports: Path) -> list[SiteStatus]:
    """Return all sites as their last runs left them."""
    return list(_rows(reports))


class _Run(NamedTuple):
    badge: Badge
    sentence: str
    scope: Mapping[str, str]
    day: str
    href: str


def page(standings: Sequence[SiteStatus], now: datetime, reports: Path | None = None) -> str:
    """Return the page. Sites that need attention come first. With ``reports``, it links to their newest records."""
    rows = [_row(site, now, reports) for site in sorted(standings, key=lambda site: _urgency(site, now))]
    due = sum(site.overdue(now) for site in standings)
    title = f"{counted(len(rows), 'cluster')}, {due or 'none'} overdue"
    if worse := sum(bool(standing.regression) for standing in standings):
        title += f", {worse} worse than before"
    written = words.moment(now.isoformat())
    return templates().get_template("index.html.j2").render(sites=rows, title=title, written=written)


def _urgency(standing: SiteStatus, now: datetime) -> tuple[int, bool, bool, str]:
    """Return a sort key that puts the worst result first, then a regression, and then what is overdue."""
    badges = [of_run(standing.tested[-1].verdict if standing.tested else "not proven")]
    if standing.acceptance:
        badges.append(standing.acceptance.badge)
    if standing.open_run:
        badges.append(standing.open_run.badge)
    rank = WORST_FIRST.index(worst(badges).css)
    return rank, not standing.regression, not standing.overdue(now), standing.declared.site


def _row(standing: SiteStatus, now: datetime, reports: Path | None) -> dict[str, Any]:
    """Return the template's variables for one site."""
    declared = standing.declared
    overdue = standing.overdue(now)
    record_pdfs = sorted((reports / declared.site / RECORDS).glob("*/acceptance.pdf")) if reports else []
    return {
        "name": words.clean(declared.site),
        "simulated": declared.simulated,
        "acceptance": standing.acceptance,
        "open_run": standing.open_run,
        "latest": None if standing.latest is None else _run(declared.site, standing.latest),
        "tested": [_run(declared.site, run) for run in standing.tested],
        # the newest record, by its path below ``reports``
        "record": quote("/".join(record_pdfs[-1].parts[-4:])) if record_pdfs else "",
        "due": Badge(when_due(standing, now), "!" if overdue else "·", "inconclusive" if overdue else "other"),
        "why": [f"{_some(test.faults)}: {test.why}" for test in standing.due if test.moment <= now],
        "figures": changes(standing),
        "regression": words.clean(standing.regression),
    }


def when_due(standing: SiteStatus, now: datetime) -> str:
    """Return when the site must be tested again, in words."""
    if standing.overdue(now):
        return "now"
    return "no date" if standing.next_due is None else standing.next_due.astimezone().date().isoformat()


def changes(standing: SiteStatus) -> list[str]:
    """Return a line for each key figure of the last test, with its previous value if an earlier test has one."""
    if not standing.tested:
        return []
    *earlier, last = standing.tested
    lines = []
    for name, seconds in last.recovery.items():
        before = next((run.recovery[name] for run in reversed(earlier) if name in run.recovery), None)
        was = "" if before is None else f", before {durations.length(before)}"
        lines.append(f"{words.clean(name)}: {durations.length(seconds)}{was}")
    return lines


def _some(faults: Sequence[str]) -> str:
    return ", ".join(faults) if len(faults) <= _MOST_NAMED else f"{len(faults)} requirements"


def _run(site: str, run: RunSummary) -> _Run:
    return _Run(of_run(run.verdict), run.sentence, run.scope, run.at[:10], quote(f"{site}/{run.folder}/report.html"))


def _rows(reports: Path) -> Iterator[SiteStatus]:
    for path in sorted(reports.glob(f"*/{_ROW}")):
        if not path.parent.is_symlink():  # reports/latest may point anywhere
            with contextlib.suppress(
                OSError, ValueError, KeyError, TypeError
            ):  # the next run of the site writes it again
                yield SiteStatus.from_json(json.loads(path.read_bytes()))


@contextlib.contextmanager
def _alone(reports: Path) -> Iterator[None]:
    """Let only one process at a time write the page, or it could lack a site whose run ended meanwhile."""
    reports.mkdir(mode=0o700, parents=True, exist_ok=True)
    folder = os.open(reports, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        fcntl.flock(folder, fcntl.LOCK_EX)
        yield
    finally:
        os.close(folder)
