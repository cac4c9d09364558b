"""From the index to the record, to each report and back: in Jenkins, in an auditor's copy, on a phone and paper."""

import json
import os
import shutil
from collections.abc import Callable
from pathlib import Path
from urllib.parse import unquote, urldefrag

import pytest

from pytest_pveha.acceptance.folder import link_from_run, write_record
from pytest_pveha.base.clock import LiveClock
from pytest_pveha.logbook.evidence.manifest import write_manifest
from pytest_pveha.logbook.journal import read
from pytest_pveha.results.history.present_site import PresentSite
from pytest_pveha.results.report.files import sealed_reports
from tests.browser.browser import Browser
from tests.browser.test_in_browser import A4, A4_HEIGHT, CUT_OFF
from tests.unit.acceptance.conftest import NOW, Lab
from tests.unit.acceptance.test_completeness import turn, turns

pytestmark = pytest.mark.slow

RECORD = "20260201T120000Z"
PLAYS: dict[str, Callable[[Lab], object]] = {
    "Accepted": turns,
    "Not accepted yet": lambda lab: turn(lab, "pve1"),
    "Rejected": lambda lab: turns(lab.promise("2 min")),
}
LINKS = "[...new Set([...document.querySelectorAll('a[href]')].map(link => link.href))]"
HIDDEN = """
PLACES.filter(place => {
  location.hash = place
  const target = document.querySelector(':target')
  return !target || !target.checkVisibility() || document.querySelectorAll(`[id="${place}"]`).length > 1
})
"""
"""Goes to each place, and finds those that don't show. Replace PLACES by their list."""
OVERPRINTED = """
[...document.querySelectorAll('td[data-th]')].filter(cell => {
  const label = getComputedStyle(cell, '::before')
  return cell.offsetHeight && label.display != 'none' && parseFloat(label.height) > cell.offsetHeight + 1
}).map(cell => cell.dataset.th).slice(0, 5)
"""
"""Finds the labels that reach into the next cell on a phone."""


@pytest.fixture(scope="module", params=list(PLAYS))
def reports(request: pytest.FixtureRequest, site: tuple[Path, str]) -> Path:
    """The reports folder of a site with that title. The run in $PVEHA_REPORT stands for the accepted one."""
    place = site[0] / request.param.replace(" ", "-")
    place.mkdir()
    given = os.environ.get("PVEHA_REPORT")
    if given and request.param == "Accepted":
        (place / "reports").symlink_to(Path(given).resolve().parents[1])
        return place / "reports"
    lab = Lab(place)
    PLAYS[request.param](lab)
    runs = sorted(lab.reports.glob("lab/2*"))
    (runs[-1] / "environment.json").write_text(json.dumps({"record": link_from_run(RECORD)}))
    for run in runs:
        for name, content in sealed_reports(run, read(run / "journal.jsonl")).items():
            (run / name).write_bytes(content)
        write_manifest(run)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(LiveClock, "utc", lambda clock: NOW)
        assert write_record(lab.reports, lab.inventory(), PresentSite()).page.summary.title == request.param
    return lab.reports


def newest_record(reports: Path) -> Path:
    return max(reports.glob("*/acceptance/*/acceptance.html"))


def follow(browser: Browser, root: Path, address: str, start: Path) -> dict[Path, set[str]]:
    """Open all that can be reached from that page, and return each file with the places that links name in it."""
    reached: dict[Path, set[str]] = {start: set()}
    waiting = [start]
    while waiting:
        browser.open(f"{address}/{waiting.pop().relative_to(root)}")
        for link in browser.run(LINKS):
            page, place = urldefrag(link)
            file = root / unquote(page.removeprefix(f"{address}/"))
            assert file.is_file(), link
            if file not in reached and file.suffix == ".html":
                waiting.append(file)
            reached.setdefault(file, set()).update([place] if place else [])
    return reached


def test_every_link_leads_to_its_place_in_jenkins(browser: Browser, site: tuple[Path, str], reports: Path) -> None:
    root, address = site
    reached = follow(browser, root, f"{address}/jenkins", reports / "index.html")
    for file, places in reached.items():
        if places:
            browser.open(f"{address}/jenkins/{file.relative_to(root)}")
            assert browser.run(HIDDEN.replace("PLACES", json.dumps(sorted(places)))) == [], file
    record = newest_record(reports)
    assert record.with_suffix(".pdf") in reached
    for name in ("acceptance.html", "report.html"):
        linked = set[str]().union(*(places for file, places in reached.items() if file.name == name))
        assert {"test", "node", "guest"} <= {place.partition("-")[0] for place in linked}, name


def test_an_auditors_copy_of_the_cluster_is_whole(browser: Browser, site: tuple[Path, str], reports: Path) -> None:
    root, address = site
    record = newest_record(reports)
    copy = shutil.copytree(record.parents[2], reports.parent / "auditor" / "copy")
    reached = follow(browser, root, address, copy / record.relative_to(record.parents[2]))
    assert {file.name for file in reached} == {"index.html", "acceptance.html", "acceptance.pdf", "report.html"}


def test_nothing_is_cut_off_on_a_phone_or_on_paper(browser: Browser, site: tuple[Path, str], reports: Path) -> None:
    """The verdict is on the first screen, also in a wide font, and page one fits its sheet."""
    root, address = site
    record = newest_record(reports)
    cluster = record.parents[2]
    for page in (reports / "index.html", cluster / "index.html", max(cluster.glob("2*/report.html")), record):
        browser.open(f"{address}/{page.relative_to(root)}", width=390, height=660)
        browser.run("document.body.style.fontFamily = 'DejaVu Sans'")
        browser.run("document.querySelectorAll('details:not(.test)').forEach(each => { each.open = true })")
        assert browser.run("document.documentElement.scrollWidth") == 390, page
        assert browser.run(CUT_OFF.replace("SCROLL", "table, .scroll")) + browser.run(OVERPRINTED) == [], page
        verdict = "document.querySelector('.first-lead, .first-verdict h1, .badge').getBoundingClientRect().bottom"
        assert browser.run(verdict) < 660, page
    browser.resize(A4)
    browser.media(kind="print")
    assert browser.run("document.querySelector('header').getBoundingClientRect().bottom") < A4_HEIGHT
