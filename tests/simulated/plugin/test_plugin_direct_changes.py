"""Whole runs of tests that change the site by a handle's method."""

from pathlib import Path

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.logbook.journal import read
from tests.support.whole_run import Place, ended, place, run

pytestmark = pytest.mark.slow

CONSENT = {
    **{"destructive": True, "cluster": "pveha-sim", "granted_by": "J. Doe", "ticket": "CHG-1"},
    **{"not_before": "2020-01-01T00:00:00Z", "not_after": "2020-01-01T08:00:00Z"},
    **{"purpose": "night", "production": "all"},
    **{"faults": ["power", "process", "guest"], "targets": ["all"], "never_touch": {"nodes": ["pve3"]}},
}

HEAD = """
import os, pytest

def soon(site):
    return site.clock.deadline(20)

destructive = pytest.mark.destructive(breaks=("power-cut",))
"""

TESTS = """
@pytest.mark.readiness
def test_only_looks(site):
    site.nodes["pve3"].bmc.set_power("off", soon(site))

@destructive
def test_protected(site):
    site.nodes["pve3"].bmc.set_power("off", soon(site))

@pytest.fixture
def stops_at_the_end(site):
    yield
    site.cluster.request("vm:102", "stopped", soon(site))

@destructive
def test_allowed(site, run, stops_at_the_end):
    site.nodes["pve2"].units.take_away("pvestatd", soon(site))
    site.cluster.set_failback("vm:102", "0", soon(site))
    site.nodes["pve1"].bmc.set_power("off", soon(site))
    run.hold("30 s")
    run.confirm("it is off", site.nodes["pve1"].bmc.power_state(soon(site)).on, False)
"""

KILLED = """
@destructive
def test_killed(site):
    site.nodes["pve1"].bmc.set_power("off", soon(site))
    site.clock.sleep(30)
    os.kill(os.getpid(), 9)
"""


def suite(here: Place, tests: str) -> Path:
    (path := here.folder / "test_own.py").write_text(HEAD + tests)
    return path


def switched(here: Place) -> list[tuple[str, str]]:
    return list(dict.fromkeys((one["node"], one["command"]) for one in here.truth if one["kind"] == "bmc_command"))


@pytest.mark.usefixtures("in_process")
def test_a_change_needs_a_destructive_test_and_consent_and_is_undone() -> None:
    with place() as here:
        inventory = here.inventory({"consent": CONSENT})
        outcome = run(inventory, here, "-m", "readiness or destructive", suites=suite(here, TESTS))
        closes = [line for line in outcome.journal if line.kind == "test.close"]
        errors = {str(line.test).rpartition("::")[2]: line.data["error"] for line in closes}
        assert errors == {"test_only_looks": "UnsafeTarget", "test_protected": "UnsafeTarget", "test_allowed": None}
        assert switched(here) == [("pve1", "off"), ("pve1", "on")]
        undos = [line.data["undo"]["what"] for line in outcome.journal if line.kind == "note" and "undo" in line.data]
        assert undos == ["unit", "failback", "power", "state"]
        assert (outcome.verdict["left"]["differences"], here.open_runs()) == ([], [])


def test_the_change_of_a_killed_run_is_healed() -> None:
    """By the supervisor, which heals as ``pveha heal`` does."""
    with place() as here:
        inventory = here.inventory()
        ended(inventory, here, suites=suite(here, KILLED))
        clock = LiveClock()
        deadline = clock.deadline(240)
        while not any(here.reports.glob("*/2*/MANIFEST")) and not deadline.expired():
            clock.sleep(0.1)
        assert switched(here) == [("pve1", "off"), ("pve1", "on")]
        (journal,) = here.reports.glob("*/2*/journal.jsonl")
        assert "the site is as it was found again" in [line.data.get("text") for line in read(journal)]
        assert read(journal)[-1].data["exit_reason"] == "crashed"
        assert not here.open_runs()
