"""What a preset costs an ordinary site: its simulated time, and the moves of its guests."""

import re
from collections import Counter
from typing import NamedTuple

from pytest_pveha.base.clock import SECOND
from pytest_pveha.inventory import parse_duration
from pytest_pveha.logbook.journal import read
from tests.support.lasting_site import SITE, lasting_site
from tests.support.one_run import code_of_its_tests
from tests.support.ordinary_site import ordinary_site
from tests.support.spared_site import moves

LIMIT = 3600
"""Real seconds after which a command hangs."""


class Cost(NamedTuple):
    seconds: float
    moves: Counter[int]
    """By the guest's number."""


def played(preset: str, runs: int, nodes: int, guests: int) -> Cost:
    """Return the sum of so many runs in a row."""
    seconds = 0.0
    with lasting_site(ordinary_site(nodes, guests)) as site:
        before = len(site.truth)
        for _ in range(runs):
            ended = site.type("run", SITE, "--preset", preset, limit=LIMIT)
            assert code_of_its_tests(site, ended) == 0, ended.output
            first, *_, last = read(site.latest / "journal.jsonl")
            seconds += (last.mono - first.mono) / SECOND
        return Cost(seconds, moves(site.truth[before:]))


def planned(preset: str, nodes: int, guests: int) -> tuple[float, float]:
    """Return the bounds of the plan's estimate for one run, in seconds."""
    inventory = ordinary_site(nodes, guests)
    del inventory["backup"]  # with it, the simulator counts the guests' disks, and hundreds don't fit its storage
    with lasting_site(inventory) as site:
        ended = site.type("plan", SITE, "--preset", preset, limit=LIMIT)
    found = re.search(r"^estimate: (.+?) to ([^;,\n]+)", ended.output, re.MULTILINE)
    assert found, ended.output
    assert ended.returncode == 0, ended.output
    return parse_duration(found[1]), parse_duration(found[2])
