"""A default that a newer API spells out is nobody's change, and any other value is one."""

import pytest

from pytest_pveha.acceptance.changes import SiteState, differences
from pytest_pveha.observe.state import configuration, settings
from pytest_pveha.results.comparison import changes as between_runs

HOME = "nodes=pve1 resources=vm:101 type=node-affinity"
APART = "resources=vm:101,vm:102 type=resource-affinity"


@pytest.mark.parametrize(
    ("name", "old", "new", "is_change"),
    [
        ("HA rule home", HOME, f"affinity=positive {HOME}", False),
        ("HA rule home", f"affinity=positive {HOME}", f"disable=0 {HOME} strict=0", False),
        ("HA rule home", HOME, f"affinity=negative {HOME}", True),
        ("HA rule home", HOME, f"{HOME} strict=1", True),
        ("HA rule home", HOME, f"{HOME} weight=1", True),
        ("HA rule apart", APART, f"affinity=positive {APART}", True),
        ("HA group left", "nodes=pve1", "nodes=pve1 nofailback=0 restricted=0", False),
        ("HA resource vm:101", "type=vm", "auto-rebalance=1 failback=1 max_restart=1 state=started type=vm", False),
        ("HA resource vm:101", "type=vm", "failback=0 type=vm", True),
        ("HA resource vm:101", "max_restart=10 type=vm", "max_restart=1 type=vm", True),
    ],
)
def test_only_another_value_is_a_change(name: str, old: str, new: str, is_change: bool) -> None:
    found = {name: old}
    now = {name: new}
    assert bool([*settings.changes(found, now), *settings.by_others(found, now)]) == is_change
    assert bool(differences(SiteState(settings=found), SiteState(settings=now))) == is_change
    assert bool(settings.placed_otherwise(found, now, now)) == (is_change and name.startswith("HA rule"))


@pytest.mark.parametrize(
    ("new", "is_change"), [("shutdown_policy=conditional", False), ("shutdown_policy=migrate", True)]
)
def test_an_option_that_is_not_set_has_its_default(new: str, is_change: bool) -> None:
    name = "datacenter option ha"
    assert bool(settings.changes({name: "not set"}, {name: new})) == is_change


@pytest.mark.parametrize(
    ("more", "is_change"),
    [
        ({"auto-rebalance": "1", "failback": "1", "state": "started"}, False),
        ({"failback": "0"}, True),
        ({"state": "stopped"}, True),
        ({"comment": "it's new"}, True),
    ],
)
def test_the_stored_configuration_of_a_resource_is_compared_alike(more: dict[str, str], is_change: bool) -> None:
    rows = ({"type": "vm"}, {"type": "vm", **more})
    found, now = ({"HA resources": {"vm:101": configuration._resource(row)}} for row in rows)
    assert bool(configuration.changes(found, now)) == is_change
    assert bool(between_runs.changes(*({"site": {"configuration": one}} for one in (found, now)))) == is_change
