"""``pveha soak``: repeat ordinary runs until the time is up, and summarize them."""

import argparse
import json
import shlex
import signal
import subprocess
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pytest_pveha.base.errors import UsageError
from pytest_pveha.base.whole_files import rewrite
from pytest_pveha.cli.output import complain, row, say
from pytest_pveha.cli.pytest_command import pytest_command, run_folders, with_paths
from pytest_pveha.terms.durations import elapsed, length
from pytest_pveha.terms.purposes import NIGHT
lazy from pytest_pveha.inventory import load, parse_duration
lazy from pytest_pveha.inventory.consent import purpose_refusal

DIRTY = 7
REJECTED = 1
UNPROVEN = 6
GOES_ON = frozenset({0, REJECTED, UNPROVEN})
"""Exit codes of a run after which another may follow."""


@dataclass(frozen=True, slots=True)
class FinishedRun:
    """A finished run."""

    folder: Path | None
    """None if it left no verdict."""
    code: int
    verdict: dict[str, Any]
    stopped: bool = False
    """Whether a signal asked for the end during the run."""

    @property
    def seconds(self) -> float:
        """Return the duration in seconds of the site's time."""
        return elapsed(self.verdict.get("started"), self.verdict.get("finished")) or 0.0


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "soak",
        help="run again and again until the time is up",
        description=(
            "Runs pytest on the cluster again and again, and summarizes the runs. Time is the cluster's own: a "
            "simulated one plays hours in seconds. If a run as long as the longest so far wouldn't end in time, no "
            "other begins. It ends early if a cluster is dirty, or a run fails to start. Exit code: the worst of the "
            "runs', 7, 1 or 6; 0: all were accepted; else pytest's."
        ),
    )
    parser.add_argument("duration", metavar="DURATION", help='as in an inventory: "8 h", "90 min"')
    parser.add_argument("inventory", metavar="INVENTORY", type=Path, help="the cluster's inventory")
    parser.add_argument(
        "tests", metavar="TEST", nargs="*", help="paths or ids as pytest takes them; after --, any argument of pytest"
    )
    parser.add_argument("-m", metavar="MARKS", default="destructive", help="as pytest's -m; default: destructive")
    parser.add_argument("-k", metavar="NAMES", help="as pytest's -k")
    parser.add_argument("--reports", metavar="DIR", type=Path, default=Path("reports"), help="where run folders go")
    parser.add_argument("--campaign", metavar="N", type=int, help="each run is a campaign of N scenarios")
    parser.add_argument("--seed", metavar="S", type=int, default=1, help="the first seed; then S+1, and so on")
    parser.add_argument("--json", metavar="FILE", type=Path, help="also write the summary to this file")
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Run pytest until the time is up; return the exit code of the worst run."""
    try:
        seconds = parse_duration(options.duration)
    except ValueError as error:
        raise UsageError(f"DURATION {options.duration}: {error}") from None
    inventory = load(options.inventory)
    if "destructive" in options.m and (why := purpose_refusal(inventory, NIGHT)):  # repeated tests are more tests
        asking = shlex.join(["pveha", "plan", str(options.inventory), "--consent"])
        complain(f"{why}. Nothing was touched. To get a consent for a soak, run: {asking}")
        return UNPROVEN
    reports = options.reports.absolute() / inventory.name
    played: list[FinishedRun] = []
    while not played or _may_go_on(played, seconds):
        played.append(_run_pytest(command(options, len(played)), reports))
        last = played[-1]
        row(f"run {len(played)}", f"{last.verdict.get('verdict') or f'exit code {last.code}'}  {last.folder or ''}")
    total = summed(played)
    for line in summary_lines(total):
        say(line)
    if options.json is not None:
        _write(options.json, total)
    return exit_code([run_played.code for run_played in played])


def command(options: argparse.Namespace, number: int) -> list[str]:
    """Return pytest's command line for the run with that ``number``, from 0. Each campaign gets the next seed."""
    words = [f"--pveha-inventory={options.inventory.absolute()}", f"--pveha-reports={options.reports.absolute()}"]
    words += ["-m", options.m] + ([f"-k={options.k}"] if options.k else [])
    if options.campaign is not None:
        words += [f"--pveha-campaign={options.campaign}", f"--pveha-seed={options.seed + number}"]
    return [*pytest_command(options.tests), *words, *with_paths(options.tests)]


def _may_go_on(played: Sequence[FinishedRun], seconds: float) -> bool:
    """Return whether the last run ended normally, and one as long as the longest still fits into ``seconds``."""
    last = played[-1]
    if last.stopped or last.code not in GOES_ON or last.folder is None or not last.seconds:
        return False
    return sum(run.seconds for run in played) + max(run.seconds for run in played) <= seconds


def _run_pytest(words: Sequence[str], reports: Path) -> FinishedRun:
    """Run pytest to its end, and return its result. After a signal, wait until it has healed the site."""
    earlier_folders = set(run_folders(reports))
    process = subprocess.Popen(words)
    stopped = False
    while True:
        try:
            code = process.wait()
            break
        except KeyboardInterrupt as end:  # on a terminal pytest also gets the signal, heals, and ends
            stopped = True
            if type(end) is not KeyboardInterrupt:  # a subclass means SIGTERM or SIGHUP, which only we got
                process.send_signal(signal.SIGTERM)
    new_folders = set(run_folders(reports)) - earlier_folders
    if not new_folders:
        return FinishedRun(None, code, {}, stopped)
    folder = max(new_folders)
    return FinishedRun(folder, code, json.loads((folder / "verdict.json").read_text(encoding="utf-8")), stopped)


def summed(played: Sequence[FinishedRun]) -> dict[str, Any]:
    """Summarize the runs: their verdicts, and those of each test."""
    tests: dict[str, Counter[str]] = {}
    titles: dict[str, str] = {}
    first_failure: dict[str, dict[str, str]] = {}
    for run in played:
        for test in run.verdict.get("tests", []):
            name = test["id"]
            titles[name] = test["title"]
            tests.setdefault(name, Counter())[test["verdict"]] += 1
            if test["verdict"] not in ("accepted", "not applicable", "waived"):
                first_failure.setdefault(name, {"run": run.folder.name if run.folder else "", "reason": test["reason"]})
    return {
        "runs": [
            {"folder": str(run.folder or ""), "code": run.code, "verdict": run.verdict.get("verdict", "")}
            for run in played
        ],
        "seconds": round(sum(run.seconds for run in played), 3),
        "tests": [
            {"id": name, "title": titles[name], "verdicts": dict(counts), "first": first_failure.get(name)}
            for name, counts in tests.items()
        ],
    }


def summary_lines(total: dict[str, Any]) -> list[str]:
    """Return the summary as lines: tests that weren't always accepted, each with the first run that shows it."""
    runs = Counter(run["verdict"] or f"exit code {run['code']}" for run in total["runs"])
    many = len(total["runs"])
    lines = [f"{many} run{'s' if many > 1 else ''} in {length(total['seconds'])} of cluster time: {_counted(runs)}"]
    bad = [test for test in total["tests"] if test["first"] is not None]
    for test in bad:
        lines.append(f"  {_counted(test['verdicts'])}: {test['title'] or test['id']}")
        lines.append(f"    {test['id']}; first in {test['first']['run']}: {test['first']['reason']}")
    good = sum(test["verdicts"].keys() == {"accepted"} for test in total["tests"])
    return [*lines, f"{good} of {len(total['tests'])} tests were accepted each time"]


def _counted(counts: dict[str, int]) -> str:
    return ", ".join(f"{count} {word}" for word, count in counts.items()) or "nothing"


def exit_code(codes: Sequence[int]) -> int:
    """Return the worst exit code: dirty, then errors of pytest itself, then rejected, then not proven."""
    odd = [code for code in codes if code not in (*GOES_ON, DIRTY)]
    for code in (DIRTY, *odd, REJECTED, UNPROVEN):
        if code in codes:
            return code
    return 0


def _write(path: Path, total: dict[str, Any]) -> None:
    try:
        rewrite(path, (json.dumps(total, indent=2, sort_keys=True, ensure_ascii=False) + "\n").encode())
    except OSError as error:
        complain(f"--json {path}: {error.strerror}")
