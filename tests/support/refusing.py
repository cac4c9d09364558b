"""A run in this process, without a pytest around it: for what is refused, which is over before anything happens."""

import os
import traceback
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from unittest import mock

from pytest_pveha.base.errors import PvehaError
from pytest_pveha.faults.catalogue import Faults
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.sim_client import process as simulator_process
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import load
from pytest_pveha.logbook.journal import read
from pytest_pveha.run.assignment import Plan
from pytest_pveha.run.run import Run
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.objectives import Objectives
from pytest_pveha.terms.finding import Finding, carried_by
from tests.support.known_site import Wanted
from tests.support.whole_run import Place

Wish = Callable[[Faults, Site], AbstractContextManager[None]]
"""A fault that a test asks for."""
Meanwhile = Callable[[Site], AbstractContextManager[None]]
"""What somebody does when the gate has been passed, and takes back again."""


@dataclass(frozen=True)
class Unfit:
    """A site with nothing broken: the inventory's blocks, and how its simulator is set."""

    blocks: dict[str, Any] = field(default_factory=dict)
    simulator: dict[str, Any] = field(default_factory=dict)


def nothing(site: Site) -> AbstractContextManager[None]:
    """Nobody does anything."""
    return nullcontext()


@dataclass(frozen=True)
class Refused:
    """A wish, and the objection that refuses it."""

    site: str
    wish: Wish
    wanted: Wanted
    breaks: str = "power-cut"
    meanwhile: Meanwhile = nothing


@dataclass(frozen=True)
class Answer:
    """How a wish was answered."""

    reason: str
    verdict: str
    findings: Sequence[Finding]
    """Those of the test's verdict."""
    where: str
    """The file that refused."""


def cut(node: str) -> Wish:
    """That node's power."""
    return lambda faults, site: faults.power_cut(site.nodes[node])


def partition(*nodes: str) -> Wish:
    """These nodes, from the others."""
    return lambda faults, site: faults.partition(Nodes([site.nodes[node] for node in nodes]))


def typed(site: Site, node: str, *words: str) -> None:
    """Somebody types that on the node."""
    site.nodes[node].act(site.clock.deadline(60), *words)


def by_hand(node: str, there: tuple[str, ...], back: tuple[str, ...], wait: float = 0) -> Meanwhile:
    """Somebody types the one on that node, and the other when it was noticed."""

    @contextmanager
    def typing(site: Site) -> Iterator[None]:
        typed(site, node, *there)
        site.clock.sleep(wait)
        yield
        typed(site, node, *back)
        site.clock.sleep(wait)

    return typing


def without_ssh(*nodes: str) -> Meanwhile:
    """These nodes keep us off for a while, as PVE 9's sshd does with whoever failed to log in several times."""

    @contextmanager
    def kept_off(site: Site) -> Iterator[None]:
        for node in nodes:
            typed(site, node, "systemd-run", "--unit=again", "--on-active=300", "systemctl", "start", "sshd")
            typed(site, node, "systemctl", "stop", "sshd")
            site.nodes[node].ssh.close()
        yield
        site.clock.sleep(400)

    return kept_off


def at_home(here: Place) -> AbstractContextManager[Any]:
    """Runs that are made now keep there what they keep."""
    return mock.patch.dict(os.environ, PVEHA_STATE=str(here.state), PVEHA_RUNTIME=str(here.folder / "run"))


def bury(process: int | None) -> None:
    """That site's process, which was told to end, has ended."""
    for each in simulator_process._started:
        if each.pid == process:
            each.wait(30)


def opened(here: Place, inventory: Path) -> Run:
    """A run of that inventory, opened."""
    run = Run(load(inventory), here.reports, lambda waiting_for, saw: None)
    run.open(Plan("all", []))
    return run


@contextmanager
def campaign(here: Place, blocks: Mapping[str, Any] | None = None, **simulator: Any) -> Iterator[Run]:
    """A run that is open on a site of its own; when it is closed nothing was broken, and all is as it was found."""
    with (
        at_home(here),
        mock.patch("pytest_pveha.run.run.wait_for_backups"),
        mock.patch("pytest_pveha.run.guard.ENDS", 1.0),
    ):  # what would be over in ten minutes is refused
        run = opened(here, here.inventory(blocks, **simulator))
        process = here.site_process()
        try:
            yield run
        finally:
            verdict = run.close("finished", [])
            bury(process)
    journal = read(run.folder / "journal.jsonl")
    assert not any(line.kind.startswith("fault.") for line in journal)
    left = next(line.data for line in journal if line.kind == "snapshot" and line.data["as"] == "left")
    assert left["differences"] == []
    assert [each for each in left["surroundings"] if not each.startswith("not compared")] == []
    assert here.open_runs() == []
    assert verdict.exit_code


def refuses(here: Place, unfit: Unfit, wishes: Mapping[str, Refused]) -> None:
    """On that site each wish is refused by its objection; nothing is planned or injected."""
    with campaign(here, unfit.blocks, **unfit.simulator) as run:
        for name, each in wishes.items():
            answer = refused(run, name, each.wish, (each.breaks,), each.meanwhile)
            assert each.wanted.among(answer.findings), (name, answer.findings)
            assert answer.verdict == "not proven"


def refused(run: Run, test: str, wish: Wish, breaks: tuple[str, ...], meanwhile: Meanwhile = nothing) -> Answer:
    """How the run refuses that wish of a test which says that it breaks this."""
    error: PvehaError | None = None
    run.begin(test, test, 0)
    run.declare(Declared(breaks=breaks, site_reset=True))
    try:
        run.refuse_destructive()
        scenario = run.run(Objectives(run.declared, ""))
        with meanwhile(run.site):
            try:
                with wish(Faults(scenario), run.site):
                    pass
            except PvehaError as refusal:
                error = refusal
            scenario.finish()
    except PvehaError as refusal:
        error = error or refusal
    assert error is not None, f"{test}: it was not refused"
    run.end(test, "failed", type(error).__name__, str(error), carried_by(error))
    row = run.verdict_of(test)
    assert row is not None
    return Answer(str(error), row["verdict"], [Finding.from_json(found) for found in row["findings"]], raised_in(error))


def raised_in(error: BaseException) -> str:
    """The file from which it was raised."""
    return Path(traceback.extract_tb(error.__traceback__)[-1].filename).name
