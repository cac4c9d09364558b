"""Strike a run that has real sockets, a real supervisor, and a process that kill -9 really ends."""

import contextlib
import os
import select
from pathlib import Path

from pytest_pveha.base import linux
from pytest_pveha.logbook.supervisor_log import LOG
from tests import oracle
from tests.proof.crash.aftermath import Struck, baton
from tests.proof.crash.cells import Cell
from tests.support.warm_start import run_pytest
from tests.support.whole_run import ROOT, Place

REAL = 240
"""Real seconds after which a process is no longer waited for: it hangs. No result depends on it."""


def struck(here: Place, inventory: Path, cell: Cell, **variables: str) -> Struck:
    """Play the cell until its run and its supervisor have ended. The site runs on."""
    mark = here.folder / "struck"
    watch = oracle.watch(here.folder)
    blow = {"STRIKE": cell.point, "STRIKE_BY": cell.way, "STRIKE_FAULT": cell.of, "STRUCK": str(mark)}
    environment = {**here.environment, **blow, "SITE_BATON": str(baton(inventory)), **variables}
    words = [*cell.words(here, inventory), "-p", "tests.proof.crash.striking"]
    text = inventory.read_text()
    done = run_pytest(words, env=environment, cwd=ROOT)
    assert mark.exists(), f"it was never struck:\n{done.output}"
    (journal,) = here.reports.rglob("journal.jsonl")
    wait_for_supervisor(journal.parent)
    inventory.write_text(text)  # the blow may have spoilt it
    watch.check(words, done.returncode, done.output)
    return Struck(journal.parent, int(mark.read_text()), done.returncode, done.output)


def wait_for_supervisor(run: Path) -> None:
    """The supervisor has done its work; it may have ended already."""
    process = supervisor_of(run)
    if process is None:
        return
    try:
        ended = linux.pidfd_open(process)
    except ProcessLookupError:
        return
    try:
        assert select.select([ended], [], [], REAL)[0], f"the supervisor hangs: {(run / LOG).read_text()}"
    finally:
        os.close(ended)


def supervisor_of(run: Path) -> int | None:
    """The process that watches over that run: what it says goes into the run's folder."""
    log = run.resolve() / LOG
    for entry in Path("/proc").iterdir():
        with contextlib.suppress(OSError):
            if entry.name.isdigit() and (entry / "fd" / "1").readlink() == log:
                return int(entry.name)
    return None
