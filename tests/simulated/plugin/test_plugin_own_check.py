"""A readiness check is one function in one file, and is asked wherever checks are asked."""

import json
import shutil
import subprocess
import sys

import pytest

from tests.simulated.plugin.plugin_kit import CALM, ROOT, Bench
from tests.support.warm_start import COLD

OWN = '''
from pytest_pveha.observe.answer import no
from pytest_pveha.readiness.check import check


@check("door", "The door of the server room is shut", "shut it", blocks=True, after="quorate")
def _door(observer):
    """Whoever comes in may pull a cord."""
    return no("it is open")


@check("light", "The light in the server room is off", "switch it off", about="nodes")
def _light(observer):
    return no("it is on")
'''


@pytest.fixture
def extended(bench: Bench) -> Bench:
    """A bench with a copy of the product that has one file more."""
    copy = bench.root / "product"
    shutil.copytree(ROOT / "pytest_pveha", copy / "pytest_pveha")
    shutil.copytree(ROOT / "suites", copy / "suites")
    (copy / "pytest_pveha" / "readiness" / "room.py").write_text(OWN)
    bench.env["PYTHONPATH"] = bench.env["PYTHONPATH"].replace(str(ROOT), str(copy))
    bench.env.update(COLD)
    return bench


@pytest.mark.slow
def test_a_check_in_a_file_of_its_own_is_asked_everywhere(extended: Bench) -> None:
    """The gate, `pveha check`, the plan and the readiness suite ask it; one that doesn't block only the suite asks."""
    done = subprocess.run(
        [sys.executable, "-m", "pytest_pveha", "check", "-v", "sim.yml"],
        cwd=extended.project,
        env=extended.env,
        capture_output=True,
        text=True,
        timeout=240,
        check=False,
    )
    lines = done.stdout.splitlines()
    at, in_the_list = (number for number, line in enumerate(lines) if "The door of the server room" in line)
    assert lines[in_the_list].endswith("it is open. Shut it.")
    assert lines[at] == "NO          The door of the server room is shut: it is open. shut it"
    assert not [line for line in lines[:at] if line.startswith("WARNING")]
    assert "The light" in done.stdout

    extended.suite(CALM.format("power"))
    planned = extended.pytest("--inventory", "sim.yml", "--pveha-plan")
    assert "“The door of the server room is shut” failed: it is open" in planned.text
    suites = ("suites", str(ROOT / "suites" / "readiness" / "test_readiness.py"))
    ran = extended.pytest("--inventory", "sim.yml", "-k", "power or door or light", *suites)
    assert "The door of the server room is shut" in ran.test("test_power")["reason"]
    assert "it is open" in ran.test("::test_site_is_ready[door]")["reason"]
    assert "it is on" in ran.test("::test_nodes_are_as_they_are_meant[light]")["reason"]
    lines = (ran.folder / "journal.jsonl").read_text(encoding="utf-8").splitlines()
    (gate,) = (line for line in map(json.loads, lines) if line["kind"] == "gate")
    asked = [check["id"] for check in gate["data"]["checks"]]
    assert asked[asked.index("quorate") + 1] == "door"
    assert "light" not in asked
