"""The cable trial on Linux's bonding driver, with real frames, systemd's timers, and our own SSH over the same bond."""

import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import bond_lab
import pytest
from bond_lab import ADDRESS, BAD, GOOD, NODE, RUN, Bench
from clusters import eventually
from debian_node import TOOLS
from lab import AMPLE, Lab, needs

from pytest_pveha.faults.bond_member_alone import SPARE
from pytest_pveha.judge import trials
from pytest_pveha.staging.trials.cables import SHARED, UNSHARED

pytestmark = [pytest.mark.daemons, pytest.mark.lab, pytest.mark.timeout(1200), needs(*TOOLS)]

PLAIN = "vmbr0"
VLAN_20 = "vmbr0 VLAN 20"
VLAN_30 = "vmbr0 VLAN 30"


@pytest.fixture(scope="module")
def started(lab: Lab, key: Path) -> Iterator[Bench]:
    bench = Bench(lab, key)
    with lab.inside("controller"), pytest.MonkeyPatch.context() as patch:
        bond_lab.wait_longer(patch)
        bench.machine.start()
        yield bench
    bench.machine.cut_power()


@pytest.fixture(scope="module", params=["802.3ad", "active-backup"])
def mode(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def bench(started: Bench, mode: str) -> Iterator[Bench]:
    """The bond is whole before and after, and nothing of ours stays on the node."""
    started.wire(mode)
    yield started
    assert started.is_whole()
    started.run.dead_men.clear()
    assert started.node.units.listed("pveha-*") == []


@pytest.mark.parametrize(
    ("drops", "failing"),
    [
        ((), []),
        (("vlan id 20", "vlan id 30 meta length > 1600"), [VLAN_20, f"{VLAN_30} at its MTU of 9000"]),
        (("",), [PLAIN, VLAN_20, VLAN_30]),
    ],
    ids=["healthy", "one VLAN and one MTU", "all VLANs, and our own access"],
)
def test_the_trial_names_what_a_member_lacks(bench: Bench, drops: tuple[str, ...], failing: list[str]) -> None:
    if drops:
        bench.miscable(*drops)
    results = bench.trial()
    assert len(results) == 6
    headlines = [f"the guests' network {network} doesn't pass {BAD} of {NODE}" for network in failing]
    assert [finding.headline for finding in trials.findings(results)] == headlines, results
    assert sum(result.member == GOOD and result.outcome == "passed" for result in results) == 3


@contextmanager
def run_to_kill(bench: Bench, seconds: float) -> Iterator[None]:
    """Let another process make the bad member carry alone, and kill that process at the end of the block."""
    folder = Path(bond_lab.__file__).parent
    words = [sys.executable, bond_lab.__file__, str(bench.cluster.file), str(seconds)]
    with subprocess.Popen(words, env={**os.environ, "PYTHONPATH": str(folder.parent.parent)}) as run:
        try:
            yield
        finally:
            run.kill()
    assert run.returncode == -signal.SIGKILL


def is_reachable() -> bool:
    try:
        socket.create_connection((ADDRESS, 22), timeout=2).close()
    except TimeoutError:
        return False
    return True


def test_after_kill_9_a_node_that_is_cut_off_makes_its_bond_whole(bench: Bench) -> None:
    bench.miscable("")
    with run_to_kill(bench, SHARED):
        bench.machine.run("sh", "-c", "until ls /var/lib/pveha/*/*.alone; do sleep 1; done", within=4 * AMPLE)
        eventually(lambda: not is_reachable(), what="the node is cut off")
    seconds = eventually(is_reachable)
    print(f"reachable again {seconds:.1f} s after the kill")
    assert seconds < SPARE - SHARED  # so it wasn't the undo timer
    eventually(bench.is_whole)


def test_the_undo_timer_makes_the_bond_whole_if_the_script_is_killed_too(bench: Bench) -> None:
    alone = f"Currently Active Slave: {BAD}|Number of ports: 1"
    kill = f"systemctl kill --signal=KILL 'pveha-{RUN}-*-script.service'"
    wait = f"until grep -qE '{alone}' /proc/net/bonding/bond0; do sleep 1; done"
    with run_to_kill(bench, UNSHARED):
        bench.machine.run("sh", "-c", f"{wait}; {kill}", within=4 * AMPLE)
    assert not bench.is_whole()
    seconds = eventually(bench.is_whole, 2 * AMPLE)
    print(f"whole again {seconds:.1f} s after the kill")
    assert any(name.endswith(".fired") for name in bench.node.disk.names(f"/var/lib/pveha/{RUN}"))
