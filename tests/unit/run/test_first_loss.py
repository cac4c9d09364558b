"""After a site's first loss of a node, the run asks whether to go on; before each loss, it calls the site's command."""

import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.faults.power import PowerCut
from pytest_pveha.results.history import History
from pytest_pveha.run.first_loss import is_first_loss, refused
from pytest_pveha.run.guard import Guard
from pytest_pveha.run.run import Run
from tests.support.fake_site import FakeObserver, fake_observer


def run_with(*hit: str, kind: str = "PowerCut", wish: str = "ask", proven: str = "") -> Run:
    """A run in which faults of that class hit during these tests."""
    lines = []
    for number, test in enumerate(hit):
        data = {"fault": f"it-{number}", "type": kind}
        lines += [SimpleNamespace(kind=name, test=test, data=data) for name in ("fault.plan", "fault.inject")]
    proofs = [SimpleNamespace(cell=SimpleNamespace(fault=proven))] if proven else []
    consent = SimpleNamespace(after_first_loss=wish)
    return cast(
        "Run",
        SimpleNamespace(
            declared=SimpleNamespace(model=SimpleNamespace(consent=consent)),
            asked=SimpleNamespace(history=SimpleNamespace(proofs=proofs)),
            journal=SimpleNamespace(lines=lines),
        ),
    )


@pytest.mark.parametrize(
    ("run", "asks"),
    [
        (run_with("a"), True),
        (run_with(), False),
        (run_with("b", "a"), False),
        (run_with("a", kind="GuestKilled"), False),
        (run_with("a", wish="continue"), False),
        (run_with("a", proven="power-cut"), False),
        (run_with("a", proven="guest-killed"), True),
    ],
)
def test_only_the_first_loss_is_asked_about(run: Run, asks: bool) -> None:
    """On a site without an accepted loss of a node, and where the consent says so."""
    assert is_first_loss(run, {"a", None}) is asks


def test_without_a_terminal_the_run_ends() -> None:
    """The reason names the key with which it goes on."""
    why = refused(run_with("a"), cast("Any", SimpleNamespace(listens=False)), [], 3)
    assert why is not None
    assert "`after_first_loss: continue`" in why


def announcing(command: list[str] | None, *, simulated: bool = False) -> tuple[Guard, FakeObserver]:
    """The guard of a site with that command, and its observer."""
    site = SimpleNamespace(name="prod", notify=command)
    inventory: Any = SimpleNamespace(model=SimpleNamespace(site=site), simulated=simulated)
    observer = fake_observer(clock=LiveClock())
    guard = Guard(inventory, observer, cast("Any", None), History())
    guard.takes = 1200.0
    return guard, observer


WRITES = "import os, sys; open(sys.argv[1], 'a').write(' '.join(os.environ[f'PVEHA_{name}'] for name in sys.argv[2:]))"


@pytest.mark.parametrize("simulated", [False, True])
def test_the_sites_command_knows_node_fault_and_time(tmp_path: Path, simulated: bool) -> None:
    """It is called without a shell before the loss of a node, and never for a simulated one."""
    words = [sys.executable, "-c", WRITES, str(tmp_path / "$HOME"), "SITE", "NODE", "FAULT", "EXPECTED_SECONDS"]
    guard, observer = announcing(words, simulated=simulated)
    guard.announce(PowerCut("pve1"))
    assert observer.lines == []
    written = (tmp_path / "$HOME").read_text() if (tmp_path / "$HOME").exists() else ""
    assert written == ("" if simulated else "prod pve1 power-cut 1200")


@pytest.mark.parametrize(
    ("command", "why"),
    [(["/no/such/command"], "can't be started: /no/such/command"), (["false"], "ended with status 1")],
)
def test_a_command_that_fails_is_reported(command: list[str], why: str) -> None:
    """The run goes on."""
    guard, observer = announcing(command)
    guard.announce(PowerCut("pve1"))
    (note,) = observer.written("note")
    assert f"the command site.notify {why}" in note["text"]
