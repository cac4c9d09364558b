"""Requests that the cluster may refuse."""

from collections.abc import Callable
from typing import Any

from pytest_pveha.sim.servers.shell import Result
from pytest_pveha.sim.world.model import Refused


def attempt(act: Callable[[], Any]) -> Result:
    """Return the act's result, or PVE's refusal."""
    try:
        act()
    except Refused as refused:
        return Result(255, err=f"{refused}\n")
    return Result()
