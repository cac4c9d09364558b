"""Whose tasks the judge takes for other people's."""

import pytest

from pytest_pveha.judge import guest_history as history
from pytest_pveha.judge.lines_to_records import gather
from tests.support.journal_builder import TEST, accepted_run, chained, changed, runs, task

GUESTS = {"vm:103": {"was": "running@pve2", "ha": True}, "vm:107": {"was": "running@pve2", "ha": False}}


def facts(row, *more):
    run = changed(changed(accepted_run(), "scene", guests=GUESTS), "tasks", tasks=[row])
    return gather(chained([*run[:-3], *more, *run[-3:]])).tests[TEST]


@pytest.mark.parametrize(
    ("kind", "sid", "theirs"),
    [
        ("qmshutdown", "vm:103", False),
        ("qmshutdown", "vm:107", True),
        ("qmshutdown", "vm:999", False),
        ("qmreboot", "vm:103", True),
        ("hastop", "vm:103", False),
    ],
)
def test_a_task_that_ha_may_have_begun_is_not_a_colleagues(kind: str, sid: str, theirs: bool) -> None:
    """A guest that the scene doesn't know may be under HA. A request to HA holds up nothing by itself."""
    assert bool(history.held_up_by_others(facts(task(kind, sid[3:], 190, 201)), sid)) is theirs


@pytest.mark.parametrize(("kind", "reboots"), [("vzreboot", 0), ("vzdump", 0), ("vzsnapshot", 1)])
def test_a_container_that_a_task_restarts_did_not_reboot_from_inside(kind: str, reboots: int) -> None:
    """Proxmox VE starts it within that task, without a vzstart."""
    test = facts(task(kind, "104", 190, 215), *runs("ct:104", "pve2", -20, 200, 210))
    assert history.reboots(test, "ct:104") == reboots
