"""Verdicts don't depend on log lines that only newer releases of Proxmox VE write."""

import pytest

from pytest_pveha.handles.node import JournalLine
from pytest_pveha.observe.logs.bad_log_lines import HEADLINES
from tests.support import whole_run
from tests.support.proof import first_by_day

pytestmark = pytest.mark.usefixtures("file_in_process")


@pytest.mark.parametrize(
    ("text", "lost"),
    [
        ("lost lock 'ha_agent_pve1_lock - cfs lock update failed - No such file or directory", False),
        ("status change maintenance => lost_agent_lock", False),
        ("lost lock 'ha_agent_pve1_lock - cfs lock update failed - Permission denied", True),
        ("status change active => lost_agent_lock", True),
    ],
)
def test_lock_that_was_released_for_maintenance_is_not_lost(text: str, lost: bool) -> None:
    assert HEADLINES["lock-lost"].matches(JournalLine(0.0, "pve-ha-lrm", text)) is lost


@pytest.mark.slow
@pytest.mark.parametrize(
    ("version", "defects", "logged", "verdict"),
    [
        ("8.4.21", [], {"expired"}, "accepted"),
        ("8.4.21", ["reset-before-its-time"], set(), "rejected"),
        ("9.0.3", [], {"starving", "expired"}, "accepted"),
    ],
)
def test_long_loss_of_quorum(version: str, defects: list[str], logged: set[str], verdict: str) -> None:
    with whole_run.place() as here:
        inventory = here.inventory(version=version, defects=defects, boot_seconds=40)
        outcome = whole_run.run(inventory, here, "-k", "long_loss", suites=whole_run.ROOT / "suites" / "quorum")
    seen = {line.data["what"].partition("/")[0] for line in outcome.journal if line.data.get("new") == "unnamed"}
    claims = [claim for test in outcome.verdict["tests"] for claim in test["claims"]]
    assert [claim["verdict"] for claim in claims if claim["measure"] == "starved_for"] == [verdict]
    assert (seen, outcome.verdict["verdict"].split()[0]) == (logged, verdict)


# By day, the kept seeds 34 and 6025 stand for version 9.
@pytest.mark.slow
@pytest.mark.parametrize("version", first_by_day(["8.4.21", "9.1.9"]))
def test_node_leaves_maintenance_in_time(version: str) -> None:
    with whole_run.place() as here:
        suite = whole_run.ROOT / "suites" / "nodes" / "test_maintenance.py::test_maintenance_on_and_off"
        outcome = whole_run.run(here.inventory(version=version), here, "-k", "other-1", suites=suite)
    assert (outcome.test("other-1")["verdict"], outcome.test("other-1")["findings"]) == ("accepted", [])
