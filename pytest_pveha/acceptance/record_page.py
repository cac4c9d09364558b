"""acceptance.html: the record with links to its evidence. No link leaves the cluster's folder."""

from collections.abc import Mapping
from pathlib import Path
from urllib.parse import quote

from pytest_pveha.acceptance import guest_lines, signed_page
from pytest_pveha.acceptance.record_tables import InRun, place_of
from pytest_pveha.acceptance.record_text import ALL_STEPS, FACTS, SIMULATED, WARNINGS, document
from pytest_pveha.acceptance.stored_record import Record
from pytest_pveha.logbook.evidence.manifest import is_plain_file
from pytest_pveha.results.report import places
from pytest_pveha.results.report.html import templates


def record_page(site: Path, record: Record, footer: str) -> str:
    """Return the page. It depends only on the record, and on the sealed reports of its runs in ``site``."""
    reports = _Reports(site, {run.run: run.folder for run in record.runs})
    page = document(record, grouped=False)
    return (
        templates()
        .get_template("acceptance.html.j2")
        .render(
            page=page,
            summary=page.summary,
            first=page.first,
            href_of=reports.href,
            footer=footer,
            simulated=SIMULATED,
            guest_columns=guest_lines.COLUMNS,
            facts_columns=FACTS,
            tested=signed_page.TESTED,
            limits=signed_page.LIMITS,
            steps_place=place_of(ALL_STEPS),
            warnings_place=place_of(WARNINGS),
            index=f"../../{places.INDEX}",
            pdf=places.RECORD_PDF,
        )
    )


class _Reports:
    """The reports of a record's runs. That of an older version lacks most places, so a link leads to its top."""

    def __init__(self, site: Path, folders: Mapping[str | None, str]) -> None:
        self._site = site
        self._folders = folders
        self._places: dict[str, frozenset[str] | None] = {}

    def href(self, evidence: InRun | None) -> str:
        """Return the link from the record's folder; empty if there is no such report."""
        if evidence is None or evidence.run not in self._folders:
            return ""
        folder = self._folders[evidence.run]
        known = self._places_in(folder)
        if known is None:
            return ""
        page = quote(f"../../{folder}/{places.REPORT}")
        return f"{page}#{evidence.place}" if evidence.place in known else page

    def _places_in(self, folder: str) -> frozenset[str] | None:
        if folder not in self._places:
            report = self._site / folder / places.REPORT
            is_there = is_plain_file(report)
            self._places[folder] = places.found_in(report.read_text("utf-8", "replace")) if is_there else None
        return self._places[folder]
