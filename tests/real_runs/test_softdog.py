"""The real watchdog-mux on a real softdog resets a node within the times that the suites and ``incident`` expect."""

import tomllib
from pathlib import Path

import pytest

from pytest_pveha.terms.ha_timers import WATCHDOG_CLIENT, WATCHDOG_GIVEN_UP, WATCHDOG_RESETS
from suites.nodes.test_watchdog import RESET_WITHIN
from tests.simulated.cli.incident.incident_kit import Row, at, examined, of_nodes

CASES = tomllib.loads(Path(__file__).with_name("softdog.toml").read_text())
LIMITS = {
    "mux-killed": RESET_WITHIN["watchdog-mux"],
    "mux-frozen": WATCHDOG_RESETS,
    "lrm-killed": RESET_WITHIN["pve-ha-lrm"],
    "lrm-frozen": WATCHDOG_CLIENT + WATCHDOG_GIVEN_UP,
}
UNCERTAINTY = 1.5
"""Seconds between the bounds of a reset that a real run measured. A limit within them would be inconclusive."""


@pytest.mark.parametrize("name", CASES)
def test_a_healthy_watchdog_meets_its_limit(name: str) -> None:
    reset, _, _ = CASES[name]["lines"][-1]
    assert reset + UNCERTAINTY <= LIMITS[CASES[name]["fault"]]


@pytest.mark.parametrize("name", [name for name in CASES if "lrm" in name])
def test_the_reset_lies_within_the_bounds_wherever_the_journal_ends(name: str) -> None:
    fault = at("12:00")
    *logged, reset = (Row(fault + seconds, "pve1", "a", unit, text) for seconds, unit, text in CASES[name]["lines"])
    next_boot = Row(fault + 300, "pve1", "b", "systemd-journald", "Journal started")
    for count in range(1, len(logged) + 1):
        (outage,) = of_nodes(examined([*logged[:count], next_boot]))
        stopped = outage.losses[0].stopped
        assert stopped is not None
        assert stopped.low <= reset.at <= stopped.high
