"""A finding has the same level in ``pveha assess``, ``pveha check``, the readiness tests and a destructive run."""

import subprocess
import sys

import pytest

from pytest_pveha.terms.finding import Finding
from tests.simulated.cli.assess.assess_kit import played
from tests.support import whole_run

WORDS = {"fail": "NO", "unsafe": "NO", "warning": "WARNING"}


@pytest.mark.usefixtures("in_process")
@pytest.mark.slow
def test_every_command_gives_a_finding_the_same_level() -> None:
    defects = ["clock-off", "corosync-config-differs", "watchdog-fired-last-night"]
    with played(defects=defects) as site:
        assessed = [site.over_ssh().checked.findings, site.by_inventory().checked.findings]
    with whole_run.place() as here:
        inventory = here.inventory(defects=defects)
        words = [sys.executable, "-m", "pytest_pveha", "check", "-v", str(inventory)]
        checked = subprocess.run(words, env=here.environment, capture_output=True, text=True, check=False).stdout
        selected = "-m", "readiness or destructive", "-k", "readiness or (power_loss_of_one_node and other-1)"
        tests = whole_run.run(inventory, here, *selected).verdict["tests"]
    in_tests = [Finding.from_json(one) for test in tests for one in test["findings"]]
    wanted = {("clocks", "fail"), ("corosync-conf-differs", "unsafe"), ("watchdogs-quiet", "warning")}
    levels = {(one.code, one.level) for one in assessed[0]}
    assert levels >= wanted
    for findings in (assessed[1], in_tests):
        theirs = {(one.code, one.level) for one in findings}
        assert theirs >= wanted
        assert {(code, level) for code, level in theirs if code in dict(levels)} - levels <= {
            ("clocks", "unsafe")
        }  # the refused test
    answers = checked.partition("\nRepairs, in this order")[0]  # the list that follows them has no levels
    said = {one.code: {line.split()[0] for line in answers.splitlines() if one.remedy in line} for one in assessed[1]}
    assert {code for code in said if said[code]} >= {"clocks", "corosync-conf-differs", "softdog"}
    assert [one.code for one in assessed[1] if said[one.code] - {WORDS[one.level]}] == []
