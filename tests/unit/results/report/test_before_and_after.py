"""After an update, page one and the job's mail say what has changed."""

import re
from typing import Any

import pytest

from pytest_pveha.results.report import comparison_text, files
from pytest_pveha.results.report.before_and_after import before_and_after
from pytest_pveha.results.report.key_figures import figures
from pytest_pveha.results.report.stored_run import ComparedFigure, StoredRun
from pytest_pveha.results.report.verdict_values import read_verdict
from tests.support import report_samples as samples
from tests.unit.results.report.test_summary import comparison, slower

PACKAGES = [f"package-{number}: 1 → 2" for number in range(9)]


def updated(state: str, *, rejected: bool = False) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return verdict and environment of a run whose guests start more slowly after an update."""
    verdict, _, environment = samples.run(rejected=rejected)
    before = figures(read_verdict(samples.run()[0]))
    environment["comparison"] = comparison(before, slower(state), changes=PACKAGES)
    environment["next"] = [{"text": "Run this:", "commands": ["pveha run prod.yml"]}]
    return verdict, environment


@pytest.mark.parametrize("rejected", [False, True])
def test_the_mail_has_what_got_worse_each_package_and_the_next_step_before_the_details(rejected: bool) -> None:
    verdict, environment = updated("worse", rejected=rejected)
    mail = files.reports(verdict, [], environment)["summary.md"].decode()
    parts = ["Guest start: 20.0 s before, 26.0 s now (worse)", *PACKAGES, "pveha run prod.yml", "does that cover"]
    places = [mail.index(part) for part in parts]
    assert places == sorted(places)
    assert (mail.count("Worse than run"), "Find out what has made" in mail) == (1, not rejected)


def test_the_first_screen_draws_the_trend_with_its_limit_and_the_update() -> None:
    verdict, environment = updated("same")
    first = samples.report_html(verdict, [], environment).partition("</header>")[0]
    assert "<h2>Before and after the update</h2>" in first
    (chart,) = re.findall('<svg class="first-trend".*?</svg>', first)
    (limit,) = re.findall(r'class="first-limit"[^>]* y1="([\d.]+)"', chart)
    heights = [float(y) for y in re.findall(r'cy="([\d.]+)"', chart)]
    assert (len(heights), chart.count('class="first-update"'), "you allow 4 min" in chart) == (2, 1, True)
    assert float(limit) < min(heights)


@pytest.mark.parametrize(("state", "is_shown"), [("same", False), ("better", False), ("watch", True), ("worse", True)])
def test_without_an_update_page_one_compares_only_what_got_worse(state: str, is_shown: bool) -> None:
    verdict, environment = updated(state)
    environment["comparison"]["trend"][-1]["updates"] = []
    change = before_and_after(StoredRun.read(verdict, environment))
    assert (change is not None and "update" not in change.title) == is_shown


@pytest.mark.parametrize(
    ("before", "now", "percent", "word"),
    [
        (5, 5.2, 4, "same"),
        (0, 0, None, "same"),
        (5, 9.4, 88, "unclear"),
        (9.4, 5, -47, "unclear"),
        (0, 3, None, "unclear"),
    ],
)
def test_only_a_small_difference_is_called_the_same(before: float, now: float, percent: int | None, word: str) -> None:
    row = ComparedFigure.from_json(slower("same", before=before, now=now, percent=percent))
    assert comparison_text.word(row) == word
    assert word == "same" or "%" not in comparison_text.row_in_words(row)
