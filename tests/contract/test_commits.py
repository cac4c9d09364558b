"""Guests' shell lines, and the count of lost commits, with a real shell and a real SQLite on this machine."""

import sqlite3
import subprocess
import sys
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from threading import Event
from types import SimpleNamespace

import pytest

from pytest_pveha.base.clock import SECOND, LiveClock
from pytest_pveha.base.errors import Inconclusive, SiteError, Unreachable
from pytest_pveha.handles.guests.agent import ProgramResult
from pytest_pveha.handles.guests.guest_shell import run_line
from pytest_pveha.handles.wire.testinfra_host import host_with
from pytest_pveha.judge.measures.commits import judge_lost_commits
from pytest_pveha.judge.records import FaultRecord, TestFacts
from pytest_pveha.observe.watchers import commits
from pytest_pveha.observe.watchers.commits import Commands, Commits

SID = "vm:102"
CLOCK = LiveClock()


class ThisMachine:
    """Stands for a guest's agent. The reply to the command with the number ``cut_at`` is lost."""

    sid = SID

    def __init__(self, cut_at=0, *, cut_one_runs=False):
        self.cut = Event()
        self._left = cut_at
        self._cut_one_runs = cut_one_runs

    def run(self, deadline, *words):
        self._left -= 1
        if self._left == 0:
            if self._cut_one_runs:
                subprocess.run(words, check=True, capture_output=True)
            self.cut.set()
            raise Unreachable("no reply")
        done = subprocess.run(words, check=False, capture_output=True)
        # as the API does: one character for each byte
        return ProgramResult(done.returncode, done.stdout.decode("latin-1"), done.stderr.decode("latin-1"), None, None)


def test_testinfra_reads_through_a_guests_shell(tmp_path: Path):
    (tmp_path / "motd").write_text("Größe\n", "utf-8")
    host = host_with(lambda line: run_line(ThisMachine(), line, CLOCK), "guest", SID, simulated=False)
    assert host.file(str(tmp_path / "motd")).content_string == "Größe\n"
    assert not host.file(str(tmp_path / "none")).exists
    assert host.system_info.type == "linux"
    assert (host.run("exit 9").rc, host.run("if").rc) == (9, 2)


def test_a_status_counts_only_if_the_shell_began():
    """Otherwise the failure of lxc-attach would say that a file is missing."""
    failed = SimpleNamespace(
        sid=SID, run=lambda *words: ProgramResult(1, "", "lxc-attach: Failed to attach", None, None)
    )
    with pytest.raises(SiteError):
        run_line(failed, "test -e /etc/passwd", CLOCK)


class Database:
    def __init__(self, path):
        self._path = path
        self.sql("CREATE TABLE t (n bigint)")
        client = f"{sys.executable} -IS -m sqlite3 {path}"
        self.commands = Commands(f"{client} 'INSERT INTO t VALUES ({{number}})'", f"{client} 'SELECT n FROM t'")

    def sql(self, statement):
        with closing(sqlite3.connect(self._path, autocommit=True)) as connection:
            connection.execute(statement)


@pytest.fixture
def database(tmp_path, monkeypatch):
    monkeypatch.setattr(commits, "PAUSE", 0)
    return Database(tmp_path / "shop.db")


def after_outage(database, meanwhile="SELECT 1", *, cut_one_runs=False, **commands):
    """Return the journal's line after the first try, one more commit, and a write whose outcome is unknown."""
    guest = ThisMachine(cut_at=4, cut_one_runs=cut_one_runs)
    writer = Commits(SID, database.commands._replace(**commands), lambda: guest, CLOCK)
    writer.begin(guest.cut.is_set)
    if writer.has_begun:
        assert guest.cut.wait(30)
        writer.stop()
        database.sql(meanwhile)
        writer.read_back()
    return writer.line


def lost(line, *, cut_after=1, node="pve2"):
    cut_at = line.last + cut_after * SECOND
    fault = FaultRecord("power-cut-1", "PowerCut", {}, "test", of=(node,), before=cut_at, after=cut_at, effect="yes")
    fault.effect_low = fault.effect_high = cut_at
    scene = SimpleNamespace(guests={SID: SimpleNamespace(was="running@pve2")})
    return judge_lost_commits(TestFacts("test", faults=[fault], commits=[line], scene=scene), SID, {}).value


@pytest.mark.slow
@pytest.mark.parametrize("cut_one_runs", [False, True])
def test_a_write_with_an_unknown_outcome_is_never_lost(database, cut_one_runs):
    line = after_outage(database, cut_one_runs=cut_one_runs)
    assert (line.confirmed, line.unknown, lost(line)) == (2, 1, 0)


@pytest.mark.slow
@pytest.mark.parametrize(("which", "count"), [("WHERE n = (SELECT max(n) FROM t)", 1), ("", 2)])
def test_a_committed_row_that_is_missing_is_lost(database, which, count):
    assert lost(after_outage(database, f"DELETE FROM t {which}")) == count


@pytest.mark.slow
@pytest.mark.parametrize("pipe", ["", " | cat"])
def test_a_read_that_fails_cant_tell(database, pipe):
    line = after_outage(database, "DROP TABLE t", read=database.commands.read + pipe)
    assert line.confirmed == 2
    with pytest.raises(Inconclusive):
        lost(line)


@pytest.mark.slow
@pytest.mark.parametrize("commands", [{"write": "false {number}"}, {"write": "true {number}"}, {"read": "echo 1"}])
def test_commands_that_do_not_work_together_cant_tell(database, commands):
    line = after_outage(database, **commands)
    assert (line.confirmed, bool(line.trouble)) == (0, True)
    with pytest.raises(Inconclusive):
        lost(line)


@pytest.mark.parametrize("fault", [{"cut_after": 6}, {"node": "pve1"}])
def test_no_loss_counts_only_if_the_fault_hit_a_busy_database(fault):
    line = commits.CommitsLine(SID, confirmed=20, last=SECOND, lost=0)
    assert (lost(line), lost(replace(line, lost=3), **fault)) == (0, 3)
    with pytest.raises(Inconclusive):
        lost(line, **fault)
