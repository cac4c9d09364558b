"""The emptied node is in maintenance while its command runs, and for as long as it is unproven."""

import pytest

from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.faults.safety.objections.survey import Terms
from pytest_pveha.handles.cluster.cluster import RunningTask
from pytest_pveha.logbook.open_runs import awaited_node
from pytest_pveha.staging.moves.changes import Unproven
from tests.simulated.staging.moves.night_kit import HOME, TEST_GUEST, Night, guest, local
from tests.support.servers_kit import shell


def taken_out(*guests):
    night = Night(*guests or [guest(201, ha=True)])
    night.empty()
    night.stage.servicing.take_out(HOME)
    return night


def state_of(night):
    return night.site.cluster.manager().nodes[HOME]


def test_the_node_has_no_guest_no_watchdog_and_is_not_master():
    night = Night(guest(201, ha=True))
    night.world.nodes[HOME].crm.hurry()
    night.empty()
    assert night.site.cluster.manager().master == HOME
    night.stage.servicing.take_out(HOME)
    assert (state_of(night), night.site.cluster.guests_on(HOME)) == ("maintenance", {})
    assert not night.site.nodes[HOME].watchdog_has_clients()
    assert night.site.cluster.manager().master != HOME


def test_a_node_with_an_ha_guest_is_refused_because_maintenance_would_migrate_it():
    night = Night(guest(201, ha=True))
    with pytest.raises(PreflightRefused, match="HA would migrate vm:201"):
        night.stage.servicing.take_out(HOME)
    assert (night.end(), state_of(night), night.where(201)) == ([], "online", HOME)


@pytest.mark.slow
def test_ha_does_not_fence_a_node_that_stays_away_for_long_with_a_stopped_guest():
    night = Night(guest(201, ha=True))
    shell(night.gate, "ha-manager set vm:201 --state stopped")
    night.site.clock.sleep(60)
    night.empty()
    night.stage.servicing.take_out(HOME)
    night.world.shutdown(HOME, reboot=False)
    states = set()
    night.sim.every(5, lambda: states.add(night.world.pmxcfs.store.manager["node_status"][HOME]))
    night.site.clock.sleep(600)
    assert "fence" not in states
    assert state_of(night) == "maintenance"


@pytest.mark.slow
def test_a_playbook_may_end_the_maintenance():
    night = taken_out()
    shell(night.gate, f"ha-manager crm-command node-maintenance disable {HOME}")
    night.stage.servicing.keep_out(HOME)
    night.site.clock.sleep(60)
    assert state_of(night) == "maintenance"


@pytest.mark.slow
def test_ha_starts_a_new_test_guest_on_the_node_that_is_put_back():
    night = taken_out()
    night.stage.servicing.put_back(HOME)
    assert (state_of(night), night.where(TEST_GUEST)) == ("online", HOME)


@pytest.mark.slow
def test_a_node_on_which_only_qm_can_start_a_guest_is_not_put_back():
    night = taken_out()
    started_by_ha = {"started", "relocate"}

    def start_error(error, one, node):
        service = night.world.pmxcfs.store.manager["service_status"].get(f"vm:{one.vmid}", {})
        return "the LRM can't load a module" if node.name == HOME and service.get("state") in started_by_ha else error

    night.sim.replace("start_error", start_error)
    with pytest.raises(PreflightRefused, match=f"HA couldn't start vm:{TEST_GUEST} on {HOME}"):
        night.stage.servicing.put_back(HOME)


def test_an_unproven_node_ends_up_in_maintenance_until_it_is_released():
    night = taken_out()
    night.stage.servicing.distrust(HOME)
    night.stage.servicing.put_back(HOME)
    night.end()
    assert (state_of(night), awaited_node(night.changes.lines)) == ("maintenance", HOME)
    night.changes.close(Unproven(HOME))
    assert (night.heal(), state_of(night), night.where(201)) == ([], "online", HOME)


@pytest.mark.parametrize("fails_late", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_a_guest_that_cannot_leave_runs_on_the_unproven_node_and_ha_leaves_it_alone(fails_late):
    night = taken_out(local(202, ha=True))
    night.stage.servicing.distrust(HOME)
    if fails_late:
        night.stage.servicing.put_back(HOME)
    night.end()
    assert (night.where(202), night.resource("vm:202")["state"], state_of(night)) == (HOME, "ignored", "maintenance")
    assert awaited_node(night.changes.lines) == HOME
    night.changes.close(Unproven(HOME))
    assert (night.heal(), night.resource("vm:202")["state"]) == ([], "started")


@pytest.mark.parametrize(
    ("kind", "node", "waits"), [("vzdump", "pve1", False), ("vzdump", HOME, True), ("qmigrate", "pve1", True)]
)
def test_the_reboot_waits_only_for_work_that_may_concern_the_node(kind, node, waits):
    task = RunningTask(type=kind, id="101", node=node)
    assert Terms(None).waits_for(task)
    assert Terms(None, finishing=HOME).waits_for(task) == waits
