"""The server of a shared storage stops answering: guests wait for it, and HA does nothing."""

import pytest

from pytest_pveha.judge import (
    downtime,
    failed_requests,
    fences,
    ha_acts,
    lost_writes,
    restarts,
    write_stall,
)
from pytest_pveha.observe import ha, storages
from pytest_pveha.readiness.storage import redundant


@pytest.mark.destructive(
    blast="the guests whose disks lie there: their writes hang", expected="2 min", breaks=("storage-cut",)
)
@pytest.mark.needs(storages=True)
def test_guests_outlast_a_silent_server(served, nodes, guests, faults, run, objectives):
    """Guests whose storage stops responding for 30 seconds wait and go on without errors, and HA moves none."""
    waiting = guests.with_disk_on(served)
    run.watch(guests, nodes)
    run.witness(nodes)
    run.expect(storages.errors_read(waiting), within="30 s")
    with faults.storage_cut(served, lasting="30 s"):
        run.expect(storages.noticed(served, nodes), within="30 s")
        run.hold_broken("30 s")
    run.hold("1 min")
    run.expect(storages.active(served, nodes), within="1 min")
    run.expect(ha.answering(guests), within="2 min")
    run.expect(storages.errors_read(waiting), within="30 s")

    run.claim(failed_requests(waiting), none=True)
    run.claim(lost_writes(waiting), none=True)
    run.claim(write_stall(waiting), at_most=objectives.write_stall)
    run.claim(restarts(waiting, nodes), none=True)
    run.claim(ha_acts(waiting, nodes), none=True)
    run.claim(downtime(guests), at_most=5)
    run.claim(fences(), none=True)


@pytest.mark.readiness
@pytest.mark.needs(storages=True)
def test_the_server_is_no_single_point_of_failure(run):
    """The inventory declares that shared storages survive the failure of any single machine, switch or cable."""
    run.check(redundant)
