"""The observer writes when a guest's process started."""

import pytest

from pytest_pveha.base.clock import SECOND, Instant
from pytest_pveha.handles.node import Processes
from tests.support.fake_site import NOW, fake_node, fake_observer


@pytest.mark.parametrize(
    ("age", "starts"),
    [
        (30, [(69 * SECOND, 70 * SECOND)]),
        (100, [(0, 0)]),
        (101, []),
        (90 * 86400, []),
    ],
)
def test_a_process_older_than_our_clock_has_no_start_by_it(age: int, starts: list[tuple[int, int]]) -> None:
    """A guest that ran before the controller's clock began at zero is noted as running, without a start."""
    observer = fake_observer()
    observer.processes(fake_node("pve1", processes=Processes({"vm:101": age}, "a boot", NOW, NOW)))
    written = observer.written("seen")
    assert [data["what"] for data in written][:2] == ["boot_id/pve1", "process/vm:101@pve1"]
    assert [(data["low"], data["high"]) for data in written if data["what"].startswith("process_start/")] == starts
    assert all(0 <= data["low"] <= data["high"] for data in written)


def test_a_guest_that_was_started_again_between_two_looks_has_a_start() -> None:
    """Its process was there both times, and the second one is younger; one that only grew older has one start."""
    looks = [(1000, 900), (1002, 902), (1062, 961), (1064, 1), (1066, 3), (1068, 5)]
    told = [Processes({"vm:101": age}, "a boot", Instant(at * SECOND, 0), Instant(at * SECOND, 0)) for at, age in looks]
    node = fake_node("pve1", processes=lambda: told.pop(0))
    observer = fake_observer()
    for _ in looks:
        observer.processes(node)

    written = observer.written("seen")
    starts = [(data["low"], data["high"]) for data in written if data["what"] == "process_start/vm:101@pve1"]
    assert starts == [(99 * SECOND, 100 * SECOND), (1062 * SECOND, 1063 * SECOND)]


def process_lines(*tables: dict[str, int] | None) -> list[tuple[str | None, str, int, int]]:
    """Show these tables ten seconds apart, and return the guest's lines. At None, a new test begins."""
    observer = fake_observer()
    node = fake_node("pve1")
    for number, ages in enumerate(tables):
        moment = Instant(number * 10 * SECOND, 0)
        if ages is None:
            observer.afresh("process/")
        else:
            observer.note_processes(node, Processes(ages, "a boot", moment, moment))
    lines = [data for data in observer.written("seen") if data["what"] == "process/vm:101@pve1"]
    return [(data["old"], data["new"], data["low"] // SECOND, data["high"] // SECOND) for data in lines]


def test_a_guest_that_stays_absent_has_no_line_but_its_arrival_is_bounded_by_the_last_look() -> None:
    runs = {"vm:101": 1}
    assert process_lines({}, {}, None, {}) == []
    assert process_lines({}, {}, runs, {}, {}, runs) == [
        ("absent", "running", 10, 20),
        ("running", "absent", 20, 30),
        ("absent", "running", 40, 50),
    ]


def test_a_new_test_knows_no_earlier_look_but_learns_that_a_guest_has_left() -> None:
    runs = {"vm:101": 1}
    assert process_lines({}, None, runs) == [(None, "running", 20, 20)]
    assert process_lines(runs, None, {}) == [(None, "running", 0, 0), (None, "absent", 20, 20)]
