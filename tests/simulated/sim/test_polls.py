"""The simulated site compares its ports after each command line, unless the line only polls."""

import shlex

import pytest

from pytest_pveha.handles.cluster.corosync import QUORUM
from pytest_pveha.handles.node import PROCESSES
from pytest_pveha.handles.shell_reading import in_one_session
from pytest_pveha.handles.wire.ssh import PRELUDE
from pytest_pveha.sim.servers.shell import only_polls

ATTACHED = "timeout -s KILL 3 lxc-attach -n 105 --keep-env --"


@pytest.mark.parametrize(
    "line", [in_one_session([PROCESSES.line(1), QUORUM.line(1)]), f"{ATTACHED} true", "env LC_ALL=C ping -c 1 10.0.0.1"]
)
def test_the_simulator_compares_no_ports_after_a_poll(line: str) -> None:
    assert only_polls(f"{PRELUDE}timeout -s KILL 5 sh -c {shlex.quote(line)} </dev/null")


@pytest.mark.parametrize(
    "line",
    ["echo b > /proc/sysrq-trigger", "ps && reboot", "cat x | sh", "timeout 5 reboot", f"{ATTACHED} poweroff", "ps '"],
)
def test_any_other_line_may_change_the_world(line: str) -> None:
    assert not only_polls(line)
    assert not only_polls(f"exec timeout -s KILL 5 sh -c {shlex.quote(line)}")
