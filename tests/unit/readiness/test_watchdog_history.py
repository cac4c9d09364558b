"""Whether watchdogs kept quiet between two runs, by journals as a node of PVE 9.2 prints them."""

import pytest

from pytest_pveha.handles.node import ClockOffset
from pytest_pveha.handles.wire.ssh import CommandResult
from pytest_pveha.observe.answer import Answer
from pytest_pveha.readiness.watchdog_history import quiet
from tests.support.fake_site import fake_node, fake_observer, printed

BEGAN = 1766329200.0
"""15:00 UTC, by our clock; the node's is ten seconds ahead."""
AHEAD = 10.0
LINE = "{at:.6f} n1 watchdog-mux[700]: client (PID 1021) watchdog {what}\n"


def asked(*lines: tuple[float, str], tested: float = 0.0, mark: tuple[float, str] | None = None) -> Answer:
    """Check a journal with these lines. Their times and ``tested`` are seconds before this run."""
    text = "".join(LINE.format(at=BEGAN + AHEAD - before, what=what) for before, what in lines)
    told = text or LINE.format(at=BEGAN - 9e6, what="is fed")

    def run(command: str) -> CommandResult:
        if "-t pytest-pveha" in command:
            return printed(f"{BEGAN + AHEAD - mark[0]:.6f} n1 pytest-pveha[9]: {mark[1]} (test of 1.0)" if mark else "")
        assert "-u watchdog-mux" in command or "-n 1" in command
        return printed(told)

    node = fake_node(ssh=run, clock_offset=ClockOffset(AHEAD, 0.01))
    return quiet(BEGAN - tested if tested else 0.0, BEGAN).ask(fake_observer(nodes=[node]))


def test_a_watchdog_that_fired_at_night_is_named() -> None:
    """The line has its time by our clock."""
    (found,) = asked((50460, "is about to expire"), (50450, "expired - disable watchdog updates")).findings
    assert (found.code, found.level, found.subject) == ("watchdogs-quiet", "warning", "n1")
    assert "2025-12-21 00:59 UTC: client (PID 1021) watchdog expired" in found.details


@pytest.mark.parametrize(
    ("mark", "warns"),
    [
        ((4800, "the faults are over"), False),
        ((5060, "a fault follows"), False),
        ((5060, "the faults are over"), True),
        ((9000, "a fault follows"), True),
        ((-30, "the faults are over"), True),
    ],
)
def test_our_own_lines_say_when_the_last_test_ended(mark: tuple[float, str], warns: bool) -> None:
    assert bool(asked((5000, "expired - disable watchdog updates"), mark=mark).findings) is warns


def test_a_watchdog_that_nearly_fired_is_a_warning() -> None:
    (found,) = asked((50460, "is about to expire")).findings
    assert (found.code, found.level, found.subject) == ("watchdog-nearly-fired", "warning", "n1")


@pytest.mark.parametrize("before", [700000.0, 7200.0, -30.0])
def test_what_a_run_did_is_no_news(before: float) -> None:
    """Before the last run ended, an hour ago, or since this one began; nor what is older than a week."""
    assert asked((before, "expired - disable watchdog updates"), tested=3600.0).verdict == "yes"
    assert asked((700000.0, "expired - disable watchdog updates")).verdict == "yes"
