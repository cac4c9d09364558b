"""Our clock has stood still only if all nodes that can tell agree on it."""

from types import SimpleNamespace

import pytest

from pytest_pveha.base.clock import SECOND, Instant, LiveClock
from pytest_pveha.handles.node import ClockOffset
from pytest_pveha.observe import standstills
from pytest_pveha.observe.standstills import Reading, Standstills, lost_between


def read(uptime: float = 0, calendar: float = 0, *, boot: str = "a", error: float = 0.05, at: float = 600) -> Reading:
    return Reading(boot, at, ClockOffset(uptime, error), ClockOffset(calendar, error))


REBOOTED = read(-5000, boot="b")


@pytest.mark.parametrize(
    ("after", "lost"),
    [
        pytest.param([read(), read(), read()], None, id="awake"),
        pytest.param([read(55, 55), read(55, 55), read(55, 55)], 55, id="paused"),
        pytest.param([REBOOTED, REBOOTED, read(55, 55)], 55, id="one witness is left"),
        pytest.param([read(55, 55), read(53, error=4), REBOOTED], 55, id="a slow reply hides nothing"),
        pytest.param([read(0, 60), read(0, 60), read(0, 60)], None, id="a time server steps all nodes"),
        pytest.param([read(30, 30), read(), read()], None, id="one node's clock is slewed"),
        pytest.param([read(9000, 1200, boot="b"), read(), read()], None, id="a node boots with a wrong clock"),
        pytest.param([read(4, error=4.1)] * 3, None, id="all replies are slow"),
        pytest.param([read(8, at=10_000)] * 3, None, id="clocks drift for hours"),
        pytest.param([read(-5000, 55, boot="b")] * 3, 55, id="all rebooted, and their calendars agree"),
        pytest.param([read(-5000, 55, boot="b"), REBOOTED, REBOOTED], None, id="all rebooted, and one is ahead"),
        pytest.param([read(-5000, 55, boot="b")], None, id="one calendar proves nothing"),
        pytest.param([], None, id="nobody replies"),
    ],
)
def test_the_nodes_must_agree(after: list[Reading], lost: float | None) -> None:
    nodes = ("pve1", "pve2", "pve3")
    found = lost_between(dict.fromkeys(nodes, read(at=0)), dict(zip(nodes, after, strict=False)))
    assert (found and found.offset) == lost


def test_a_suspend_needs_no_node_and_spoils_only_the_open_test(monkeypatch: pytest.MonkeyPatch) -> None:
    suspended = [7.0]
    written = []
    monkeypatch.setattr(standstills, "suspended_seconds", lambda: suspended[0])
    monkeypatch.setattr(LiveClock, "began", 0)
    watcher = Standstills(SimpleNamespace(clock=LiveClock()), lambda kind, data: written.append(data))
    for test, seconds in (("before", 0), ("asleep", 55), ("after", 0)):
        watcher.begin(test, ask_nodes=False)
        suspended[0] += seconds
        watcher.end(test, ask_nodes=False)
    assert [(line["seconds"], line["tests"]) for line in written] == [(55, ["asleep"])]
    now = LiveClock().now()
    assert now == Instant(now.mono, now.mono + 55 * SECOND)
