"""Whether watchdogs kept quiet between two runs, by journals as a node of PVE 9.2 prints them."""

from __future__ import annotations

from types import SimpleNamespace
from typing import cast

import pytest

from pytest_pveha.clock import LiveClock
from pytest_pveha.handles.node import ClockOffset
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.quiet import quiet

BEGAN = 1766329200.0
"""15:00 UTC, by our clock; the node's is ten seconds ahead."""
AHEAD = 10.0
LINE = "{at:.6f} n1 watchdog-mux[700]: client (PID 1021) watchdog {what}\n"


def asked(*lines: tuple[float, str], tested: float = 0.0) -> tuple[str, str]:
    """The answer where the node wrote these so many seconds before this run began, and a run ended then."""
    text = "".join(LINE.format(at=BEGAN + AHEAD - before, what=what) for before, what in lines)
    told = text or LINE.format(at=BEGAN - 9e6, what="is fed")

    def run(line: str, *, deadline: object) -> SimpleNamespace:
        assert "-u watchdog-mux" in line or "-n 1" in line
        return SimpleNamespace(exit_status=0, stdout=told.encode(), stderr=b"")

    node = SimpleNamespace(
        name="n1", ssh=SimpleNamespace(run=run), clock_offset=lambda deadline: ClockOffset(AHEAD, 0.01)
    )
    site = SimpleNamespace(clock=LiveClock(), cluster=SimpleNamespace(proxmox=True), nodes=[node])
    check = quiet(BEGAN - tested if tested else 0.0, BEGAN)
    answer = check.ask(cast("Observer", SimpleNamespace(site=site)))
    return answer.verdict, answer.saw


def test_a_watchdog_that_fired_at_night_is_named() -> None:
    """The last line with its time by our clock, and how many there were."""
    assert asked((50460, "is about to expire"), (50450, "expired - disable watchdog updates")) == (
        "no",
        "n1 at 2025-12-21 00:59 UTC: client (PID 1021) watchdog expired - disable watchdog updates, and 1 lines before",
    )


@pytest.mark.parametrize("before", [700000.0, 7200.0, -30.0])
def test_what_a_run_did_is_no_news(before: float) -> None:
    """Before the last run ended, an hour ago, or since this one began; nor what is older than a week."""
    assert asked((before, "expired - disable watchdog updates"), tested=3600.0)[0] == "yes"
    assert asked((700000.0, "expired - disable watchdog updates"))[0] == "yes"
