"""HA starts a failed node's guests at once: the warning about `startup`, and what the outlook says of their company."""

from typing import Any

import pytest

from pytest_pveha.judge.guest_dependencies import are_kept_apart
from pytest_pveha.logbook.kinds import GuestOutlook, RecoveryTimes
from pytest_pveha.observe.condition import ask
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.readiness.check import CheckResult
from pytest_pveha.readiness.defaults import startup_ignored
from pytest_pveha.run.forecast.outlook import outlook
from tests.support.site_kit import site

SHOP = "vm:101"
DB = "vm:102"
LISTED = {"guests": [{"id": SHOP, "tier": "gold"}, {"id": DB, "tier": "gold"}]}
FOUR_NODES = {"nodes": {f"pve{number}": {} for number in range(1, 5)}}


def test_an_order_or_a_delay_of_an_ha_guest_only_warns(monkeypatch: pytest.MonkeyPatch) -> None:
    startups = {SHOP: "order=1", DB: "up=30", "vm:103": "down=60", "vm:104": "order=2"}
    played = [{"id": sid, "ha": sid != "vm:104", "settings": {"startup": text}} for sid, text in startups.items()]
    with site(monkeypatch, LISTED, guests=played) as observer:
        findings = CheckResult(startup_ignored, ask(startup_ignored.ask, observer)).findings
    assert [(list(found.fields["guests"]), found.counts) for found in findings] == [([SHOP, DB], False)]


def outlooks(monkeypatch: pytest.MonkeyPatch, homes: dict[str, str], **rules: Any) -> dict[str, GuestOutlook]:
    played = [{"id": sid, "node": node} for sid, node in homes.items()]
    with site(monkeypatch, LISTED | FOUR_NODES, guests=played, rules=rules) as observer:
        return dict(outlook(ClusterState(observer.site), {}, {}, RecoveryTimes()).guests)


def on(sid: str, *nodes: str, strict: bool = True) -> dict[str, Any]:
    return {"affinity": "node", "guests": [sid], "nodes": dict.fromkeys(nodes, 1), "strict": strict}


@pytest.mark.parametrize(
    ("rules", "is_apart"),
    [
        ({}, False),
        ({"apart": {"affinity": "negative", "guests": [SHOP, DB]}}, True),
        ({"shop": on(SHOP, "pve1", "pve2"), "db": on(DB, "pve3", "pve4")}, True),
        ({"shop": on(SHOP, "pve1", "pve2"), "db": on(DB, "pve3", "pve4", strict=False)}, False),
        ({"shop": on(SHOP, "pve1", "pve2"), "db": on(DB, "pve3", "pve2")}, False),
    ],
)
def test_only_a_binding_rule_keeps_guests_apart(
    rules: dict[str, Any], is_apart: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    guests = outlooks(monkeypatch, {SHOP: "pve1", DB: "pve3"}, **rules)
    assert are_kept_apart(guests[SHOP], DB, guests[DB]) is is_apart


@pytest.mark.parametrize("other", ["pve2", "pve3"])
def test_all_guests_of_a_node_may_start_together(other: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """They do if their node returns before its fence, wherever HA would have recovered them."""
    guests = outlooks(monkeypatch, {SHOP: "pve1", DB: "pve1"}, shop=on(SHOP, "pve1", "pve2"), db=on(DB, "pve1", other))
    assert guests[SHOP].starts_together == 2


def test_the_wait_for_a_worker_is_that_of_a_node_that_starts_all_its_guests(monkeypatch: pytest.MonkeyPatch) -> None:
    """After a fence, three nodes would start two containers each, with four workers."""
    containers = {f"ct:{vmid}": "pve3" for vmid in range(201, 207)}
    guests = outlooks(monkeypatch, containers)
    assert [guests[sid].waits > 2 * 46 for sid in containers] == [False] * 4 + [True] * 2


@pytest.mark.parametrize(
    ("sid", "rules", "lowest_id", "fails_back_to"),
    [
        ("ct:201", {}, "pve1", ""),
        ("ct:201", {"off": on("ct:201", "pve2", "pve3")}, "", ""),
        ("ct:201", {"home": on("ct:201", "pve2", strict=False)}, "pve1", "pve2"),
        ("vm:101", {"home": on("vm:101", "pve2", strict=False)}, "pve1", ""),
    ],
)
def test_the_rules_decide_which_returns_of_a_node_delay_a_guest(
    sid: str, rules: dict[str, Any], lowest_id: str, fails_back_to: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    guest = outlooks(monkeypatch, {sid: "pve2"}, **rules)[sid]
    assert (guest.lowest_id, guest.fails_back_to) == (lowest_id, fails_back_to)
