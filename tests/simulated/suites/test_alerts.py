"""Each planted defect of the monitoring gets its result, and none of them keeps a test from running."""

from collections.abc import Iterator
from typing import Any

import pytest

from pytest_pveha.sim.defects import DEFECTS
from tests import oracle
from tests.corpus import journals
from tests.support import whole_run
from tests.support.verdict_schema import validate_verdict
from tests.support.warm_start import run_pytest
from tests.support.whole_run import ROOT, Outcome, Place

pytestmark = pytest.mark.usefixtures("file_in_process")

LINK = "suites/quorum/test_link_loss.py::test_loss_of_a_link_everywhere"
POWER = "suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]"
BLOCKS = {
    "alerts": {},
    "objectives": {"tiers": {"gold": {"rto": "5 min"}, "silver": {"rto": "8 min"}}, "alert_within": "25 s"},
}


@pytest.fixture
def here() -> Iterator[Place]:
    with whole_run.place() as place:
        yield place


def played(here: Place, defects: list[str], *tests: str) -> tuple[Outcome, dict[str, dict[str, Any]]]:
    """Return a run of these tests that stops as on a real site, and the last result of each kind of fault."""
    inventory = here.inventory(BLOCKS, links=2, boot_seconds=40, defects=defects)
    first, *more = (ROOT / test for test in tests)
    words = whole_run.typed(inventory, here, *map(str, more), suites=first)
    words.remove("--pveha-keep-going")
    watch = oracle.watch(here.folder)
    done = run_pytest(words, env=here.environment, cwd=ROOT)
    watch.check(words, done.returncode, done.output)
    outcome = whole_run.outcome_of(done, here)
    journals.keep_planted(inventory, outcome.folder)
    validate_verdict(outcome.verdict)
    ran = [test for test in outcome.verdict["tests"] if test["id"].startswith(tests)]
    assert {test["verdict"] for test in ran} == {"accepted"}, outcome.output
    return outcome, {row["fault"]: row for row in outcome.verdict["alerts"]["faults"]}


@pytest.mark.slow
def test_a_missing_alert_rejects_the_run_and_stops_no_test(here: Place) -> None:
    """The node is lost after the link's alert was missed. Its silenced alert counts, with bounds around the truth."""
    outcome, results = played(here, ["no-alert-for-links", "pager-silenced"], LINK, POWER)
    link = results["link-loss"]
    power = results["power-cut"]
    assert list(results) == ["link-loss", "power-cut"]
    assert (outcome.exit_code, link["verdict"], link["finding"]["code"]) == (1, "rejected", "no-alert")
    assert (power["verdict"], power["alert"], power["silenced"]) == ("accepted", "NodeDown", True)
    (died,) = (event["at"] for event in outcome.truth if event["kind"] == "dead")
    (alerted,) = (event["at"] for event in outcome.truth if event.get("rule") == "NodeDown")
    assert power["low"] <= (alerted - died) / 1e9 <= power["high"] <= power["low"] + 10
    for text in (outcome.output, (outcome.folder / "summary.md").read_text()):
        assert "link loss: no alert" in text
        assert f"power cut: {power['result']}" in text
    case = outcome.junit["alerts"]
    assert [failure.get("message").partition(":")[0] for failure in case.findall("failure")] == ["rejected"]
    assert "pveha.fail.no-alert" in {entry.get("name") for entry in case.iter("property")}
    assert "NodeDown (silenced)" in (outcome.folder / "report.html").read_text()


@pytest.mark.proof
@pytest.mark.parametrize(
    ("name", "test"),
    [
        ("alerts-come-late", LINK),
        ("link-alert-always-open", LINK),
        ("alertmanager-down", LINK),
        ("alert-names-wrong-node", POWER),
    ],
)
def test_the_defect_of_the_monitoring_is_named(here: Place, name: str, test: str) -> None:
    outcome, results = played(here, [name], test)
    (result,), catch = results.values(), DEFECTS[name].catches[0]
    assert (result["verdict"], result["finding"]["code"]) == (catch.verdict, catch.finds)
    assert outcome.verdict["verdict"] == catch.verdict
