"""An acceptance that crashes anywhere ends in a complete record by the printed commands alone, and costs one test.

``CRASH_SEED=7`` draws other points, and ``CRASHES=3,19`` plays only some of them.
"""

import os
import pickle
from functools import partial
from pathlib import Path

import pytest

from tests.proof.crash import killed_acceptance
from tests.proof.crash.killed_acceptance import HANGS, LINES, POINTS
from tests.support import time_budget
from tests.support.lasting_site import lasting_site
from tests.support.one_run import grant, small_site


@pytest.mark.proof
def test_a_crash_costs_an_acceptance_only_the_test_that_was_running(tmp_path: Path) -> None:
    crashes = killed_acceptance.draw(int(os.environ.get("CRASH_SEED", "1")))
    if only := os.environ.get("CRASHES"):
        crashes = [crash for crash in crashes if str(crash.number) in only.split(",")]
    with lasting_site(small_site()) as site:
        assert grant(site, small_site()) == set()
        site.call(partial(killed_acceptance.play, results=tmp_path, crashes=crashes), limit=HANGS * (POINTS + 1))
    results = [pickle.loads(path.read_bytes()) for path in tmp_path.iterdir() if path.name.isdigit()]
    whole, *crashed = sorted(results, key=lambda result: result.crash.number)
    for result in (whole, *crashed):
        print(result.crash, f"in {result.during or 'no test'}:", dict(result.losses), *result.typed[1:], sep="\n    ")
    failures = [f"{result.crash}\n{result.failure}" for result in (whole, *crashed) if result.failure]
    assert not failures, "\n".join([*failures, f"The commands' output is in {tmp_path}."])
    assert max(result.losses.total() for result in (whole, *crashed)) <= whole.losses.total() + 1
    if time_budget.kills_are_over() and len(crashed) < len(crashes):
        pytest.skip(time_budget.LEFT_OUT)
    assert 0.8 < whole.lines / LINES < 1.2, f"Set LINES to {whole.lines}, so that the crashes cover the whole run."
    assert len(crashed) == len(crashes), "A fork has hung, or has left no result."
