"""A guest that we shut down is down from its shutdown until it responds again."""

import pytest

from pytest_pveha.judge.gathering import gather
from pytest_pveha.judge.guest_outages import guest_outages
from pytest_pveha.results.report import downtime
from pytest_pveha.results.report.stored_verdict import Outage
from tests.support.journal_builder import HOME, SCENE, Entry, chained, read_processes, run_open, runs, seen, task

SID = "vm:104"
RESPONDS = f"responds/{SID}"


def step(name: str, *entries: Entry) -> list[Entry]:
    opening = Entry("test.open", {"id": name, "title": "", "roles": {}, "expected_seconds": None, "moves": True})
    return [Entry(line.kind, line.data, name) for line in (opening, *entries)]


@pytest.mark.parametrize(
    ("watched", "bounds", "said"),
    [
        ([(None, "no", 645, 650), ("no", "yes", 715, 720)], (675, 720), "11 min 15 s to 12 min"),
        ([(None, "yes", 645, 650)], (600, 650), "10 min to 10 min 50 s"),
        ([(None, "no", 645, 650)], (600, 640), "at least 10 min"),
        ([], (600, 640), "at least 10 min"),
    ],
)
def test_the_outage_has_the_boot_or_says_that_it_was_longer(watched, bounds, said) -> None:
    scene = Entry("scene", SCENE | {"guests": {SID: HOME | {"was": "running@pve2"}}})
    shutdown = Entry("tasks", {"tasks": [task("qmshutdown", "104", 0, 40)]})
    evacuation = step("evacuation[pve2]", scene, *runs(SID, "pve2", -20, 40), read_processes("pve2", -20, 60), shutdown)
    start = step("start[pve2]", *runs(SID, "pve2", 640), *(seen(RESPONDS, *look) for look in watched))
    (row,) = guest_outages(gather(chained([run_open(), *evacuation, *start])))
    assert (row["low"], row["high"]) == bounds
    assert downtime.lasted(Outage.from_json(row)) == said
    assert downtime.length([Outage.from_json(row)]).startswith("at least") == said.startswith("at least")
