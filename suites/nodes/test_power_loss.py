"""A node loses power: the cluster fences it, and its guests run again elsewhere.

The event ``power_loss`` cuts the power once for all tests that use it, in any folder. Its steps for Ceph and replicas
do nothing on a site without them. An expectation with a topic counts only for tests that claim ``unmet(topic)``.
"""

import pytest

from pytest_pveha.api import (
    PowerLoss,
    answer_slowdown,
    downtime,
    event,
    ha,
    lost_writes,
    not_before_death,
    placement,
    recovery_time,
    unmet,
    write_slowdown,
    write_stall,
)


@event(blast="one node and its guests", expected="10 min", breaks=("power-cut",))
def power_loss(victim, lost, homes, nodes, guests, faults, run, repeated) -> PowerLoss:
    """A node loses power: HA fences it and starts its guests elsewhere, and then it returns."""
    loss = PowerLoss(run, victim, lost)
    run.watch(guests, nodes)
    loss.watch_ceph()
    loss.sync_replicas()

    with faults.power_cut(victim):
        run.expect(ha.membership_lost(victim))
        loss.expect_ceph_serving()
        loss.expect_fence()
        run.expect(ha.started(lost, on=nodes - {victim}))
        run.expect(placement.by_the_rules(lost), topic="placement")
        run.expect(placement.within_memory(nodes - {victim}), topic="placement")
        loss.expect_start_from_replicas()
        run.expect(ha.answering(guests))
        loss.expect_replication_reversed()

    run.expect(ha.online(victim))
    run.expect(ha.quorum_whole())
    run.expect(homes.reached(lost), topic="homes")
    loss.expect_ceph_clean()
    loss.watch_for_relapses(briefly=repeated)
    run.expect(homes.reached(lost), topic="homes")
    loss.resync_replicas()
    run.expect(ha.answering(guests))
    return loss


@pytest.mark.scenario("power-cut/one-node")
@pytest.mark.roles("other", "crm-master")
@pytest.mark.needs(losses=1)
def test_power_loss_of_one_node(victim, residents, power_loss, guests, run, objectives):
    """A node that loses power is fenced, and its HA guests respond again elsewhere within their RTO."""
    run.claim(recovery_time(residents), at_most=objectives.rto)
    run.claim(downtime(residents), at_most=objectives.rto)
    run.claim(not_before_death(residents, victim), at_least=0)
    run.claim(unmet("placement"), none=True)
    run.claim(lost_writes(residents), none=True)
    run.claim(write_stall(guests), at_most=objectives.write_stall)
    run.claim(write_slowdown(residents), at_most=objectives.slowdown)
    run.claim(answer_slowdown(residents), at_most=objectives.slowdown)
