"""HA's automatic rebalancing stays off while an update has left the nodes with different versions."""

import pytest

from pytest_pveha.staging.moves import rebalancing
from tests.simulated.staging.moves.night_kit import HOME, Night

ON, OFF = ({"ha": "static", "ha-auto-rebalance": value} for value in (1, 0))


def crs(night):
    return night.world.pmxcfs.store.options["crs"]


def update(night, node, updated):
    """Play the node's turn up to its proof."""
    night.stage.empty(node)
    night.stage.servicing.distrust(node)
    updated.add(node)
    night.stage.servicing.trust(node)


def balanced(*updated):
    night = Night()
    updated = set(updated)
    night.world.pmxcfs.store.options["crs"] = dict(ON)
    night.sim.replace("node_version", lambda old, node: "9.3.1" if node.name in updated else old)
    return night, updated


def test_it_stays_off_between_two_turns_and_the_last_turn_switches_it_on():
    night, updated = balanced("pve1")
    update(night, HOME, updated)
    night.stage.empty(None)
    assert (crs(night), rebalancing.is_left_off(night.lines)) == (OFF, True)
    update(night, "pve3", updated)
    assert (night.end(), crs(night), rebalancing.is_left_off(night.lines)) == ([], ON, False)


@pytest.mark.slow
def test_neither_a_timer_nor_a_heal_switches_it_on_while_the_versions_differ():
    night, updated = balanced()
    update(night, HOME, updated)
    night.alive = False
    night.gate.play(400)
    assert (crs(night), night.heal(), crs(night)) == (OFF, [], OFF)


@pytest.mark.slow
@pytest.mark.parametrize(("ahead", "at_the_end"), [(("pve1", "pve3"), ON), ((), OFF)])
def test_a_later_run_switches_it_on_unless_the_update_was_finished_by_hand(ahead, at_the_end):
    night, updated = balanced(*ahead)
    night.world.pmxcfs.store.options["crs"] = dict(OFF)
    rebalancing.inherit(night.observer)
    update(night, HOME, updated)
    updated.update(night.world.nodes)
    assert (night.end(), crs(night)) == ([], at_the_end)
