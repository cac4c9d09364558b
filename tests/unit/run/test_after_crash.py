"""A heal closes, judges and seals a crashed run. What wasn't finished proves nothing, and what had failed counts."""

import json
import os
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from xml.etree import ElementTree

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.cli import main
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.recovery_times import measured
from pytest_pveha.judge.verdict import judge
from pytest_pveha.logbook.evidence import seal
from pytest_pveha.logbook.evidence.manifest import check_manifest
from pytest_pveha.logbook.journal import read
from pytest_pveha.logbook.kinds import SnapshotLine, Trial
from pytest_pveha.logbook.lease import Lease
from pytest_pveha.logbook.open_runs import open_runs
from pytest_pveha.logbook.unsealed import UnsealedRun, UnsealedRuns
from pytest_pveha.results.history import history
from pytest_pveha.run import after_crash
from pytest_pveha.run.after_crash import CrashedRuns
from pytest_pveha.run.crash_notice import crash_notice
from pytest_pveha.run.unchecked_tests import unchecked_tests
from pytest_pveha.terms.completeness import NextStep
from pytest_pveha.terms.move_harm import CRASHED
from tests.support.fake_site import fake_site
from tests.support.journal_builder import TEST, Entry, accepted_run, chained, changed, run_open
from tests.unit.acceptance.conftest import Lab

NEXT = "suites/network/test_partition.py::test_minority_stops[other-1]"
PASSED = {"outcome": "passed", "error": None, "reason": ""}
OPENING = run_open(selected=[{"id": TEST, "title": "first"}, {"id": NEXT, "title": "second"}])
FIRST_TEST = [OPENING, *accepted_run()[1:-2]]


def until(entries: Sequence[Entry], kind: str) -> list[Entry]:
    """Return the entries before the first of that kind."""
    return list(entries[: [entry.kind for entry in entries].index(kind)])


def by_heal(*entries: Entry, **closing: Any) -> list[Entry]:
    """Return these lines of a heal, and the one with which it closes the journal."""
    close = Entry("run.close", {"exit_reason": "crashed", "not_run": [], **closing})
    return [replace(entry, data=entry.data | {"by": "pveha heal"}) for entry in (*entries, close)]


def healed(*more: Entry) -> list[Entry]:
    of_fault = [entry for entry in accepted_run() if entry.kind in ("fault.heal", "fault.healed", "fault.close")]
    return by_heal(*of_fault, *more)


def verdicts(entries: Sequence[Entry]) -> dict[str, str]:
    return {test.id: test.verdict for test in judge(chained(entries)).tests}


# --- the verdict


def test_a_finished_test_counts_and_the_run_does_not() -> None:
    verdict = judge(chained([*FIRST_TEST, *by_heal(why="it crashed")]))
    assert [test.verdict for test in verdict.tests if "::" in test.id] == ["accepted", "not proven"]
    assert (verdict.verdict, verdict.not_proven[0].reason) == ("not proven", "the run did not finish: it crashed")


@pytest.mark.parametrize("length", range(len(until(FIRST_TEST, "fault.inject")), len(FIRST_TEST)))
def test_a_healthy_test_that_is_cut_off_anywhere_neither_passes_nor_fails(length: int) -> None:
    verdict = judge(chained([*FIRST_TEST[:length], *healed()]))
    assert (verdict.verdict, set(verdict.nodes.values()) - {"not proven"}) == ("not proven", set())
    assert verdicts([*FIRST_TEST[:length], *healed()])[TEST] == "not proven"


def test_a_recorded_failure_counts_although_a_node_has_undone_the_fault_after_the_crash() -> None:
    failed = changed(until(FIRST_TEST, "fault.heal"), "expect", outcome="not_met")
    fired = Entry("fault.fired", {"fault": "power-cut-1", "nodes": ["pve2"]}, TEST)
    assert verdicts([*failed, *healed(fired)])[TEST] == "rejected"


@pytest.mark.parametrize(("answer", "verdict"), [("yes", "not proven"), ("no", "rejected")])
def test_an_unchecked_test_can_only_fail(answer: str, verdict: str) -> None:
    assert verdicts([*changed(FIRST_TEST, "audit", answer=answer), *by_heal(unchecked=[TEST])])[TEST] == verdict


def test_only_a_finished_test_has_timed_a_failover() -> None:
    assert measured(gather(chained([*FIRST_TEST, *by_heal()]))).failovers
    assert not measured(gather(chained([*FIRST_TEST[:-1], *by_heal()]))).failovers


def test_harm_on_the_way_home_rejects_the_return() -> None:
    harm = CRASHED("vm:101", "its process ended", source="pve2", target="pve1")
    audit = Entry("audit", {"audit": "moves", "answer": "no", "saw": harm.text, "findings": [harm.to_json()]}, TEST)
    results = verdicts([*FIRST_TEST, *by_heal(audit)])
    assert (results[TEST], results["return[pve1]"]) == ("accepted", "rejected")


@pytest.mark.parametrize(("outcomes", "verdict"), [(["failed", "passed"], "rejected"), (["unknown", "passed"], None)])
def test_only_a_failure_of_a_heals_trial_counts(outcomes: list[str], verdict: str | None) -> None:
    results = [Trial("network", "vmbr0", "pve1", outcome).to_json() for outcome in outcomes]
    judged = verdicts([*FIRST_TEST, *by_heal(*(Entry("trial", result) for result in results))])
    assert judged.get("network_trial[pve1]") == verdict


# --- the checks that follow a test


def unchecked(entries: Sequence[Entry], *planned: tuple[str, str | None]) -> list[str]:
    return unchecked_tests(chained(entries), [{"id": name, "event": event, "emptied": True} for name, event in planned])


def test_no_test_of_an_event_counts_until_all_have_judged_it() -> None:
    assert unchecked(FIRST_TEST, (TEST, "loss"), (NEXT, "loss")) == [TEST]
    assert unchecked(FIRST_TEST, (TEST, "loss"), (NEXT, None)) == []


def test_the_last_fault_counts_only_after_its_network_trial() -> None:
    def trial(step: str) -> list[Entry]:
        return [Entry("trial", {"what": "network", "outcome": "passed"}, step), Entry("test.close", PASSED, step)]

    moved = Entry("change", {"change": "moved vm:101", "state": "open", "type": "Moved"})
    emptied = [*trial("network_trial[all]"), moved, *FIRST_TEST]
    assert unchecked(emptied, (TEST, None)) == [TEST]
    assert unchecked([*emptied, *trial("network_trial[pve1]")], (TEST, None)) == []
    assert unchecked(emptied, (TEST, None), (NEXT, None)) == []  # the next run begins with that trial


def test_an_own_test_counts_only_after_its_teardown() -> None:
    own = "test_shop.py::test_shop"
    closed = [Entry("test.close", PASSED, own)]
    assert unchecked(closed, (own, None)) == [own]
    assert unchecked([*closed, Entry("test.open", {"id": NEXT}, NEXT)], (own, None)) == []


# --- the seal


class Crashed:
    """A run that has finished its first test, and was killed in the middle of a line."""

    def __init__(self, place: Path) -> None:
        self.lab = Lab(place)
        self.inventory = self.lab.inventory()
        self.folder = self.lab.reports / "lab" / "20260101T080000Z-r1"
        self.folder.mkdir(parents=True)
        self.write(FIRST_TEST)
        self.register = UnsealedRuns(self.inventory.key)

    def write(self, entries: Sequence[Entry]) -> None:
        content = b"".join(line.encode() + b"\n" for line in chained(entries))
        (self.folder / "journal.jsonl").write_bytes(content + b'{"torn')

    def begin(self, key: Path | None = None) -> None:
        rest = [NextStep("Continue:", ("pveha run lab.yml",))]
        self.register.add(UnsealedRun(self.folder, {}, {}, key, Path.cwd(), rest, []))

    def die(self, key: Path | None = None) -> None:
        self.begin(key)
        self.register.let_go()

    def heal(self, **how: Any) -> list[str]:
        told: list[str] = []
        crashed = CrashedRuns("pveha heal", told.append, **how)
        crashed.close(self.inventory, replace(fake_site(), clock=LiveClock()))
        crashed.seal(self.inventory)
        return told

    @property
    def counts(self) -> bool:
        return any(TEST in run.accepted for run in history(self.lab.reports, "lab", "lab", simulated=True).entries)


@pytest.fixture
def crashed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Crashed]:
    monkeypatch.setenv("PVEHA_STATE", str(tmp_path / "state"))
    monkeypatch.setattr(after_crash, "lease_holder", lambda *where: None)
    monkeypatch.setattr(after_crash, "_last_look", lambda *words: SnapshotLine("left"))
    monkeypatch.setattr(after_crash, "Observer", lambda *words, **named: SimpleNamespace(lost_offers=[]))
    monkeypatch.setattr(after_crash, "recall", lambda *words: None)
    run = Crashed(tmp_path)
    yield run
    run.register.let_go()


def new_key(path: Path, passphrase: str = "") -> Path:
    path.unlink(missing_ok=True)
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-C", "ops", "-N", passphrase, "-f", path], check=True)
    return path


def test_a_heal_seals_the_run_once_and_prints_the_rest(crashed: Crashed) -> None:
    crashed.die()
    assert crashed.heal()[-2:] == ["next: Continue:", "  pveha run lab.yml"]
    assert (crashed.counts, main(["verify", str(crashed.folder)])) == (True, 6)  # unchanged, and unsigned
    assert read(crashed.folder / "journal.jsonl")[-1].data["exit_reason"] == "crashed"
    assert json.loads((crashed.folder / "environment.json").read_bytes())["sealed_by"] == "pveha heal"
    assert "it crashed" in (crashed.folder / "report.html").read_text()
    failed_cases = ElementTree.parse(crashed.folder / "junit.xml").iterfind(".//*[failure]")
    assert [case.get("name") for case in failed_cases] == ["run"]
    assert (crashed.heal(), check_manifest(crashed.folder), crash_notice(crashed.inventory)) == ([], [], None)


def test_after_the_supervisors_seal_a_heal_only_prints_the_rest(crashed: Crashed) -> None:
    crashed.die()
    crashed.heal(only=crashed.folder)
    assert (crashed.counts, crash_notice(crashed.inventory)) == (True, None)
    assert (crashed.heal()[-1], crashed.heal()) == ("  pveha run lab.yml", [])


@pytest.mark.slow
@pytest.mark.parametrize("passphrase", [None, "secret"])
def test_a_run_waits_for_its_key(crashed: Crashed, tmp_path: Path, passphrase: str | None) -> None:
    key = tmp_path / "key"
    crashed.die(new_key(key, passphrase) if passphrase else key)
    crashed.heal()
    assert not crashed.counts
    assert "pveha heal" in crash_notice(crashed.inventory)
    new_key(key)
    crashed.heal()
    assert (crashed.counts, (crashed.folder / "MANIFEST.sig").exists()) == (True, True)


def test_a_run_whose_key_is_lost_can_be_sealed_without_it(crashed: Crashed, tmp_path: Path) -> None:
    crashed.die(tmp_path / "lost")
    crashed.heal(unsigned=True)
    assert (crashed.counts, (crashed.folder / "MANIFEST.sig").exists()) == (True, False)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["allowed_signers", "MANIFEST.sig", "MANIFEST"])
def test_a_kill_during_the_seal_loses_no_signature(
    crashed: Crashed, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    crashed.die(new_key(tmp_path / "key"))
    write = seal.write_durably

    def killed_at_that_file(path: Path, content: bytes) -> None:
        if path.name == name:
            path.with_name(f".{name}-1.new").touch()
            raise KeyboardInterrupt
        write(path, content)

    with monkeypatch.context() as patched:
        patched.setattr(seal, "write_durably", killed_at_that_file)
        with pytest.raises(KeyboardInterrupt):
            crashed.heal()
    crashed.heal()
    assert main(["verify", str(crashed.folder), "--allowed-signers", str(tmp_path / "key.pub")]) == 0
    assert [line.kind for line in read(crashed.folder / "journal.jsonl")].count("run.close") == 1
    assert not list(crashed.folder.glob(".*.new"))


def test_a_run_of_other_rules_is_not_judged_by_ours(crashed: Crashed) -> None:
    crashed.write(changed(FIRST_TEST, "run.open", rules=3))
    crashed.die()
    crashed.heal()
    assert (crashed.counts, crash_notice(crashed.inventory)) == (False, None)


def test_a_run_that_is_alive_is_no_crash(crashed: Crashed) -> None:
    crashed.begin()
    open_runs(crashed.inventory.key, os.environ).add(crashed.folder)
    assert (crash_notice(crashed.inventory), crashed.heal(), crashed.counts) == (None, [], False)


def test_a_run_of_an_earlier_version_is_alive_while_it_has_the_lock(crashed: Crashed) -> None:
    open_runs(crashed.inventory.key, os.environ).add(crashed.folder)
    lock = Lease(crashed.inventory.key)
    lock.take()
    assert crash_notice(crashed.inventory) is None
    lock.give_back()
    assert "pveha heal" in crash_notice(crashed.inventory)


@pytest.mark.parametrize("command", ["status", "due", "stop"])
def test_a_command_says_heal_first_and_keeps_its_result(
    crashed: Crashed, capsys: pytest.CaptureFixture[str], command: str
) -> None:
    words = [command, str(crashed.lab.path), *([] if command == "stop" else ["--reports", str(crashed.lab.reports)])]
    code = main(words)
    assert "pveha heal" not in capsys.readouterr().err
    crashed.die()
    assert main(words) == code
    assert capsys.readouterr().err.splitlines()[0].endswith(f"pveha heal --inventory {crashed.lab.path}")
