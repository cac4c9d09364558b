"""``pveha run``: the suites run from any folder, with the ids that they have everywhere."""

import json
import sys
from pathlib import Path

import pytest

from pytest_pveha import cli
from pytest_pveha.cli.commands.run import command
from pytest_pveha.cli.pytest_command import pytest_command, with_paths
from pytest_pveha.run.selection import remaining_tests
from tests.simulated.cli.commands.cli_kit import ROOT, SIMULATED, Shell


@pytest.mark.slow
def test_a_folder_without_configuration(shell: Shell) -> None:
    """A run in an empty folder leaves its reports there, and its tests have the ids of a clone."""
    done = shell.pveha("run", SIMULATED, "-m", "readiness", "-k", "test_guests_are_brought_home", "-q")
    assert done.code == 0, done.out + done.err
    (verdict,) = shell.place.glob("reports/sim-3node/*/verdict.json")
    tests = json.loads(verdict.read_text())["tests"]
    assert tests
    assert all(test["id"].startswith("suites/") for test in tests), tests


@pytest.mark.slow
def test_another_projects_configuration_is_ignored(shell: Shell) -> None:
    """Settings that aren't for these tests would break them."""
    (shell.place / "pytest.ini").write_text("[pytest]\naddopts = --no-such-option\ntestpaths = theirs\n")
    done = shell.pveha("run", SIMULATED, "--collect-only", "-q", "-k", "test_power_loss_of_one_node")
    assert done.code == 0, done.out + done.err
    found = [line for line in done.lines if "::" in line]
    assert found == [
        f"suites/nodes/test_power_loss.py::test_power_loss_of_one_node[{role}]" for role in ("other-1", "crm-master")
    ]


def test_a_configuration_for_these_tests_is_kept(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    """A folder that sets `pveha` runs what its own testpaths name."""
    (shell.place / "pytest.ini").write_text("[pytest]\npveha = true\n")
    monkeypatch.chdir(shell.place)
    options = cli.parsed(["run", "site.yml", "-k", "x", "--pveha-scope", "all"])
    words = command(options)
    assert words[:3] == [sys.executable, "-m", "pytest"]
    assert words[-6:] == ["-m", "destructive", "-k", "x", "--pveha-scope", "all"]
    assert "-c" not in words
    below = shell.place / "below"
    below.mkdir()
    monkeypatch.chdir(below)
    assert "-c" in command(options)
    (below / "test_mine.py").touch()
    assert "-c" not in command(cli.parsed(["run", "site.yml", "test_mine.py::test_it"]))


@pytest.mark.parametrize("typed", ["site.yml --preset quick", "site.yml --preset=quick", "--preset quick site.yml"])
def test_options_are_spelled_as_for_a_plan(typed: str) -> None:
    assert command(cli.parsed(["run", *typed.split(), "-x"]))[-2:] == ["--pveha-preset=quick", "-x"]


def test_help_after_the_inventory_is_ours(capsys: pytest.CaptureFixture[str]) -> None:
    options = cli.parsed(["run", "none.yml", "--help"])
    assert options.run(options) == 0
    assert "--preset PRESET" in capsys.readouterr().out


def test_own_tests_are_found_without_a_configuration(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Those of other projects, and those of a clone below, are not."""
    monkeypatch.chdir(tmp_path)
    for name in ("test_a.py", "tests/deep/test_b.py", "clone/suites/test_c.py"):
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text("@pytest.mark.readiness")
    Path("test_theirs.py").touch()
    assert [Path(path).name for path in pytest_command([])[-1].split()] == ["suites", "test_a.py", "test_b.py"]


@pytest.mark.parametrize(("typed", "printed"), [("--lf", "--lf --lfnf none"), ("--lf --lfnf=all", "--lf --lfnf=all")])
def test_a_printed_last_failed_selects_nothing_without_a_failure(typed: str, printed: str) -> None:
    assert remaining_tests.command(typed.split(), Path("run")) == f"pytest {printed} --pveha-continue=run"


@pytest.mark.slow
def test_the_demo_leaves_own_tests_alone(shell: Shell) -> None:
    """They are written for a real site."""
    (shell.place / "test_mine.py").write_text("import pytest\n@pytest.mark.readiness\ndef test_mine(node): ...\n")
    done = shell.pveha("demo", "-k", "test_mine")
    assert done.code == pytest.ExitCode.NO_TESTS_COLLECTED, done.out + done.err


def test_ids_as_reports_print_them(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    """They name the test from any folder; a path that exists here, and any other word, stays."""
    monkeypatch.chdir(shell.place)
    name = "suites/nodes/test_power_loss.py::test_power_loss_of_one_node[pve1]"
    assert with_paths([name, "-k", "mine"]) == [str(ROOT / name), "-k", "mine"]
    assert pytest_command(["-k", " or ".join(["mine"] * 100)])
    own = Path("suites/nodes/test_power_loss.py")
    own.parent.mkdir(parents=True)
    own.touch()
    assert with_paths([name]) == [name]


def test_a_mistake_in_the_inventory(shell: Shell) -> None:
    """It is told at once, and nothing runs."""
    done = shell.pveha("run", "none.yml")
    assert done.code == 4
    assert "there is no such file" in done.err
