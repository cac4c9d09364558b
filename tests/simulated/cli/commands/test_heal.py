"""``pveha heal``: what a run left broken is put right, or it is said that it is not."""

import signal
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.faults.power import PowerCut
from pytest_pveha.handles.connect import connect
from pytest_pveha.handles.sim_client.process import attach, start
from pytest_pveha.inventory import load
from pytest_pveha.logbook.journal import Journal, read
from pytest_pveha.logbook.open_runs import open_runs
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state.snapshot import take, with_settings
from tests.simulated.cli.commands.cli_kit import BACKSTOP, SIMULATED, Shell


@dataclass(frozen=True)
class Broken:
    """A site whose first node lies without power, as a run that died left it."""

    inventory: Path
    run: Path
    shell: Shell
    truth: Path

    def powered_on(self) -> bool:
        """Whether the node has been given power again, by the site's own record."""
        return '"command": "on"' in self.truth.read_text(encoding="utf-8")

    def open(self) -> list[Path]:
        """The runs that are on the register."""
        return open_runs(load(self.inventory).key, self.shell.environment).list()

    def heal(self, *words: str) -> tuple[int, str, str]:
        """``pveha heal``."""
        done = self.shell.pveha("heal", "--inventory", self.inventory, *words)
        return done.code, done.out, done.err


@pytest.fixture
def broken(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> Iterator[Broken]:
    """Planned, injected, and then nobody there any more."""
    for name in ("PVEHA_RUNTIME", "PVEHA_STATE"):
        monkeypatch.setenv(name, shell.environment[name])
    inventory = shell.place / "sim.yml"
    run = shell.place / "run"
    inventory.write_bytes(SIMULATED.read_bytes())
    run.mkdir()
    embedded = start(load(inventory))
    try:
        clock = embedded.clock()
        site = connect(embedded.inventory, clock)
        with Journal(run / "journal.jsonl", clock) as journal:
            observer = Observer(site, lambda kind, data: journal.write(kind, data))
            journal.write("snapshot", {"as": "found", "site": with_settings(observer, take(observer)).to_json()})
            plan = {"fault": "f1", "type": "PowerCut", "params": {"node": "pve1"}, "undo": {"text": PowerCut.undo}}
            journal.write("fault.plan", plan)
            open_runs(load(inventory).key, shell.environment).add(run)
            PowerCut("pve1").inject(observer)
            journal.write("fault.inject", {"fault": "f1"})
        site.close()
        clock.close()
        yield Broken(inventory, run, shell, embedded.runtime / "truth.jsonl")
    finally:
        embedded.stop()


def test_nothing_to_heal(shell: Shell) -> None:
    """A site that nobody left broken is not even started; exit code 0."""
    done = shell.pveha("heal", "--inventory", SIMULATED)
    assert (done.code, done.out) == (0, "nothing to heal\n")
    assert not list(Path(shell.environment["PVEHA_RUNTIME"]).glob("pveha-*/*/site.json"))


@pytest.mark.slow
def test_a_dead_runs_fault_is_healed(broken: Broken) -> None:
    """The node has power, the site is as it was found, the register is empty; again there is nothing to heal."""
    code, out, err = broken.heal()
    assert code == 0, err
    lines = out.splitlines()
    assert lines[0].startswith("healing f1 (PowerCut of {'node': 'pve1'})")
    assert lines[-1] == "healed: 1 run"
    assert len(lines) == len(set(lines))
    assert "chassis power on" in (broken.run / "changes.log").read_text()
    assert broken.powered_on()
    assert broken.open() == []
    assert broken.heal() == (0, "nothing to heal\n", "")


@pytest.mark.slow
def test_a_heal_needs_no_room_for_its_transcripts(broken: Broken) -> None:
    (broken.run / "changes.log").symlink_to("/dev/full")
    assert broken.heal("--transcript", "/dev/full")[0] == 0
    assert broken.powered_on()


@pytest.mark.slow
def test_a_run_that_an_earlier_version_noted_is_healed(broken: Broken) -> None:
    """It knew simulated sites by their name alone."""
    inventory = load(broken.inventory)
    open_runs(inventory.key, broken.shell.environment).remove(broken.run)
    old = open_runs(inventory.name, broken.shell.environment)
    old.add(broken.run)
    assert broken.heal()[0] == 0
    assert broken.powered_on()
    assert old.list() == []


@pytest.mark.slow
def test_not_as_found_in_time_is_not_healed(broken: Broken) -> None:
    """Without the time to settle the site stays DIRTY and on the register, exit code 7; with it, it is healed."""
    text = broken.inventory.read_text(encoding="utf-8")
    broken.inventory.write_text(text.replace("settle: 20 min", "settle: 1 s"), encoding="utf-8")
    code, _, err = broken.heal()
    assert code == 7
    assert "the cluster is DIRTY" in err
    assert broken.open() == [broken.run]
    broken.inventory.write_text(text, encoding="utf-8")
    assert broken.heal()[0] == 0
    assert broken.open() == []


def planned(broken: Broken, name: str, kind: str, **params: object) -> None:
    """That fault is in the journal, too, after the one that lies there."""
    journal = Journal.reopen(broken.run / "journal.jsonl", LiveClock(), by="test")
    journal.write("fault.plan", {"fault": name, "type": kind, "params": params, "undo": {"text": "by hand"}})
    journal.close()


@pytest.mark.slow
def test_a_fault_that_cannot_be_undone_keeps_no_other_from_being(broken: Broken) -> None:
    """A node that is gone from the inventory, and a kind that nobody knows: each is told, and the power is on again."""
    planned(broken, "f2", "Earthquake")
    planned(broken, "f3", "PowerCut", node="pve9")
    code, out, err = broken.heal()
    assert code == 7
    assert broken.powered_on()
    assert "f3 could not be undone (the inventory does not name node pve9, so it cannot be asked" in out
    assert "f2 is NOT healed: the journal plans a fault of kind 'Earthquake'" in out
    assert "node pve9" in err
    assert "Earthquake" in err
    assert broken.open() == [broken.run]


@pytest.mark.slow
def test_the_inventory_alone_is_enough(shell: Shell) -> None:
    """As with the other commands; both ways at once are refused, and so is none."""
    for words in (["no-such.yml"], ["--inventory", "no-such.yml"]):
        assert shell.pveha("heal", *words).code == 4
    for words in ([], ["one.yml", "--inventory", "other.yml"]):
        assert shell.pveha("heal", *words).code == 2


@pytest.mark.slow
def test_another_cluster_is_not_touched(broken: Broken) -> None:
    """An inventory of the same name that reaches another cluster than the run's: nothing is done there."""
    lines = read(broken.run / "journal.jsonl", tolerant_tail=True)
    (broken.run / "journal.jsonl").unlink()
    with Journal(broken.run / "journal.jsonl", LiveClock()) as journal:
        for line in lines:
            site = {**line.data.get("site", {}), "cluster": "the-other-one"}
            journal.write(line.kind, {**line.data, "site": site} if line.kind == "snapshot" else line.data)
    code, _, err = broken.heal()
    assert code == 7
    assert "that run broke cluster the-other-one, and this inventory reaches cluster pveha-sim" in err
    assert not broken.powered_on()


@pytest.mark.slow
def test_one_runs_lost_journal_keeps_no_other_run_from_being_healed(broken: Broken) -> None:
    """Both are on the register: the one that can be healed is, and the other one is named."""
    lost = broken.shell.place / "another"
    lost.mkdir()
    open_runs(load(broken.inventory).key, broken.shell.environment).add(lost)
    code, _, err = broken.heal()
    assert code == 7
    assert f"{lost}: the run's journal is gone" in err
    assert broken.powered_on()
    assert broken.open() == [lost]


@pytest.mark.slow
def test_a_lost_journal_is_not_healed(broken: Broken) -> None:
    """What cannot be known cannot be undone: the run is named and stays on the register; exit code 7."""
    (broken.run / "journal.jsonl").unlink()
    code, _, err = broken.heal()
    assert code == 7
    assert str(broken.run) in err
    assert len(err.splitlines()) == 1
    assert broken.open() == [broken.run]


@pytest.mark.slow
def test_a_simulated_site_that_is_gone_took_its_trouble_with_it(broken: Broken) -> None:
    """Its process has ended: nothing is left to heal, and the register is cleared."""
    embedded = attach(load(broken.inventory))
    assert embedded is not None
    embedded.stop()
    code, out, _ = broken.heal()
    assert code == 0
    assert "its simulated cluster is gone" in out
    assert broken.open() == []


@pytest.mark.slow
def test_a_site_in_use_is_left_alone(broken: Broken) -> None:
    """While another process holds the site, nothing is healed under its feet; exit code 6."""
    from pytest_pveha.logbook.lease import Lease

    lease = Lease(load(broken.inventory).key, broken.shell.environment)
    lease.take()
    try:
        code, _, err = broken.heal()
    finally:
        lease.give_back()
    assert code == 6
    assert "is using this cluster" in err
    assert not broken.powered_on()


SUPERVISOR = """
import sys
from pytest_pveha.logbook.lease import Lease
Lease(sys.argv[1]).take()
print("healing f1 (PowerCut), which was injected")
print("not yet: f1 healed: the BMC of pve1 says off", flush=True)
print("ready", file=sys.stderr, flush=True)
sys.stdin.read()
"""


@pytest.mark.slow
def test_what_a_supervisor_waits_for_is_told(broken: Broken) -> None:
    """Whoever types `pveha heal` while it is at work, or looks whether the site is ready, reads its last line."""
    (broken.run / "raw").mkdir()
    words = [sys.executable, "-c", SUPERVISOR, load(broken.inventory).key]
    pipe = subprocess.PIPE
    with (
        (broken.run / "raw" / "supervisor.log").open("w") as log,
        subprocess.Popen(words, env=broken.shell.environment, stdin=pipe, stdout=log, stderr=pipe) as supervisor,
    ):
        assert supervisor.stderr is not None
        assert supervisor.stderr.readline() == b"ready\n"
        code, _, err = broken.heal()
        checked = broken.shell.pveha("check", broken.inventory)
        supervisor.communicate()
    told = (
        f"the supervisor of {broken.run} (process {supervisor.pid}) is healing what that run left. Now: not yet: f1 "
        f"healed: the BMC of pve1 says off"
    )
    assert (code, told in err) == (6, True), err
    assert told in checked.out


@pytest.mark.parametrize("words", [["heal"], ["heal", "--inventory"]])
def test_the_inventory_must_be_named(shell: Shell, words: list[str]) -> None:
    """argparse says what is missing; exit code 2."""
    assert shell.pveha(*words).code == 2


def test_a_wrong_inventory_is_exit_code_4(shell: Shell) -> None:
    """As for every command."""
    done = shell.pveha("heal", "--inventory", "nowhere.yml")
    assert done.code == 4
    assert len(done.err.splitlines()) == 1


@pytest.mark.slow
def test_what_somebody_changed_for_good_can_be_accepted(broken: Broken) -> None:
    """What a fault could have left keeps the site dirty until it is taken back or accepted. A new rule doesn't."""
    embedded = attach(load(broken.inventory))
    assert embedded is not None
    clock = embedded.clock("a colleague")
    site = connect(embedded.inventory, clock)
    rule = ("node-affinity", "pin", "--resources", "vm:101", "--nodes", "pve1")
    site.nodes["pve2"].act(clock.deadline(10), "ha-manager", "rules", "add", *rule)
    site.cluster.set_failback("vm:102", "0", clock.deadline(10))
    site.close()
    clock.close()
    code, _, err = broken.heal()
    assert code == 7
    assert "HA resource vm:102" in err
    assert "HA rule pin" not in err
    assert "`pveha heal --accept`" in err
    code, out, err = broken.heal("--accept")
    assert code == 0, err
    assert "accepted: HA resource vm:102" in out
    assert broken.powered_on()
    assert broken.open() == []


@pytest.mark.slow
def test_a_closed_terminal_does_not_stop_the_healing(broken: Broken) -> None:
    """Nor does a pipe whose reader has gone, as with `pveha heal … | head`: the site is not left half healed."""
    process = broken.shell.begin("heal", "--inventory", broken.inventory)
    assert process.stdout is not None
    with process:
        assert process.stdout.readline().startswith("healing f1")
        process.send_signal(signal.SIGHUP)
        process.stdout.close()
        assert process.wait(BACKSTOP) >= 0
    assert broken.powered_on()
    assert broken.open() == []
