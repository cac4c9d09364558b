"""The supervisor acts when the run has really ended, not while it is still on its way out."""

import os
import select
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.base import linux
from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.logbook.private_files import state_home
from pytest_pveha.staging.healing.supervisor import Supervisor

DYING = """
import sys
from pathlib import Path
from pytest_pveha.staging.healing.supervisor import Supervisor
supervisor = Supervisor(Path(sys.argv[1]), Path(sys.argv[1]) / "nowhere.yml")
supervisor._channel.close()
print(supervisor._process.pid, flush=True)
sys.stdin.readline()
"""
"""A run that has closed its end of the socket, and lives on until it is told."""
SOON = 3.0
LONG = 60.0
"""Real seconds: a supervisor that waited for nothing would have ended in the first; no result depends on the second."""


@pytest.mark.slow
def test_a_run_that_still_lives_is_not_healed_behind_its_back(tmp_path: Path) -> None:
    """Its hold on the site may be the last thing it lets go: who came before was turned away, and healed nothing."""
    (tmp_path / "raw").mkdir()
    words = [sys.executable, "-c", DYING, str(tmp_path)]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as run:
        assert run.stdin is not None
        assert run.stdout is not None
        supervisor = linux.pidfd_open(int(run.stdout.readline()))
        try:
            assert select.select([supervisor], [], [], SOON)[0] == []
            run.stdin.close()
            assert select.select([supervisor], [], [], LONG)[0] == [supervisor]
        finally:
            os.close(supervisor)
    assert "nowhere.yml" in (tmp_path / "raw" / "supervisor.log").read_text()


COOKIE = {"JENKINS_SERVER_COOKIE": "c0ffee", "HUDSON_SERVER_COOKIE": "c0ffee", "BUILD_ID": "42", "BUILD_TAG": "x-42"}


def is_spared(process: Path) -> bool:
    """Whether the kernel takes others before that one."""
    return int((process / "oom_score_adj").read_text()) == -900


@pytest.mark.slow
def test_what_ends_the_run_leaves_the_supervisor_alone(tmp_path: Path) -> None:
    """Jenkins' abort ends every process that carries its cookie, a terminal's end its session; without memory the
    kernel takes others first."""
    (tmp_path / "raw").mkdir()
    words = [sys.executable, "-c", DYING, str(tmp_path)]
    pipe = subprocess.PIPE
    with subprocess.Popen(words, stdin=pipe, stdout=pipe, text=True, env={**os.environ, **COOKIE}) as run:
        assert run.stdin is not None
        assert run.stdout is not None
        process = int(run.stdout.readline())
        supervisor = linux.pidfd_open(process)
        try:
            there = Path(f"/proc/{process}")
            while not (there / "environ").read_bytes():  # it is empty until exec is through
                assert not select.select([supervisor], [], [], 0.01)[0], "the supervisor has ended"
            assert not any(name.encode() in (there / "environ").read_bytes() for name in COOKIE)
            assert os.getsid(process) == process != os.getsid(run.pid)
            asked = subprocess.run(["sh", "-c", "echo -900 > /proc/self/oom_score_adj"], check=False, stderr=pipe)
            allowed = asked.returncode == 0
            waited = 0.0
            while allowed and not is_spared(there) and waited < LONG:
                waited += SOON
                select.select([supervisor], [], [], SOON)  # it is starting; then it waits for the run
            assert is_spared(there) is allowed
        finally:
            run.stdin.close()
            select.select([supervisor], [], [], LONG)
            os.close(supervisor)


def begun(folder: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """How the supervisor of a run in that folder would be started."""
    (folder / "raw").mkdir()
    started: list[dict[str, Any]] = []
    monkeypatch.setattr(subprocess, "Popen", lambda words, **how: started.append(how))
    Supervisor(folder, folder / "nowhere.yml")._channel.close()
    return started[0]


@pytest.mark.parametrize(("name", "place"), [("PVEHA_STATE", "state"), ("XDG_STATE_HOME", "state/pveha")])
def test_the_supervisor_finds_the_register_of_its_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, place: str
) -> None:
    """Also where a relative path names it: from its own folder it would find no run there, and heal nothing."""
    monkeypatch.delenv("PVEHA_STATE", raising=False)
    monkeypatch.setenv(name, "state")
    monkeypatch.chdir(tmp_path)
    how = begun(tmp_path, monkeypatch)
    monkeypatch.chdir(how["cwd"])
    assert state_home(how["env"]) == tmp_path / place


def test_the_supervisor_has_the_secrets_of_the_inventory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Also those that are called after Jenkins, who keeps them; its cookies alone are left out."""
    for name, text in {**COOKIE, "JENKINS_NODE_COOKIE": "c0ffee", "JENKINS_PVE_TOKEN": "secret"}.items():
        monkeypatch.setenv(name, text)
    environment = begun(tmp_path, monkeypatch)["env"]
    assert environment["JENKINS_PVE_TOKEN"] == "secret"
    assert not {*COOKIE, "JENKINS_NODE_COOKIE"} & environment.keys()


@pytest.mark.slow
def test_the_supervisor_survives_an_aborted_build(tmp_path: Path) -> None:
    """Jenkins sends SIGTERM to all children of the run, also to one that is just starting. It still tries to heal."""
    (tmp_path / "raw").mkdir()
    words = [sys.executable, "-c", DYING, str(tmp_path)]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as run:
        assert run.stdout is not None
        supervisor = linux.pidfd_open(int(run.stdout.readline()))
        try:
            for _ in range(5):
                linux.pidfd_send_signal(supervisor, signal.SIGTERM)
                assert select.select([supervisor], [], [], 0.2)[0] == []
            run.kill()
            assert select.select([supervisor], [], [], LONG)[0] == [supervisor]
        finally:
            os.close(supervisor)
    assert "nowhere.yml" in (tmp_path / "raw" / "supervisor.log").read_text()


def started_with(folder: Path, monkeypatch: pytest.MonkeyPatch, program: str) -> Supervisor:
    """A supervisor whose Python is this shell program."""
    (folder / "raw").mkdir()
    (folder / "python").write_text(f"#!/bin/sh\n{program}\n")
    (folder / "python").chmod(0o700)
    monkeypatch.setattr(sys, "executable", str(folder / "python"))
    monkeypatch.setenv("WARM_START", "no")
    return Supervisor(folder, folder / "nowhere.yml")


def test_a_supervisor_that_dies_at_its_start_refuses_faults(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    supervisor = started_with(tmp_path, monkeypatch, "echo AttributeError >&2; exit 3")
    for _ in range(2):
        with pytest.raises(PreflightRefused, match=r"exit code 3 \(AttributeError\)"):
            supervisor.confirm()
    supervisor.dismiss()


def test_a_supervisor_that_hangs_refuses_faults(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pytest_pveha.staging.healing.supervisor.READY_WITHIN", 0.05)
    supervisor = started_with(tmp_path, monkeypatch, "exec sleep 600")
    with pytest.raises(PreflightRefused, match="not ready"):
        supervisor.confirm()
    supervisor.dismiss()


def test_a_supervisor_that_was_killed_refuses_the_next_fault(tmp_path: Path) -> None:
    (tmp_path / "raw").mkdir()
    supervisor = Supervisor(tmp_path, tmp_path / "nowhere.yml")
    supervisor.confirm()
    supervisor.confirm()
    supervisor._process.kill()
    os.waitid(os.P_PID, supervisor._process.pid, os.WEXITED | os.WNOWAIT)
    with pytest.raises(PreflightRefused, match="signal 9"):
        supervisor.confirm()
    supervisor.dismiss()
