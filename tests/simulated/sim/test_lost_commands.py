"""A planted defect can lose a command over SSH, or its answer."""

import pytest

from pytest_pveha.sim.servers.commands import COMMANDS
from pytest_pveha.sim.servers.shell import Shell
from tests.support.servers_kit import PlayingGate, shell, small_site


@pytest.mark.parametrize(("lost", "acts"), [("request", False), ("answer", True)])
def test_a_lost_command_keeps_its_client_waiting_and_acts_only_if_it_arrives(lost: str, acts: bool) -> None:
    gate = PlayingGate(small_site())
    gate.world.points.replace("ssh_call_loses", lambda _, node, line: lost if "echo" in line else "")
    waits = Shell(gate, "pve1", COMMANDS, None).begin("echo done > /run/mark")
    assert callable(waits)
    assert shell(gate, "cat /run/mark").out == "done\n" * acts
