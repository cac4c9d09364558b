"""HA also moves guests by itself, as in a failback. A crash needs more evidence than an unexpected node."""

from dataclasses import replace

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import HealFailed, PreflightRefused
from pytest_pveha.faults.safety.dead_man import DeadMen
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.staging.moves import planned_moves
from pytest_pveha.staging.moves.changes import Moved
from pytest_pveha.staging.moves.guarded_moves import SETTLES, GuardedMoves
from pytest_pveha.staging.moves.move_watch import MoveWatch
from pytest_pveha.staging.moves.mover import EVERY, Goal, Mover
from pytest_pveha.terms.move_harm import CRASHED
from tests.simulated.staging.moves.night_kit import HOME, TEST_GUEST, Night, freeze, guest
from tests.support.provision_kit import RUN, Played


@pytest.mark.parametrize("seconds", [0, 4, 8, 12, 16, 20])
def test_a_test_guest_tries_the_routes_once_its_failback_is_over(seconds):
    night = Night(guest(110))
    night.world.requests.migrate(TEST_GUEST, "pve3", "root@pam")
    while night.where(TEST_GUEST) != "pve3":  # its rule prefers its home, so HA takes it back
        night.gate.park(1)
    night.gate.park(seconds)
    assert not str(GuardedMoves(night.changes, {}).try_routes(HOME, ["pve1"]))
    stops = [event["node"] for event in night.truth if event["kind"] == "guest_migrated"]
    assert (night.harm, stops[-2:]) == ([], ["pve1", HOME])


def found_on_a_third_node(played):
    """Return the watch of a move from pve1 to pve2, and the guest's row after HA has migrated it to pve3."""
    cluster = played.site.cluster
    move = planned_moves.prepare(played.observer, cluster.guests()["vm:101"], "pve2")
    watch = MoveWatch(played.observer, move, settles=0, boots=None)
    played.world.requests.migrate(101, "pve3", "root@pam")
    played.gate.park(90)
    return watch, cluster.guests()["vm:101"]


def test_a_vm_that_has_migrated_to_a_third_node_is_watched_there():
    watch, row = found_on_a_third_node(Played())
    watch.look(row, moving=False)
    assert (watch.harm, watch.works, watch.node) == (None, True, "pve3")


def test_a_failed_start_shows_that_ha_has_relocated_a_crashed_vm(monkeypatch):
    played = Played()
    guest_tasks = Cluster.guest_tasks
    watch, row = found_on_a_third_node(played)

    def with_failed_start(*words):
        tasks = [task for task in guest_tasks(*words) if task.type == "qmigrate"]
        return [*tasks, *(replace(task, type="qmstart", error="start failed") for task in tasks)]

    monkeypatch.setattr(Cluster, "guest_tasks", with_failed_start)
    watch.look(row, moving=False)
    assert watch.harm.code == CRASHED.name


def test_without_any_task_we_cannot_tell_how_a_vm_has_left(monkeypatch):
    played = Played()
    watch, row = found_on_a_third_node(played)
    monkeypatch.setattr(Cluster, "guest_tasks", lambda *words: [])
    watch.look(row, moving=False)
    played.gate.park(60)
    watch.look(row, moving=False)
    assert (watch.harm, watch.works) == (None, False)
    assert "no task shows how it has left pve1" in watch.unseen


def test_a_test_guest_that_ha_is_still_recovering_tries_no_route_and_has_not_crashed(monkeypatch):
    night = Night(nodes=[{"name": f"pve{number}", "nodeid": number, "boot_seconds": 5} for number in (1, 2, 3)])
    night.sim.power_off(night.world.nodes[HOME])
    while night.site.cluster.manager().services[f"vm:{TEST_GUEST}"].state != "fence":
        night.gate.park(5)
    night.sim.power_on(night.world.nodes[HOME])
    while HOME not in night.site.cluster.online_nodes():
        night.gate.park(1)
    monkeypatch.setattr(GuardedMoves, "_runs", lambda moves, row: True)  # the cluster's list lags
    moves = GuardedMoves(night.changes, {})
    assert not str(moves.try_routes(HOME, ["pve1"]))
    assert (night.harm, moves.passed_routes, night.where(TEST_GUEST)) == ([], {}, None)


@pytest.fixture
def night():
    """Return a site whose guests leave in three steps: the first alone, then four, then the last two."""
    return Night(*(guest(vmid, ha=True) for vmid in range(110, 117)), links=2)


def test_the_next_guests_leave_once_the_last_ones_have_settled_on_their_target(night):
    night.empty()
    arrivals = night.told("guest_migrated", "at")
    epoch = night.site.clock.now().utc / SECOND - night.sim.now
    asked = sorted(move.since - epoch for move in night.changes.of(Moved))
    assert (len(arrivals), night.harm) == (7, [])
    assert SETTLES <= asked[5] - arrivals[4] <= SETTLES + 3 * EVERY


def test_a_guest_that_freezes_while_it_settles_keeps_the_next_ones_at_home(night):
    def freeze_the_fifth(arrived, node):
        if len(night.told("guest_migrated")) == 5 and node != HOME:
            night.sim.after(SETTLES / 2, lambda: freeze(arrived))

    night.on_arrival(freeze_the_fifth)
    with pytest.raises((PreflightRefused, HealFailed)):
        night.empty()
    assert len(set(night.told("guest_migrated"))) == 5
    assert night.harm


def test_no_long_list_is_read_while_ha_moves_every_guest(monkeypatch):
    played = Played()
    states = []
    cluster = played.site.cluster
    running_tasks = Cluster.running_tasks

    def noting_the_state(*words):
        states.append(played.observer.last("service/vm:101"))
        return running_tasks(*words)

    monkeypatch.setattr(Cluster, "running_tasks", noting_the_state)
    monkeypatch.setattr(Mover, "_marks", lambda *_: [])
    Mover(played.observer, DeadMen(played.site, RUN), {"vm:101": Goal("pve2")}).reach("vm:101 is on pve2")
    assert (cluster.guests()["vm:101"].node, set(states)) == ("pve2", {"started@pve1", "started@pve2"})
