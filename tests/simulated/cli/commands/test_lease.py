"""``pveha lease``: who holds a cluster, shown; and broken only when that is asked for. And stops from elsewhere."""

import socket
import subprocess
from pathlib import Path

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.handles.cluster.cluster_lease import ClusterLease
from pytest_pveha.handles.connect import connect
from pytest_pveha.inventory import load
from tests.simulated.cli.commands.cli_kit import SIMULATED, Realish, Shell
from tests.support.real_style import write


def held(path: Path, run: str = "0a1b2c3d", host: str = "another-machine", pid: int = 4711) -> ClusterLease:
    """That cluster, held by a run of another machine."""
    clock = LiveClock()
    site = connect(load(path), clock)
    lease = ClusterLease(site.nodes, clock, run, host, pid)
    lease.take()
    site.close()
    return lease


@pytest.mark.slow
def test_nobody_somebody_nobody(realish: Realish, tmp_path: Path) -> None:
    """Free; held, with run, process and machine, as ``check`` says, too; free again once it was broken on purpose."""
    inventory = write(realish.describe(), tmp_path / "real.yml")
    free = realish.shell.pveha("lease", inventory)
    assert (free.code, free.out.strip()) == (0, "no run holds this cluster")
    held(inventory)
    shown = realish.shell.pveha("lease", inventory)
    assert shown.code == 1
    assert shown.out.startswith("held by run 0a1b2c3d of process 4711 on another-machine, for 1")
    checked = realish.shell.pveha("check", inventory)
    assert checked.code == 1
    assert "The cluster is free for a run: run 0a1b2c3d of process 4711 on another-machine holds it" in checked.out
    stopped = realish.shell.pveha("stop", inventory, "--why", "the night shift")
    assert stopped.code == 0, stopped.err
    assert "process 4711 on another-machine was asked, on pve1, pve2, pve3, to heal and end" in stopped.out
    refused = realish.shell.pveha("heal", "--inventory", inventory)
    assert refused.code == 6
    assert "may still be running: end it with `pveha stop`" in refused.err
    broken = realish.shell.pveha("lease", inventory, "--break")
    assert broken.code == 0
    assert "the lock was broken; to heal what that run left, type: pveha heal" in broken.out
    assert realish.shell.pveha("lease", inventory).code == 0
    healed = realish.shell.pveha("heal", "--inventory", inventory)
    assert healed.code == 0, healed.err
    assert "the nodes remember run 0a1b2c3d, which broke nothing, so we only remove what it left" in healed.out
    assert "nothing to heal" in realish.shell.pveha("heal", "--inventory", inventory).out
    assert realish.shell.pveha("stop", inventory).code == 1


@pytest.mark.slow
def test_a_run_that_was_killed_before_its_first_fault_keeps_nobody_out(realish: Realish, tmp_path: Path) -> None:
    """All it left is its lease: `check` says so, `heal` releases it, and the site is ready for the next run."""
    inventory = write(realish.describe(), tmp_path / "real.yml")
    with subprocess.Popen(["true"]) as killed:
        killed.wait()
    held(inventory, host=socket.gethostname(), pid=killed.pid)
    checked = realish.shell.pveha("check", inventory)
    assert checked.code == 1
    (line,) = checked.starting("NO")
    assert f"run 0a1b2c3d of process {killed.pid}" in line
    assert f"pveha heal --inventory {inventory}" in line
    assert "that run has ended; `pveha heal`" in realish.shell.pveha("lease", inventory).out
    stopped = realish.shell.pveha("stop", inventory)
    assert stopped.code == 1
    assert "no run is on this cluster: run 0a1b2c3d" in stopped.out
    healed = realish.shell.pveha("heal", "--inventory", inventory)
    assert healed.code == 0, healed.err
    assert "has ended, but still held this cluster. We released it" in healed.out
    assert realish.shell.pveha("lease", inventory).code == 0
    assert realish.shell.pveha("heal", inventory).out == "nothing to heal\n"


@pytest.mark.slow
def test_a_run_that_may_be_alive_keeps_its_lease(realish: Realish, tmp_path: Path) -> None:
    """With nothing to heal `heal` disturbs nobody, and says why the next run would be refused."""
    inventory = write(realish.describe(), tmp_path / "real.yml")
    held(inventory)
    healed = realish.shell.pveha("heal", "--inventory", inventory)
    assert healed.code == 0, healed.err
    assert "may still be running, so no other run can begin" in healed.out
    assert healed.lines[-1] == "nothing to heal"
    assert realish.shell.pveha("lease", inventory, "--break").code == 0


@pytest.mark.parametrize("command", ["lease"])
def test_a_simulated_site_that_does_not_run(shell: Shell, command: str) -> None:
    """There is nobody on it, and nothing is started to say so."""
    done = shell.pveha(command, SIMULATED)
    assert done.code == 4
    assert "this simulated cluster does not run; nobody is on it" in done.err
