"""What the run's eyes write down can be used by the judge."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_pveha.clock import SECOND, Instant
from pytest_pveha.handles.node import Node, Processes
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.observer import Observer


class StandingClock:
    """Always the same moment."""

    def now(self) -> Instant:
        return Instant(100 * SECOND, 0)

    def deadline(self, seconds: float) -> None:
        del seconds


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
    written: list[tuple[str, dict[str, Any]]] = []
    clock = StandingClock()
    site = cast("Site", SimpleNamespace(clock=clock, guests=SimpleNamespace(sids=("vm:101",))))
    seen = Processes({"vm:101": age}, "a boot", clock.now(), clock.now())
    node = cast("Node", SimpleNamespace(name="pve1", processes=lambda deadline: seen))

    Observer(site, lambda kind, data: written.append((kind, data))).processes(node)

    assert [data["what"] for _, data in written][:2] == ["boot_id/pve1", "process/vm:101@pve1"]
    assert [(data["low"], data["high"]) for _, data in written if data["what"].startswith("process_start/")] == starts
    assert all(0 <= data["low"] <= data["high"] for _, data in written)


def test_a_guest_that_was_started_again_between_two_looks_has_a_start() -> None:
    """Its process was there both times, and the second one is younger; one that only grew older has one start."""
    written: list[tuple[str, dict[str, Any]]] = []
    clock = StandingClock()
    site = cast("Site", SimpleNamespace(clock=clock, guests=SimpleNamespace(sids=("vm:101",))))
    looks = [(1000, 900), (1002, 902), (1062, 961), (1064, 1), (1066, 3), (1068, 5)]
    told = [Processes({"vm:101": age}, "a boot", Instant(at * SECOND, 0), Instant(at * SECOND, 0)) for at, age in looks]
    node = cast("Node", SimpleNamespace(name="pve1", processes=lambda deadline: told.pop(0)))

    observer = Observer(site, lambda kind, data: written.append((kind, data)))
    for _ in looks:
        observer.processes(node)

    starts = [(data["low"], data["high"]) for _, data in written if data["what"] == "process_start/vm:101@pve1"]
    assert starts == [(99 * SECOND, 100 * SECOND), (1062 * SECOND, 1063 * SECOND)]
