"""A plan announces the scan of a guest's ports whenever its run may make one."""

from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.run.planning.notices import port_search
from pytest_pveha.scenario.footprint import Risk


def announces(
    *, restores: bool = False, may_connect: bool = True, standby: object = None, crashes: int = 0, restarts: int = 0
) -> bool:
    inventory: Any = SimpleNamespace(may_connect_copies=may_connect, model=SimpleNamespace(standby=standby))
    document: Any = SimpleNamespace(price=SimpleNamespace(guests=[SimpleNamespace(crashes=crashes, restarts=restarts)]))
    tests: Any = [SimpleNamespace(footprint=SimpleNamespace(risk=Risk.RESTORE if restores else None))]
    return bool(list(port_search(inventory, document, tests)))


@pytest.mark.parametrize("plan", [{"restores": True}, {"crashes": 1}, {"restarts": 1, "may_connect": False}])
def test_a_plan_that_copies_or_stops_a_guest_announces_it(plan: dict[str, Any]) -> None:
    assert announces(**plan)


@pytest.mark.parametrize(
    "plan", [{}, {"restores": True, "may_connect": False}, {"restores": True, "standby": "Berlin"}]
)
def test_other_plans_dont(plan: dict[str, Any]) -> None:
    assert not announces(**plan)
