"""Tests report.html in Chromium: on a desktop, a phone and paper, in Jenkins, and with axe-core."""

import json
import os
import re
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.judge.timeline import timelines
from pytest_pveha.judge.verdict import judge
from pytest_pveha.results.report.html import STYLE, style
from tests.browser.browser import Browser
from tests.browser.made_runs import Run, made_run
from tests.corpus.journals import journal
from tests.support.report_samples import report_html

AXE = Path(__file__).with_name("node_modules") / "axe-core" / "axe.min.js"
A4 = 695
"""The width between the margins of the page, in pixels: 184 mm."""
A4_HEIGHT = 1016
"""The height between them: 269 mm."""

CUT_OFF = """
[...document.querySelectorAll('h1, h2, h3, p, li, dd, th, td, figure, label, summary, SCROLL')].filter(each => {
  const box = each.getBoundingClientRect()
  const heading = each.closest('thead')  // a phone shows no headings: each value has its own
  return box.width && !each.parentElement.closest('.scroll') && !(heading && heading.offsetHeight < 2)
    && (box.left < -1 || box.right > innerWidth + 1 || each.scrollWidth > each.clientWidth + 1 && each.clientWidth)
}).map(each => each.tagName + ': ' + each.textContent.trim().slice(0, 60)).slice(0, 5)
"""
"""Finds elements that overflow. Replace SCROLL by further selectors to check: charts may scroll only on a screen."""

UNSTYLED = """
[...document.querySelectorAll('svg *')].filter(each => {
  const look = getComputedStyle(each)
  return each.matches('rect, path, line, circle, text') && !look.fill.startsWith('url')
    && (look.fill == 'rgb(0, 0, 0)' && !each.matches('line') || look.stroke == 'rgb(0, 0, 0)')
}).map(each => each.outerHTML.slice(0, 90)).slice(0, 5)
"""
"""Finds black parts of charts. SVG is black where no style applies."""

SHOWN = "[...document.querySelectorAll('.scenarios tbody tr')].filter(row => row.offsetHeight).length"


def written(folder: Path, name: str, run: Run) -> str:
    """Write the run's page and style, and return the path of the page on the server."""
    (folder / name).mkdir(exist_ok=True)
    (folder / name / "report.html").write_text(report_html(*run), encoding="utf-8")
    (folder / name / STYLE).write_text(style(), encoding="utf-8")
    return f"/{name}/report.html"


@pytest.fixture(scope="session")
def page(site: tuple[Path, str]) -> str:
    """Return the path of a report as large as a night's, or of the report in the folder $PVEHA_REPORT."""
    folder, _ = site
    if given := os.environ.get("PVEHA_REPORT"):
        (folder / "given").symlink_to(Path(given).resolve())
        return "/given/report.html"
    return written(folder, "made", made_run())


@pytest.mark.slow
@pytest.mark.parametrize("width", [400, 1400])
def test_nothing_is_cut_off(browser: Browser, site: tuple[Path, str], page: str, width: int) -> None:
    """No text overflows the window or its cell on a phone or a desktop, even with details open."""
    browser.open(f"{site[1]}{page}", width=width)
    browser.run("[...document.querySelectorAll('details')].slice(0, 60).forEach(each => { each.open = true })")
    assert browser.run("document.documentElement.scrollWidth") == width
    assert browser.run(CUT_OFF.replace("SCROLL", "table")) == []


@pytest.mark.slow
def test_it_looks_the_same_in_jenkins(browser: Browser, site: tuple[Path, str], page: str) -> None:
    """The page looks the same under Jenkins' content security policy, and no chart turns black."""
    looks = []
    for start in ("", "/jenkins"):
        browser.open(f"{site[1]}{start}{page}")
        browser.run("document.querySelector('.fold:has(.test)').open = true")
        browser.run("document.querySelectorAll('details.test')[4].open = true")
        browser.run("document.querySelectorAll('details.test')[4].scrollIntoView()")
        assert browser.run(UNSTYLED) == []
        looks.append(browser.screenshot())
    assert looks[0] == looks[1]


@pytest.mark.slow
def test_the_page_alone_has_its_style(browser: Browser, site: tuple[Path, str]) -> None:
    """The page looks the same without report.css. Its charts keep their colours even if all style is blocked."""
    folder, address = site
    path = written(folder, "alone", made_run(scenarios=4))
    browser.open(f"{address}{path}")
    whole = browser.screenshot()
    (folder / "alone" / STYLE).unlink()
    browser.open(f"{address}{path}")
    assert browser.screenshot() == whole
    browser.open(f"{address}/jenkins{path}")
    black = (
        "[...document.querySelectorAll('rect')].filter(each => getComputedStyle(each).fill == 'rgb(0, 0, 0)').length"
    )
    assert browser.run(f"[getComputedStyle(document.body).margin, {black}]") == ["8px", 0]


@pytest.mark.slow
def test_rows_are_filtered_and_open_without_scripts(browser: Browser, site: tuple[Path, str], page: str) -> None:
    """Filters, expanding rows and links to details work in Jenkins, which runs no scripts."""
    browser.open(f"{site[1]}/jenkins{page}")
    closed = browser.run(SHOWN)
    browser.run("document.querySelector('.group details').open = true")
    assert browser.run(SHOWN) > closed
    for name in ("v-accepted", "n1", "g1"):
        option = f"document.querySelector('option.{name}')"
        browser.run(f"{option}.selected = true")
        assert browser.run(SHOWN) == browser.run(f"document.querySelectorAll('.run.{name}').length") > 0
        browser.run(f"{option}.parentElement.selectedIndex = 0")
    browser.run("document.querySelector('.run a').click()")
    assert browser.run("document.querySelector(':target').checkVisibility()")


@pytest.mark.slow
@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_a_screen_reader_can_read_it(browser: Browser, site: tuple[Path, str], scheme: str) -> None:
    """axe-core finds no violation with all details open. In dark mode it checks only the contrast."""
    if not AXE.is_file():
        pytest.skip(f"axe-core is not installed (npm ci --prefix {AXE.parents[2]})")
    browser.open(f"{site[1]}{written(site[0], 'small', made_run(scenarios=4))}", scheme=scheme)
    browser.run("document.querySelectorAll('details').forEach(each => { each.open = true })")
    browser.run(AXE.read_text(encoding="utf-8") + "; 0")
    rules = "{runOnly: ['color-contrast']}" if scheme == "dark" else ""
    found: list[dict[str, Any]] = browser.run(f"axe.run({rules}).then(done => done.violations)")
    assert [(rule["id"], rule["nodes"][0]["html"]) for rule in found] == []


@pytest.mark.slow
def test_it_fits_on_paper(browser: Browser, site: tuple[Path, str], page: str) -> None:
    """A night takes at most 25 pages of A4, its summary fits on the first, and nothing is cut off."""
    browser.open(f"{site[1]}{page}", width=A4)
    browser.media(kind="print")
    assert browser.run(CUT_OFF.replace("SCROLL", ".scroll, table")) == []
    assert browser.run("document.querySelector('header').getBoundingClientRect().bottom") < A4_HEIGHT
    browser.media()
    assert len(re.findall(rb"/Type\s*/Page\b", browser.pdf())) in range(3, 26)


@pytest.mark.slow
def test_the_demo_takes_at_most_twelve_screens(browser: Browser, site: tuple[Path, str]) -> None:
    """A screen has 1400 by 900 pixels. On paper, its summary fits on the first page."""
    lines = journal("demo/demo")
    browser.open(site[1] + written(site[0], "demo", (judge(lines).to_json(), timelines(lines), {})))
    assert browser.run("document.documentElement.scrollHeight / innerHeight") <= 12
    browser.resize(A4)
    browser.media(kind="print")
    assert browser.run("document.querySelector('header').getBoundingClientRect().bottom") < A4_HEIGHT


@pytest.mark.slow
def test_a_thousand_guests_open_quickly(browser: Browser, site: tuple[Path, str]) -> None:
    """With 1,000 guests the page is smaller than 5 MB, and loads in less than 3 s of CPU time."""
    path = written(site[0], "large", made_run(guests=1000))
    assert (site[0] / path[1:]).stat().st_size < 5_000_000
    browser.ask("Performance.enable", timeDomain="threadTicks")
    browser.open(f"{site[1]}{path}")
    measured = {metric["name"]: metric["value"] for metric in browser.ask("Performance.getMetrics")["metrics"]}
    assert 0 < measured["TaskDuration"] < 3, json.dumps(measured)
