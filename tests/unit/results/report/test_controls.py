"""Laws and standards: what supports each requirement exists, and the page shows its results."""

from itertools import chain

import pytest

from pytest_pveha.cli.commands.report import FRAMEWORKS
from pytest_pveha.results.report.badges import badge
from pytest_pveha.results.report.controls import frameworks, supported
from pytest_pveha.results.report.values import read_verdict
from pytest_pveha.run.planning import catalogue
from tests.support import report_samples as samples
from tests.support.report_samples import report_html
from tests.unit.results.report.test_html import Page

CONTROLS = list(chain.from_iterable(framework.controls for framework in frameworks().values()))


def test_every_scenario_and_question_exists() -> None:
    """Each requirement names tests of the suites and questions of the site's owner."""
    known = [f"suites/{test.id}" for test in catalogue.tests()]
    assert all(any(f"/suites/{path}" in test for test in known) for control in CONTROLS for path in control.tests)


def test_every_requirement_is_complete() -> None:
    """It says what it asks, what supports it, what a run doesn't show, and where its text is."""
    assert tuple(frameworks()) == FRAMEWORKS
    for control in CONTROLS:
        assert control.asks
        assert control.not_covered
        assert control.questions or control.tests or control.recorded
    assert all(source.startswith("https://") for each in frameworks().values() for source in each.sources)


def test_results_are_ordered_by_requirement() -> None:
    """A statement brings its tests; a scenario is found by its path, and two nodes' tests are one row."""
    test = "suites/nodes/test_power_loss.py::test_power_loss_of_one_node"
    combined = "suites/combined/test_during_recovery.py::test_a_guest_dies_meanwhile"
    verdict = {
        "tests": [
            {"id": f"{test}[other-1]", "title": "Power loss", "verdict": "accepted", "claims": []},
            {"id": f"{test}[crm-master]", "title": "Power loss", "verdict": "accepted", "claims": []},
            {"id": f"{combined}[other-1]", "title": "A guest dies", "verdict": "rejected"},
        ],
    }
    (dora,) = supported(read_verdict(verdict), "dora")
    controls = {control["id"]: control for control in dora["controls"]}
    (scenario,) = controls["2024/1774 Art. 25(2)(a)"]["results"]
    assert (scenario["text"], scenario["badge"]) == ("A guest dies", badge("rejected"))
    assert controls["Art. 12(2)"]["results"] == []
    assert controls["2024/1774 Art. 25(2)(a)"]["counts"] == [
        {"badge": badge("rejected"), "times": 1},
    ]


@pytest.mark.slow
def test_the_page_shows_them() -> None:
    """By default no framework; a chosen one alone, with each result."""
    verdict, timelines, environment = samples.run()
    default = report_html(verdict, timelines, environment)
    assert not any(framework.name in Page(default).words() for framework in frameworks().values())
    chosen = report_html(verdict, timelines, {**environment, "controls": "dora"})
    assert "Art. 12(3)" in Page(chosen).words()
    assert "ISO 22301" not in chosen
    assert "#controls" not in default
