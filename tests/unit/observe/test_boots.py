"""A node's boot time comes from the gaps between the boots in its journal."""

import json
from itertools import accumulate

import pytest

from pytest_pveha.observe.site_facts.boots import BootTime, read_boot_time
from tests.support.fake_site import ManualClock, fake_node, printed

REAL = (
    '[{"index":-2,"boot_id":"63eed33f85d546aea0acb30d875c442a","first_entry":1798384322233335,'
    '"last_entry":1798385865702730},{"index":-1,"boot_id":"c047223d71bd4d5391ab6122e38b1818",'
    '"first_entry":1798386122463268,"last_entry":1798387794696412},{"index":0,'
    '"boot_id":"be49c2f10d164036a1af450f1f5373fb","first_entry":1798387811256085,"last_entry":1798388006524223}]\n'
)
"""systemd 257 about a PVE 9.2 node: it was without power for 207 s, and was later reset by its watchdog."""


def listed(*gaps: float) -> str:
    firsts = accumulate((round(gap * 1e6) + 1 for gap in gaps), initial=0)
    return json.dumps([{"index": at, "first_entry": us, "last_entry": us + 1} for at, us in enumerate(firsts)])


def read(output: str, status: int = 0) -> BootTime:
    return read_boot_time(fake_node(ssh=lambda command: printed(output, status)), ManualClock())


def test_time_without_power_is_no_boot_time() -> None:
    assert read(REAL).seconds == pytest.approx(16.56, abs=0.01)
    assert read(listed(86400)).seconds is None


def test_only_recent_boots_count_and_no_clock_that_was_set_back() -> None:
    assert read(listed(60, 430, 420, -3600, 700, 425, 440)).seconds == 420


@pytest.mark.parametrize("output", ["", "[]", listed(), " 0 63eed33f Sun 2026-12-27", "[1]", '[{"index": 0}, {}]', "3"])
def test_a_journal_that_does_not_tell_gives_the_longest_usual_allowance(output: str) -> None:
    assert (read(output).seconds, read(output).allowance) == (None, 1200)


@pytest.mark.parametrize(("seconds", "allowance"), [(9, 600), (420, 960), (900, 1920)])
def test_a_node_may_take_twice_as_long_as_before_and_always_ten_minutes(seconds: float, allowance: float) -> None:
    assert BootTime(seconds).allowance == allowance
