"""``--minutes N`` plays the most important cases first, ends in time, and says what it played and what it left out.

With ``--round FILE`` it leaves out what earlier proofs of the same round have played.

PYTEST_DONT_REWRITE, because other modules import this plugin first.
"""

import os
import secrets
import time
from collections import Counter, defaultdict
from itertools import chain, zip_longest
from pathlib import Path
from random import Random

import pytest
lazy from xdist.workermanage import WorkerController

from tests.support import proof_round

LEFT_OUT = "the time is over"
EQUAL = "its history equals that of"
"""Begins the reason for skipping a case that needn't be played."""

PARTS = {
    "kept seeds": (
        "tests/proof/generated/test_cases.py::test_case",
        "tests/proof/variants/test_defects_table.py",
        "tests/proof/crash/test_interruptions.py::test_kept_interruption",
    ),
    "histories": ("tests/proof/generated/histories/",),
    "planted defects": ("tests/proof/mutants/test_planted_defects.py", "tests/proof/mutants/test_spared.py"),
    "kill cases": ("tests/proof/crash/", "tests/simulated/run/update/test_killed_updates.py"),
    "new seeds": ("tests/proof/generated/test_cases.py::test_new_case",),
    "other scenarios": ("",),
}
"""Part → the beginnings of its test ids. The first four come in this order, and the last two share the rest."""
_IN_ROUNDS = ("planted defects", "kill cases", "other scenarios")
"""Every proof plays the other parts."""
_REST = 0.1
"""The least part of the time that is left for the last two. On a slow machine the kill cases would take it all."""

_SEEDS_PER_MINUTE = 15
"""More than two cores can play."""
_HISTORIES_PER_HOUR = 50
_LAST_CASE = 80
"""Seconds that are kept for the cases which are still running; in a short proof, half of its time."""
_SUMMARY = 20
"""The last seconds of these. The cases that are left get skipped in them, and the tables are printed."""
_HANGS = 600
"""Seconds after which a process has hung, even if only the end of the proof has stopped it."""
_ENDS = "PROOF_ENDS"
_KILLS_END = "PROOF_KILLS_END"
_CUT = "PROOF_CUT"
_SEED = "PROOF_SEED"
"""The environment gives these to xdist's workers, and to the runs that fork."""
_SELECTED = pytest.StashKey[list[str]]()


def kills_are_over() -> bool:
    """Return whether it is too late to begin another kill case."""
    return _has_passed(_ENDS) or _has_passed(_KILLS_END)


def _has_passed(variable: str) -> bool:
    return time.time() > float(os.environ.get(variable, "inf"))


def seconds_left() -> float:
    """Return for how long a case that has begun may still run."""
    return max(0, float(os.environ.get(_CUT, "inf")) - time.time())


def leave_out_if_cut_short(seconds: float) -> None:
    """Skip the case if the end of the proof has stopped its process after so many seconds."""
    if seconds_left() == 0 and seconds < _HANGS:
        pytest.skip(LEFT_OUT)


def part_of(test_id: str) -> str:
    return next(part for part, beginnings in PARTS.items() if test_id.startswith(beginnings))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--minutes", type=float, help="end within that time, and fill what is left of it with new seeds")
    parser.addoption("--round", type=Path, metavar="FILE", help="with --minutes: go on with the round in that file")


def pytest_configure(config: pytest.Config) -> None:
    if (minutes := config.getoption("minutes")) and not hasattr(config, "workerinput"):
        os.environ[_ENDS] = str(time.time() + _seconds_to_begin(minutes))
        os.environ[_CUT] = str(time.time() + 60 * minutes - _SUMMARY)
        os.environ.setdefault(_SEED, str(secrets.randbelow(10**6) * 1000))


def _seconds_to_begin(minutes: float) -> float:
    return max(60 * minutes - _LAST_CASE, 30 * minutes)


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    first = int(os.environ.get(_SEED, 0))
    minutes = metafunc.config.getoption("minutes") or 0
    if "new_history" in metafunc.fixturenames:
        metafunc.parametrize("new_history", range(first, first + round(minutes / 60 * _HISTORIES_PER_HOUR)))
    if "new_seed" in metafunc.fixturenames:
        metafunc.parametrize("new_seed", range(first, first + round(minutes * _SEEDS_PER_MINUTE)))


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Leave out what the round has done, and shuffle each part. Cases that failed last time come first in theirs."""
    if not (minutes := config.getoption("minutes")):
        items[:] = [item for item in items if {"new_seed", "new_history"}.isdisjoint(getattr(item, "fixturenames", ()))]
        return
    parts = {part: defaultdict(list) for part in PARTS}
    path = config.getoption("round")
    so_far = proof_round.Round.read(path) if path else proof_round.Round()
    config.hook.pytest_deselected(items=[item for item in items if item.nodeid in so_far.done])
    for item in items:
        if item.nodeid in so_far.done:
            continue
        group = item.get_closest_marker("xdist_group")
        parts[part_of(item.nodeid)][group.args if group else item.nodeid].append(item)
    if parts["new seeds"]:
        os.environ[_KILLS_END] = str(float(os.environ[_ENDS]) - _REST * _seconds_to_begin(minutes))
    chance = Random(os.environ[_SEED])
    shuffled = [chance.sample(list(groups.values()), len(groups)) for groups in parts.values()]
    for groups in shuffled:
        groups.sort(key=lambda group: so_far.failed.isdisjoint(item.nodeid for item in group))
    *first, seeds, others = shuffled
    ordered = chain(*first, *zip_longest(seeds, others, fillvalue=[]))
    items[:] = [item for group in ordered for item in group]
    config.stash[_SELECTED] = [item.nodeid for item in items]


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_node_collection_finished(node: WorkerController, ids: list[str]) -> None:
    node.config.stash[_SELECTED] = ids


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """The cases of a group are played together, and ask ``kills_are_over`` themselves."""
    if not item.config.getoption("minutes") or item.get_closest_marker("xdist_group"):
        return
    if _has_passed(_ENDS) or (part_of(item.nodeid) == "kill cases" and kills_are_over()):
        pytest.skip(LEFT_OUT)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if not config.getoption("minutes") or hasattr(config, "workerinput"):
        return
    counts = {part: Counter[str]() for part in PARTS}
    ids = defaultdict[str, set[str]](set)
    for outcome in ("passed", "xfailed", "failed", "error", "skipped"):
        for report in terminalreporter.stats.get(outcome, ()):
            column = _column(outcome, report)
            counts[part_of(report.nodeid)][column] += 1
            ids[column].add(report.nodeid)
    del counts["new seeds"]["left out"]  # there are always more of them
    columns = ("passed", "failed as expected", "failed", "equal to another", "skipped", "left out")
    terminalreporter.section("what the proof played")
    terminalreporter.line(f"{'':16}" + "".join(f"  {column}" for column in columns))
    for part, count in counts.items():
        terminalreporter.line(f"{part:16}" + "".join(f"  {count[column]:{len(column)}}" for column in columns))
    if (path := config.getoption("round")) and _SELECTED in config.stash:
        terminalreporter.line(_advance_round(path, config.stash[_SELECTED], ids))
    terminalreporter.line("`make test-all` plays all cases, and the tests that are marked `night`.")
    terminalreporter.line(f"To repeat these new seeds, set {_SEED}={os.environ[_SEED]}.")


def _advance_round(path: Path, selected: list[str], ids: dict[str, set[str]]) -> str:
    """``ids`` has the cases of each column of the summary."""
    of_round = {test_id for test_id in selected if part_of(test_id) in _IN_ROUNDS}
    done = ids["passed"] | ids["failed as expected"] | ids["equal to another"] | ids["skipped"]
    return proof_round.advance(path, selected=of_round, done=done & of_round, failed=ids["failed"] & of_round)


def _column(outcome: str, report: pytest.TestReport) -> str:
    if outcome != "skipped":
        return {"xfailed": "failed as expected", "error": "failed"}.get(outcome, outcome)
    _, _, reason = report.longrepr
    if LEFT_OUT in reason:
        return "left out"
    return "equal to another" if EQUAL in reason else "skipped"
