"""A node runs on one of its two outlets, so an undo must see each of them on."""

from pathlib import Path

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import PartlyUndone
from pytest_pveha.faults.mains import has_mains, outlets_on
from pytest_pveha.faults.power import PowerCut
from pytest_pveha.faults.rooms import RoomPowerCut
from pytest_pveha.handles.drivers.command import CommandPdu
from pytest_pveha.handles.drivers.fence_agent import AgentPower
from pytest_pveha.handles.node import Uptime
from tests.support.fake_site import ManualClock, fake_node, fake_observer


@pytest.mark.parametrize(("status_of_b", "verdict"), [(0, "yes"), (2, "no"), (1, "no")])
def test_power_is_back_only_if_an_agent_sees_each_outlet_on(tmp_path: Path, status_of_b: int, verdict: str) -> None:
    agent = tmp_path / "fence_two"
    agent.write_text(f"#!/bin/sh\ngrep -q plug=b && exit {status_of_b}\nexit 0\n")
    agent.chmod(0o700)
    clock = LiveClock()
    node = fake_node("n1", uptime=lambda: (Uptime("a new boot", 0.0), clock.now(), clock.now()))
    node.bmc = AgentPower("n1", str(agent), ("a", "b"), {}, {}, 30, clock)
    observer = fake_observer(nodes=[node], clock=clock)
    assert node.bmc.power_state(clock.deadline(30)).on
    assert PowerCut("n1").healed(observer).verdict == verdict
    assert RoomPowerCut(("n1",)).healed(observer).verdict == verdict
    assert has_mains(observer, node).verdict == verdict


def test_a_failed_on_of_a_pdu_is_repeated(tmp_path: Path) -> None:
    on = ["sh", "-c", f"mkdir {tmp_path}/failed && exit 1; touch {tmp_path}/on"]
    outlets_on(fake_observer(), "n1", CommandPdu("n1", {"on": on}, 30, ManualClock()))
    assert (tmp_path / "on").exists()


@pytest.mark.parametrize("status", [{}, {"status": ["echo", "off"]}, {"status": ["false"]}])
def test_outlets_are_not_on_while_their_command_fails(status: dict[str, list[str]]) -> None:
    with pytest.raises(PartlyUndone):
        outlets_on(fake_observer(), "n1", CommandPdu("n1", {"on": ["false"], **status}, 30, ManualClock()))
