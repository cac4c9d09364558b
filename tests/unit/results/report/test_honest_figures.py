"""A figure is the same everywhere, says whose it is, and is no more exact than its bounds."""

import pytest

from pytest_pveha.judge.stored_tests import Claim
from pytest_pveha.judge.stored_verdict import Outage
from pytest_pveha.judge.verdict import judge
from pytest_pveha.results.report import downtime, result_texts, scenarios
from pytest_pveha.results.report.verdict_values import read_verdict
from tests.corpus import journals


@pytest.mark.parametrize(
    ("low", "high", "text"),
    [
        (0, 12.2, "at most 12.2 s"),
        (16, 24.2, "16.0 s to 24.2 s"),
        (120, 190, "2 min to 3 min 10 s"),
        (139.4, 140.4, "2 min 20 s"),
        (0.5, 1.5, "1.0 s"),
    ],
)
def test_claims_and_outages_show_distant_bounds(low, high, text):
    claim = {"value": (low + high) / 2, "low": low, "high": high, "unit": "s", "objective": 300, "verdict": "accepted"}
    assert Claim.from_json(claim).figure == downtime.length([Outage(low=low, high=high)]) == text


@pytest.fixture(scope="module")
def real_tests():
    """A real quick run, in which QEMU paused vm:102 for 56 ms, and two questions to its agent were lost."""
    return read_verdict(judge(journals.journal("real/326ffc19")).to_json()).tests


@pytest.mark.slow
def test_a_guest_that_was_never_seen_down_gets_no_warning(real_tests):
    (way_home,) = (test for test in real_tests if test.id == "return[pve2]")
    assert (way_home.verdict, way_home.findings) == ("accepted", [])
    assert [claim.verdict for claim in way_home.claims if claim.measure == "downtime"] == ["not proven"]


def test_the_table_of_tests_shows_the_figure_of_page_one(real_tests):
    measured = [test for test in real_tests if result_texts.of_test(test).claim]
    assert len(measured) >= 4
    for test in measured:
        (scenario,) = scenarios.table([test], {}, {}, {}).scenarios
        assert scenario.margin.figure == result_texts.of_test(test).claim.figure


def test_a_figure_says_when_it_is_that_of_a_test_guest(real_tests):
    shown = [result for result in map(result_texts.of_test, real_tests) if result.claim]
    labelled = {result.claim.subject: "test guest" in result.measured for result in shown}
    assert set(labelled.values()) == {True, False}
    assert all(is_labelled == sid.startswith("vm:91") for sid, is_labelled in labelled.items())
