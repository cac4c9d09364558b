"""The fixture ``bmc`` with a driver that only switches power, and without any."""

import inspect
from types import SimpleNamespace

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.handles.bmc import PowerOnly
from pytest_pveha.hooks import fixtures
from pytest_pveha.scenario.node_bmc import NodeBmc


class SwitchedOff(PowerOnly):
    def power_state(self, deadline: object) -> SimpleNamespace:
        return SimpleNamespace(on=False)


def bmc_with(driver: object) -> NodeBmc:
    return inspect.unwrap(fixtures.bmc)(SimpleNamespace(clock=LiveClock()), SimpleNamespace(name="pve1", bmc=driver))


def test_a_fence_agent_tells_the_power_and_no_empty_log() -> None:
    bmc = bmc_with(SwitchedOff("fence_pve"))
    assert bmc.power_state() == "off"
    with pytest.raises(pytest.skip.Exception, match=r"^not applicable"):
        bmc.sel()


def test_a_node_without_a_bmc_is_not_applicable() -> None:
    with pytest.raises(pytest.skip.Exception, match=r"^not applicable"):
        bmc_with(None)
