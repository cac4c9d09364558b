"""However a run ends in the middle of whatever fault, its site is healthy again.

The healer is the run itself, its supervisor, the nodes' dead-man timers, or ``pveha heal``.
"""

from typing import Any

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.observe.state.snapshot import Snapshot
from tests.proof.crash import forked_blows
from tests.proof.crash.cells import Cell, matrix
from tests.proof.crash.damage import undone_after
from tests.support.proof import keep
from tests.support.time_budget import EQUAL, LEFT_OUT

CELLS = matrix()

_results: dict[Cell, forked_blows.Result] = {}


def selected(session: pytest.Session, run: str) -> list[Cell]:
    """Return the cells of that run among the selected tests."""
    cells = [item.callspec.params["cell"] for item in session.items if getattr(item, "function", None) is test_cell]
    return [cell for cell in cells if cell.run == run]


@pytest.mark.proof
@pytest.mark.parametrize(
    "cell",
    [pytest.param(cell, id=str(cell), marks=pytest.mark.xdist_group(cell.run.replace("@", "-"))) for cell in CELLS],
)
def test_cell(cell: Cell, request: pytest.FixtureRequest) -> None:
    """The first selected cell of a run plays all of them, because they share that run."""
    if cell not in _results:
        _results.update(forked_blows.play(selected(request.session, cell.run)))
    result = _results[cell]
    if result.left_out:
        pytest.skip(LEFT_OUT)
    if result.same_as is not None:
        pytest.skip(f"{EQUAL} {result.same_as}")
    if result.failure:
        again = f"make proof TESTS='tests/proof/crash/test_kill_matrix.py::test_cell[{cell}]'"
        pytest.fail(f"{result.failure}\nagain: {again}", pytrace=False)
    if result.row:
        keep("crashes", [{"fault": cell.run, "line": cell.point, "way": cell.way, **result.row}])


def test_bringing_a_guest_home_is_no_outage() -> None:
    """What is counted ends when guests answer again, wherever; a silence that no live migration explains counts."""
    found = Snapshot.from_json(
        {"cluster": "c", "quorate": True, "nodes": {"a": "online", "b": "online"}, "boot_ids": {}}
        | {"services": {}, "guests": {"vm:1": "running@a"}}
    )
    happened = [
        {"at": 1, "kind": "guest_process_stop", "node": "a", "vmid": 1},
        {"at": 1, "kind": "guest_silent", "node": "a", "vmid": 1},
        {"at": 2, "kind": "guest_process_start", "node": "b", "vmid": 1},
        {"at": 3, "kind": "guest_answers", "node": "b", "vmid": 1},
    ]
    home = [
        {"at": 7, "kind": "guest_silent", "node": "b", "vmid": 1},
        {"at": 8, "kind": "guest_migrated", "node": "a", "from": "b", "vmid": 1},
        {"at": 8, "kind": "guest_answers", "node": "a", "vmid": 1},
    ]
    assert undone_after(seconds(happened), 0, found) == 3
    assert undone_after(seconds([*happened, *home]), 0, found) == 3
    hung = [{**home[0], "at": 4}, {"at": 6, "kind": "guest_answers", "node": "b", "vmid": 1}]
    assert undone_after(seconds([*happened, *hung, *home]), 0, found) == 6


def seconds(truth: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """The same with its moments in nanoseconds."""
    return [{**event, "at": event["at"] * SECOND} for event in truth]
