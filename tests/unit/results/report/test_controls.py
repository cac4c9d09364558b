"""Laws and standards: what supports each requirement exists, and the page shows its results."""

from itertools import chain

import pytest

from pytest_pveha.acceptance.scenario_table import SCENARIOS
from pytest_pveha.cli.commands.report import FRAMEWORKS
from pytest_pveha.results.report.badges import badge
from pytest_pveha.results.report.controls import frameworks, supported
from pytest_pveha.results.report.stored_run import RecordedScenario
from tests.support import report_samples as samples
from tests.support.report_samples import report_html
from tests.unit.results.report.test_html import Page

ROWS = [
    {"id": "power-cut", "name": "Power cut", "state": "proven", "at": "2026-01-01T08:00:00Z", "until": "2026-03-31"},
    {"id": "network-loss", "name": "Network loss", "state": "failed", "why": "Both sides were quorate."},
    {"id": "stretched", "name": "Stretched", "state": "not tested"},
]
CONTROLS = list(chain.from_iterable(framework.controls for framework in frameworks().values()))


def test_every_scenario_exists() -> None:
    assert {name for control in CONTROLS for name in control.scenarios} <= {row.id for row in SCENARIOS}


def test_every_requirement_is_complete() -> None:
    """It says what it asks, what supports it, what a run doesn't show, and where its text is."""
    assert tuple(frameworks()) == FRAMEWORKS
    for control in CONTROLS:
        assert control.asks
        assert control.not_covered
        assert control.scenarios or control.recorded
    assert all(source.startswith("https://") for each in frameworks().values() for source in each.sources)


def test_each_requirement_has_the_rows_of_the_record_that_support_it() -> None:
    (dora,) = supported(RecordedScenario.each(ROWS), "dora")
    controls = {control["id"]: control for control in dora["controls"]}
    assert [(row["text"], row["badge"]) for row in controls["2024/1774 Art. 25(2)(a)"]["results"]] == [
        ("Power cut", badge("accepted")),
        ("Network loss", badge("rejected")),
        ("Stretched", badge("not proven")),
    ]
    assert controls["Art. 12(2)"]["results"] == []


@pytest.mark.slow
def test_the_page_shows_them() -> None:
    """By default no framework; a chosen one alone, with each result."""
    verdict, timelines, environment = samples.run()
    default = report_html(verdict, timelines, environment)
    assert not any(framework.name in Page(default).words() for framework in frameworks().values())
    chosen = report_html(
        verdict, timelines, {**environment, "controls": "dora", "scenarios": ROWS, "scenarios_from": "r"}
    )
    assert "Art. 12(3)" in Page(chosen).words()
    assert "ISO 22301" not in chosen
    assert "holds until 2026-03-31" in Page(chosen).words()
    assert "#controls" not in default
