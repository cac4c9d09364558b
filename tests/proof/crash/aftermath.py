"""Who must heal after each blow, and what must be true then. It is the same for a real process and for a fork."""

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

from pytest_pveha.faults import traffic_shaping
from pytest_pveha.faults.safety.dead_man import STORE
from pytest_pveha.handles.cluster.cluster_lease import lease_holder
from pytest_pveha.handles.connect import connect
from pytest_pveha.handles.network import bonds
from pytest_pveha.handles.sim_client.process import attach, runtime_directory
from pytest_pveha.inventory import load
from pytest_pveha.logbook.journal import Line
from pytest_pveha.logbook.later_heals import read_with_heals
from pytest_pveha.logbook.open_runs import open_faults
from pytest_pveha.logbook.supervisor_log import LOG
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state.snapshot import Snapshot, differences, take, take_with_retries
from pytest_pveha.readiness.silent_nodes import each_node_asked
from pytest_pveha.readiness.storage_paths import paths_work
from pytest_pveha.run.ready_checks import ask_readiness
from pytest_pveha.staging.healing.heal_all import heal_site
from tests import oracle
from tests.proof.crash.cells import Cell, LiveRestore, Nested, Staging
from tests.proof.crash.damage import resets_too_many, trouble, undone_after
from tests.support.controller_cable import plug_controller
from tests.support.spared_site import crashes
from tests.support.whole_run import Place

BOOTED = 60.0
"""Site seconds after which every started guest's application must answer (its boot takes 20)."""
DEAD_MEN = 900.0
"""Site seconds after which nothing may be broken any more though nobody came: three minutes, a boot, and HA's own."""


@dataclass(frozen=True)
class Struck:
    """A run after its blow."""

    folder: Path
    at: int
    """When it was struck (site mono ns)."""
    code: int
    output: str

    @property
    def lines(self) -> list[Line]:
        """Its journal, as far as it goes, and its heals."""
        return read_with_heals(self.folder)

    @cached_property
    def found(self) -> Snapshot:
        """The site as the run found it."""
        return Snapshot.from_json(next(line.data["site"] for line in self.lines if line.kind == "snapshot"))


def assert_healed(here: Place, inventory: Path, cell: Cell, run: Struck) -> dict[str, Any]:
    """Let the cell's healer work, and check the site. Return who healed, and after how many seconds."""
    if isinstance(cell, Staging):
        assert_as_found(here, inventory, run)
        return {}
    if isinstance(cell, Nested):
        assert any(line.kind == "fault.inject" for line in run.lines), "the outer fault was never in force"
    if isinstance(cell, LiveRestore):
        assert "guest_process_start" in [event["kind"] for event in here.truth if event.get("vmid") == 9000]
    healer = healed_by(here, inventory, cell.way, run)
    assert_healthy(here, inventory, run, recorded=cell.way != "disk-full")
    truth = here.truth
    assert resets_too_many(truth) == []
    return {"by": healer, "seconds": round(undone_after(truth, run.at, run.found), 1)}


def healed_by(here: Place, inventory: Path, way: str, run: Struck) -> str:
    """Return who healed. A supervisor has ended by now."""
    match way:
        case "kill":
            assert run.code == -signal.SIGKILL
            assert "healed, the cluster is as it was found" in (run.folder / LOG).read_text()
            lines = run.lines
            assert {line.data["by"] for line in lines if "by" in line.data} == {"supervisor"}
            assert all("by" in line.data for line in lines if line.mono > run.at)
            return "supervisor"
        case "kill-both":
            assert run.code == -signal.SIGKILL
            assert by_hand(inventory) == 1
            return "pveha heal"
        case "abandoned" | "unplugged":
            with looking(inventory) as observer:
                observer.site.clock.sleep(DEAD_MEN)
                if way == "unplugged":
                    plug_controller(baton(inventory))
            assert trouble(here.truth, run.found, placed=False) == []
            assert by_hand(inventory) in (0, 1)
            return "dead-man"
        case "disk-full":
            assert by_hand(inventory) in (0, 1)
    return "the run"


def baton(inventory: Path) -> Path:
    return runtime_directory(load(inventory)) / "baton"


def by_hand(inventory: Path) -> int:
    """Do what ``pveha heal`` does, and hold that to the promises. Return how many runs it healed."""
    watch = oracle.watch(inventory.parent)
    told = []
    healed = heal_site(inventory, by="pveha heal", tell=told.append)
    watch.check(["heal", inventory], 0, "\n".join(told))
    return healed


@contextmanager
def looking(inventory: Path) -> Iterator[Observer]:
    """Yield an observer of our own on the site."""
    embedded = attach(load(inventory))
    assert embedded is not None, "the simulated site did not outlive the run"
    clock = embedded.clock("looking")
    site = connect(embedded.inventory, clock)
    try:
        yield Observer(site, lambda kind, data: None)
    finally:
        site.close()
        clock.close()


def left_on(observer: Observer) -> list[str]:
    """What a run has left on the nodes: files, units, rules, the lease."""
    site = observer.site
    found = []
    for node in site.nodes:
        deadline = site.clock.deadline(60)
        found += [f"{node.name}: {STORE}/{name}" for name in node.disk.names(STORE, deadline)]
        found += [f"{node.name}: {unit}" for unit in node.units.listed("pveha-*", deadline)]
        tables = node.command(deadline, "nft", "list", "tables").splitlines()
        found += [f"{node.name}: {table}" for table in tables if "pveha" in table]
        found += [f"{node.name}: {device}" for device in traffic_shaping.devices(node, deadline)]
        found += [f"{node.name}: a stream"] * ("# pveha-" in node.command(deadline, "ps", "-eww", "-o", "args="))
        found += [f"{node.name}: timed reads"] * ("pveha-reads" in node.disk.names("/run", deadline))
        for bond in bonds.bonds(node, deadline):
            found += [f"{node.name}: {member.name} is down" for member in bond.members if not member.up]
    holder = lease_holder(site.nodes, site.clock)
    return [*found, *([f"the lease of {holder}"] if holder is not None else [])]


def assert_healthy(here: Place, inventory: Path, run: Struck, *, recorded: bool = True) -> None:
    """By the site's own answers, by the truth, and by the record nothing is left of the fault."""
    if recorded:
        assert open_faults(run.lines) == []
    assert here.open_runs() == []
    with looking(inventory) as observer:
        observer.site.clock.sleep(BOOTED)
        with each_node_asked(observer):
            results = ask_readiness(load(inventory), observer, only_blocking=True).results
        assert [result.to_json() for result in results if result.answer.verdict != "yes"] == []
        assert not observer.site.served or paths_work.ask(observer).verdict == "yes"
        assert differences(run.found, take(observer)) == []
        assert left_on(observer) == []
    assert trouble(here.truth, run.found) == []


def assert_as_found(here: Place, inventory: Path, run: Struck) -> None:
    """Production is where and as it was, none of it has crashed, and no test guest is left."""
    assert here.open_runs() == [], run.output + (run.folder / LOG).read_text()
    with looking(inventory) as observer:
        observer.site.clock.sleep(BOOTED)
        now = take_with_retries(observer, settings_too=True)
        assert left_on(observer) == []
    for part in ("guests", "services", "wanted", "settings", "configuration"):
        assert getattr(now, part) == getattr(run.found, part), part
    assert crashes(here.truth) == []
