"""What the product reads on a simulated node: containers, their processes, and timers."""

from dataclasses import replace
from typing import cast

import pytest

from pytest_pveha.base.clock import SECOND, Deadline, LiveClock
from pytest_pveha.base.errors import Unreachable
from pytest_pveha.handles.cluster import configuration
from pytest_pveha.handles.guests.agent import AgentAway, Container
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.wire.ssh import CommandResult, Ssh
from pytest_pveha.observe.state.configuration import changes, is_loss
from pytest_pveha.observe.watchers.agents import AGENT_TIMEOUT
from tests.support.servers_kit import PlayingGate, shell, small_site, told

CLOCK = LiveClock()


class Host:
    """A simulated node with a container, reached without a network."""

    def __init__(self, name: str = "pve1") -> None:
        self.gate = PlayingGate(small_site(guests=[{"vmid": 105, "name": "c", "node": "pve1", "kind": "ct"}]))
        self.guest = self.gate.world.guests[105]
        self.node = Node(name, cast("Ssh", self), None, CLOCK, ())
        self.container = Container("ct:105", name, Nodes([self.node]))
        self.lines: list[str] = []
        self.unkillable = False
        """Whether earlier commands are still in the process table."""
        self.reachable = True

    def run(self, command: str, *, deadline: Deadline, input: bytes | None = None, **_: bool) -> CommandResult:
        self.lines.append(command)
        if not self.reachable:
            raise Unreachable("no answer")
        done = shell(self.gate, command, self.node.name, (input or b"").decode())
        if self.unkillable and command.startswith("pgrep"):
            done = replace(done, status=0)
        return CommandResult(done.status, done.out.encode(), done.err.encode(), CLOCK.now(), CLOCK.now())

    def ping(self) -> None:
        self.container.ping(CLOCK.deadline(AGENT_TIMEOUT))


def test_a_container_is_asked_without_proxmoxs_tools() -> None:
    """Each start of ``pct`` costs a second of CPU time."""
    host = Host()
    host.ping()
    assert host.container.run(CLOCK.deadline(5), "true").status == 0
    assert [line.split()[:5] for line in host.lines] == [
        ["timeout", "-s", "KILL", seconds, "lxc-attach"] for seconds in ("3", "6")
    ]


@pytest.mark.parametrize("node", ["pve1", "pve2"], ids=["stopped", "elsewhere"])
def test_a_container_that_does_not_run_there_is_away(node: str) -> None:
    host = Host(node)
    if node == "pve1":
        host.gate.world.kill_guest(105, node)
    for ask in (host.ping, lambda: host.container.run(CLOCK.deadline(5), "true")):
        with pytest.raises(AgentAway, match="not running"):
            ask()


def test_a_ping_that_hangs_is_killed_before_the_next_one() -> None:
    """The node reports that in time, so the container counts as silent."""
    host = Host()
    host.guest.paused, begun = True, host.gate.world.timeline.now
    with pytest.raises(AgentAway):
        host.ping()
    assert host.gate.world.timeline.now - begun < AGENT_TIMEOUT * SECOND
    host.guest.paused = False
    host.ping()


@pytest.mark.parametrize("replied", [True, False])
def test_no_ping_is_sent_while_the_last_one_is_still_there(replied: bool) -> None:
    """No signal ends a process that waits for a hung disk."""
    host = Host()
    host.guest.paused = True
    host.unkillable = True
    host.reachable = replied
    for _ in range(3):
        with pytest.raises((AgentAway, Unreachable)):
            host.ping()
        host.reachable = True
    host.guest.paused = host.unkillable = False
    host.ping()
    host.ping()
    assert [line.split()[0] for line in host.lines] == ["timeout", "pgrep", "pgrep", "pgrep", "timeout", "timeout"]


def test_a_starting_container_is_as_old_as_its_oldest_process() -> None:
    """lxc-start has a younger clone with the same command line meanwhile."""
    host = Host()
    world = host.gate.world
    host.guest.spec = replace(host.guest.spec, boot_seconds=60)
    world.kill_guest(105, "pve1")
    host.gate.until(lambda: "pve1" in host.guest.processes)
    host.gate.play(30)
    assert told(host.gate, "ps -eww -o args=").count("lxc-start -F -n 105") == 2
    assert host.node.processes(CLOCK.deadline(5)).ages == {"ct:105": 30}


def test_a_timer_that_has_done_its_work_is_no_loss() -> None:
    """It is "running" only while its service is. A service that stops is a loss, and so is a disabled timer."""
    host = Host()
    timer = "pve-daily-update.timer"

    def read() -> dict[str, dict[str, str]]:
        state, _ = configuration.read(host.node, CLOCK.deadline(20), proxmox=True, files=False)
        assert state is not None
        return {"node pve1": state}

    told(host.gate, "echo 'sleep 60' > /etc/update")
    host.node.units.arm_for_good("pve-daily-update", 1, "/etc/update", CLOCK.deadline(5))
    host.gate.play(10)
    assert "active running" in told(host.gate, f"systemctl list-units {timer}")
    found = read()
    host.gate.play(120)
    assert changes(found, read()) == []
    shell(host.gate, f"systemctl disable {timer}; systemctl stop pvestatd")
    assert [change.item for change in changes(found, read()) if is_loss(change)] == [timer, "pvestatd.service"]
