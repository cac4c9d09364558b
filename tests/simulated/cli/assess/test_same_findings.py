"""For one inventory, ``check``, ``assess``, a plan and a run have the same warnings, in one order and number."""

import json
from collections.abc import Sequence

import pytest

from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.warnings import warnings
from pytest_pveha.terms.finding import Finding
from tests.support import whole_run

BLOCKS = {
    "networks": {"bmc": {"cidr": "10.77.0.0/24"}},
    "organisation": {
        "runbook": "missing.md",
        "acknowledged_by": "Jo",
        "acknowledged_on": "2026-01-01",
        "on_call": "Jo",
        "revalidate_every": "90 days",
    },
}
POWER_LOSS = whole_run.ROOT / "suites" / "nodes" / "test_power_loss.py"


def assert_lists(output: str, word: str, findings: Sequence[Finding]) -> None:
    """Assert that the lines which begin with that word tell exactly these findings, in their order."""
    lines = [line for line in output.splitlines() if line.startswith(word) and "won't be signed" not in line]
    assert len(lines) == len(findings), output
    for line, finding in zip(lines, findings, strict=True):
        assert (finding.details or finding.headline) in line


@pytest.mark.usefixtures("in_process")
@pytest.mark.slow
def test_four_commands_give_the_same_warnings() -> None:
    with whole_run.place() as here:
        inventory = here.inventory(BLOCKS, defects=["watchdog-fired-last-night"])
        selection = "-k", "power_loss_of_one_node and other-1"
        assessed = json.loads(here.type("assess", str(inventory), "--json").out)
        status_line = here.type("assess", str(inventory), "--monitoring").out
        checked = here.type("check", str(inventory), "-v").out
        planned = here.type("plan", str(inventory), "-v", str(POWER_LOSS), *selection).out
        verdict = whole_run.run(inventory, here, *selection, suites=POWER_LOSS).verdict

    findings = [Finding.from_json(row) for row in assessed["findings"]]
    codes = list(dict.fromkeys(finding.code for finding in findings))
    assert {"watchdogs-quiet", "runbook", "softdog", "not-in-inventory"} <= set(codes)
    assert_lists(checked, "WARNING", findings)
    assert_lists(planned, "warning: ", findings)
    (gate,) = (test for test in verdict["tests"] if test["id"] == "gate")
    assert sorted(row["headline"] for row in gate["findings"]) == sorted(finding.headline for finding in findings)
    in_the_report = warnings(StoredRun.read(verdict).verdict, {})
    assert [group.code for group in in_the_report if "gate" in group.tests] == codes
    assert f" warnings={len(codes)} " in status_line
    assert checked.splitlines()[-1].endswith(f"; {len(codes)} warnings")
