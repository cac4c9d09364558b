"""A guest isn't proven while its recovery node lacks free memory, and the site isn't rejected for that."""

from typing import Any

import pytest

from pytest_pveha.hooks.acceptance_record import foresee_record
from pytest_pveha.results.report.come_back import word
from pytest_pveha.results.report.result_texts import PROVEN
from pytest_pveha.terms.completeness import State
from tests.unit.acceptance.conftest import Lab
from tests.unit.acceptance.test_changing_site import web_now
from tests.unit.acceptance.test_completeness import BACKUP, answers, due, finish, open_, spared, turn, turns

__all__ = ["spared"]

GIB = 2**30
TIGHT = {"result": "shown in part", "lacks_memory": 4 * GIB}
GAP = {"vm:102": State.UNPROVABLE}


def lacking(gib: int, node: str = "pve2") -> dict[str, Any]:
    return web_now(nodes=[node], lacks_memory=gib * GIB)


def test_a_lack_of_memory_is_a_gap_that_can_be_accepted(lab: Lab) -> None:
    turns(lab)
    assert open_(lab, guests=lacking(4)) == GAP
    assert finish(lab, "web", guests=lacking(4)).is_complete
    assert lab.status(guests=lacking(4)).verdict == "not proven"
    assert lab.status("web", guests=lacking(4)).verdict.startswith("accepted")
    assert not due(lab, "pve1", guests=lacking(4)).reasons


def test_room_closes_the_gap_without_a_run(lab: Lab) -> None:
    turns(lab, **answers(web=TIGHT))
    assert open_(lab) == GAP
    assert word(lab.status().evidence.answers["vm:102"].forecast) != PROVEN
    assert open_(lab, guests=lacking(0)) == {}
    assert word(lab.status(guests=lacking(0)).evidence.answers["vm:102"].forecast) == PROVEN


def test_the_plan_announces_the_gap(lab: Lab) -> None:
    lab.blocks["backup"] = BACKUP
    outlook = foresee_record(lab.status(guests=lacking(4)), {})
    (gap,) = (gap for gap in outlook.gaps if gap.id == "vm:102")
    assert ("4.0 GiB" in gap.why, outlook.will_reject) == (True, False)


@pytest.mark.parametrize(("gib", "node", "gaps"), [(4, "pve2", {}), (8, "pve2", GAP), (4, "pve3", GAP)])
def test_a_real_failover_counts_for_its_node_and_its_lack(lab: Lab, gib: int, node: str, gaps: dict[str, str]) -> None:
    turn(lab, "pve1", judged=answers(web={"came_back_lacking": 4 * GIB}))
    turns(lab, **answers(web=TIGHT))
    assert open_(lab, guests=lacking(gib, node)) == gaps
