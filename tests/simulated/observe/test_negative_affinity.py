"""A negative node affinity allows all other nodes, and a rule with an unknown setting is never read as usual."""

from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_pveha.cli.describe import guest_blocks, simulated_copy
from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.objections.guests import takeover
from pytest_pveha.handles.cluster.cluster import Cluster, GuestRow, Rules
from pytest_pveha.handles.cluster.ha_homes import homes, rightful, strangers
from pytest_pveha.handles.guests.guest import Guests, Nodes
from pytest_pveha.observe.answer import wrong, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.placement import by_the_rules
from pytest_pveha.readiness.checks import checks_about
from pytest_pveha.readiness.possible_nodes import Places, wherever_allowed
from pytest_pveha.scenario.guest_homes import Homes
from pytest_pveha.terms.finding import Code
from tests.support.api_kit import CLOCK, FIRST, THIRD, PlayedApi
from tests.support.fake_site import fake_observer
from tests.support.ha_kit import Site, guest
from tests.support.known_site import KnownSite
from tests.support.servers_kit import small_site

NODES = ("pve1", "pve2", "pve3")
NEVER = {"type": "node-affinity", "resources": "vm:101", "nodes": "pve3", "affinity": "negative", "strict": 1}
TOGETHER = {"type": "resource-affinity", "resources": "vm:101,vm:103", "affinity": "positive"}


def read(*rules: dict[str, Any]) -> Rules:
    """The rules as we read them from a cluster with the HA guests 101 and 103."""
    world = small_site()
    for order, rule in enumerate(rules):
        world.pmxcfs.store.rules[f"r{order}"] = {"rule": f"r{order}", "order": order, **rule}
    return Cluster(cast("Any", PlayedApi(world))).ha_rules(CLOCK.deadline(5))


def observer(rules: Rules) -> Observer:
    return fake_observer(nodes=NODES, guests=rules.resources, cluster=dict(ha_rules=rules))


def test_a_strict_rule_allows_all_other_nodes() -> None:
    rules = read(NEVER)
    assert rules.candidates() == {"vm:101": {"pve1", "pve2"}}
    assert homes(rules, NODES)["vm:101"] == {"pve1", "pve2"}
    assert rightful(rules, ["pve3"]) == {"vm:101": set()}
    assert by_the_rules(Guests([FIRST])).ask(observer(rules)).verdict == "yes"
    assert strangers(rules, ["pve1", "pve3"]) == []  # the rule doesn't name pve2


def test_another_rule_leaves_the_avoided_node_as_the_last_resort() -> None:
    rules = read(NEVER | {"strict": 0})
    assert rules.candidates() == {}
    assert rightful(rules, ["pve2", "pve3"]) == {"vm:101": {"pve2"}}
    assert rightful(rules, ["pve3"]) == {"vm:101": {"pve3"}}


def test_init_prefers_no_avoided_node_and_copies_the_rule() -> None:
    assert guest_blocks._homes(read(NEVER)) == {}
    assert guest_blocks._homes(read(NEVER | {"nodes": "pve1,pve3"})) == {"vm:101": "pve2"}
    assert simulated_copy._rules(cast("Any", SimpleNamespace(ha=read(NEVER), guests={"vm:101": None}))) == {
        "r0": {"affinity": "node", "guests": ["vm:101"], "nodes": {"pve3": 0}, "strict": True, "avoid": True}
    }


def objection(rules: Rules, lost: str, online: tuple[str, ...] = NODES) -> str | None:
    rows = [GuestRow("vm:101", "a", "pve1", "running", None, 1), GuestRow("vm:103", "b", "pve3", "running", None, 1)]
    survey = KnownSite(
        online=frozenset(online),
        free_memory=dict.fromkeys(online, 8),
        guests={row.sid: row for row in rows},
        moving=frozenset(rules.resources),
        rules=rules.followed | {name: rule for name, rule in (rules.rules or {}).items() if name not in rules.followed},
    )
    return next((finding.code for finding in takeover(survey, Reach(frozenset({lost})))), None)


def test_the_interlock_counts_on_the_other_nodes_alone() -> None:
    assert objection(read(NEVER), "pve1", ("pve1", "pve2")) is None
    assert objection(read(NEVER), "pve1", ("pve1", "pve3")) == "no-node-allowed"


def test_simulated_ha_avoids_the_node() -> None:
    never = {"name": "never", "affinity": "node", "guests": ["vm:101"], "nodes": ["pve2"], "avoid": True}
    site = Site(guest(101, "pve2"), rules=[never])
    site.play(60)
    assert site.running(101) in (["pve1"], ["pve3"])


@pytest.mark.parametrize("nodes", ["pve1,pve2,pve3", "pve3:2"])
def test_ha_ignores_a_negative_rule_with_all_nodes_or_priorities(nodes: str) -> None:
    rules = read(NEVER | {"nodes": nodes})
    assert (list(rules.broken), rules.candidates()) == (["r0"], {})


def test_everything_that_proxmox_returns_is_known() -> None:
    whole = {"affinity": "positive", "nodes": "pve1:5,pve2:5", "comment": "two\nlines", "disable": 0, "digest": "0d15"}
    assert read(NEVER | whole, TOGETHER | {"comment": "", "disable": 0}).untold() == {}
    assert read(NEVER | {"weight": 3, "disable": 1}).untold() == {}


@pytest.mark.parametrize(
    "setting", [{"weight": 3}, {"zones": ["a"]}, {"affinity": "neutral"}, {"strict": 2}, {"type": "zone-affinity"}]
)
def test_an_unknown_setting_is_cant_tell_for_its_guests_alone(setting: dict[str, Any]) -> None:
    rules = read(NEVER | setting)
    assert rules.candidates() == {}
    assert list(rules.untold()) == ["vm:101"]
    answers = {
        check.name: (check.ask(observer(rules)), check.blocks)
        for check in checks_about("site")
        if "rules" in check.name
    }
    assert {name: (answer.verdict, blocks) for name, (answer, blocks) in answers.items()} == {
        "rules": ("yes", True),
        "rules-known": ("no", False),
    }
    assert objection(rules, "pve1") == "ha-rule-not-understood"
    assert objection(rules, "pve3") is None
    assert by_the_rules(Guests([FIRST])).ask(observer(rules)).verdict == "cant_tell"
    assert by_the_rules(Guests([THIRD])).ask(observer(rules)).verdict == "yes"
    assert Homes(rules, Nodes(())).reached(Guests([FIRST])).ask(observer(rules)).verdict == "cant_tell"


def test_an_unknown_setting_reaches_partners() -> None:
    assert list(read(NEVER | {"weight": 3}, TOGETHER).untold()) == ["vm:101", "vm:103"]


@pytest.mark.parametrize(("lacking", "verdict"), [("", "yes"), ("vm:101", "cant_tell"), ("vm:103", "no")])
def test_the_gate_cant_tell_only_where_the_unknown_rule_matters(lacking: str, verdict: str) -> None:
    def ask(may: Places) -> Any:
        lacks = Code("lacks-a-disk", "pve3 lacks a disk of {subject}", "Add it")
        return wrong(lacks(lacking)) if lacking and "pve3" in may.get(lacking, NODES) else yes("")

    assert wherever_allowed(observer(read(NEVER | {"weight": 3})), ask).verdict == verdict
