"""The time left, replayed from a real acceptance of 68 minutes whose tests took longer than estimated."""

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.hooks.time_left import TimeLeft
from tests.real_runs.test_real_ceph import journal

pytestmark = pytest.mark.slow

RUN = "a5179f62"


def test_after_the_first_fault_the_pace_beats_the_estimate():
    lines = list(journal(RUN))
    first_openings = {}
    emptying_began = 0.0
    for line in lines:
        if line.kind == "test.open" and "::" in line.test:
            first_openings.setdefault(line.test, line)
    time_left = TimeLeft()
    owed = 0.0
    errors = []
    time_left.ahead = sum(line.data["expected_seconds"] for line in first_openings.values())
    for line in lines:
        now = line.mono / SECOND
        true = (lines[-1].mono - line.mono) / SECOND
        if line.kind == "test.open" and line.test.startswith("evacuation"):
            emptying_began = now
        elif line.kind == "test.close" and line.test.startswith(("evacuation", "return")):
            owed = now - emptying_began if line.test.startswith("evacuation") else 0.0
        elif line is first_openings.get(line.test):
            time_left.begin(now, line.data["expected_seconds"], owed)
            if emptying_began:
                estimate = time_left.ahead + time_left.expected
                errors.append((abs(time_left.seconds(now, owed) - true), abs(estimate - true)))
    by_pace, by_estimate = (sum(column) / len(errors) for column in zip(*errors, strict=True))
    assert by_pace < by_estimate
    assert by_pace < 10 * 60
