"""Whole runs of tests and faults that lie in a site's own folder."""

import json
import os
import shutil
import time

import pytest

from tests.simulated.extension.test_extension import SHELL_FAULT, SUITE, healed, killed
from tests.simulated.plugin.plugin_kit import ROOT, SITE
from tests.support import whole_run

pytestmark = pytest.mark.slow

RESETS = """
import pytest
from pytest_pveha.api import ha, recovery_time, shell_fault

shell_fault(
    "no-ring", family="process", resets_node=True,
    inject="systemctl stop corosync", undo="systemctl start corosync", healthy="systemctl is-active corosync",
)

@pytest.mark.destructive(breaks="{kind}")
@pytest.mark.roles("other")
def test_reset(victim, residents, faults, run, objectives):
    run.watch(residents)
    with faults.{call}:
        run.expect(ha.fenced(victim))
        run.expect(ha.answering(residents))
    run.expect(ha.online(victim))
    run.claim(recovery_time(residents), at_most=objectives.rto)
"""

WIPES_THE_WORKSPACE = """
import shutil

@pytest.mark.destructive(breaks="time-lost")
def test_killed(nodes, faults):
    with faults.time_lost(nodes["pve2"]):
        shutil.rmtree(os.getcwd())
        os.kill(os.getpid(), signal.SIGKILL)
"""


@pytest.fixture
def here(in_process):
    with whole_run.place() as place:
        yield place


def accepted_plan(here, test):
    """Run the test under the oracle's eyes, and return its plan."""
    (here.folder / "test_ours.py").write_text(test)
    ended = here.type("run", str(here.inventory(boot_seconds=150)), "test_ours.py", healthy=True)
    assert ended.returncode == 0, ended.output
    return json.loads((here.latest / "plan.json").read_text())


def test_the_manuals_fault_is_planned_and_accepted(here):
    (here.folder / "conftest.py").write_text(SHELL_FAULT)
    plan = accepted_plan(here, SUITE)
    assert plan["tests"][0]["shell_faults"]["time-lost"]["undo"] == "systemctl start chrony"
    assert plan["price"]["total"]["crashes"] == 0


@pytest.mark.parametrize(
    ("kind", "call"), [("no-ring", "no_ring(victim)"), ("service-stopped", "service_stopped(victim, 'corosync')")]
)
def test_a_reset_by_the_watchdog_is_priced(here, kind, call):
    plan = accepted_plan(here, RESETS.format(kind=kind, call=call))
    stops = json.loads((here.latest / "verdict.json").read_text())["stops"]
    assert 0 < sum(guest["crashes"] for guest in stops) <= plan["price"]["total"]["crashes"]


def changes_by_heals(bench):
    return "".join(log.read_text() for log in (bench.root / "s" / "elsewhere").rglob("*changes.log"))


def test_heal_needs_only_the_inventory(bench):
    bench.file("conftest.py", SHELL_FAULT)
    bench.suite(SUITE)
    path = os.pathsep.join([str(ROOT / "tests" / "proof" / "crash"), bench.env["PYTHONPATH"]])
    killed(bench, "kill-both", {"PYTHONPATH": path})
    assert bench.armed().code == pytest.ExitCode.USAGE_ERROR, "no run begins before the heal"

    shutil.rmtree(bench.project)
    bench.project.mkdir()
    bench.file("sim.yml", SITE)
    done = healed(bench)
    assert (done.returncode, bench.register) == (0, []), done.stdout + done.stderr
    assert "systemctl start chrony" in changes_by_heals(bench)


def test_the_supervisor_heals_without_the_workspace(bench):
    bench.file("conftest.py", SHELL_FAULT)
    bench.suite(WIPES_THE_WORKSPACE)
    assert bench.armed().code < 0
    give_up = time.monotonic() + 120
    while bench.register and time.monotonic() < give_up:
        time.sleep(0.5)
    assert bench.register == []
    assert "systemctl start chrony" in changes_by_heals(bench)
