"""A large site is probed at a capped rate: affected guests fast, and no guest less than once a second."""

import socket
from collections import defaultdict
from itertools import pairwise
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.observe.watchers import sampler
from pytest_pveha.observe.watchers.probe_rates import BUDGET, rates
from pytest_pveha.observe.watchers.sampler import FAST, PROBE_TIMEOUT, PortTarget, Sampler
from pytest_pveha.observe.watchers.sampler_process import SamplerProcess
from tests.support.fake_site import ManualClock


def ports(guests: int) -> dict[str, int]:
    return {f"vm:{number}": 1 for number in range(guests)}


@pytest.mark.parametrize(("guests", "fast"), [(6, 10), (100, 10), (250, 4)])
def test_an_ordinary_site_is_not_rationed(guests: int, fast: int) -> None:
    assert rates(ports(guests), {"vm:1"}, fast) == {}


@pytest.mark.parametrize(
    ("guests", "affected", "theirs", "others"), [(1000, 63, 10, 1), (200, 20, 10, 5), (1000, 500, 3, 1)]
)
def test_affected_guests_get_the_budget_first(guests: int, affected: int, theirs: int, others: int) -> None:
    found = rates(ports(guests), ports(affected).keys(), 10)
    assert list(found.values()) == [theirs] * affected + [others] * (guests - affected)


@pytest.mark.slow
@given(st.integers(334, 1500), st.integers(0, 1500), st.integers(3, 10), st.integers(1, 3))
def test_the_total_is_capped(guests: int, affected: int, fast: int, each: int) -> None:
    found = rates(dict.fromkeys(ports(guests), each), ports(affected).keys(), fast)
    assert 1 <= min(found.values()) <= max(found.values()) <= fast
    assert each * sum(found.values()) <= BUDGET + each * guests


def test_the_sampler_keeps_the_rates_evenly_and_no_change_leaves_a_gap(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sampler, "_more_files", lambda: sampler.FILES)
    asking = Sampler(ManualClock(late_tasks=True), lambda kind, data: None)
    asking.watch([PortTarget(sid, sid, "192.0.2.1", 80) for sid in ports(1000)])
    asked: defaultdict[str, list[int]] = defaultdict(list)

    def play(ticks: range) -> list[int]:
        """Return how many questions each tick has."""
        turns = {tick: asking._probes_for_tick(tick) for tick in ticks}
        for tick, (period, probes) in turns.items():
            assert period == FAST
            for probe in probes:
                asked[probe.name].append(tick)
        return [len(probes) for _, probes in turns.values()]

    asking.ration(rates(ports(1000), ports(60).keys(), 10))
    assert set(play(range(13))) == {100}
    asking.fast()
    assert set(play(range(13, 33))) == {60 + 94}
    assert asking._patience == PROBE_TIMEOUT  # a slow answer is still no outage
    asking.ration(rates(ports(1000), ports(500).keys(), 10))
    assert set(play(range(33, 50))) == {150 + 50}
    assert len(asked) == 1000
    assert max(later - earlier for ticks in asked.values() for earlier, later in pairwise(ticks)) == 10


@pytest.mark.slow
def test_the_sampler_of_a_real_site_gets_the_rates() -> None:
    lines: list[tuple[str, dict[str, Any]]] = []
    asking = SamplerProcess(lambda *line: lines.append(line))
    clock = LiveClock()
    with socket.create_server(("127.0.0.1", 0)) as guest:
        try:
            asking.ration({"vm:1": 10, "vm:2": 1})
            asking.fast()
            asking.watch([PortTarget(sid, sid, *guest.getsockname()) for sid in ("vm:1", "vm:2")])
            deadline = clock.deadline(60)
            while asking.good_since("vm:2") is None and not deadline.expired():
                clock.sleep(0.1)
        finally:
            asking.stop()
    asked = {data["subject"]: data["count"] for kind, data in lines if kind == "samples"}
    assert asked["vm:1"] >= 10 * asked["vm:2"] > 0  # the slow one has the tenth tick of each second
