"""What ``pveha update`` does to each emptied node. No other run collects this file."""

import pytest

from pytest_pveha.api import fences, ha, write_stall


@pytest.mark.scenario("update")
@pytest.mark.destructive(blast="one emptied node", expected="6 min", breaks=("osd-noout", "update", "clean-reboot"))
@pytest.mark.needs(losses=1)
def test_update_of_one_node(node, update, nodes, run, objectives):
    """A node is updated and rebooted, and returns to the cluster with its storages."""
    elsewhere = update.guests
    run.watch(elsewhere, nodes)
    update.install_and_reboot()
    run.expect(ha.quorum_whole())
    run.expect(update.is_not_behind())
    run.expect(update.has_lost_nothing())

    run.claim(write_stall(elsewhere), at_most=objectives.write_stall)
    run.claim(fences(), none=True)
