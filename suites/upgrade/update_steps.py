"""What ``pveha update`` does to each emptied node. No other run collects this file."""

import pytest

from pytest_pveha.judge import fences, write_stall
from pytest_pveha.observe import ha


@pytest.mark.destructive(blast="one emptied node", expected="15 min", breaks=("osd-noout", "update", "clean-reboot"))
@pytest.mark.needs(losses=1)
def test_update_of_one_node(node, update, nodes, guests, run, objectives):
    """A node is updated and rebooted, and returns to the cluster with its storages."""
    elsewhere = guests.off(node, at_least=0)
    run.watch(elsewhere, nodes)
    with update.prepared():
        update.run_command()
        update.reboot()
    run.expect(ha.quorum_whole())

    run.claim(write_stall(elsewhere), at_most=objectives.write_stall)
    run.claim(fences(), none=True)
