"""Every planted defect against every test: each run ends with a verdict, and never on a dirty site."""

from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path

import pytest

from pytest_pveha.sim.defects import DEFECTS
from tests.proof.mutants.sites import planted_on
from tests.proof.variants.variants import ALL_SUITES_LIMIT, EVERY, ROOT, rows, suite_tests
from tests.support import whole_run
from tests.support.proof import keep

BY_SUITES = {
    name: defect
    for name, defect in DEFECTS.items()
    if defect.caught_by.startswith("suites/") and defect.verdict not in ("dirty", "accepted")
}
"""Those that fail a test, and of which a site recovers."""
HELPLESS = {
    "osd-flaps": "Ceph OSDs",
    "guest-migration-fails": "service vm:",
    "returned-lrm-starts-nothing": "guest vm:",
}
"""Defects for which a lost node's return is not enough: what stays away, and only people can bring back."""
KEPT = ("watchdog-never-bites", "san-path-stays-down", "reboot-trips-watchdog", "copies-share-a-host", "fences-late")
"""The nights that have found a bug. The proof plays these, and ``make test-all`` the others."""


@pytest.fixture
def here() -> Iterator[whole_run.Place]:
    """A private place."""
    with whole_run.place() as place:
        yield place


def test_every_defect_names_a_suite_that_exists() -> None:
    """What must catch it is among the tests of the table."""
    suites = {f"suites/{test.partition('::')[0]}" for test in suite_tests()}
    harmless = {
        *(f"suites/readiness/test_{name}.py" for name in ("bonds", "ceph_readiness", "interlock", "readiness")),
        "suites/stretched/test_latency.py",
    }
    assert {defect.caught_by for defect in BY_SUITES.values()} <= suites | harmless
    assert all(Path(ROOT, suite).is_file() for suite in suites | harmless)


@pytest.mark.usefixtures("in_process")
@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=pytest.mark.proof if name in KEPT else pytest.mark.night) for name in BY_SUITES]
)
def test_a_run_with_the_defect_ends_in_order(name: str, here: whole_run.Place) -> None:
    """The run cancels tests as on a real site, so the oracle also sees whether it repeats harm."""
    inventory = planted_on(DEFECTS[name].catches[0].site, [name], here)
    done = here.type("run", str(inventory), "-m", "destructive or readiness", limit=ALL_SUITES_LIMIT)
    found = rows(name, EVERY, whole_run.outcome_of(done, here), 0)
    keep("defects", [asdict(row) for row in found])
    assert done.returncode in ((1, 6, 7) if name in HELPLESS else (1, 6)), done.output
    assert bool(here.open_runs()) is (done.returncode == 7)
    assert all(row.reason for row in found)
