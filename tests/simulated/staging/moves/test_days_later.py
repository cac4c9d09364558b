"""An undo may come days later. By then groups may have become rules, and colleagues have gone on working."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from pytest_pveha.logbook.kinds import ChangeLine, FaultPlan, NodeUpdate, RunOpen, SnapshotLine
from pytest_pveha.observe.state import settings
from pytest_pveha.observe.state.attribution import settings_as_left
from pytest_pveha.observe.state.snapshot import take
from pytest_pveha.staging.healing.since_the_run import recall
from pytest_pveha.staging.moves.failback import keep_ha_away
from tests.simulated.staging.moves.night_kit import HOME, Night, guest, local


@pytest.mark.slow
@pytest.mark.parametrize("restorer", ["run", "timer"])
def test_failback_is_given_back_after_groups_have_become_rules(restorer):
    night = Night(guest(201, ha=True), guest(202, ha=True, node="pve3"), version="8.4.14")
    store = night.world.pmxcfs.store
    store.groups["home"] = {"group": "home", "type": "group", "nodes": f"{HOME}:2,pve1:1,pve3:2"}
    for sid in ("vm:201", "vm:202"):
        night.resource(sid)["group"] = "home"
    night.resource("vm:101")["failback"] = 0
    night.empty()
    keep_ha_away(night.changes, HOME, protects=True)
    before = replace(take(night.observer), settings=settings.of_the_cluster(night.observer))
    object.__setattr__(night.world.spec, "version", "9.1.9")
    night.gate.play(90)
    assert (store.groups, night.resource("vm:202")["failback"]) == ({}, 0)
    now = settings.of_the_cluster(night.observer)
    assert settings.changed(settings_as_left(night.observer, before, now), now) == []

    if restorer == "run":
        assert (night.end(), list(store.rules)) == ([], ["ha-group-home"])
    else:
        keep_ha_away(night.changes, HOME, protects=False)
        night.alive = False
        night.gate.play(330)
    assert [night.resource(sid).get("failback") for sid in ("vm:101", "vm:201", "vm:202")] == [0, None, None]


@pytest.mark.parametrize("ha", [True, False])
def test_a_guest_that_a_colleague_has_started_and_retired_stays_down(ha):
    night = Night(local(201, ha=ha, boot_seconds=10))
    night.empty()
    for ask in (night.world.requests.start, night.world.requests.shut_down):
        ask(201, "anna@pve")
        night.gate.play(60)
    assert (night.end(), night.harm) == ([], [])
    night.gate.play(60)
    assert night.where(201) is None


@pytest.mark.slow
def test_a_guest_that_a_colleague_has_moved_while_it_was_shut_down_stays_down():
    night = Night(local(201))
    night.empty()
    night.world.guests[201].config_node = night.world.guests[201].disk_node = "pve3"
    night.gate.play(30)
    assert (night.heal(), night.where(201)) == ([], None)


@pytest.mark.slow
def test_a_guest_that_a_colleague_has_moved_on_stays_even_if_her_task_is_forgotten():
    night = Night(guest(201))
    night.empty()
    target = night.where(201)
    (third,) = {"pve1", "pve3"} - {target}
    night.world.requests.migrate(201, third, "anna@pve")
    night.gate.play(60)
    night.world.nodes[target].tasks.clear()
    assert (night.heal(), night.where(201)) == ([], third)


@pytest.mark.slow
def test_a_new_guest_with_the_number_of_ours_is_not_moved():
    night = Night(guest(201))
    night.empty()
    target = night.where(201)
    removal = night.world.open_task(night.world.nodes[target], "qmdestroy", "201", "anna@pve")
    night.world.close_task(removal, "OK")
    assert (night.heal(), night.where(201)) == ([], target)


def recalled(*more):
    found = {"vm:1": "running@a", "vm:2": "running@a", "vm:3": "running@a"}
    data = [
        RunOpen(pve={"a": "9.1.9"}, software={"a": {"packages": {"qemu-server": "9.1.6", "frr": "10"}}}),
        SnapshotLine("found", {"guests": found, "configured_at": 1.0}),
        ChangeLine("silent vm:3", guest="vm:3"),
        *more,
        SnapshotLine("left", {"guests": found | {"vm:2": "running@b"}}),
    ]
    observer = SimpleNamespace(left_to_others=set(), found_software={})
    recall(observer, [SimpleNamespace(kind=one.KIND, data=one.to_json(), test=None) for one in data])
    return observer


def test_a_heal_leaves_the_guests_alone_that_the_run_had_left_as_found():
    assert recalled().left_to_others == {"vm:1"}
    assert recalled(FaultPlan("power-cut-1")).left_to_others == set()


def test_a_heal_knows_the_software_that_the_run_found_unless_that_was_an_update():
    assert recalled().found_software == {"a": {"pve-manager": "9.1.9", "qemu-server": "9.1.6"}}
    assert recalled(NodeUpdate("a", "waiting")).found_software == {}
