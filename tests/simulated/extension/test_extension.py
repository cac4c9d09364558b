"""A site's own fault, in a package of its own, is planned, made, judged and healed like ours."""

import json
import re
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.simulated.plugin.plugin_kit import ROOT, Bench
from tests.support.proofs import shown_in

PAGE = (ROOT / "docs" / "how-to" / "extend.md").read_text(encoding="utf-8")
PLUGINS = (ROOT / "contributing" / "plugins.md").read_text(encoding="utf-8")
PACKAGE = Path(__file__).parent / "acme-pveha"
SECTION = PAGE.partition("\n## A fault\n")[2].partition("\n## ")[0]
SHELL_FAULT, SUITE = re.findall(r"^```python\n(.*?)^```", SECTION, re.M | re.S)
"""What the how-to shows."""


def healed(bench: Bench, **environment: str) -> subprocess.CompletedProcess[str]:
    """``pveha heal``, as it ended."""
    return subprocess.run(
        [sys.executable, "-m", "pytest_pveha", "heal", "sim.yml"],
        cwd=bench.project,
        env={**bench.env, **environment},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=240,
        check=False,
    )


@pytest.fixture
def project(bench: Bench) -> Bench:
    """One with the suite that uses the fault."""
    bench.suite(SUITE)
    return bench


def test_the_page_shows_this_package() -> None:
    """Its code is the code that is tried here."""
    assert (PACKAGE / "acme_pveha" / "time_lost.py").read_text(encoding="utf-8") in PLUGINS
    (entry,) = re.findall(r"^```toml\n(.*?)^```", PLUGINS, re.M | re.S)
    assert entry in (PACKAGE / "pyproject.toml").read_text(encoding="utf-8")


@pytest.mark.slow
def test_a_fault_of_another_package_is_one(project: Bench, with_package: dict[str, str]) -> None:
    """Its verb is the fixture's, its kind stands in marks and plans, and what it proves is on the map."""
    inventory = ("--inventory", "sim.yml")
    planned = project.pytest(*inventory, "--pveha-plan", "--pveha-plan-json", "plan.json", **with_package)
    assert planned.code == 0, planned.text
    (test,) = json.loads((project.project / "plan.json").read_text(encoding="utf-8"))["tests"]
    assert (test["breaks"], test["families"]) == (["time-lost"], ["process"])
    assert "estimate: 0 s to 2 min" in planned.text, planned.text

    ran = project.pytest(*inventory, **with_package)
    assert ran.test("without_time")["verdict"] == "accepted", ran.text
    assert "time-lost" in {cell.fault for cell in shown_in(ran.folder)}
    assert project.register == []


@pytest.mark.slow
def test_without_the_package_nothing_is_begun(project: Bench) -> None:
    """The mark names a fault that nobody knows."""
    told = project.pytest("--inventory", "sim.yml")
    assert told.code == pytest.ExitCode.USAGE_ERROR
    assert "breaks=time-lost: no such fault" in told.text


def killed(project: Bench, by: str, environment: dict[str, str]) -> None:
    """A run is killed while the fault is open."""
    struck = {"STRIKE": "after fault.effect", "STRIKE_BY": by, "STRUCK": str(project.root / "struck")}
    ended = project.pytest("--inventory", "sim.yml", "-p", "striking", **struck, **environment)
    assert ended.code < 0, ended.text


@pytest.mark.slow
def test_the_supervisor_heals_it(project: Bench, with_package: dict[str, str]) -> None:
    """It finds the package where the run did."""
    killed(project, "kill", with_package)
    give_up = time.monotonic() + 120
    while project.register and time.monotonic() < give_up:
        time.sleep(0.5)
    (log,) = project.project.glob("reports/*/*/raw/supervisor.log")
    assert project.register == [], log.read_text(encoding="utf-8")
    assert "healing time-lost-1 (TimeLost of " in log.read_text(encoding="utf-8")
    of_run, of_supervisor = (log.parents[1] / "changes.log").read_text(encoding="utf-8").split("# What ")[1:]
    assert "systemctl stop chrony" in of_run
    assert "systemctl start chrony" in of_supervisor


@pytest.mark.slow
def test_a_killed_run_is_healed_where_the_package_is(project: Bench, with_package: dict[str, str]) -> None:
    """Elsewhere nothing is healed, and who tries is told what to install."""
    killed(project, "kill-both", with_package)
    assert project.register

    missing = healed(project)
    assert missing.returncode == 7
    assert "TimeLost is a fault of the package acme-pveha 1.2, which is not installed for this Python" in missing.stderr
    assert project.register

    done = healed(project, **with_package)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "healing time-lost-1 (TimeLost of " in done.stdout
    assert done.stdout.splitlines()[-1] == "healed: 1 run"
    assert project.register == []
