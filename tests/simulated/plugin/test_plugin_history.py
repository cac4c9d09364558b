"""What earlier runs left is known to the next: how long it will take, what is proven, whether it was repeated."""

import json
import re
from collections.abc import Callable

import pytest

from pytest_pveha.results.history import history
from tests.simulated.plugin.plugin_kit import SITE, Bench, Result
from tests.simulated.plugin.test_plugin_runs import OUTAGE

pytestmark = pytest.mark.usefixtures("file_in_process")

ORGANISED = """
organisation:
  runbook: runbook.md
  acknowledged_by: Platform team
  acknowledged_on: 2026-01-02
  on_call: team@example.org
  revalidate_every: 90 days
networks:
  bmc: {interface: eno9, switch: oob}
  corosync0: {interface: eno1, switch: sw1}
"""

LOOKS = '''
@pytest.mark.readiness
def test_fencing_network_is_apart(checks, run):
    """Apart."""
    run.check(checks.fence_network())

@pytest.mark.readiness
def test_runbook_is_known(checks, run):
    """Known."""
    run.check(checks.runbook())

@pytest.mark.readiness
def test_repeated_after_updates_and_in_time(checks, run):
    """Repeated."""
    run.check(checks.repetition())
'''

ALL = ("-m", "destructive or readiness")


def when(day: str, version: str = "9.1.9") -> str:
    """The site on that day, with that version of Proxmox VE."""
    return (SITE + ORGANISED).replace("seed: 1,", f'seed: 1, starts_at: {day}T08:00:00Z, version: "{version}",')


def warned(test: dict) -> str:
    """Return the details of the test's warnings."""
    return "; ".join(finding["details"] for finding in test["findings"] if finding["level"] == "warning")


def answers(result: Result) -> dict[str, str]:
    """Return the verdict of each readiness test by its name, or "warning" if it has one."""
    verdicts = {
        test["id"].rpartition("::test_")[2]: "warning" if warned(test) else test["verdict"]
        for test in result.verdict["tests"]
    }
    return {name: verdict for name, verdict in verdicts.items() if "[" not in name and name != "gate"}


@pytest.fixture(scope="module")
def years(new_bench: Callable[[], Bench]) -> tuple[Bench, dict[str, Result]]:
    """One site over a year: proven, updated, proven again, left alone for too long."""
    bench = new_bench()
    bench.suite(OUTAGE)
    (bench.project / "suites" / "readiness").mkdir()
    bench.suite(LOOKS, "readiness/test_organisation.py")
    bench.file("runbook.md", "Call the team.\n")
    runs = {}
    for name, day, version, words in (
        ("first", "2026-01-02", "9.1.9", ALL),
        ("soon", "2026-01-22", "9.1.9", ("-m", "readiness")),
        ("updated", "2026-01-23", "9.1.10", ("-m", "readiness")),
        ("repeated", "2026-01-24", "9.1.10", ALL),
        ("late", "2026-06-01", "9.1.10", ("-m", "readiness")),
    ):
        bench.file("sim.yml", when(day, version))
        runs[name] = bench.armed("-v", *words)
        assert runs[name].verdict["run"] in runs[name].text  # read now: the folder is that of the newest run
    return bench, runs


@pytest.mark.slow
def test_it_is_known_whether_all_was_repeated(years: tuple[Bench, dict[str, Result]]) -> None:
    """It follows the record, which this suite of one test never completes. A whole run is the repetition."""
    _, runs = years
    verdicts = {name: answers(result)["repeated_after_updates_and_in_time"] for name, result in runs.items()}
    assert verdicts == {
        "first": "not applicable",
        "soon": "warning",
        "updated": "warning",
        "repeated": "accepted",
        "late": "warning",
    }, runs["soon"].text
    assert "9.1.10" not in warned(runs["soon"].test("repeated"))
    assert "9.1.9 → 9.1.10" in warned(runs["updated"].test("repeated"))


@pytest.mark.slow
def test_the_runbook_grows_old_and_the_switches_stay_apart(years: tuple[Bench, dict[str, Result]]) -> None:
    """Whoever acknowledged it does so again, or it is no longer known."""
    _, runs = years
    assert {name: answers(result)["runbook_is_known"] for name, result in runs.items()} == {
        **dict.fromkeys(("first", "soon", "updated", "repeated"), "accepted"),
        "late": "warning",
    }
    assert {answers(result)["fencing_network_is_apart"] for result in runs.values()} == {"accepted"}


@pytest.mark.slow
def test_the_next_run_knows_how_long_it_takes(years: tuple[Bench, dict[str, Result]]) -> None:
    """By what the test took before, and not by what it says of itself; the range holds what follows."""
    _, runs = years
    assert "estimate: 7 min to 18 min\n" in runs["first"].out
    assert ", from earlier runs on this cluster" in runs["repeated"].out
    (durations,) = re.findall(r"^estimated (.+) to (.+), took (.+)$", runs["repeated"].out, re.M)
    shortest, longest, took = (_seconds(text) for text in durations)
    assert shortest <= took <= longest


def _seconds(text: str) -> int:
    units = {"h": 3600, "min": 60, "s": 1}
    return sum(int(number) * units[unit] for number, unit in re.findall(r"(\d+) (h|min|s)\b", text))


@pytest.mark.slow
def test_a_run_that_was_changed_is_forgotten(years: tuple[Bench, dict[str, Result]]) -> None:
    """Whoever touches a run folder takes its proofs from it; it is named."""
    bench, _ = years
    folders = sorted((bench.project / "reports" / "bench").glob("2*"))
    for folder in folders:
        verdict = json.loads((folder / "verdict.json").read_text())
        (folder / "verdict.json").write_text(json.dumps(verdict | {"verdict": "accepted"}))
    result = bench.armed("-m", "readiness", "-v")
    assert answers(result)["repeated_after_updates_and_in_time"] == "not applicable"
    uncounted = dict(history(bench.project / "reports", "bench", "bench", simulated=True).uncounted)
    assert uncounted.keys() == {folder.name for folder in folders}
    assert uncounted[folders[0].name].startswith("changed since it was sealed: verdict.json")
