"""The oracle accepts a true record, and notices each sentence that outruns its rows."""

from pathlib import Path

import pytest

from pytest_pveha.acceptance.folder import write_record
from pytest_pveha.base.clock import LiveClock
from pytest_pveha.run.read_present_site import PresentSite
from tests.oracle import page_one
from tests.unit.acceptance.conftest import NODES, NOW, Lab
from tests.unit.acceptance.test_completeness import answers, turn
from tests.unit.acceptance.test_no_more_than_seen import PROMISE, restore

UNTRUE = "untrue-answer"
LOST = "lost-warning"
PAGE = "acceptance.html"
FILE = "acceptance.json"


@pytest.fixture(autouse=True)
def today(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(LiveClock, "utc", lambda clock: NOW)


def broken(folder: Path) -> set[str]:
    return {found.promise for found in page_one.check(folder, has_looked=False)}


def unnoticed(lab: Lab, untruths: list[tuple[str, str, str, str]]) -> list[str]:
    """Write the record, and return the edits that don't break their promise."""
    folder = write_record(lab.reports, lab.inventory(), PresentSite()).folder
    assert list(page_one.check(folder, has_looked=False)) == []
    missed = []
    for name, true, untrue, promise in untruths:
        original = (folder / name).read_text()
        (folder / name).write_text(original.replace(true, untrue))
        if broken(folder) != {promise}:
            missed.append(untrue)
        (folder / name).write_text(original)
    return missed


def test_it_notices_figures_and_counts_that_leave_something_out(lab: Lab) -> None:
    boot = {"low": 100, "high": 235, "run": "r1", "by": "copy", "nodes": ["pve2"], "ended": True}
    judged = answers(db={"boot": boot, "expected": [154, 440], "in_time": "maybe", "result": "warning"})
    judged["come_back"]["failovers"] = {"other": {"low": 130, "high": 138, "run": "r1", "by": "", "nodes": []}}
    judged["stops"] = [{"guest": "vm:101", "crashes": 0, "restarts": 0, "migrations": 2, "complete": True}]
    for node in NODES:
        turn(lab, node, judged=judged)
    untruths = [
        (PAGE, '<td class="n">3 min 55 s</td>', '<td class="n">20 s</td>', UNTRUE),
        (PAGE, "its boot (20 s, measured)", "its boot (10 s, measured)", UNTRUE),
        (PAGE, "to 2 min 18 s (run", "to 2 min 11 s (run", UNTRUE),
        (PAGE, ">db</text>", ">mail</text>", UNTRUE),
        (PAGE, '"#guest-vm-101">db', '"#guest-vm-101">mail', UNTRUE),
        (PAGE, "<strong>3 min 45 s</strong>", "<strong>3 min 25 s</strong>", UNTRUE),
        (PAGE, "<strong>3 of 3</strong>", "<strong>2 of 3</strong>", UNTRUE),
        (PAGE, "web is back", "your 2 HA guests are back", UNTRUE),
        (PAGE, "back after 2 min 27 s", "back after 2 min 7 s", UNTRUE),
        (PAGE, "6 live migrations", "2 live migrations", UNTRUE),
    ]
    assert unnoticed(lab, untruths) == []


def test_it_notices_a_lost_warning_and_a_title_that_did_not_hold(lab: Lab) -> None:
    restore(lab, "vm:101", days=40)
    restore(lab, "vm:102", took=70, days=40)
    untruths = [
        (FILE, '"subject": "vm:101"', '"subject": "vm:102"', LOST),
        (PAGE, "backup of vm:102 is old", "backup is old", LOST),
        (PAGE, "The test “Restore from backup” found no failure.", PROMISE, UNTRUE),
    ]
    assert unnoticed(lab, untruths) == []
