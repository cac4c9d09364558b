"""Runs that are struck with real sockets, a real supervisor and a real kill -9."""

import errno
import os
import shutil
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import EvidenceError
from pytest_pveha.handles.wire import ipmi
from pytest_pveha.observe.state.snapshot import differences, take
from pytest_pveha.staging.healing import heal_run
from tests.proof.crash import forked_blows
from tests.proof.crash.aftermath import (
    assert_as_found,
    assert_healed,
    assert_healthy,
    by_hand,
    healed_by,
    left_on,
    looking,
)
from tests.proof.crash.cells import WAYS, Cell, LiveRestore, Nested, Staging
from tests.proof.crash.damage import resets_too_many, trouble
from tests.proof.crash.real_blows import struck
from tests.support import whole_run
from tests.support.in_process.journals import history
from tests.support.spared_site import mixed
from tests.support.warm_start import run_pytest
from tests.support.whole_run import ROOT, Place

pytestmark = pytest.mark.slow

UNDONE_DIFFERENTLY = (
    *("partition", "daemons-frozen", "maintenance", "guest-restored", "osd-killed", "cord-pulled", "mains-cut"),
    *("isolation", "kernel-crash", "clean-reboot", "guest-killed", "storage-path-loss"),
)
REAL_WAYS = ("kill", "kill-both", "unplugged", "ctrl-c")
"""A fork only imitates these: a process that dies, a connection that breaks, and the terminal's signal."""
BY_DAY = [Cell("power-cut", "after fault.effect", way) for way in REAL_WAYS]
ELSEWHERE = [
    *(Cell("power-cut", "after fault.effect", way) for way in WAYS if way not in REAL_WAYS),
    *(Cell("power-cut", f"after fault.{line}", "kill") for line in ("plan", "arm", "inject", "heal", "healed")),
    *(Cell(fault, "after fault.inject", "kill") for fault in UNDONE_DIFFERENTLY),
    Cell("partition", "before fault.inject", "kill-both"),
    Cell("partition", "after fault.heal", "ctrl-c"),
    Cell("cord-pulled", "after ask/pull", "kill"),
    *(Nested(pair, "after fault.inject", "kill") for pair in ("power-cut-in-partition", "power-cut-in-maintenance")),
    LiveRestore("live-guest-restored", "after fault.heal", "kill"),
    Staging("staging", "after change/16", "sigint"),
    Staging("staging", "after change/27", "kill"),
]
"""Other ways, other points and other faults. By day, test_a_forked_blow_is_healed plays them."""
CELLS = [*BY_DAY, *(pytest.param(cell, marks=pytest.mark.night) for cell in ELSEWHERE)]


@pytest.fixture(scope="module", autouse=True)
def pyghmi_stays_loaded() -> Iterator[None]:
    """Whoever looks after the blow asks BMCs too: what forks helpers for it is started once, not per look."""
    ipmi._nursery.enter()
    yield
    ipmi._nursery.leave()


@pytest.mark.parametrize("cell", CELLS, ids=str)
def test_a_real_blow_is_healed_just_as_a_forked_one(here: Place, cell: Cell) -> None:
    """Ctrl-C is compared with a fork that gets SIGTERM, because the matrix plays only that."""
    inventory = cell.inventory(here)
    run = struck(here, inventory, cell)
    row = assert_healed(here, inventory, cell, run)
    real = history(run.folder / "journal.jsonl", here.truth)
    if cell.way == "ctrl-c":
        real = [line.replace("SIGINT", "SIGTERM") for line in real]
    (forked,) = forked_blows.play([as_fork(cell)]).values()
    assert not forked.failure, forked.failure
    assert forked.history == real
    assert forked.row == row


@pytest.mark.parametrize("run", dict.fromkeys(cell.run for cell in ELSEWHERE))
def test_a_forked_blow_is_healed(run: str) -> None:
    """The fork makes the same ``assert_healed`` as the test of real blows."""
    results = forked_blows.play([as_fork(cell) for cell in ELSEWHERE if cell.run == run])
    for cell, result in results.items():
        assert not result.failure, f"{cell}: {result.failure}"
        assert not result.left_out, cell


def as_fork(cell: Cell) -> Cell:
    return replace(cell, way="sigterm") if cell.way == "ctrl-c" else cell


def test_an_outage_is_seen_as_one_before_it_is_healed(here: Place) -> None:
    """The eyes of these tests can see an unhealthy site: otherwise they would prove nothing."""
    inventory = here.inventory()
    run = struck(here, inventory, Cell("power-cut", "after fault.effect", "kill-both"))
    assert trouble(here.truth, run.found) != []
    with looking(inventory) as observer:
        assert differences(run.found, take(observer)) != []
    with pytest.raises(AssertionError):
        assert_healthy(here, inventory, run)


def test_a_node_that_the_dead_men_have_reset_is_left_to_boot(here: Place) -> None:
    """Who heals while it boots sees that it is on its way, and by whom it was sent there."""
    inventory = here.inventory()
    run = struck(here, inventory, Cell("kernel-crash", "after fault.effect", "kill-both"))
    (armed,) = [line for line in run.lines if line.kind == "fault.arm"]
    with looking(inventory) as observer:
        acts = armed.mono + round(armed.data["seconds"] * SECOND)
        observer.site.clock.sleep((acts - observer.site.clock.now().mono) / SECOND + 20)
    assert by_hand(inventory) == 1
    assert_healthy(here, inventory, run)
    assert {event["node"] for event in here.truth if event["kind"] == "bmc_command"} == {"pve1"}
    assert resets_too_many(here.truth) == []
    (sent,) = [line.data for line in run.lines if line.kind == "seen" and line.data["what"] == "reset_sent/pve1"]
    assert sent["source"].startswith("word on pve")
    assert acts <= sent["low"] <= acts + 5 * SECOND


def test_an_inventory_that_is_edited_meanwhile_is_healed_as_it_was(here: Place) -> None:
    """The supervisor reads it when it is started: what somebody makes of the file later keeps nothing broken."""
    inventory = here.inventory()
    run = struck(here, inventory, Cell("power-cut", "after fault.effect", "kill"), STRIKE_SPOILS=str(inventory))
    assert healed_by(here, inventory, "kill", run) == "supervisor"
    assert_healthy(here, inventory, run)


def test_a_full_disk_keeps_no_heal_from_being(here: Place, monkeypatch: pytest.MonkeyPatch) -> None:
    """Killed in the middle of a line, and no room to set that line aside: it is healed, and said to be unrecorded."""
    inventory = here.inventory()
    run = struck(here, inventory, Cell("power-cut", "after fault.effect", "kill-both"))
    with (run.folder / "journal.jsonl").open("ab") as file:
        file.write(b'{"torn')
    opening = os.open

    def full(path: Any, flags: int, *rest: Any, **how: Any) -> int:
        if flags & os.O_CREAT and run.folder in Path(path).parents:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        return opening(path, flags, *rest, **how)

    def unseen(*_: Any, **__: Any) -> None:
        raise EvidenceError("what it was like cannot be read")

    with monkeypatch.context() as patched:
        patched.setattr(os, "open", full)
        with monkeypatch.context() as worse:
            worse.setattr(heal_run, "heal_site", unseen)
            with pytest.raises(EvidenceError, match=r"^what it was like cannot be read$"):
                by_hand(inventory)  # not all was done: nobody is told that it was
        with pytest.raises(EvidenceError, match=r"as it was found, and that could not be written down .*No space left"):
            by_hand(inventory)
    assert trouble(here.truth, run.found, placed=False) == []
    assert by_hand(inventory) == 1
    assert_healthy(here, inventory, run)


def test_a_run_killed_before_its_first_fault_leaves_the_cluster_free(here: Place) -> None:
    """It holds the cluster since before the gate, and is on no register: whoever heals releases that."""
    inventory = here.inventory()
    struck(here, inventory, Cell("power-cut", "after gate", "kill-both"))
    assert here.open_runs() == []
    with looking(inventory) as observer:
        assert any("the lease of run" in each for each in left_on(observer))
    assert by_hand(inventory) == 1
    with looking(inventory) as observer:
        assert left_on(observer) == []
    assert by_hand(inventory) == 0


def test_the_next_run_is_refused_until_it_is_healed(here: Place) -> None:
    """On this machine by the register, elsewhere by what the nodes remember; healed from elsewhere it goes on."""
    inventory = here.inventory(boot_seconds=40)
    struck(here, inventory, Cell("power-cut", "after fault.effect", "kill-both"))
    refused = whole_run.ended(inventory, here)
    assert refused.returncode == 4
    assert "pveha heal --inventory" in refused.output
    for entry in here.open_runs():
        entry.unlink()  # another machine knows nothing of it
    typed = whole_run.typed(inventory, here, "-k", "other", "-p", "tests.proof.crash.site_stays")
    elsewhere = run_pytest(typed, env=here.environment, cwd=ROOT)
    assert elsewhere.returncode == 6
    assert "this cluster is held by run" in elsewhere.out
    assert by_hand(inventory) == 1
    following = whole_run.run(inventory, here, "-k", "other", suites=ROOT / "suites" / "nodes" / "test_power_loss.py")
    assert (following.exit_code, following.verdict["verdict"]) == (0, "accepted (partial, simulated)"), following.output


def test_another_machine_heals_from_what_the_nodes_remember(here: Place) -> None:
    class OnAnEmptiedNode(Staging):
        test = f"{ROOT}/suites/nodes/test_power_loss.py"

    inventory = mixed(here)
    run = struck(here, inventory, OnAnEmptiedNode("power-cut", "after fault.effect", "kill-both"))
    shutil.rmtree(here.state / "open")
    assert by_hand(inventory) == 1
    assert_as_found(here, inventory, run)
