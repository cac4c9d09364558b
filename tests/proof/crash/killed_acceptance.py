"""Play one acceptance, and in a fork at each drawn point its crash and all that the administrator is then told to type.

``play`` runs in the process of a lasting site (tests/support/lasting_site.py).
"""

import json
import os
import pickle
import re
import shlex
import shutil
import sys
import traceback
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from math import inf
from pathlib import Path
from random import Random
from typing import Any

from pytest_pveha.logbook.supervisor_log import LOG
from pytest_pveha.sim.world.world import World
from tests import oracle
from tests.oracle import signed_record
from tests.oracle.records import lines_of
from tests.oracle.truth import Spell, Truth
from tests.proof.crash import blows
from tests.support import lasting_site, time_budget
from tests.support.in_process import branches, commands, resident
from tests.support.in_process.host import HOST
from tests.support.lasting_site import SITE
from tests.support.whole_run import Place

ORDERED = f"pytest -p no:pytest-ansible --inventory {SITE} -m destructive"
POINTS = 20
LINES = 2400
"""About how many lines the journal of the whole run has."""
_OPENING = 20
"""The run has written so many when its first test begins."""
HANGS = 900
"""Real seconds after which one fork hangs."""
_MOST_COMMANDS = 4
_CLEAN = ("reboot", "shutdown")


@dataclass(frozen=True)
class Crash:
    number: int
    line: float
    """After which line of the journal it comes, counted from 1; at the latest after the last one."""
    way: str = ""
    """``kill`` leaves the supervisor alive, and ``kill-both`` doesn't. The third way is ``disk-full``."""
    tears_a_line: bool = False
    unnoticed: int = 0
    """Seconds until the administrator comes."""


@dataclass
class Result:
    crash: Crash
    during: str = ""
    """The test or step that was running."""
    lines: int = 0
    typed: list[str] = field(default_factory=list)
    losses: Counter[str] = field(default_factory=Counter)
    """How often each node went down without warning, in all runs."""
    failure: str = ""


def draw(seed: int) -> list[Crash]:
    """Return a crash in each of as many equal parts of the journal, and a last one just before the seal."""
    chance = Random(seed)
    part = LINES // (POINTS - 1)
    crashes = []
    for number in range(1, POINTS):
        line = chance.randrange((number - 1) * part, number * part) + _OPENING
        way = chance.choice(("kill-both", "kill-both", "kill", "disk-full"))
        tears_a_line = way == "kill-both" and chance.random() < 0.5
        crashes.append(Crash(number, line, way, tears_a_line, chance.choice((0, 60, 900))))
    return [*crashes, Crash(POINTS, inf, "kill-both")]


def play(world: World, results: Path, crashes: Sequence[Crash]) -> None:
    """Write a file for each of these crashes, and the file ``0`` for the run without one."""
    if (trunk := os.fork()) == 0:
        Branch(world, Place(Path.cwd()), results).follow(crashes)
    os.waitpid(trunk, 0)


class Branch:
    """A fork that types the ordered command. It forks again for each crash, and ends its process."""

    def __init__(self, world: World, place: Place, results: Path) -> None:
        self._world = world
        self._place = place
        self._results = results
        self._imported = set(sys.modules)
        self._left: list[Crash] = []
        self._result: Result | None = None
        self._lines = 0
        self._is_first_run = True
        self._finished_nodes: set[str] = set()
        """The nodes to which production had begun to return before the crash."""
        self._losses_before = Counter[str]()

    def follow(self, crashes: Sequence[Crash]) -> None:
        self._left = list(crashes)
        blows.at_each_point(self._reached)
        try:
            self._go_on(self._type(ORDERED))
        except BaseException:
            self._result = self._result or Result(Crash(0, inf))
            self._result.failure = traceback.format_exc()
            shutil.copytree(self._place.reports, self._results / f"{self._result.crash.number}-reports", symlinks=True)
        (self._results / str(self._result.crash.number)).write_bytes(pickle.dumps(self._result))
        os._exit(0)

    def _reached(self, point: str, about: Mapping[str, Any], now: int) -> None:
        if not self._is_first_run or point.startswith("after change/"):
            return
        if self._result is not None and self._result.crash.way == "disk-full":
            blows.interrupt("disk-full", Path())
        if point.startswith("before"):
            return
        self._lines += 1
        if point == "after test.open" and (node := re.fullmatch(r"return\[(\w+)\]", about["id"])):
            self._finished_nodes.add(node[1])
        while self._result is None and self._left and (self._left[0].line <= self._lines or point == "after run.close"):
            crash = self._left.pop(0)
            if not time_budget.kills_are_over() and branches.fork(self._place.folder, HANGS) is None:
                self._strike(crash, about["test"] or "")

    def _strike(self, crash: Crash, test: str) -> None:
        os.chdir(self._place.folder)
        self._result = Result(crash, during=test.rpartition("::")[2])
        self._losses_before = _losses(self._truth())
        if crash.way == "disk-full":
            return
        if crash.tears_a_line:
            (journal,) = self._place.reports.glob("*/2*/journal.jsonl")
            with journal.open("ab") as file:
                file.write(b'{"data":{"half')
        if crash.way == "kill-both":
            HOST.supervisors.clear()
        commands.kill()

    def _type(self, command: str) -> str:
        """Run the command, let the oracle judge it, and return its output."""
        program, *words = shlex.split(command)
        watch = oracle.watch(self._place.folder)
        printed = self._place.folder / "printed"
        with printed.open("wb") as file:
            for stream in (1, 2):
                os.dup2(file.fileno(), stream)
        code = commands.run("pytest" if program == "pytest" else "pytest_pveha", words)
        sys.stdout.flush()
        self._result = self._result or Result(Crash(0, inf))
        if self._is_first_run:
            self._is_first_run, self._result.lines = False, self._lines
            branches.forget_trunk()
        assert "Traceback" not in printed.read_text(), printed.read_text()  # such a run may still have its locks
        commands.supervise()
        resident.forget_tests(self._imported)
        self._result.typed.append(f"{command} ({code})")
        output = printed.read_text()
        with (self._results / f"{self._result.crash.number}.log").open("a") as log:
            log.write(f"$ {command}\n{output}exit code {code}\n")
        watch.check(words, code, output)
        return output

    def _go_on(self, output: str) -> None:
        """Type what each command prints, until a record is complete."""
        crash = self._result.crash
        lasting_site.wait(self._world, crash.unnoticed)
        if crash.way.startswith("kill"):
            (run,) = self._place.reports.glob("*/2*")
            output = self._type(f"pveha status {SITE}")
            if (run / "MANIFEST").exists():
                output = (run / LOG).read_text()
        for _ in range(_MOST_COMMANDS):
            if (record := self._record()) and record.is_complete:
                break
            printed = re.search(
                r"(?:^  |First type: |other run: )((?:pveha|pytest) .*?)(?:   \(.*)?$", output, re.MULTILINE
            )
            assert printed, f"No command is printed:\n{output}"
            output = self._type(printed[1])
        self._check()

    def _record(self) -> signed_record.Record | None:
        path = max(self._place.reports.glob("*/acceptance/*/acceptance.json"), default=None)
        return path and signed_record.Record(json.loads(path.read_text()), exit_code=0)

    def _truth(self) -> Truth:
        (path,) = self._place.folder.glob("run/*/*/truth.jsonl")
        return Truth(lines_of(path.read_bytes()))

    def _check(self) -> None:
        record = self._record()
        truth = self._truth()
        losses = self._result.losses = _losses(truth)
        assert record, "No command has written a record."
        assert {requirement["state"] for requirement in record.requirements} == {"proven"}, record.lacking
        assert (record.is_complete, self._result.typed[-1][-3:]) == (True, "(0)")
        assert not [*self._place.open_runs(), *self._place.state.glob("unsealed/*/*.unsealed")]
        if self._result.crash.number:
            cut_again = {node for node in self._finished_nodes if losses[node] > self._losses_before[node]}
            assert not cut_again, f"{cut_again} had finished, and was cut again."
        inventory = {"guests": []} | json.loads((self._place.folder / SITE).read_text())
        trials = signed_record.Trials({}, (), True)
        all_runs = signed_record.TypedRun(Spell(0, inf), 0)
        reality = signed_record.Reality(inventory, truth, truth.lines[-1]["at"], trials, [all_runs])
        assert not list(signed_record.check(record, reality))


def _losses(truth: Truth) -> Counter[str]:
    return Counter(death["node"] for death in truth.of("dead") if death["why"] not in _CLEAN)
