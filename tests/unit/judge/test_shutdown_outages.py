"""A guest that we shut down is down from its shutdown until it responds again."""

import pytest

from pytest_pveha.judge.guest_outages import guest_outages
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.results.report import downtime
from pytest_pveha.terms.move_harm import SILENCED
from tests.support.journal_builder import (
    HOME,
    SCENE,
    Entry,
    chained,
    read_processes,
    run_open,
    runs,
    samples,
    seen,
    task,
    task_line,
)

SID = "vm:104"
RESPONDS = f"responds/{SID}"
ON_PVE2 = Entry("scene", SCENE | {"guests": {SID: HOME | {"was": "running@pve2"}}})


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
    shutdown = task_line([task("qmshutdown", "104", 0, 40)], None)
    stay = runs(SID, "pve2", -20, 40)
    evacuation = step("evacuation[pve2]", ON_PVE2, *stay, read_processes("pve2", -20, 60), shutdown)
    start = step("start[pve2]", *runs(SID, "pve2", 640), *(seen(RESPONDS, *look) for look in watched))
    (row,) = guest_outages(gather(chained([run_open(), *evacuation, *start])))
    assert (row.low, row.high) == bounds
    assert downtime.lasted(row) == said
    assert downtime.length([row]).startswith("at least") == said.startswith("at least")


@pytest.mark.parametrize(
    ("heard", "bounds"), [([(None, "no", 0, 0), ("no", "yes", 129, 130)], (89, 130)), ([], (0, None))]
)
def test_the_restart_of_a_vm_without_an_agent_lasts_at_least_until_its_arp_packet(heard, bounds) -> None:
    listening = Entry("offer", {"guest": SID, "since": 1.0, "listener": ["pve1", "pveha-arp"]})
    shutdown = task_line([task("qmshutdown", "104", 0, 40)], None)
    stays = [*runs(SID, "pve2", -20, 40), *runs(SID, "pve1", 45)]
    packets = [seen(RESPONDS, *look) for look in heard]
    evacuation = step("evacuation[pve2]", ON_PVE2, listening, *stays, *packets, shutdown)
    (row,) = guest_outages(gather(chained([run_open(), *evacuation])))
    assert (row.low, row.high) == pytest.approx(bounds, abs=5)
    assert downtime.lacks_its_boot(row)


def left_open(kind: str) -> Entry:
    return Entry("change", {"change": f"{kind.lower()} {SID}", "guest": SID, "type": kind, "down_since": 1.0})


def unreachable(first: float, last: float) -> Entry:
    return samples("processes:pve2", "bad", first, last, subject="node:pve2:processes")


@pytest.mark.parametrize("left", [[], [left_open("Stopped")]], ids=["no open change", "left down"])
@pytest.mark.parametrize(
    "stop",
    [runs(SID, "pve2", -20, 40), [seen(RESPONDS, None, "yes", 0, 0), seen(RESPONDS, "yes", "no", 38, 40)]],
    ids=["its process ended", "it fell silent"],
)
def test_the_time_in_which_the_site_was_unreachable_is_no_certain_downtime(stop, left) -> None:
    finding = {"code": SILENCED.name, "subject": SID, "level": "fail", "verdict": "rejected"}
    silenced = Entry("audit", {"audit": "moves", "answer": "no", "saw": "", "findings": [finding]})
    looks = [read_processes("pve2", -20, 60), unreachable(70, 3600)]
    evacuation = step("evacuation[pve2]", ON_PVE2, *stop, *looks, silenced)
    (row,) = guest_outages(gather(chained([run_open(), *evacuation, *left])))
    assert (row.low, row.high) == (20, None)


@pytest.mark.parametrize(
    ("kind", "process", "bounds"),
    [
        ("Stopped", (), (860, None)),
        ("Stopped", (640,), (600, 600)),
        ("Stopped", (640, 650), (860, None)),
        ("Silent", (640,), (860, None)),
    ],
    ids=["never started", "started", "died at its start", "started without responding"],
)
def test_a_guest_that_is_left_down_counts_as_down_while_we_see_that(kind, process, bounds) -> None:
    evacuation = step("evacuation[pve2]", ON_PVE2, *runs(SID, "pve2", -20, 40), read_processes("pve2", -20, 60))
    start = step("start[pve2]", *runs(SID, "pve2", *process), read_processes("pve2", 600, 900), unreachable(910, 3600))
    (row,) = guest_outages(gather(chained([run_open(), *evacuation, *start, left_open(kind)])))
    assert (row.low, row.high) == bounds
