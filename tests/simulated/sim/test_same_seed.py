"""The same seed gives the same journal, byte for byte but for what is declared volatile."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from difflib import unified_diff
from functools import cache
from pathlib import Path

import pytest

from tests.support import whole_run
from tests.support.volatile import canonical
from tests.support.whole_run import Outcome

SHORT = Path(__file__).parents[2] / "support" / "short_suite.py"


@contextmanager
def busy() -> Iterator[None]:
    """The machine has something else to do: what depends on real time comes out another way."""
    # in bursts, which disturb as much as loops without a pause and leave other tests most of the time
    burst = "import time\nwhile True:\n    sum(range(200_000))\n    time.sleep(0.02)"
    loops = [subprocess.Popen([sys.executable, "-c", burst]) for _ in range(2)]
    try:
        yield
    finally:
        for loop in loops:
            loop.kill()
            loop.wait()


def short_run(seed: int) -> Outcome:
    """A whole run of the scenario in short, of both roles, in a corner of its own.

    The nodes boot fast: nothing is measured of that.
    """
    with whole_run.place() as here:
        outcome = whole_run.run(here.inventory(seed=seed, boot_seconds=40), here, suites=SHORT)
    assert outcome.exit_code == 0, outcome.output
    return outcome


first_run = cache(short_run)
"""The same, once for all tests that look at the run of that seed."""


def assert_same(one: Outcome, other: Outcome) -> None:
    """Both journals say the same; else the first lines that differ are shown."""
    left, right = (canonical(each.journal).decode().splitlines() for each in (one, other))
    assert left == right, "\n".join(list(unified_diff(left, right, lineterm="", n=0))[:12])


@pytest.mark.slow
def test_the_same_seed_gives_the_same_journal() -> None:
    """Two runs of one inventory, the second on a busy machine, differ in nothing that counts; another seed does."""
    first = first_run(1)
    with busy():
        second = short_run(1)
    assert_same(first, second)
    said = [json.dumps(each.verdict).replace(each.verdict["run"], "this run") for each in (first, second)]
    assert said[0] == said[1]

    assert_other(first, first_run(2))


@pytest.mark.slow
def test_nodes_that_boot_together_give_the_same_journal() -> None:
    """Several threads are trying to connect when the nodes come back."""

    def reset_site() -> Outcome:
        with whole_run.place() as here:
            return whole_run.run(here.inventory(), here, "-k", "long_loss_of_quorum")

    first = reset_site()
    assert first.exit_code == 0, first.output
    with busy():
        assert_same(first, reset_site())


def assert_other(first: Outcome, other: Outcome) -> None:
    """The seed decides: what is compared is not empty, and not the same whatever happens."""
    assert len(first.journal) > 100
    times = [[line.mono for line in each.journal] for each in (first, other)]
    assert times[0] != times[1]
    with pytest.raises(AssertionError):
        assert_same(first, other)
