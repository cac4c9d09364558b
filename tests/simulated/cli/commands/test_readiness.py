"""``pveha readiness``: many sites at the same time, a line for each, and the worst exit code."""

import signal
import time
from pathlib import Path

import pytest

from tests.simulated.cli.commands.cli_kit import SIMULATED, Shell


@pytest.fixture
def sites(shell: Shell) -> Path:
    """A project with one quick readiness test, and a folder with the inventories of two sites."""
    (shell.place / "pytest.ini").write_text("[pytest]\npveha = true\naddopts = -p no:pytest11.testinfra\n")
    folder = shell.place / "sites"
    folder.mkdir()
    for name in ("berlin", "zurich"):
        (folder / f"{name}.yml").write_text(SIMULATED.read_text().replace("name: sim-3node", f"name: {name}", 1))
    return folder


@pytest.mark.slow
def test_each_site_has_a_line_and_the_worst_decides(shell: Shell, sites: Path) -> None:
    """One site is fit, one inventory is broken: the sum is that of the broken one."""
    (shell.place / "test_it.py").write_text(
        "import pytest\nfrom pytest_pveha.api import checks_about\n\n@pytest.mark.readiness\n"
        'def test_looks(run):\n    """Looks."""\n    run.check(checks_about("site")[0])\n'
    )
    done = shell.pveha("readiness", sites, "--jobs", 2, PYTHONDONTWRITEBYTECODE="1")
    assert done.code == 0, done.out + done.err
    assert sorted(line.split()[1] for line in done.lines[:2]) == ["berlin:", "zurich:"]
    assert {line.split()[0] for line in done.lines[:2]} == {"ACCEPTED"}
    assert done.lines[2].startswith("2 clusters: 2 accepted")
    assert (shell.place / "reports" / "index.html").read_text().count('<th scope="row">') == 2
    (sites / "broken.yml").write_text("site: 1\n")
    (sites / "zurich.yml").unlink()
    done = shell.pveha("readiness", sites)
    assert done.code == 4
    assert "broken.yml:1:" in done.err
    assert done.lines[0].startswith("ACCEPTED    berlin: ")


@pytest.mark.slow
def test_a_site_whose_tests_cannot_start_says_why(shell: Shell, sites: Path) -> None:
    """Pytest finds no test here."""
    done = shell.pveha("readiness", sites / "berlin.yml")
    assert done.code == 5
    assert done.lines[0].startswith("NO VERDICT  berlin: ")


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (("readiness", "sites", "--jobs", "0"), "--jobs 0: at least one"),
        (("due", "sites", "twin.yml"), "both describe the site berlin"),
        (("due", "empty"), "this folder has no inventory"),
        (("due", "nowhere.yml"), "nowhere.yml"),
        (("due", "sites", "--within", "soon"), "--within soon"),
        (("due", "sites", "--calendar", "nowhere/x.ics"), "--calendar nowhere/x.ics: No such file"),
        (("metrics", "sites", "--output", "x.txt"), "only reads files that end in .prom"),
        (("metrics", "sites", "--output", "nowhere/x.prom"), "--output nowhere/x.prom: No such file"),
    ],
)
def test_bad_input_gets_one_clear_message(shell: Shell, sites: Path, words: tuple[str, ...], said: str) -> None:
    """With exit code 4."""
    (shell.place / "empty").mkdir()
    (shell.place / "twin.yml").write_text((sites / "berlin.yml").read_text())
    done = shell.pveha(*words)
    assert done.code == 4
    assert said in done.err


@pytest.mark.slow
def test_an_interrupted_command_leaves_no_process(shell: Shell, sites: Path) -> None:
    """SIGTERM ends the tests of all sites, after the present one, before the command itself ends."""
    (shell.place / "test_it.py").write_text(
        "import os, time, pathlib, pytest\n\n@pytest.mark.readiness\ndef test_now(run):\n"
        '    """Takes some seconds."""\n'
        "    pathlib.Path('pids', str(os.getpid())).touch()\n    time.sleep(10)\n\n"
        '@pytest.mark.readiness\ndef test_later(run):\n    """Is never begun."""\n'
        "    pathlib.Path('went-on').touch()\n"
    )
    pids = shell.place / "pids"
    pids.mkdir()
    process = shell.begin("readiness", sites, "--jobs", "2")
    while len(list(pids.iterdir())) < 2:
        assert process.poll() is None, process.communicate()
        time.sleep(0.05)
    process.send_signal(signal.SIGTERM)
    process.communicate(timeout=200)
    assert process.returncode == 143
    assert [pid.name for pid in pids.iterdir() if Path("/proc", pid.name).exists()] == []
    assert not (shell.place / "went-on").exists()
