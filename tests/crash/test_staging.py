"""A run that ends at any step of creation, evacuation, return or removal leaves the site as it found it."""

from __future__ import annotations

import os
import shutil

import pytest
import whole_run
from test_crash import HERE, Case, Struck, here, left_on, looking, struck, wait_for_supervisor  # noqa: F401
from warm_start import run_pytest
from whole_run import ROOT, Place

from pytest_pveha.healing.heal_all import heal_site
from pytest_pveha.observe.state.snapshot import take_with_retries
from tests.proof import in_turn
from tests.spared_site import WITHOUT_TRIALS, crashes, mixed

CHANGES = 81
"""How many changes the run makes. The last case fails if that is wrong."""
TEST = f"{ROOT}/suites/quorum/test_partition.py::test_short_cut_resets_nobody"
CASES = [f"{way}-{change}" for way in ("SIGKILL", "SIGINT") for change in range(1, CHANGES + 1)]


@pytest.mark.slow
@pytest.mark.parametrize("case", in_turn(CASES, lambda case: case in ("SIGKILL-27", "SIGINT-16", CASES[-1])))
def test_struck_after_any_change(here: Place, case: str) -> None:  # noqa: F811
    (way, change), inventory, log = case.split("-"), mixed(here, WITHOUT_TRIALS), here.folder / "struck"
    environment = here.environment | {"STRIKE_BY": way, "AFTER_CHANGE": change, "STRUCK": str(log)}
    environment["PYTHONPATH"] = os.pathsep.join((str(ROOT), str(HERE)))
    words = ("-p", "staging_struck", "-p", "site_stays", "--pveha-node=pve2")
    done = run_pytest(whole_run.typed(inventory, here, *words, suites=TEST), env=environment, cwd=ROOT)
    assert int(change) <= len(log.read_text().splitlines()) <= CHANGES, log.read_text() + done.output
    (journal,) = here.reports.rglob("journal.jsonl")
    wait_for_supervisor(journal.parent)
    assert_as_found(here, inventory, Struck(journal.parent, 0, done.returncode, done.output))


@pytest.mark.slow
def test_another_machine_heals_from_what_the_nodes_remember(here: Place) -> None:  # noqa: F811
    class OnAnEmptiedNode(Case):
        test = f"{ROOT}/suites/nodes/test_power_loss.py"

    inventory, case = mixed(here), OnAnEmptiedNode("power-cut", "after", "fault.effect", "kill-both")
    run = struck(here, inventory, case, PYTEST_ADDOPTS="--pveha-node=pve2")
    shutil.rmtree(here.state / "open")
    assert heal_site(inventory, by="heal", tell=print) == 1
    assert_as_found(here, inventory, run)


def assert_as_found(here: Place, inventory, run: Struck) -> None:  # noqa: F811
    assert here.open_runs() == [], run.output + (run.folder / "raw" / "supervisor.log").read_text()
    with looking(inventory) as observer:
        observer.site.clock.sleep(60)
        now = take_with_retries(observer, settings_too=True)
        assert left_on(observer) == []
    for part in ("guests", "services", "wanted", "settings", "configuration"):
        assert getattr(now, part) == getattr(run.found, part), part
    assert crashes(here.truth) == []
