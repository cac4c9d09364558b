"""What corosync tolerates, how its counters are read, and how the judge turns them into a margin."""

from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pytest_pveha.base.errors import Inconclusive, PreflightRefused, RuledOut, UsageError
from pytest_pveha.faults import saturation
from pytest_pveha.faults.saturation import Saturation, Stream, streams_in
from pytest_pveha.faults.slow_network import SlowNetwork, excess, impairment
from pytest_pveha.handles.cluster.ring_stats import LinkStats, Timeouts
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.inventory.responsibility import Consent, NeverTouch
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.measured import compare
from pytest_pveha.judge.measures import ring_margin
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.logbook.kinds import RingLine
from tests.support.fake_site import fake_node
from tests.support.journal_builder import TEST, Entry, accepted_run, chained

BOTH = {"nodes": ["n1", "n2"]}


@given(st.integers(1, 2048), st.integers(0, 9000), st.integers(50, 1_500_000), st.integers(1, 12))
def test_a_round_trip_is_found_in_knets_average(samples: int, average: int, microseconds: int, pings: int) -> None:
    """Its bounds contain the truth, also while the average is young, and are at most 2048 µs apart."""
    link = before = LinkStats(True, average, samples, 5000, 0)
    for _ in range(pings):  # as threads_rx.c does
        count = min(2048, link.samples + 1)
        link = LinkStats(True, (link.average * (count - 1) + microseconds) // count, count, link.pongs + 1, 0)
    low, high = link.round_trip_since(before) or (0, 0)
    assert low - 1e-6 <= microseconds / 1000 <= high + 1e-6 <= low + 2.049


@pytest.mark.parametrize(
    "now", [LinkStats(True, 900, 2048, 10, 0), LinkStats(True, 900, 3, 12, 0), LinkStats(True, 900, 2048, 2, 0)]
)
def test_no_round_trip_without_new_pings_of_the_same_daemon(now: LinkStats) -> None:
    assert now.round_trip_since(LinkStats(True, 100, 2048, 10, 0)) is None


@pytest.mark.parametrize(("token", "nodes"), [(1000, 2), (1650, 3), (3125, 3), (3650, 3), (6750, 32), (22500, 32)])
def test_the_default_is_well_within_the_timeouts(token: int, nodes: int) -> None:
    tolerated = Timeouts(token, token // 4, token // 2).tolerated(nodes)
    delay, jitter, loss = impairment(tolerated, None, None, 1)
    assert not excess(tolerated, delay, jitter, loss, has_spare=True)
    assert 0 < nodes * (delay + jitter) < token / 30
    assert 2 * (delay + jitter) < token / 25


def test_no_default_where_the_ping_timeout_leaves_no_room() -> None:
    with pytest.raises(PreflightRefused, match="no room for a delay"):
        impairment(Timeouts(3000, 1000, 1100).tolerated(3), None, None, 0)


@pytest.mark.parametrize(
    ("values", "named"),
    [
        ((20, None, 0), "delay: 20 has no unit"),
        (("2 min", None, 0), "more than a minute"),
        (("5 ms", "6 ms", 0), "jitter='6 ms'"),
        ((None, None, 101), "loss=101"),
        ((None, None, "1 %"), "loss='1 %'"),
        ((None, None, float("nan")), "loss=nan"),
        (("0 ms", None, 0), "neither a delay nor a loss"),
    ],
)
def test_impossible_values_are_named(values: tuple[Any, Any, Any], named: str) -> None:
    with pytest.raises(UsageError, match=named):
        impairment(124, *values)


@pytest.mark.parametrize(("values", "has_spare"), [((100, 25, 0), True), ((5, 0, 2.5), True), ((5, 0, 0.1), False)])
def test_more_than_is_tolerated_may_take_the_site(values: tuple[float, float, float], has_spare: bool) -> None:
    """It needs the consent to a reset, and the nodes undo it before a watchdog expires."""
    gentle = SlowNetwork("tag", ("n1",), (), (), (("n1", 1), ("n2", 2), ("n3", 3)), (3125, 781, 1562), 25)
    strong = replace(gentle, excess=excess(124, *values, has_spare=has_spare), brief=40.0)
    old = Consent.model_construct(site_reset=False)
    assert (gentle.reach.nodes, gentle.reach.site_wide, gentle.beyond(old)) == (frozenset(), False, "")
    assert (strong.reach.nodes, strong.reach.site_wide, strong.reach.act.undone_by) == ({"n1", "n2", "n3"}, True, 40)
    assert strong.beyond(old).startswith("consent.site_reset: ")


def facts(*lines: RingLine) -> TestFacts:
    entries = [Entry(line.KIND, line.to_json(), TEST) for line in lines]
    return gather(chained([*accepted_run(), *entries])).tests[TEST]


CALM = RingLine("n1", 3000, 200, 0, 0, "n2", 0, 1.0, 3.0)


def test_the_margin_is_the_worst_of_all_nodes() -> None:
    test = facts(CALM, RingLine("n2", 3000, 600, 0, 4, "n1", 1, 58.0, 60.0), replace(CALM, retransmits=1))
    latency = ring_margin.judge_worst_latency(test, "cluster", BOTH)
    assert (latency.low, latency.high) == (58, 60)
    assert latency.about == "n2 → n1 on link 1, 2 % of the token timeout of 3000 ms"
    assert ring_margin.judge_token_wait(test, "cluster", BOTH).value == 600
    assert ring_margin.judge_resent_messages(test, "cluster", BOTH).value == 5


def test_a_lost_token_misses_the_timeout() -> None:
    test = facts(CALM, replace(CALM, node="n2", tokens_lost=1))
    assert compare(ring_margin.judge_token_wait(test, "cluster", BOTH), "at_most", 3000) == "rejected"


@pytest.mark.parametrize("other", [(), (RingLine("n2", 3000, 200),)], ids=["unread", "no-pings"])
def test_no_margin_without_a_round_trip_of_each_node(other: tuple[RingLine, ...]) -> None:
    with pytest.raises(Inconclusive, match="n2"):
        ring_margin.judge_worst_latency(facts(CALM, *other), "cluster", BOTH)


@pytest.mark.parametrize("spared", [(), ("vm:101",)])
def test_a_full_network_would_reach_every_guest(spared: tuple[str, ...]) -> None:
    fault = Saturation("tag", ("n1",), "storage", (), (), (3125, 781, 1562), 40.0)
    assert bool(fault.beyond(Consent.model_construct(never_touch=NeverTouch(guests=spared)))) is bool(spared)


@pytest.mark.parametrize(("senders", "gbits", "fills"), [(1, 25, True), (1, 40, False), (2, 40, True), (3, 100, False)])
def test_a_link_that_ssh_cannot_fill_is_not_tried(
    senders: int, gbits: int, fills: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The test would end as not proven, night after night."""
    monkeypatch.setattr(saturation.migration, "refusals", lambda node, peers: dict.fromkeys(peers, ""))
    nics = (("eno1", 1000.0 * gbits),)
    streams = tuple(Stream(f"n{number}", "n9", "10.0.0.9", True, nics) for number in range(senders))
    observer = SimpleNamespace(site=SimpleNamespace(nodes={name: None for name, *_ in streams}))
    with nullcontext() if fills else pytest.raises(RuledOut, match=f"n9 has {gbits} Gbit/s"):
        Saturation("tag", ("n1",), "storage", streams, (), (3125, 781, 1562), 40.0).preflight(observer)


@pytest.mark.parametrize(
    ("speeds", "nics", "sent"),
    [
        pytest.param([10, 10], "a", ["1>2a"], id="two-nodes"),
        pytest.param([10, 10, 10], "a", ["1>3a", "2>3a"], id="the-last-receives"),
        pytest.param([10, 1, 10], "a", ["1>2a", "3>2a"], id="the-slowest-receives"),
        pytest.param([1, 10, 10, 10, 1], "a", ["2>5a", "3>5a", "4>5a"], id="the-three-fastest-send"),
        pytest.param([10, 10, 10], "ab", ["1>3a", "2>3a", "1>2b", "3>2b"], id="a-receiver-for-each-network"),
        pytest.param([10, 10, 10], "aa", ["1>3a", "2>3a"], id="vlans-of-one-nic"),
        pytest.param([10], "a", [], id="alone"),
    ],
)
def test_several_nodes_send_to_one(
    speeds: list[int], nics: str, sent: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each letter of ``nics`` is a network on the NIC of that name."""
    of_node = {str(number): speed for number, speed in enumerate(speeds, 1)}
    monkeypatch.setattr(saturation, "link_to", lambda node, address: address[-1])
    monkeypatch.setattr(saturation.nic_load, "nics", lambda wired, link: {link})
    monkeypatch.setattr(saturation.nic_load, "speed", lambda node, nic: of_node[node.name])
    monkeypatch.setattr(saturation.migration, "known_by_file", lambda node: True)
    networks = [{name: name + nic for name in of_node} for nic in nics]
    streams = streams_in(networks, Nodes(map(fake_node, of_node)), dict.fromkeys(of_node))
    assert [f"{name}>{address}" for name, _, address, *_ in streams] == sent
    assert all(ports == ((address[-1], of_node[peer]),) for _, peer, address, _, ports in streams)
