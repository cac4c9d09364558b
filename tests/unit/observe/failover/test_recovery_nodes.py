"""HA's choice of a node for each guest of a lost node."""

from collections.abc import Mapping
from typing import Any

import pytest

from pytest_pveha.handles.cluster.cluster import HaService, Rules
from pytest_pveha.observe.failover.placement import NOWHERE, HaState, places
from pytest_pveha.observe.failover.scheduler import Load, Size

GIB = 2**30


def state(
    guests: Mapping[str, str],
    *rules: Mapping[str, str],
    nodes: Mapping[str, int] | None = None,
    resources: Mapping[str, Mapping[str, str]] | None = None,
    groups: Mapping[str, Mapping[str, str]] | None = None,
    **more: Any,
) -> HaState:
    """Return nodes with so many GiB, and guests of 4 GiB whose places read ``n1`` or ``stopped@n1``."""
    loads = {name: Load(Size(16, gib * GIB)) for name, gib in (nodes or {"n1": 64, "n2": 64, "n3": 64}).items()}
    services = {
        sid: HaService(word or "started", node, True)
        for sid, at in guests.items()
        for word, _, node in [at.rpartition("@")]
    }
    configured = {sid: (resources or {}).get(sid, {}) for sid in guests}
    named = {f"rule{number}": rule for number, rule in enumerate(rules)}
    more = {"sizes": dict.fromkeys(guests, Size(2, 4 * GIB)), "services": services} | more
    return HaState(loads, rules=Rules(named, groups, configured, nodes=frozenset(loads)), **more)


def chosen(ha: HaState, *lost: str) -> dict[str, str]:
    return {sid: "|".join(sorted(place.nodes)) for sid, place in places(ha, lost or ["n1"]).items()}


def on(nodes: str, sids: str, **more: str) -> dict[str, str]:
    return {"type": "node-affinity", "nodes": nodes, "resources": sids, **more}


def kept(affinity: str, sids: str) -> dict[str, str]:
    return {"type": "resource-affinity", "affinity": affinity, "resources": sids}


def test_basic_scheduler_takes_the_node_with_fewest_guests_in_the_order_of_ids_as_texts() -> None:
    ha = state({"vm:20": "n1", "vm:100": "n1", "ct:300": "n1", "vm:5": "n2"})
    assert list(chosen(ha).items()) == [("ct:300", "n3"), ("vm:100", "n2"), ("vm:20", "n3")]


def test_stopped_guest_is_recovered_and_counted_but_a_disabled_or_failed_one_is_not() -> None:
    guests = {"vm:1": "stopped@n1", "vm:2": "error@n1", "vm:3": "stopped@n1", "vm:4": "n1", "vm:5": "stopped@n3"}
    assert chosen(state(guests, resources={"vm:1": {"state": "disabled"}})) == {"vm:3": "n2", "vm:4": "n3"}


@pytest.mark.parametrize(("counts", "nodes"), [(True, "n3"), (False, "n2"), (None, "n2|n3")])
def test_guests_without_ha_count_only_in_newer_versions(counts: bool | None, nodes: str) -> None:
    assert chosen(state({"vm:1": "n1"}, others={"vm:9": "n2"}, counts_others=counts)) == {"vm:1": nodes}


@pytest.mark.parametrize(
    ("rule", "nodes"),
    [
        (on("n1:3,n3:2,n2:1", "vm:1"), "n3"),
        (on("n1", "vm:1"), "n2"),
        (on("n1", "vm:1", strict="1"), NOWHERE),
        (on("n2", "vm:1", affinity="negative"), "n3"),
        (on("n3", "vm:1", disable="1"), "n2"),
        (on("n3", "vm:1", weight="3"), "n2|n3"),
    ],
)
def test_node_affinity_comes_before_the_scheduler(rule: Mapping[str, str], nodes: str) -> None:
    assert chosen(state({"vm:1": "n1"}, rule)) == {"vm:1": nodes}


@pytest.mark.parametrize(("group", "nodes"), [({"nodes": "n3"}, "n3"), ({"nodes": "n1", "restricted": "1"}, NOWHERE)])
def test_group_acts_like_a_node_affinity(group: Mapping[str, str], nodes: str) -> None:
    assert chosen(state({"vm:1": "n1"}, resources={"vm:1": {"group": "g"}}, groups={"g": group})) == {"vm:1": nodes}


def test_partners_share_a_node_its_affinity_and_their_rivals() -> None:
    guests = {"vm:1": "n1", "vm:2": "n1"}
    pair = kept("positive", "vm:1,vm:2")
    assert chosen(state(guests, pair)) == {"vm:1": "n2", "vm:2": "n2"}
    assert chosen(state(guests, pair, on("n3", "vm:2"))) == {"vm:1": "n3", "vm:2": "n3"}
    crowded = guests | {"vm:3": "n2", "vm:4": "n3", "vm:5": "n3"}
    assert chosen(state(crowded, pair, kept("negative", "vm:2,vm:3"))) == {"vm:1": "n3", "vm:2": "n3"}


def test_rivals_can_leave_no_node_even_under_a_rule_that_is_not_strict() -> None:
    ha = state({"vm:1": "n1", "vm:2": "n2"}, kept("negative", "vm:1,vm:2"), on("n1,n2", "vm:1"))
    assert chosen(ha) == {"vm:1": NOWHERE}


def test_guest_returns_to_the_node_that_it_left_for_maintenance() -> None:
    assert chosen(state({"vm:1": "n1"}, services={"vm:1": HaService("started", "n1", True, "n3")})) == {"vm:1": "n3"}


def test_static_scheduler_fills_the_larger_node_first() -> None:
    ha = state(dict.fromkeys(("vm:1", "vm:2", "vm:3"), "n1"), nodes={"n1": 64, "n2": 16, "n3": 256}, mode="static")
    assert set(chosen(ha).values()) == {"n3"}


def test_static_tie_goes_by_name_only_between_two_nodes() -> None:
    assert chosen(state({"vm:1": "n1"}, mode="static")) == {"vm:1": "n2"}
    four = dict.fromkeys(("n1", "n2", "n3", "n4"), 64)
    assert chosen(state({"vm:1": "n1"}, nodes=four, mode="static")) == {"vm:1": "n2|n3|n4"}


@pytest.mark.parametrize("more", [{"mode": "dynamic"}, {"mode": "static", "rebalances": True}, {"mode": "psychic"}])
def test_unknowable_choice_is_every_node_that_the_rules_allow(more: dict[str, Any]) -> None:
    ha = state({"vm:1": "n1", "vm:2": "n1"}, on("n3", "vm:2"), **more)
    assert chosen(ha) == {"vm:1": "n2|n3", "vm:2": "n3"}
    assert [bool(place.why_unsure) for place in places(ha, ["n1"]).values()] == [True, False]


def test_two_lost_nodes_may_be_fenced_in_either_order() -> None:
    ha = state({"vm:1": "n1", "vm:2": "n2"}, nodes=dict.fromkeys(("n1", "n2", "n3", "n4", "n5"), 64))
    assert chosen(ha, "n1", "n2") == {"vm:1": "n3|n4", "vm:2": "n3|n4"}


THREE = {"vm:1": "n1", "vm:2": "n2", "vm:3": "n3"}
FOUR_NODES = dict.fromkeys(("n1", "n2", "n3", "n4"), 64)


@pytest.mark.parametrize(
    ("guests", "rules", "nodes", "expected"),
    [
        (THREE, [kept("negative", "vm:1,vm:2,vm:3")], None, {NOWHERE}),
        (THREE, [kept("negative", "vm:1,vm:2,vm:3")], FOUR_NODES, {"n2", "n3", "n4"}),
        (THREE, [kept("negative", "vm:1,vm:2"), kept("negative", "vm:1,vm:3")], None, {"n2", "n3", NOWHERE}),
        (THREE | {"vm:3": "stopped@n3"}, [kept("negative", "vm:1,vm:2,vm:3")], None, {"n2", "n3"}),
        (THREE, [kept("negative", "vm:1,vm:2"), on("n2", "vm:2", strict="1")], None, {"n3"}),
    ],
)
def test_rebalancing_moves_a_rival_only_to_a_node_that_its_rules_leave_it(
    guests: dict[str, str], rules: list[dict[str, str]], nodes: dict[str, int] | None, expected: set[str]
) -> None:
    ha = state(guests, *rules, nodes=nodes, mode="dynamic", rebalances=True)
    assert places(ha, ["n1"])["vm:1"].nodes == expected
