"""Play all cells of one run as branches of that run: it forks at each point, once for each way.

``play`` starts this module in a process that holds the run and its site (tests/support/in_process).
"""

import os
import pickle
import sys
import traceback
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NoReturn

import pytest

from tests import oracle
from tests.proof.crash import blows
from tests.proof.crash.cells import CHANGES, Cell
from tests.support import time_budget, warm_start, whole_run
from tests.support.in_process import branches, commands
from tests.support.in_process.host import HOST
from tests.support.in_process.journals import history
from tests.support.whole_run import ROOT, Place

_PLUGINS = (
    "no:unraisableexception",
    "no:hypothesispytest",
    "tests.proof.crash.forked_blows",
    "tests.proof.crash.aftermath",
)
"""The first three save time in each branch. As a plugin, the last module shows the values of its failed asserts."""
_OPTIONS = ("--tb=no", *(word for plugin in _PLUGINS for word in ("-p", plugin)))
_HANGS = 120
"""Real seconds after which a branch hangs, or the run between its branches."""


@dataclass(frozen=True)
class Result:
    failure: str = ""
    left_out: bool = False
    same_as: Cell | None = None
    """An earlier cell with the same history. This one wasn't played."""
    row: dict[str, Any] = field(default_factory=dict)
    """Who healed, and how soon."""
    history: list[str] = field(default_factory=list)
    """Only if the cell was played alone."""


def play(cells: Sequence[Cell]) -> dict[Cell, Result]:
    """Return the result of each of these cells of one run."""
    if time_budget.kills_are_over():
        return dict.fromkeys(cells, Result(left_out=True))
    with whole_run.place() as here, TemporaryDirectory() as outside:
        order = Path(outside, "order")
        order.write_bytes(pickle.dumps((here, cells[0].inventory(here), cells)))
        environment = here.environment | warm_start.IN_PROCESS
        try:
            done = warm_start.run(__name__, [str(order)], env=environment, cwd=ROOT, limit=_HANGS * (len(cells) + 1))
            ending = f"it ended with {done.returncode}: {done.output}"
        except AssertionError as hang:
            ending = str(hang)
        except pytest.skip.Exception:  # the proof has ended; the cells that were played keep their results
            ending = ""
        results = dict(pickle.loads(path.read_bytes()) for path in Path(outside).glob("result-*"))
    never = Result(f"The run was never struck there; {ending}") if ending else Result(left_out=True)
    return {cell: results.get(cell, never) for cell in cells}


@pytest.hookimpl(tryfirst=True)
def pytest_keyboard_interrupt(excinfo: pytest.ExceptionInfo[BaseException]) -> None:
    """Keep only the last frame. pytest would parse the source of each, although it prints no traceback."""
    excinfo.traceback = excinfo.traceback[-1:]


class Trunk:
    """The run that nothing strikes, and in a fork the branch that is struck."""

    def __init__(self, order: Path) -> None:
        self._outside = order.parent
        self._here: Place
        self._here, self._inventory, self._cells = pickle.loads(order.read_bytes())
        self._left: list[Cell] = list(self._cells)
        self._played: dict[object, Cell] = {}
        self._struck: Cell | None = None
        self._changes = 0
        self._has_ended = False

    def run(self) -> NoReturn:
        blows.at_each_point(self._reached)
        words = self._cells[0].words(self._here, self._inventory)
        watch = oracle.watch(self._here.folder)
        code = commands.run("pytest", [*words, *_OPTIONS])
        self._has_ended = True
        if self._struck is None:
            if self._cells[-1].point == f"after change/{CHANGES}" and self._changes != CHANGES:
                self._keep(self._cells[-1], Result(f"Set CHANGES to {self._changes}, which is how many the run makes."))
            os._exit(code)
        try:
            result = self._heal(words, code, watch)
        except BaseException:
            result = Result(traceback.format_exc())
        self._keep(self._struck, result)
        os._exit(0)

    def _reached(self, point: str, about: Mapping[str, Any], now: int) -> None:
        if self._struck is not None:
            if self._struck.way == "disk-full" and point.startswith("before") and not self._has_ended:
                self._strike()
            return
        if point.startswith("after change/"):
            self._changes += 1
        for cell in [cell for cell in self._left if cell.point == point and cell.of in ("", about.get("fault"))]:
            self._left.remove(cell)
            first = self._played.setdefault((cell.way, self._state(cell, now)), cell)
            if time_budget.kills_are_over():
                self._keep(cell, Result(left_out=True))
            elif first is not cell:
                self._keep(cell, Result(same_as=first))
            elif (code := branches.fork(self._here.folder, _HANGS)) is None:
                self._struck = cell
                self._at = now
                self._strike()
                return
            elif code:
                self._keep(cell, Result(f"Its branch ended with {code}; -9 means that it hung."))
        if not self._left and self._cells[-1].point != f"after change/{CHANGES}":
            os._exit(0)

    def _state(self, cell: Cell, now: int) -> object:
        """Return all that the rest of the cell's history depends on."""
        (site,) = HOST.sites.values()
        if cell.way == "sigterm":  # inside a test it only takes effect at the next wait that isn't shielded
            return site.clock.interruptible_waits
        files = frozenset((path, path.stat().st_size) for path in self._here.folder.rglob("*") if path.is_file())
        return now, site.kernel.changes, files

    def _strike(self) -> None:
        way = self._struck.way
        if way in blows.WITH_SUPERVISOR:
            HOST.supervisors.clear()
        if way in blows.KILLS:
            commands.kill()
        (runtime,) = HOST.sites
        blows.interrupt(way, runtime / "baton")

    def _heal(self, words: list[str], code: int, watch: oracle.Watch) -> Result:
        from tests.proof.crash import aftermath

        sys.stdout.flush()
        output = Path("/proc/self/fd/1").read_text()
        branches.forget_trunk()
        commands.supervise()
        watch.check(words, code, output)
        (journal,) = self._here.reports.rglob("journal.jsonl")
        run = aftermath.Struck(journal.parent, self._at, code, output)
        row = aftermath.assert_healed(self._here, self._inventory, self._struck, run)
        return Result(row=row, history=history(journal, self._here.truth) if len(self._cells) == 1 else [])

    def _keep(self, cell: Cell, result: Result) -> None:
        (self._outside / f"result-{self._cells.index(cell)}").write_bytes(pickle.dumps((cell, result)))


if __name__ == "__main__":
    from tests.proof.crash.forked_blows import Trunk  # a result must be of the class that the test knows

    Trunk(Path(sys.argv[1])).run()
