"""The content, order and accessibility of report.html, and the escaping of text from the site."""

import itertools
import re
from html.parser import HTMLParser
from typing import Any
from xml.etree import ElementTree

import pytest

from pytest_pveha.results.report import result_texts
from pytest_pveha.results.report.badges import badge, of_run
from pytest_pveha.results.report.html import style
from tests.support import report_samples as samples
from tests.support.report_samples import report_html

NASTY = "<script>alert(1)</script>\"'&"
CHART = r'<svg role="img".*?</svg>'
VOID = {"meta", "br", "hr", "img", "input", "link"}


class Page(HTMLParser):
    """A strict reader: every element closed in order; text, attributes and ids collected."""

    def __init__(self, page: str) -> None:
        super().__init__(convert_charrefs=True)
        self.open: list[str] = []
        self.tags: list[tuple[str, dict[str, str | None]]] = []
        self.text: list[tuple[str, str]] = []
        self.feed(page)
        self.close()
        assert self.open == []

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.append((tag, dict(attrs)))
        if tag not in VOID:
            self.open.append(tag)

    def handle_startendtag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.append((tag, dict(attrs)))

    def handle_endtag(self, tag: str) -> None:
        assert self.open.pop() == tag

    def handle_data(self, data: str) -> None:
        self.text.append((self.open[-1] if self.open else "", data))

    def all(self, tag: str) -> list[dict[str, str | None]]:
        return [attributes for name, attributes in self.tags if name == tag]

    def words(self) -> str:
        return " ".join(" ".join(data for tag, data in self.text if tag != "style").split())


def page(**kind: bool) -> Page:
    return Page(report_html(*samples.run(**kind)))


def everywhere(data: Any, text: str) -> Any:
    """The same data with ``text`` in every free string, at every depth."""
    if isinstance(data, dict):
        kept = {"verdict", "unit", "measure", "started", "finished", "answer", "outcome", "op"}
        return {key: value if key in kept else everywhere(value, text) for key, value in data.items()}
    if isinstance(data, list):
        return [everywhere(item, text) for item in data]
    return data + text if isinstance(data, str) else data


def test_the_same_input_gives_the_same_bytes() -> None:
    """Rendering twice gives one page, byte for byte."""
    assert report_html(*samples.run(rejected=True)) == report_html(*samples.run(rejected=True))


@pytest.mark.parametrize("kind", [{}, {"rejected": True}, {"simulated": False}])
def test_the_page_needs_nothing_but_itself(kind: dict[str, bool]) -> None:
    """The page works offline and alone: it has no scripts or external links, and contains a copy of its style."""
    text = report_html(*samples.run(**kind))
    read = Page(text)
    policy = next(meta["content"] for meta in read.all("meta") if meta.get("http-equiv") == "Content-Security-Policy")
    assert policy is not None
    assert policy.startswith("default-src 'none'; style-src 'self' 'unsafe-inline'; img-src data:;")
    assert read.all("link") == [{"rel": "stylesheet", "href": "report.css"}]
    assert f"<style>\n{style()}</style>" in text
    assert not {"script", "img", "iframe", "object"} & {tag for tag, _ in read.tags}
    for tag, attributes in read.tags:
        assert not [name for name in attributes if name.startswith("on") or name == "style"], (tag, attributes)
        assert tag == "link" or (attributes.get("href") or "#").startswith(("#", "../index.html"))
        assert "src" not in attributes
    assert not re.search(r"https?://|@import|url\((?!#)", text)


def test_the_markup_is_accessible() -> None:
    """Language, a skip link, one h1, headings without a jump, headed tables, and named charts with a description."""
    read = page(rejected=True)
    assert read.all("html")[0]["lang"] == "en"
    assert read.all("meta")[0] == {"charset": "utf-8"}
    assert read.all("a")[0]["href"] == "#main"
    levels = [int(tag[1]) for tag, _ in read.tags if re.fullmatch("h[1-6]", tag)]
    assert levels.count(1) == 1
    assert all(after <= before + 1 for before, after in itertools.pairwise(levels))
    assert all(cell.get("scope") in {"col", "row"} for cell in read.all("th"))
    ids = [attributes["id"] for _, attributes in read.tags if "id" in attributes]
    assert len(ids) == len(set(ids))
    charts = [chart for chart in read.all("svg") if "aria-hidden" not in chart]  # bars beside their figures are hidden
    assert len(charts) == 6
    for chart in charts:
        assert chart["role"] == "img"
        assert set((chart["aria-labelledby"] or "").split()) <= set(ids)
    for attributes in read.all("a"):
        assert (attributes["href"] or "").removeprefix("#") in [*ids, "../index.html"]
    for _, attributes in read.tags:
        for named in (attributes.get("aria-labelledby") or "").split():
            assert named in ids


def test_each_chart_is_well_formed_xml() -> None:
    """An inline chart cut out of the page is an SVG that an XML reader takes."""
    for chart in re.findall(CHART, report_html(*samples.run(rejected=True)), flags=re.DOTALL):
        assert len(ElementTree.fromstring(chart)) > 5


def test_what_matters_comes_first() -> None:
    """After the contents come all scenarios, the findings, and what was not tested and why, and then single tests."""
    text = page(rejected=True).words().partition("Check the evidence Glossary")[2]
    order = [
        "Tests on the simulated cluster",
        "Severity high",
        "What was not tested, and why",
        "part of this run: the run keeps to the scope one-per-role",
        "the inventory has no ceph block",
        "Objectives and measurements",
        "How to check this evidence",
    ]
    places = [text.lower().index(part.lower()) for part in order]
    assert places == sorted(places)


@pytest.mark.parametrize("rejected", [False, True])
def test_a_simulated_run_says_so_in_title_and_top(rejected: bool) -> None:
    """SIMULATED is in the title and at the top. A real site's report doesn't contain the word."""
    text = report_html(*samples.run(rejected=rejected))
    assert "<title>SIMULATED: " in text
    assert text.index("SIMULATED</strong>") < text.index("<h1")
    real = report_html(*samples.run(rejected=rejected, simulated=False))
    assert "SIMULATED" not in real


def test_the_figures_are_those_of_the_verdict() -> None:
    """Each claim shows its value, bounds, objective and verdict; one that never ended shows no value."""
    text = page(rejected=True).words()
    assert "db-1 recovery time 3 min 3 s ± 1.2 s at most 4 min ✓ met" in text
    assert "web-2 recovery time 4 min 7 s" not in text
    assert "mail recovery time more than 10 min at most 4 min ✗ not met" in text
    assert "cluster other nodes reset 0 0 ✓ met" in text


def test_the_first_screen_names_who_fixes_the_findings() -> None:
    verdict, timelines, environment = samples.run(rejected=True)
    environment["findings"] = {"owner": "Platform", "within": 86400}
    first, _, rest = report_html(verdict, timelines, environment).partition("</header>")
    assert "The findings go to Platform." in first
    assert "Platform, due 2026-01-03" in rest


def test_a_claim_that_cannot_be_told_is_shown_as_unknown() -> None:
    """A claim without any bound is in the table as unknown, and in no chart."""
    verdict, _, environment = samples.run()
    verdict["tests"][1]["claims"] = [
        samples.claim("vm:101", None, None, None, "inconclusive", censored=False, objective=None)
    ]
    read = Page(report_html(verdict, [], environment))
    assert "db-1 recovery time unknown not set ? can't tell" in read.words()


def test_nothing_from_the_site_becomes_markup() -> None:
    """A guest, node, test, reason or operator called like a script stays text: in HTML, in SVG and in attributes."""
    verdict, timelines, environment = samples.run(rejected=True)
    plain = Page(report_html(verdict, timelines, environment))
    environment["guests"] = {subject: name + NASTY for subject, name in environment["guests"].items()}
    nasty_timelines = [samples.renamed(timeline, NASTY) for timeline in timelines]
    text = report_html(everywhere(verdict, NASTY), nasty_timelines, everywhere(environment, NASTY))
    read = Page(text)
    assert [tag for tag, _ in read.tags if tag == "script"] == []
    assert NASTY in read.words()
    assert {name for _, attributes in read.tags for name in attributes} == {
        name for _, attributes in plain.tags for name in attributes
    }
    for chart in re.findall(CHART, text, flags=re.DOTALL):
        root = ElementTree.fromstring(chart)
        assert any(NASTY in (element.text or "") for element in root.iter())


def test_characters_that_are_not_for_reading_are_spelled() -> None:
    """A NUL, an escape or a right-to-left override in a name cannot hide or turn the text around."""
    verdict, timelines, environment = samples.run()
    environment["guests"] = {"vm:101": "db\x00\x1b[2J\u202egnp"}
    text = report_html(verdict, timelines, environment)
    assert "db\\x00\\x1b[2J\\u202egnp" in text
    assert not re.search("[\x00\x1b\u202e]", text)


def test_an_empty_run_says_that_nothing_was_proven() -> None:
    """A run in which nothing ran makes a page that says so; unknown environment is left out, not invented."""
    verdict, _, _ = samples.run()
    verdict |= {"tests": [], "not_proven": [], "verdict": "not proven", "gate": {"verdict": "rejected", "checks": []}}
    text = Page(report_html(verdict, [], {})).words()
    assert "Nothing was broken, because the cluster is not ready" in text
    assert "Nothing." in text
    assert "not signed" in text
    assert "This run was not signed." in text


def test_the_commands_are_those_an_auditor_can_paste() -> None:
    """No command trusts a key that came with the run."""
    verdict, timelines, environment = samples.run()
    environment["signer"] = "it's me"
    text = Page(report_html(verdict, timelines, environment)).words()
    assert "-n pveha-evidence -s MANIFEST.sig < MANIFEST | grep -F FINGERPRINT" in text
    assert "sha256sum --strict --quiet -c MANIFEST" in text
    assert "pveha verify . --fingerprint FINGERPRINT" in text
    assert "openssl" not in text
    stamped = report_html(verdict, timelines, {**environment, "timestamp_authority": "http://tsa.example.org"})
    assert "openssl ts -verify -data MANIFEST -in MANIFEST.tsr -CAfile timestamp_ca.pem" in stamped


def test_every_result_has_a_sign_of_its_own() -> None:
    """Nobody depends on its colour."""
    assert len({badge(word).sign for word in result_texts.WORST_FIRST}) == 5


def test_a_verdict_of_a_later_version_is_never_green() -> None:
    assert (badge("splendid").text, of_run("splendid").text) == ("not proven yet", "Not proven yet")


@pytest.mark.slow
def test_how_the_site_was_left_is_told() -> None:
    """The page lists each difference from the site as found, and says so if the site wasn't compared."""
    assert "As found → as left: HA rule pin: nodes=pve1 → absent" in page().words()
    assert "nft tables of pve1: ip mangle → nothing" in page().words()
    verdict, timelines, environment = samples.run()
    whole = {**verdict, "left": {"compared": True, "differences": [], "surroundings": []}}
    assert "all as found" in Page(report_html(whole, timelines, environment)).words()
    for unseen in ({}, {"left": {"compared": False, "differences": [], "surroundings": []}}):
        told = {key: value for key, value in verdict.items() if key != "left"} | unseen
        assert "was not compared at the end" in Page(report_html(told, timelines, environment)).words()


def test_the_page_says_how_the_tests_were_drawn() -> None:
    words = page(rejected=True).words()
    assert "--pveha-campaign 2 --pveha-seed 7, of which only step 1" in words
