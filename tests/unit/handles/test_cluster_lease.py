"""One run holds the cluster: taken whole or not at all, by whatever a node's shell answers."""

import os
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any, cast

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import SiteBusy, SiteError, Unreachable
from pytest_pveha.handles.cluster import cluster_lease
from pytest_pveha.handles.cluster.cluster_lease import ClusterLease, lease_holder
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.wire.ssh import CommandResult, Ssh

CLOCK = LiveClock()

Spoil = Callable[[str, CommandResult], CommandResult]


class Shell:
    """A node's shell: lines are run by a real one, and their answers may be lost or spoilt on the way."""

    def __init__(self, spoil: Spoil | None = None) -> None:
        self._spoil = spoil

    def run(self, line: str, *, input: bytes | None = None, **_: Any) -> CommandResult:
        now = CLOCK.now()
        done = subprocess.run(
            ["sh", "-c", line], input=input or b"", capture_output=True, check=False, env={**os.environ, "LC_ALL": "C"}
        )
        result = CommandResult(done.returncode, done.stdout, done.stderr, now, CLOCK.now())
        return result if self._spoil is None else self._spoil(line, result)


def nodes(*spoils: Spoil | None) -> Nodes:
    """Nodes of one cluster file system, each with a shell of its own."""
    return Nodes(Node(f"n{number}", cast("Ssh", Shell(spoil)), None, CLOCK, ()) for number, spoil in enumerate(spoils))


def taken_by(run: str, folder: Path, *spoils: Spoil | None) -> ClusterLease:
    """That run's hold on the cluster."""
    return ClusterLease(nodes(*spoils), CLOCK, run, "here", 11, str(folder))


def no_time(line: str, result: CommandResult) -> CommandResult:
    """The node's clock cannot be read."""
    return CommandResult(0, b"\xff", b"", result.asked_at, result.answered_at) if line.startswith("date") else result


def lost(line: str, result: CommandResult) -> CommandResult:
    """What was done is not heard of: the connection is cut before the answer."""
    if line.startswith("mkdir"):
        raise Unreachable("n0: the connection was cut")
    return result


def unnamed(line: str, result: CommandResult) -> CommandResult:
    """The same, and cut before the name was written."""
    if line.startswith("mkdir"):
        Path(line.rpartition("> ")[2].strip("'")).write_bytes(b"")
        raise Unreachable("n0: the connection was cut")
    return result


@pytest.fixture(autouse=True)
def at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """Nobody else is just taking a lease here."""
    monkeypatch.setattr(cluster_lease, "HALF_MADE", 0.0, raising=False)


@pytest.mark.parametrize("spoil", [no_time, lost, unnamed])
def test_a_lease_that_is_not_taken_completely_is_released(tmp_path: Path, spoil: Spoil) -> None:
    """The run is told why, and the next one is not kept out by a lease of nobody."""
    folder = tmp_path / "lease"
    with pytest.raises(SiteError):
        taken_by("aaaaaaaa", folder, spoil).take()
    assert lease_holder(nodes(None), CLOCK, str(folder)) is None
    taken_by("bbbbbbbb", folder, None).take()


@pytest.mark.parametrize("spoil", [no_time, lost, unnamed])
def test_one_node_whose_answer_is_lost_is_no_obstacle(tmp_path: Path, spoil: Spoil) -> None:
    """The next node is asked, and the cluster is ours, not that of a run that nobody knows."""
    folder = tmp_path / "lease"
    taken_by("aaaaaaaa", folder, spoil, None).take()
    holder = lease_holder(nodes(None), CLOCK, str(folder))
    assert holder is not None
    assert (holder.run, holder.pid) == ("aaaaaaaa", 11)


def test_what_another_run_holds_is_left_to_it(tmp_path: Path) -> None:
    """Be it one that never wrote down who it is: only `pveha heal` may say that it is dead."""
    folder = tmp_path / "lease"
    folder.mkdir()
    with pytest.raises(SiteBusy, match=r"held by a run that did not get to write down who it is.*`pveha heal`"):
        taken_by("aaaaaaaa", folder, None).take()
    assert folder.is_dir()
    folder.rmdir()
    taken_by("bbbbbbbb", folder, None).take()
    with pytest.raises(SiteBusy, match=r"held by run bbbbbbbb of process 11 on here, for 1[78]\d\d s more"):
        taken_by("aaaaaaaa", folder, lost, None).take()
    assert (folder / "holder").exists()


def test_a_run_whose_lease_was_broken_neither_renews_nor_releases_the_next_one(tmp_path: Path) -> None:
    folder = tmp_path / "lease"
    first = taken_by("aaaaaaaa", folder, None)
    second = taken_by("bbbbbbbb", folder, None)
    first.take()
    cluster_lease.break_lease(nodes(None), CLOCK, str(folder))
    second.take()
    with pytest.raises(SiteBusy, match="bbbbbbbb"):
        first.renew()
    first.give_back()
    second.renew()
