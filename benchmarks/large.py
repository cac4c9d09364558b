"""What the acceptance of a large site costs: its plan, and the run itself.

``python -m benchmarks.large NODES GUESTS`` prints the cost of one run as JSON.
"""

import json
import os
import resource
import shutil
import subprocess
import sys
import tempfile
import time
from collections import deque
from functools import cache
from math import inf
from pathlib import Path
from typing import NamedTuple

import pytest_pveha
from pytest_pveha.base.clock import SECOND
from tests.support import whole_run
from tests.support.lasting_site import SITE, lasting_site
from tests.support.ordinary_site import site_to_accept
from tests.support.signer import vouched_for
from tests.support.warm_start import COLD

LIMIT = 8 * 3600
"""Real seconds after which the run hangs."""


class PlanCost(NamedTuple):
    exit_code: int
    tests: int
    requests: int
    cpu: float
    """Seconds of the pytest that plans, from its start. The simulator has a process of its own."""
    cpu_for_the_clock: float
    """Those of these seconds in which it talks to the simulator's clock."""


class RunCost(NamedTuple):
    exit_code: int
    is_complete: bool
    """Whether the record that the run has written is."""
    hours: float
    """Of the site's time."""
    cpu: float
    megabytes: float
    """These two are of one process, which plays the run, its simulated site, the judge and the record."""
    journal_megabytes: float
    verify_seconds: float
    """The wall time of ``pveha verify`` for that record; infinite if it fails."""

    @property
    def has_passed(self) -> bool:
        return self.is_complete and self.exit_code == 0


def of_plan(nodes: int, guests: int) -> PlanCost:
    """Plan the acceptance and its consent, over real sockets."""
    with whole_run.place() as here:
        inventory, counts, plan = (here.folder / name for name in (SITE, "counted.json", "plan.json"))
        inventory.write_text(json.dumps(site_to_accept(nodes, guests)))
        words = [sys.executable, "-m", "pytest_pveha", "plan", SITE, "--preset=acceptance", "--consent"]
        words += [f"--json={plan}"]
        environment = (
            here.environment | COLD | {"PVEHA_COUNTED": str(counts), "PYTEST_ADDOPTS": "-p benchmarks.counted"}
        )
        done = subprocess.run(words, cwd=here.folder, env=environment, capture_output=True, text=True, check=False)
        assert plan.is_file(), done.stdout + done.stderr
        counted = json.loads(counts.read_text())
        tests = json.loads(plan.read_text())["tests"]
    requests = counted["API requests"] + counted["SSH commands"]
    return PlanCost(done.returncode, len(tests), requests, counted["cpu"], counted["cpu for the clock"])


@cache
def of_run(nodes: int, guests: int) -> RunCost:
    """Play the acceptance. The oracle holds it to the promises."""
    with lasting_site(site_to_accept(nodes, guests)) as site:
        site.call(_note_usage_at_forks)
        ended = site.type("run", SITE, "--preset", "acceptance", limit=LIMIT)
        cpu, megabytes = site.call(_most_used)
        records = list(site.reports.glob("*/acceptance/*/acceptance.json"))
        assert records, ended.output
        is_complete = json.loads(records[0].read_bytes())["completeness"]["complete"]
        if not is_complete:
            print(ended.output)
        journal = site.latest / "journal.jsonl"
        hours = _hours(journal)
        size = journal.stat().st_size / 1e6
        verify_seconds = seconds_to_verify(records[0])
    return RunCost(ended.returncode, is_complete, hours, cpu, megabytes, size, verify_seconds)


@cache
def of_released_run(commit: str, nodes: int, guests: int) -> RunCost:
    """Play the acceptance with the product, the simulator and the oracle of that commit. This file measures it."""
    with tempfile.TemporaryDirectory(prefix="pv-released-") as tree:
        archive = subprocess.run(["git", "archive", commit], cwd=whole_run.ROOT, stdout=subprocess.PIPE, check=True)
        subprocess.run(["tar", "-x", "-C", tree], input=archive.stdout, check=True)
        shutil.copy(__file__, Path(tree, "benchmarks"))
        words = [sys.executable, "-m", "benchmarks.large", str(nodes), str(guests)]
        environment = os.environ | {"PYTHONPATH": tree}
        done = subprocess.run(words, cwd=tree, env=environment, stdout=subprocess.PIPE, text=True, check=True)
    return RunCost(**json.loads(done.stdout.splitlines()[-1]))


def _hours(journal: Path) -> float:
    with journal.open("rb") as lines:
        first = json.loads(next(lines))
        last = json.loads(deque(lines, maxlen=1)[0])
    return float(last["mono"] - first["mono"]) / SECOND / 3600


def seconds_to_verify(record: Path) -> float:
    """Return the wall time of ``pveha verify`` in a new process; infinite unless it computes the same record."""
    words = [sys.executable, "-m", "pytest_pveha", "verify", str(record), vouched_for(record.parent)]
    begin = time.monotonic()
    done = subprocess.run(words, env=os.environ | COLD, capture_output=True, text=True, check=False)
    return time.monotonic() - begin if done.returncode == 0 and "NOT C" not in done.stdout else inf


_USED: list[tuple[float, float]] = []
"""In the site's process: the CPU seconds and the peak megabytes of each command so far."""


def _note_usage_at_forks(_: object) -> None:
    """After each command the site lives on in a fork, whose own usage begins at zero."""

    def note() -> None:
        used = resource.getrusage(resource.RUSAGE_SELF)
        _USED.append((used.ru_utime + used.ru_stime, used.ru_maxrss * 1024 / 1e6))

    os.register_at_fork(before=note)


def _most_used(_: object) -> tuple[float, float]:
    return max(_USED)


if __name__ == "__main__":
    from benchmarks import large  # the site's process finds our functions by that name

    assert Path(pytest_pveha.__file__).is_relative_to(whole_run.ROOT), "Another tree's package was imported."
    print(json.dumps(large.of_run(int(sys.argv[1]), int(sys.argv[2]))._asdict()))
