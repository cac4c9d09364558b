"""The shell steps of the released Jenkinsfile, run as Jenkins does: ``sh -xe``, and SIGTERM to abort a build."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from pytest_pveha.run.plan import canonical
from tests.simulated.cli.commands.cli_kit import ROOT, SIMULATED, Shell

KILLED = ROOT / "suites" / "guests" / "test_each_guest.py"
POWER_LOSS = ROOT / "suites" / "nodes" / "test_power_loss.py"
REPORTS = "--pveha-reports=reports"


@pytest.fixture
def workspace(shell: Shell) -> Shell:
    """A build's folder, with ``pytest`` and ``pveha`` on PATH."""
    (shell.place / "pytest.ini").write_text("[pytest]\npveha = true\naddopts = -p no:pytest11.testinfra\n")
    (shell.place / "jenkins").symlink_to(ROOT / "jenkins")
    shell.environment.update(
        INVENTORY=str(SIMULATED),
        PVEHA_OPTIONS=f"{REPORTS} {KILLED}::test_killed[vm:101]",
        PATH=f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        HEAL_PAUSE="1",
    )
    return shell


def step(workspace: Shell, name: str, **more: str) -> subprocess.Popen[str]:
    """The running step."""
    return subprocess.Popen(
        ["sh", "-xe", "-c", f". jenkins/{name}.sh"],
        cwd=workspace.place,
        env={**workspace.environment, **more},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    )


def with_pveha(workspace: Shell, script: str) -> str:
    """Return a PATH on which ``pveha`` is that shell script."""
    fake = workspace.place / "bin"
    fake.mkdir()
    (fake / "pveha").write_text(f"#!/bin/sh\n{script}\n")
    (fake / "pveha").chmod(0o755)
    return f"{fake}:{workspace.environment['PATH']}"


@pytest.mark.slow
def test_the_exit_code_of_pytest_is_that_of_the_step(workspace: Shell) -> None:
    """Also if it isn't 0, although ``sh -e`` ends at the first error."""
    plan = step(workspace, "plan")
    assert plan.communicate()[0].count("\n") < 20
    assert plan.returncode == 0
    assert "test_killed" in (workspace.place / "plan.json").read_text()
    run = step(workspace, "destructive")
    printed, _ = run.communicate()
    assert run.returncode == 0, printed
    assert (workspace.place / "junit-destructive.xml").is_file()
    looks = step(workspace, "readiness")  # the option names a test that doesn't only read
    looks.communicate()
    assert looks.returncode == 5


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
@pytest.mark.slow
def test_an_aborted_build_heals_the_site(workspace: Shell, number: signal.Signals) -> None:
    """Jenkins ends all processes of the step, mildly or not; the next step waits until all is healed."""
    run = step(workspace, "destructive", PVEHA_OPTIONS=f"{REPORTS} {POWER_LOSS}")
    journals = workspace.place / "reports" / "sim-3node"
    while not any(b'"kind":"fault.inject"' in path.read_bytes() for path in journals.glob("*/journal.jsonl")):
        assert run.poll() is None, run.communicate()[0]
    os.killpg(run.pid, number)
    heal = step(workspace, "heal")
    printed, _ = heal.communicate()
    assert heal.returncode == 0, printed
    assert list(Path(workspace.environment["PVEHA_STATE"], "open").rglob("*.json")) == [], printed
    run.communicate()


@pytest.mark.slow
def test_a_site_that_stays_in_use_is_reported(workspace: Shell) -> None:
    """After the last try, the step ends with pveha's exit code."""
    heal = step(workspace, "heal", PATH=with_pveha(workspace, "echo asked; exit 6"), HEAL_TRIES="3", HEAL_PAUSE="0")
    printed, _ = heal.communicate()
    assert (heal.returncode, printed.splitlines().count("asked")) == (6, 3)


@pytest.mark.slow
def test_the_run_stays_within_the_approved_plan(workspace: Shell) -> None:
    """The step fails if the approved plan lacks a test, or was made for another inventory."""
    step(workspace, "plan").communicate()
    plan = json.loads((workspace.place / "plan.json").read_bytes())
    for approved, code in (({}, 0), ({"tests": []}, 1), ({"inventory_sha256": "0" * 64}, 1)):
        (workspace.place / "plan-approved.json").write_bytes(canonical(plan | approved))
        again = step(workspace, "approved")
        printed, _ = again.communicate()
        assert (again.returncode, "Nothing was broken: " in printed) == (code, bool(code)), printed


@pytest.mark.slow
def test_a_silent_step_shows_that_the_agent_is_alive(workspace: Shell) -> None:
    """Until it ends: no process is left that keeps its output open."""
    heal = step(
        workspace, "heal", PATH=with_pveha(workspace, "until [ -e seen ]; do sleep 0.1; done"), ALIVE_SECONDS="1"
    )
    assert heal.stdout is not None
    assert "(the agent is alive)\n" in heal.stdout
    (workspace.place / "seen").touch()
    heal.communicate()
    assert heal.returncode == 0


def test_the_released_jenkinsfile_finds_its_scripts_and_their_make_target() -> None:
    pipeline = (Path(__file__).parent / "a6ed539" / "Jenkinsfile").read_text()
    assert {ROOT / name for name in re.findall(r"jenkins/\w+\.sh", pipeline)} == set(ROOT.glob("jenkins/*.sh"))
    subprocess.run(["make", "--dry-run", "--always-make", ".venv/run.stamp"], cwd=ROOT, capture_output=True, check=True)
