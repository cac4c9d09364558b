"""The status line, and the steps that remain after Ctrl-C."""

import os
import select
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_pveha.handles.guests.guest import Guest, Guests
from pytest_pveha.hooks.progress import Progress
from pytest_pveha.hooks.status import RunStatus
from pytest_pveha.run.run import Run
from tests.unit.hooks.test_progress import Screen, progress

PRODUCTION = ("vm:101", "ct:103")
POWER_CUT = {"type": "PowerCut", "about": {"proves": "power-cut", "of": ["pve2"]}}


class FakeRun:
    """What a status reads of a run. It has no cluster that could be asked."""

    def __init__(self) -> None:
        self.up = set(PRODUCTION)
        self.down = set[str]()
        answers = SimpleNamespace(
            good_since=lambda guest: 1 if guest.sid in self.up else None, silent=lambda guest: guest.sid in self.down
        )
        guests = [Guest(sid, "", None, (), test_guest=sid not in PRODUCTION) for sid in (*PRODUCTION, "vm:9101")]
        self.site = SimpleNamespace(guests=Guests(guests), without_ha=())
        self.observer = SimpleNamespace(guest_answers=answers, incident=SimpleNamespace(coming={}))
        self.journal = SimpleNamespace(lines=[], test=None)
        trials = SimpleNamespace(due=lambda: ["network"])
        self.stage = SimpleNamespace(steps=SimpleNamespace(doing=""), trials=trials, return_seconds=0.0)
        self.found_by_test = SimpleNamespace(guests={})
        self.dirty = self.was_asked_to_stop = False
        self.status = RunStatus(cast("Run", self))

    def write(self, kind: str, **data: Any) -> None:
        self.journal.lines.append(SimpleNamespace(kind=kind, data=data, test=None))
        self.status.read()

    def inject(self, **plan: Any) -> None:
        self.write("fault.plan", fault="f", **plan)
        self.write("fault.inject", fault="f")

    def change(self, kind: str, sid: str, state: str = "open") -> None:
        self.write("change", change=f"{kind} {sid}", type=kind, guest=sid, state=state)


@pytest.fixture
def run() -> FakeRun:
    return FakeRun()


@pytest.fixture
def terminal(run: FakeRun, monkeypatch: pytest.MonkeyPatch) -> Iterator[tuple[Progress, Screen, int]]:
    """A progress on 80 columns, its screen, and the pipe into which its ticker draws."""
    for name, value in {"TERM": "xterm", "COLUMNS": "80", "LINES": "24"}.items():
        monkeypatch.setenv(name, value)
    screen = Screen(isatty=True)
    (reading, writing) = os.pipe()
    monkeypatch.setattr(screen.written, "fileno", lambda: writing)
    shown = progress(screen)
    shown.follow(run.status)
    shown.begin(0, 1200, "A node is lost")
    yield shown, screen, reading
    shown.pytest_unconfigure()
    os.close(reading)
    os.close(writing)


@pytest.mark.parametrize(
    ("plan", "activity"),
    [
        (POWER_CUT, "now: power cut (pve2)"),
        ({"params": {"osd": 1}, "about": {"proves": "osd-lost", "of": ["pve1"]}}, "now: osd lost (osd.1 on pve1)"),
        (
            {"params": {"unit": "pve-ha-crm"}, "trial": True, "about": {"proves": "service-stopped", "of": ["pve3"]}},
            "now: brief service stopped (pve-ha-crm on pve3)",
        ),
        ({"type": "ClosedNetwork", "about": {"proves": "closed-network"}}, "checking the cluster"),
        ({"about": {"restores": "vm:101"}}, "testing a copy of vm:101"),
    ],
)
def test_a_fault_is_named_until_it_is_healed(run: FakeRun, plan: dict[str, Any], activity: str) -> None:
    run.inject(**plan)
    assert run.status.activity == activity
    run.write("fault.close", fault="f", outcome="healed")
    assert run.status.activity == "checking the cluster"


@pytest.mark.parametrize(
    ("up", "down", "stopped", "said"),
    [
        (PRODUCTION, ["vm:9101"], [], "2 of 2 up"),
        ([], [], [], "not watched"),
        (["vm:101"], [], [], "1 up, 1 not watched"),
        (["vm:101"], ["ct:103"], [], "1 of 2 down"),
        ([], [], ["vm:104"], "1 of 3 down"),
        (PRODUCTION, [], ["ct:103"], "2 of 2 up"),
    ],
)
def test_production_is_up_only_if_probes_show_it(
    run: FakeRun, up: list[str], down: list[str], stopped: list[str], said: str
) -> None:
    run.up, run.down = set(up), set(down)
    for sid in stopped:
        run.change("Stopped", sid)
    assert str(run.status.production()) == f"production: {said}"


def test_test_guests_and_copies_are_called_so(run: FakeRun) -> None:
    run.change("Created", "vm:9101")
    run.inject(type="GuestRestored", params={"copy": "vm:9000"}, about={"restores": "vm:101"})
    text = run.status.labelled("vm:101, vm:9000, vm:9101, test guest vm:9101, vm:91010")
    assert text == "vm:101, copy vm:9000, test guest vm:9101, test guest vm:9101, vm:91010"


@pytest.mark.parametrize(("outcome", "is_done"), [("healed", True), ("not_healed", False)])
def test_only_a_step_that_worked_is_ticked_off(run: FakeRun, outcome: str, *, is_done: bool) -> None:
    run.inject(**POWER_CUT)
    assert not any(run.status.steps().values())
    run.write("fault.close", fault="f", outcome=outcome)
    assert run.status.steps()["heal: power cut (pve2)"] == is_done


def test_after_a_stop_the_steps_replace_the_test_and_its_time(
    run: FakeRun, terminal: tuple[Progress, Screen, int]
) -> None:
    shown, screen, _ = terminal
    run.change("Created", "vm:9101")
    run.change("Moved", "ct:103")
    run.inject(**POWER_CUT)
    shown.is_stopping = True
    shown.tell(100, "waiting", "")
    run.write("fault.close", fault="f", outcome="healed")
    shown.tell(200, "waiting", "")
    assert screen.lines == [
        "stopping; these steps remain:",
        "  [x] heal: power cut (pve2)",
        "  [ ] wait until the cluster is as it was before the fault",
        "  [ ] try the emptied node with test guests, before production returns",
        "  [ ] bring ct:103 home",
        "  [ ] remove the test guests",
        "  [ ] compare the cluster with how it was found, and seal the evidence",
        "  waiting",
        "checking the cluster, 0 s | production: 2 of 2 up | please wait",
    ]


def test_a_long_step_never_pushes_the_answers_out_of_the_status_line(
    run: FakeRun, terminal: tuple[Progress, Screen, int]
) -> None:
    shown, screen, _ = terminal
    run.stage.steps.doing = f"hardware trial on {'many ' * 20}nodes"
    shown.tell(1, "waiting", "")
    shown.line("a message")
    assert screen.lines[1].startswith("test 1 of 2: hardware trial on many")
    assert screen.lines[-1] == "hardware trial on many many many…, 0 s | production: 2 of 2 up | Ctrl-C stops"


@pytest.mark.slow
def test_the_screen_moves_while_the_run_tells_nothing(run: FakeRun, terminal: tuple[Progress, Screen, int]) -> None:
    *_, ticks = terminal
    run.inject(**POWER_CUT)
    drawn = b""
    while b"now: power cut (pve2)" not in drawn:
        assert select.select([ticks], [], [], 60)[0]
        drawn += os.read(ticks, 4096)


def test_a_log_gets_a_line_when_a_fault_or_production_changes(run: FakeRun) -> None:
    screen = Screen(isatty=False)
    shown = progress(screen)
    shown.follow(run.status)
    shown.begin(0, 1200, "A node is lost")
    run.observer.incident.coming["f"] = "power cut (pve2)"
    shown.tell(1, "waiting", "")
    run.observer.incident.coming.clear()
    run.inject(**POWER_CUT)
    for second in range(2, 100):
        run.down = {"ct:103"} if 30 < second < 60 else set()
        run.up = set(PRODUCTION) - run.down
        shown.tell(second, f"waiting: {second}", "")
    assert screen.lines[1:] == [
        "  coming: power cut (pve2) | production: 2 of 2 up",
        "  now: power cut (pve2) | production: 2 of 2 up",
        "  now: power cut (pve2) | production: 1 of 2 down",
        "  now: power cut (pve2) | production: 2 of 2 up",
    ]


def test_a_running_guest_that_the_inventory_lacks_is_not_watched(run: FakeRun) -> None:
    run.found_by_test.guests = {"vm:300": "running@pve1", "vm:301": "stopped@pve1", "vm:9101": "running@pve1"}
    run.change("Created", "vm:9101")
    assert run.status.production() == (2, 0, 1)
