"""What we read of a guest's units and processes, from real systemds."""

import pytest
from test_journal import machine, node

from pytest_pveha.base.clock import Deadline, LiveClock
from pytest_pveha.handles.guests import guest_processes
from pytest_pveha.handles.guests.agent import Inside, ProgramResult
from pytest_pveha.handles.guests.guest_units import Starts, State, systemd_units, units_at_once
from pytest_pveha.handles.node import Node
from tests.support.fake_site import NOW, fake

__all__ = ["machine", "node"]

pytestmark = pytest.mark.daemons


def soon() -> Deadline:
    return LiveClock().deadline(60)


def inside_of(node: Node) -> Inside:
    def run(words: tuple[str, ...]) -> ProgramResult:
        return ProgramResult(0, node.command(soon(), *words), "", NOW, NOW)

    return fake(Inside, sid="ct:1", node="n1", run=run)  # type: ignore[type-abstract]


def test_one_command_tells_the_same_units_as_two(node: Node) -> None:
    node.act(soon(), "systemd-run", "--unit=by-hand", "sleep", "600")
    at_once = units_at_once(inside_of(node), soon())
    listed = systemd_units(inside_of(node), soon())
    assert (at_once["by-hand.service"].starts, at_once["ssh.service"].starts) == (Starts.BY_HAND, Starts.AT_BOOT)
    running = {name: unit for name, unit in at_once.items() if unit.state is State.RUNNING}
    assert running == {name: listed[name] for name in running}


def test_a_logins_worker_counts_once_it_is_old(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    node.act(soon(), "cp", "/bin/sleep", "/opt/my worker")
    login = "nohup '/opt/my worker' 600 & sleep 600"
    node.act(soon(), "systemd-run", "--no-block", "systemd-run", "--scope", "--unit=session-77", "sh", "-c", login)
    node.act(soon(), "sleep", "2")
    assert guest_processes.read_processes(inside_of(node), soon()).of_logins == set()
    monkeypatch.setattr(guest_processes, "LONG_RUNNING", 1)
    assert guest_processes.read_processes(inside_of(node), soon()).of_logins == {("my worker", frozenset())}
