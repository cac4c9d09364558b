"""The page of all sites in a browser: on a phone, in dark mode, and in Jenkins."""

from datetime import UTC, datetime
from pathlib import Path

import pytest

from pytest_pveha.results.overview.index import INDEX, write_index
from pytest_pveha.results.overview.site import DeclaredSite, DueFaults, RunSummary, SiteStatus
from tests.browser.browser import Browser
from tests.browser.test_in_browser import AXE, CUT_OFF

AT = "2026-03-13T12:00:00+00:00"


@pytest.fixture(scope="module")
def index(site: tuple[Path, str]) -> str:
    """The path of a page with a site for each verdict, one of them with long names and reasons."""
    standings = [SiteStatus(DeclaredSite("never-tested", "c", True, None))]
    for number, verdict in enumerate(("accepted", "rejected", "inconclusive", "dirty", "not proven (simulated)")):
        figures = {"Recovery after losing a node": 157.4}
        worse = "Worse than run r1 of 2 January 2026: guest start 26 s instead of 20 s (+30 %)."
        run = RunSummary(f"r{number}", f"20260313T120000Z-r{number}", AT, verdict, figures, worse)
        why = "changed since run r1: Proxmox VE: 9.1.9 → 9.2.1 on a-node-with-quite-a-long-name; corosync.conf differs"
        due = DueFaults(("power-cut as other",), AT, why)
        name = f"a-site-with-a-name-that-is-rather-long-{verdict[:3]}"
        standings.append(SiteStatus(DeclaredSite(name, "c", False, None), run, (run,) * 6, AT, 7, 112, (due,)))
    write_index(site[0] / "all", standings, datetime(2026, 6, 1, tzinfo=UTC))
    return f"/all/{INDEX}"


@pytest.mark.slow
@pytest.mark.parametrize("width", [400, 1400])
def test_nothing_is_cut_off(browser: Browser, site: tuple[Path, str], index: str, width: int) -> None:
    """No text leaves the window or its cell."""
    browser.open(f"{site[1]}{index}", width=width)
    assert browser.run("document.querySelectorAll('tbody tr').length") == 6
    assert browser.run("document.documentElement.scrollWidth") == width
    assert browser.run(CUT_OFF.replace("SCROLL", "table")) == []


@pytest.mark.slow
@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_it_looks_the_same_in_jenkins(browser: Browser, site: tuple[Path, str], index: str, scheme: str) -> None:
    """Its whole style comes from report.css, which Jenkins' policy allows."""
    looks = []
    for start in ("", "/jenkins"):
        browser.open(f"{site[1]}{start}{index}", scheme=scheme)
        looks.append(browser.screenshot())
    assert looks[0] == looks[1]
    background = browser.run("getComputedStyle(document.body).backgroundColor")
    assert background == {"light": "rgb(255, 255, 255)", "dark": "rgb(20, 24, 29)"}[scheme]


@pytest.mark.slow
@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_everybody_can_read_it(browser: Browser, site: tuple[Path, str], index: str, scheme: str) -> None:
    """axe-core finds no violation, such as too little contrast."""
    if not AXE.is_file():
        pytest.skip("axe-core is missing: npm ci --prefix tests/browser")
    browser.open(f"{site[1]}{index}", scheme=scheme)
    browser.run(AXE.read_text(encoding="utf-8") + "; 0")
    found = browser.run("axe.run().then(result => result.violations.map(each => each.id + ': ' + each.nodes[0].html))")
    assert found == []
