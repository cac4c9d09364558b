"""A real night against an independent record of it. Fewer lines may tell less, but never anything false."""

from functools import cache
from itertools import combinations

import pytest

from pytest_pveha.incident.outages import Incident
from tests.simulated.cli.incident.incident_kit import at, examined, kinds, night, of_nodes, part

TRUTH = {
    "15:09:21": {"pve2": ("reboot", "15:09:58.39")},
    "15:11:10": {"pve1": ("reboot", "15:11:53.61")},
    "15:21:51": {"pve2": ("self-fenced", "15:22:51.85")},
    "15:31:03": {"pve2": ("self-fenced", "15:32:03.04")},
    "15:38:26": {"pve1": ("no-trace", "15:38:26.29")},
    "15:53:25": {"pve3": ("cut-off", "")},
    "15:56:46": {"pve2": ("self-fenced", "15:57:52.83")},
    "16:05:18": {"pve3": ("self-fenced", "16:06:22.42")},
    "16:08:55": {
        "pve1": ("self-fenced", "16:10:02.75"),
        "pve2": ("self-fenced", "16:09:57.84"),
        "pve3": ("cut-off", ""),
    },
}
"""The second in which each fault began → each node's kind, and when it stopped."""
KINDS = [{node: kind for node, (kind, _) in nodes.items()} for nodes in TRUTH.values()]
VAGUER = {
    "reboot": {"left", "unknown", "unfinished-shutdown"},
    "self-fenced": {"unknown", "stopped-without-quorum", "no-trace", "watchdog"},
}
KILLED = ("14:54:29.03", "15:20:52.20", "15:56:54.79")
"""When vm:101 was killed on its running node."""
IDS = {"node id 1": "pve1", "node id 2": "pve3", "node id 3": "pve2"}


@cache
def whole() -> Incident:
    return examined(night())


def assert_true(result: Incident) -> None:
    """Every loss is a true one, and no guest's start contradicts the whole journals."""
    seen = []
    for outage in result.outages:
        if outage.death:
            assert any(outage.began.low <= at(time) <= outage.began.high for time in KILLED)
        for loss in outage.losses:
            node = IDS.get(loss.node, loss.node)
            times = [t for t in TRUTH if node in TRUTH[t] and int(max(0, loss.began.low)) <= at(t) <= loss.began.high]
            assert times, (node, loss.kind, loss.began)
            kind, stopped = TRUTH[times[-1]][node]
            seen.append((times[-1], node))
            assert loss.kind in {kind, *VAGUER.get(kind, {"unknown"})}, seen[-1]
            assert loss.stopped is None or loss.stopped.low <= at(stopped) <= loss.stopped.high, seen[-1]
            known = {guest.sid: guest for guest in of_nodes(whole())[list(TRUTH).index(times[-1])].guests}
            for guest in (guest for guest in outage.guests if guest.source == loss.node):
                true = known[guest.sid].after
                assert guest.after.low <= true.high, (seen[-1], guest.sid)
                assert true.low <= guest.after.high, (seen[-1], guest.sid)
                assert guest.target in (None, known[guest.sid].target), (seen[-1], guest.sid)
    assert len(seen) == len(set(seen))


def test_every_outage_has_its_kind_and_none_is_invented() -> None:
    assert kinds(whole()) == KINDS
    assert [outage.guests[0].sid for outage in whole().outages if outage.death] == ["vm:101"] * len(KILLED)
    assert whole().doubts == []
    assert_true(whole())
    assert max(outage.began.high - outage.began.low for outage in of_nodes(whole())) <= 12
    assert (whole().journals.notes, whole().journals.missing) == ([], {})


@pytest.mark.parametrize(
    ("outage", "sid", "node", "down", "up"),
    [
        (0, "vm:102", "pve2", "15:09:48.81", "15:10:34.59"),
        (0, "ct:104", "pve2", "15:09:34.72", "15:10:21.01"),
        (2, "vm:102", "pve3", "15:22:52.08", "15:24:11.40"),
        (2, "vm:105", "pve2", "15:22:52.08", "15:29:46.62"),
        (4, "vm:101", "pve3", "15:38:26.34", "15:41:38.23"),
        (4, "ct:103", "pve3", "15:38:26.36", "15:41:26.89"),
        (8, "vm:102", "pve2", "16:09:57.98", "16:12:29.23"),
        (8, "ct:103", "pve1", "16:10:02.76", "16:12:24.44"),
    ],
)
def test_a_guest_starts_shortly_before_it_responds(outage: int, sid: str, node: str, down: str, up: str) -> None:
    (guest,) = (guest for guest in of_nodes(whole())[outage].guests if guest.sid == sid)
    assert guest.target == node
    assert guest.stopped.low <= at(down) <= guest.stopped.high
    assert guest.started
    assert at(up) - 25 < guest.started.low < at(up)


def test_the_chain_leads_from_the_links_to_the_start() -> None:
    chain = iter(step.line.kind for step in of_nodes(whole())[2].chain)
    assert all(kind in chain for kind in ("link-down", "quorum-lost", "watchdog-expired", "fenced", "started"))
    assert "it lost contact with pve1, pve3" in [step.says for step in of_nodes(whole())[2].chain]
    assert [len(outage.guests) for outage in of_nodes(whole())] == [3, 2, 3, 3, 2, 0, 3, 0, 5]


@pytest.mark.parametrize("nodes", [some for n in (1, 2) for some in combinations(("pve1", "pve2", "pve3"), n)], ids=str)
def test_missing_nodes_are_named_and_change_no_kind_of_the_others(nodes: tuple[str, ...]) -> None:
    result = examined(row for row in night() if row.node in nodes)
    assert_true(result)
    assert len(result.journals.missing) == 3 - len(nodes)
    for node in nodes:
        assert [one[node] for one in kinds(result) if node in one] == [one[node] for one in KINDS if node in one]


@pytest.mark.parametrize("seconds", [5, 30, 90, 300])
@pytest.mark.parametrize("node", ["pve1", "pve2", "pve3"])
def test_a_reset_may_lose_the_last_lines(node: str, seconds: int) -> None:
    end = at("16:13")
    clean = {row.boot for row in night() if row.text == "Journal stopped" or row.at > end}
    last = {row.boot: row.at for row in night()}
    result = examined(
        row for row in night() if row.boot in clean or row.node != node or row.at < last[row.boot] - seconds
    )
    assert_true(result)
    assert list(map(list, kinds(result))) == list(map(list, KINDS))


@pytest.mark.parametrize("node", ["pve1", "pve2", "pve3"])
def test_a_journal_that_ends_early_is_no_outage(node: str) -> None:
    result = examined(row for row in night() if row.node != node or row.at < at("15:20"))
    assert_true(result)
    assert len(of_nodes(result)) == len(TRUTH)
    assert [note for note in result.journals.notes if node in note]


@pytest.mark.parametrize(("node", "ahead"), [("pve1", 4.0), ("pve2", -200.0), ("pve3", 7200.0)])
def test_a_wrong_clock_is_corrected(node: str, ahead: float) -> None:
    result = examined(row._replace(at=row.at + ahead * (row.node == node)) for row in night())
    assert kinds(result) == KINDS
    assert_true(result)
    assert [note.split()[3] for note in result.journals.notes] == [node]


def test_the_lines_of_ha_alone_show_a_fence() -> None:
    result = examined(row for row in part("15:38", "15:45", "pve3") if row.unit.startswith("pve-ha"))
    assert kinds(result) == [{"pve1": "unknown"}]
    assert [guest.target for guest in result.outages[0].guests] == ["pve3", "pve3"]
    assert_true(result)
