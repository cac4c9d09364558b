"""``reports/index.html``, with one answer for each site, and each site's own index of its records and runs.

Each site's row is kept in its own folder. So the end of a run reads only its own site's runs, however many sites there
are.
"""

import contextlib
import fcntl
import json
import os
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import quote

from pytest_pveha.base.whole_files import write_whole
from pytest_pveha.logbook.evidence.manifest import MANIFEST, RECORDS
from pytest_pveha.results.overview.site import RunSummary, SiteStatus
from pytest_pveha.results.report.badges import WORST_FIRST, Badge, for_a_test, of_record, of_run, worst
from pytest_pveha.results.report.places import INDEX as INDEX
from pytest_pveha.results.report.places import RECORD_PAGE, RECORD_PDF, REPORT
from pytest_pveha.terms import durations, words
from pytest_pveha.terms.counts import counted
lazy from pytest_pveha.results.report.html import STYLE, style, templates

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
            write_whole(site / STYLE, style().encode(), 0o600)
            write_whole(site / INDEX, site_page(standing, now, site).encode("utf-8", "replace"), 0o600)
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
    """From the site's folder; empty if the run has no report."""


def page(standings: Sequence[SiteStatus], now: datetime, reports: Path | None = None) -> str:
    """Return the page. Sites that need attention come first. With ``reports``, it links to their pages."""
    rows = []
    for standing in sorted(standings, key=lambda site: _urgency(site, now)):
        name = standing.declared.site
        has_page = reports is not None and (reports / name / INDEX).is_file()
        row = _row(standing, now, reports and reports / name)
        rows.append(row | {"folder": quote(f"{name}/"), "index": INDEX if has_page else ""})
    written = words.moment(now.isoformat())
    return templates().get_template("index.html.j2").render(sites=rows, title=_title(standings, now), written=written)


def site_page(standing: SiteStatus, now: datetime, site: Path) -> str:
    """Return the index in the site's folder. Sealed pages link to it, because they can't know a later record."""
    runs = {run.folder: run for run in (*standing.tested, standing.latest) if run}
    newest_first = [_run(runs[folder], site) for folder in sorted(runs, reverse=True)]
    variables = {"site": _row(standing, now, site), "runs": newest_first, "written": words.moment(now.isoformat())}
    return templates().get_template("site_index.html.j2").render(variables)


def _title(standings: Sequence[SiteStatus], now: datetime) -> str:
    """Return how many sites have each answer."""
    answers = Counter(_answer(standing).text.lower() for standing in standings)
    parts = [f"{count} {answer}" for answer, count in answers.items()]
    if due := sum(standing.overdue(now) for standing in standings):
        parts.append(f"{due} due for a test")
    if worse := sum(bool(standing.regression) for standing in standings):
        parts.append(f"{worse} worse than before")
    return ": ".join(filter(None, [counted(len(standings), "cluster"), ", ".join(parts)]))


def _answer(standing: SiteStatus) -> Badge:
    if standing.open_run:
        return standing.open_run.badge
    return standing.acceptance.badge if standing.acceptance else of_record("not proven")


def _urgency(standing: SiteStatus, now: datetime) -> tuple[int, bool, bool, str]:
    """Return a sort key that puts the worst result first, then a regression, and then what is overdue."""
    badges = [of_run(standing.tested[-1].verdict if standing.tested else "not proven")]
    if standing.acceptance:
        badges.append(standing.acceptance.badge)
    if standing.open_run:
        badges.append(standing.open_run.badge)
    rank = WORST_FIRST.index(worst(badges).css)
    return rank, not standing.regression, not standing.overdue(now), standing.declared.site


def _row(standing: SiteStatus, now: datetime, site: Path | None) -> dict[str, Any]:
    """Return the templates' variables for one site. Its links begin in its folder, ``site``."""
    declared = standing.declared
    overdue = standing.overdue(now)
    seals = sorted((site / RECORDS).glob(f"*/{MANIFEST}")) if site else []
    record = quote(f"{RECORDS}/{seals[-1].parent.name}/") if seals else ""
    return {
        "name": words.clean(declared.site),
        "simulated": declared.simulated,
        "answer": _answer(standing),
        "acceptance": standing.acceptance,
        "open_run": standing.open_run,
        "latest": standing.latest and _run(standing.latest, site),
        "record": record and record + RECORD_PAGE,
        "pdf": record and record + RECORD_PDF,
        "on_test_guests": bool(standing.tested) and standing.tested[-1].on_test_guests,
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


def _run(run: RunSummary, site: Path | None) -> _Run:
    """A run's tests pass or fail. Only the site is accepted, so that it has one answer."""
    has_report = site is not None and (site / run.folder / REPORT).is_file()
    href = quote(f"{run.folder}/{REPORT}") if has_report else ""
    return _Run(for_a_test(run.verdict), run.sentence, run.scope, words.moment(run.at), href)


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
