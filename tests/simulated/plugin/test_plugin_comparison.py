"""An update that makes the site slower is named, although every objective is still met."""

import json
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.simulated.plugin.plugin_kit import SITE, Bench, Result

pytestmark = pytest.mark.usefixtures("file_in_process")

KILLED = '''
from pytest_pveha.observe.guests import answers, started_again

@pytest.mark.destructive(blast="one guest", expected="3 min", breaks=("guest-killed",))
def test_killed(guest, home, faults, run, objectives):
    """A killed guest answers again."""
    run.watch(guest)
    with faults.guest_killed(guest):
        run.expect(started_again(guest, on=home), within="3 min")
        run.expect(answers(guest), within="5 min")
    run.claim(recovery_time([guest]), at_most=objectives.rto)
'''

FAILS = ("--pveha-fail-on", "regression")


def site(guest_start: int, version: str) -> str:
    """The site with that version of Proxmox VE, whose guests need so many seconds to start."""
    return SITE.replace("guest_boot_seconds: 5", f'guest_boot_seconds: {guest_start}, version: "{version}"')


@pytest.fixture(scope="module")
def updated(new_bench: Callable[[], Bench]) -> tuple[Bench, list[Result]]:
    """Three runs, and one after an update that slows the start of guests from 20 s to 40 s."""
    bench = new_bench()
    bench.suite(KILLED)
    results = []
    for guest_start, version in ((20, "9.1.9"), (20, "9.1.9"), (20, "9.1.9"), (40, "9.1.10")):
        bench.file("sim.yml", site(guest_start, version))
        results.append(bench.armed("-m", "destructive", "--pveha-scope", "all", *FAILS))
        assert results[-1].verdict["verdict"].startswith("accepted"), results[-1].text  # read now: the newest folder
    return bench, results


def compare(bench: Bench, *words: str) -> subprocess.CompletedProcess[str]:
    """``pveha compare``."""
    line = [sys.executable, "-m", "pytest_pveha", "compare", *words]
    return subprocess.run(line, env=bench.env, capture_output=True, text=True, timeout=240, check=False)


def folders(bench: Bench) -> list[Path]:
    """The run folders, oldest first."""
    return sorted((bench.project / "reports" / "bench").glob("2*"))


@pytest.mark.slow
def test_the_regression_is_reported_everywhere(updated: tuple[Bench, list[Result]]) -> None:
    """The exit code, the terminal, the ticket's page, the report and the page of all sites name phase and update."""
    bench, results = updated
    assert [result.code for result in results] == [0, 0, 0, 9], results[-1].text
    newest = folders(bench)[-1]
    terminal = " ".join(results[-1].out.split())
    pages = (newest / "summary.md", newest / "report.html", bench.project / "reports" / "index.html")
    for text in (terminal, *(page.read_text() for page in pages)):
        assert "Worse than before: boot (" in text
        assert "Proxmox VE: 9.1.9 → 9.1.10" in text
    for result in results[1:3]:
        assert "No worse than run" in result.out
    comparison = json.loads((newest / "environment.json").read_text())["comparison"]
    assert comparison["runs"] == 3
    assert [row["of"] for row in comparison["rows"] if row["state"] == "worse"] == ["boot"]
    assert 70 <= comparison["rows"][0]["percent"] <= 130


@pytest.mark.slow
def test_any_two_runs_can_be_compared(updated: tuple[Bench, list[Result]]) -> None:
    """With the same words, and exit code 1 for the worse one; a pinned run is compared with the next."""
    bench, _ = updated
    first, second, _, last = folders(bench)
    for old, new, code, state in ((first, last, 1, "worse"), (first, second, 0, "same"), (last, first, 0, "better")):
        done = compare(bench, str(old), str(new))
        assert done.returncode == code, done.stdout + done.stderr
        assert any(line.split()[:2] == [state, "boot"] for line in done.stdout.splitlines()), done.stdout
    assert compare(bench, str(first), "--pin").returncode == 0
    bench.file("sim.yml", site(40, "9.1.10"))
    pinned = bench.armed("-m", "destructive", "--pveha-scope", "all", *FAILS)
    assert pinned.code == 9, pinned.text
    assert f"Worse than run {first.name.partition('-')[2]}" in (folders(bench)[-1] / "summary.md").read_text()
    assert compare(bench, str(first), "--unpin").returncode == 0


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (("--pveha-baseline", "no-such-run"), "no run of this cluster with an unchanged folder has this name"),
        (("--pveha-baseline", "none", *FAILS), "--pveha-fail-on regression needs an earlier run"),
    ],
)
@pytest.mark.slow
def test_a_wrong_baseline_is_refused_first(
    updated: tuple[Bench, list[Result]], words: tuple[str, ...], said: str
) -> None:
    """Nothing is touched."""
    bench, _ = updated
    before = folders(bench)
    result = bench.armed("-m", "destructive", *words)
    assert result.code == 4, result.text
    assert said in " ".join(result.err.split())
    assert folders(bench) == before
