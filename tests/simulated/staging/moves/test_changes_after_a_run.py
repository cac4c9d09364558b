"""What a colleague does between a run's death and its heal stays. What our fault has caused is repaired."""

from types import SimpleNamespace

import pytest

from pytest_pveha.base.errors import HealFailed
from pytest_pveha.faults.guest import GuestKilled, GuestMoved
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.logbook.journal import read
from pytest_pveha.logbook.kinds import FaultPlan, Note, ProductionLine
from pytest_pveha.observe.observer import Observer
from pytest_pveha.staging.healing.heal_all import _rebuild_folder
from pytest_pveha.staging.healing.since_the_run import recall
from pytest_pveha.staging.healing.site_as_found import heal_site
from tests.simulated.staging.moves.night_kit import HOME, Night, guest
from tests.simulated.staging.moves.test_changes_before_a_fault import (
    ANNA,
    healer,
    in_a_test,
    lose_power,
    migrate,
    night_with,
)
from tests.simulated.staging.moves.test_failed_calls import fail_once


def later(night: Night, monkeypatch) -> Observer:
    """Return the observer of a heal that begins when the cluster's list of tasks has forgotten all."""
    night.site.clock.sleep(90)
    monkeypatch.setattr(Cluster, "recent_tasks", lambda *_: ())
    return healer(night, "pveha heal")


def test_a_colleagues_stop_and_migration_stay_and_a_crashed_guest_is_started(monkeypatch):
    night, found = night_with(guest(110), guest(111, node="pve1", onboot=False))
    lose_power(night, found, "pve1")
    (chosen,) = {"pve2", "pve3"} - {night.where(101)}
    migrate(night, chosen)
    night.world.requests.shut_down(110, ANNA)
    heal_site(later(night, monkeypatch), found, 600)
    assert [night.where(vmid) for vmid in (101, 110, 111)] == [chosen, None, "pve1"]


@pytest.mark.slow
def test_a_migration_before_our_fault_does_not_explain_a_failover(monkeypatch):
    night, found = night_with()
    migrate(night, "pve3", "pve1")
    lose_power(night, found, "pve1")
    heal_site(later(night, monkeypatch), found, 600)
    assert night.where(101) == "pve1"


@pytest.mark.slow
def test_a_guest_that_obeyed_our_shutdown_of_its_node_is_started(monkeypatch):
    night, found = night_with(guest(110, onboot=False))
    night.world.shutdown(HOME, True)
    night.site.clock.sleep(500)
    assert night.where(110) is None
    heal_site(later(night, monkeypatch), found, 600)
    assert night.where(110) == HOME


@pytest.mark.slow
@pytest.mark.parametrize(("seconds_after", "place"), [(0, "pve1"), (60, None)], ids=["the test", "a colleague"])
def test_an_ha_guest_that_a_test_had_asked_for_stays_stopped_only_for_a_colleague(monkeypatch, seconds_after, place):
    night, found = night_with()
    in_a_test(night, Note("the test itself calls shut_down", requested=["vm:101"]))
    night.site.clock.sleep(seconds_after)
    night.world.requests.shut_down(101, ANNA)
    observer = later(night, monkeypatch)
    observer.requested.add("vm:101")
    heal_site(observer, found, 600)
    assert night.where(101) == place


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "place"),
    [
        (GuestKilled("vm:101", "pve1", 1, ()), None),
        (GuestMoved("vm:101", "pve1", "pve2", alive=True), None),
        (GuestMoved("vm:101", "pve1", "pve2", alive=True), "pve3"),
    ],
)
def test_the_undo_of_a_guests_fault_keeps_what_a_colleague_did_to_that_guest(monkeypatch, fault, place):
    night, _ = night_with()
    in_a_test(night, FaultPlan(fault.kind))
    if place:
        migrate(night, place)
    else:
        night.world.requests.shut_down(101, ANNA)
    observer = later(night, monkeypatch)
    fault.heal(observer)
    night.site.clock.sleep(90)
    assert (night.where(101), fault.healed(observer).verdict) == (place, "yes")


def test_no_guest_is_started_or_moved_until_the_tasks_can_be_read(monkeypatch):
    night, found = night_with(guest(110, node="pve1", onboot=False))
    lose_power(night, found, "pve1")
    away = night.where(101)
    with monkeypatch.context() as broken:
        fail_once(broken, Cluster, "recent_tasks", times=1000)
        with pytest.raises(HealFailed, match=r"vm:110: running@pve1 → stopped@pve1.*on purpose: no answer"):
            heal_site(night.observer, found, 40)
    assert (night.where(101), night.where(110)) == (away, None)
    fail_once(monkeypatch, Cluster, "recent_tasks", times=4)
    heal_site(night.observer, found, 600)
    assert (night.where(101), night.where(110)) == ("pve1", "pve1")


@pytest.mark.parametrize("may_restart", [[], ["ct:120"]], ids=["not granted", "granted"])
def test_a_container_whose_node_has_failed_restarts_at_home_only_with_consent(monkeypatch, may_restart):
    night, found = night_with(guest(120, node="pve1", kind="ct", ha=True))
    ProductionLine(granted_restarts=["vm:101", *may_restart]).write_to(night.observer.write)
    lose_power(night, found, "pve1")
    if may_restart:
        heal_site(later(night, monkeypatch), found, 120)
    else:
        with pytest.raises(HealFailed, match="we don't move ct:120 to pve1, because the consent doesn't allow"):
            heal_site(later(night, monkeypatch), found, 120)
    assert (night.where(120) == "pve1") == bool(may_restart)


@pytest.mark.parametrize("granted", [None, [], ["ct:120"]])
def test_a_heal_from_another_machine_learns_the_granted_restarts_from_the_nodes(monkeypatch, tmp_path, granted):
    monkeypatch.setenv("PVEHA_STATE", str(tmp_path))
    night, _ = night_with()
    on_nodes = SimpleNamespace(run="0badcafe", about={"granted_restarts": granted}, changes={}, plans={})
    folder = _rebuild_folder(SimpleNamespace(name="unit", simulated=True), night.site, on_nodes, "pveha heal")
    recall(night.observer, read(folder / "journal.jsonl"))
    assert night.observer.granted_restarts == granted
