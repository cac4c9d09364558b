"""Every planted defect against every test: each run ends with a verdict, and never on a dirty site."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path

import pytest
import whole_run
from variants import EVERY, ROOT, play, rows, suite_tests

from pytest_pveha.sim.defects import DEFECTS
from tests.mutants.sites import planted_on
from tests.proof import keep, share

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


def site_of(name: str) -> str:
    """Return the site on which that defect's own test plays it."""
    return DEFECTS[name].catches[0].site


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


@pytest.mark.proof
@pytest.mark.parametrize("name", share(list(BY_SUITES)))
def test_a_run_with_the_defect_ends_in_order(name: str, here: whole_run.Place) -> None:
    """A site with this defect isn't accepted. The run explains each verdict, and leaves nothing broken.

    Where that cannot be, the run says so.
    """
    inventory = planted_on(site_of(name), [name], here)
    outcome, seconds = play(inventory, here, EVERY, "-m", "destructive or readiness")
    found = rows(name, EVERY, outcome, seconds)
    keep("defects", [asdict(row) for row in found], of=len(BY_SUITES))
    assert outcome.exit_code in ((7,) if name in HELPLESS else (1, 6)), outcome.output
    own = {row.verdict for row in found if row.test.startswith(BY_SUITES[name].caught_by)}
    # A defect that strikes only once may have been used up by an earlier test, which must then have named it.
    catch = BY_SUITES[name].catches[0]
    named = any(test["verdict"] == catch.verdict and catch.found_in(test) for test in outcome.verdict["tests"])
    assert named or own - {"accepted", "not applicable"}, outcome.output
    assert all(row.reason for row in found)
    assert bool(here.open_runs()) is (name in HELPLESS)
