"""A guest that a fault has restarted is compared with what it offered before, through a whole run."""

import re

import pytest

from tests.support.whole_run import place, run

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("file_in_process")]


def test_a_service_that_fails_after_a_power_cut_fails_the_test_and_leaves_the_cluster_dirty() -> None:
    guests = [{"id": "vm:101", "services": [{"port": 5432, "starts": "fails"}]}]
    with place() as here:
        outcome = run(here.inventory(guests=guests), here, "-k", "test_power_loss_of_one_node")
    findings = [finding for test in outcome.verdict["tests"] for finding in test["findings"]]
    lost = {finding["subject"] for finding in findings if finding["code"] == "services-lost-by-crash"}
    failed = [test["id"] for test in outcome.verdict["tests"] if test["verdict"] == "rejected"]
    rows = {row["guest"]: row for row in outcome.verdict["come_back"]["guests"]}
    boot = rows.pop("vm:101")["boot"]
    assert (outcome.exit_code, lost, boot["services"]["closed"]) == (7, {"vm:101"}, [5432]), outcome.output
    assert ["test_power_loss_of_one_node" in test for test in failed] == [True]
    assert re.search(
        r"DOWN NOW: .* port 5432 and service-5432.service in [^.]*vm:101", " ".join(outcome.output.split())
    )
    others = [row["boot"] for row in rows.values() if row["boot"]]
    assert others
    assert all(boot["services"]["compared"] and boot["crash"]["seconds"] for boot in others)
