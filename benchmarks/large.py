"""What the acceptance of a large site costs: its plan, and the run itself."""

from __future__ import annotations

import json
import os
import resource
import subprocess
import sys
import time
from math import inf
from pathlib import Path
from typing import NamedTuple

from pytest_pveha.clock import SECOND
from pytest_pveha.logbook.journal import read
from tests.support import whole_run
from tests.support.lasting_site import SITE, lasting_site
from tests.support.ordinary_site import site_to_accept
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
    verify_seconds: float
    """The wall time of ``pveha verify`` for that record; infinite if it fails."""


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
        counted, tests = json.loads(counts.read_text()), json.loads(plan.read_text())["tests"]
    requests = counted["API requests"] + counted["SSH commands"]
    return PlanCost(done.returncode, len(tests), requests, counted["cpu"], counted["cpu for the clock"])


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
        first, *_, last = read(site.latest / "journal.jsonl")
        verify_seconds = seconds_to_verify(records[0])
    hours = (last.mono - first.mono) / SECOND / 3600
    return RunCost(ended.returncode, is_complete, hours, cpu, megabytes, verify_seconds)


def seconds_to_verify(record: Path) -> float:
    """Return the wall time of ``pveha verify`` in a new process; infinite unless it computes the same record."""
    begin = time.monotonic()
    words = [sys.executable, "-m", "pytest_pveha", "verify", str(record)]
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
