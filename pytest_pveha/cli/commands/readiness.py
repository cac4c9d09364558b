"""``pveha readiness``: the readiness tests of many sites at the same time."""

import argparse
import json
import os
import signal
import subprocess
import tempfile
from collections import Counter
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass, field
from pathlib import Path

from pytest_pveha.base.errors import UsageError
from pytest_pveha.cli.commands.soak import exit_code
from pytest_pveha.cli.output import row, say
from pytest_pveha.cli.pytest_command import pytest_on, run_folders
from pytest_pveha.cli.sites import UNUSABLE, add_sites, load_sites
lazy from pytest_pveha.inventory import InventoryFile
lazy from pytest_pveha.results.report.stored_run import StoredRun
lazy from pytest_pveha.results.report.summary import summarise
lazy from pytest_pveha.terms.words import short


@dataclass(frozen=True, slots=True)
class ReadinessResult:
    """How the readiness tests of a site ended."""

    site: str
    code: int
    verdict: str
    """Empty if there is none."""
    why: str
    folder: Path | None


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "readiness",
        help="run the readiness tests of many clusters at the same time",
        description="Runs pytest -m readiness on each cluster, several at once, and prints a line as each ends. "
        "The tests only read. Exit code: the worst of the runs', 7, pytest's own errors, 1 or 6; 0: all were accepted; "
        "4: an inventory can't be used.",
    )
    add_sites(parser)
    parser.add_argument(
        "--jobs",
        metavar="N",
        type=int,
        default=os.cpu_count() or 1,
        help="how many clusters at a time; default: one per CPU",
    )
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Run all readiness tests; return the worst exit code."""
    if options.jobs < 1:
        raise UsageError(f"--jobs {options.jobs}: at least one cluster must be tested at a time")
    sites, all_loaded = load_sites(options.sites)
    codes = [] if all_loaded else [UNUSABLE]
    verdicts: Counter[str] = Counter()
    with tempfile.TemporaryDirectory(prefix="pveha-") as place:
        for ended in _Pool(options.jobs, options.reports, _environment(place)).run(sites):
            codes.append(ended.code)
            verdicts[ended.verdict or f"exit code {ended.code}"] += 1
            folder = f"  {ended.folder}" if ended.folder else ""
            row((ended.verdict or "NO VERDICT").partition(" (")[0].upper(), f"{ended.site}: {ended.why}{folder}")
    counted = ", ".join(f"{number} {verdict}" for verdict, number in verdicts.most_common())
    say(f"{len(sites)} cluster{'' if len(sites) == 1 else 's'}: {counted or 'no inventory could be used'}")
    return exit_code(codes)


def _environment(place: str) -> dict[str, str]:
    """Return the environment of pytest. All processes share compiled modules, even where Python may not store them.

    Containers often forbid it (PYTHONDONTWRITEBYTECODE); then each process would compile everything again.
    """
    environment = dict(os.environ)
    if environment.pop("PYTHONDONTWRITEBYTECODE", ""):
        environment["PYTHONPYCACHEPREFIX"] = place
    return environment


@dataclass
class _Pool:
    """Runs one pytest process for each site, a limited number at the same time."""

    jobs: int
    reports: Path
    environment: Mapping[str, str]
    running: set[subprocess.Popen[str]] = field(default_factory=set)

    def run(self, sites: list[InventoryFile]) -> Iterator[ReadinessResult]:
        """Yield each site's result as it ends. If this is interrupted, it first ends all processes."""
        with ThreadPoolExecutor(self.jobs) as pool:
            waiting = [pool.submit(self._play, site) for site in sites]
            try:
                for done in as_completed(waiting):
                    yield done.result()
            except BaseException as end:
                pool.shutdown(wait=False, cancel_futures=True)
                if type(end) is not KeyboardInterrupt:  # a terminal sends Ctrl-C to all of them
                    for process in list(self.running):
                        process.send_signal(signal.SIGTERM)
                raise

    def _play(self, site: InventoryFile) -> ReadinessResult:
        """Run pytest's readiness tests on the site, and return their result from the run folder that they leave."""
        folder = self.reports / site.name
        earlier_folders = set(run_folders(folder))
        process = subprocess.Popen(
            [*pytest_on(site.path, self.reports, "readiness"), "-q"],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env=self.environment,
            encoding="utf-8",
            errors="replace",
        )
        self.running.add(process)
        printed, _ = process.communicate()
        self.running.discard(process)
        new_folders = sorted(set(run_folders(folder)) - earlier_folders)
        if not new_folders:
            return ReadinessResult(site.name, process.returncode, "", _trouble(printed), None)
        verdict = json.loads((new_folders[-1] / "verdict.json").read_bytes())
        why = short(summarise(StoredRun.read(verdict)).sentence)
        return ReadinessResult(site.name, process.returncode, verdict["verdict"], why, new_folders[-1])


def _trouble(printed: str) -> str:
    """Return why pytest ended without a verdict: its error message, or else its last line."""
    lines = [line.strip() for line in printed.splitlines() if line.strip()] or ["pytest printed nothing"]
    return next((line for line in lines if line.startswith(("ERROR", "!!!", "not proven"))), lines[-1])
