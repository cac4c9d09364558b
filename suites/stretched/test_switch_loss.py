"""A switch or a power feed fails: others must carry the site, and fencing must still work."""

import pytest

from pytest_pveha.api import (
    answer_slowdown,
    arbiters,
    broken_paths,
    downtime,
    fence_path_time,
    fences,
    ha,
    membership_changes,
    overlaps,
    placement,
    quorum,
    quorum_losses,
    recovery_in_turn,
    start_after_death,
)


def others_carry(loss, nodes, guests, run, objectives):
    """While a switch is lost, cluster, Ceph, guests and fencing go on, and afterwards all links are up again."""
    mons = nodes.with_mon()
    run.watch(guests, nodes)
    run.witness(nodes)
    run.witness_mons(mons)
    with loss:
        run.hold("90 s")
        run.expect(arbiters.undisturbed(mons))
        run.try_fence_paths(within=objectives.fence_path)
    run.expect(quorum.links_up(nodes))
    run.expect(ha.quorum_whole())
    run.hold("1 min")

    run.claim(membership_changes(nodes), none=True)
    run.claim(quorum_losses(nodes), none=True)
    run.claim(fences(), none=True)
    run.claim(broken_paths(nodes), none=True)
    run.claim(fence_path_time(nodes), at_most=objectives.fence_path)
    run.claim(downtime(guests), at_most=5)


@pytest.mark.scenario("network-loss")
@pytest.mark.destructive(
    blast="nothing: other switches carry the site", expected="3 min", breaks=("switch-loss",), site_reset=True
)
@pytest.mark.needs(switches=True, second_link=True)
def test_switch_loss(switch, nodes, guests, faults, run, objectives):
    """When nodes lose their own traffic over a switch, all keep membership, quorum and guests, and fencing works.

    The guests' own cables stay in use. Only ``test_switch_pulled`` takes them away.
    """
    others_carry(faults.switch_loss(switch), nodes, guests, run, objectives)


@pytest.mark.scenario("network-loss")
@pytest.mark.destructive(
    blast="nothing: other switches carry the site",
    expected="6.5 min",
    breaks=("switch-loss", "switch-pulled"),
    site_reset=True,
)
@pytest.mark.needs(switches=True, second_link=True, switch_hand=True)
def test_switch_pulled(switch, nodes, guests, faults, run, objectives):
    """When a person disconnects a switch, corosync, Ceph and the guests go on, and fencing still works."""
    others_carry(faults.switch_pulled(switch), nodes, guests, run, objectives)


@pytest.mark.scenario("power-cut")
@pytest.mark.destructive(
    blast="the nodes on that feed and their guests",
    expected="9 min",
    breaks=("feed-cut", "room-power-cut"),
    site_reset=True,
)
@pytest.mark.needs(feeds=True, target="ha-guests")
def test_feed_loss(feed, nodes, guests, faults, run, objectives):
    """When a power feed fails, nodes on other feeds take over the HA guests of its nodes within their RTO."""
    dark = nodes.only_on_feed(feed)
    left = nodes - dark
    lost = guests.on(dark)
    run.watch(guests, nodes)
    run.witness(nodes)
    with faults.feed_cut(feed):
        run.expect(quorum.kept(left))
        run.expect(ha.all_fenced(lost.nodes(nodes)))
        run.expect(ha.started(lost, on=left))
        run.expect(placement.within_memory(left))
        run.expect(ha.answering(lost))
    run.expect(ha.all_online(nodes))
    run.expect(ha.quorum_whole())
    run.hold("1 min")
    run.expect(ha.answering(guests))

    run.claim(recovery_in_turn(lost, *dark), at_most=objectives.rto)
    run.claim(downtime(lost), at_most=objectives.rto)
    run.claim(answer_slowdown(lost), at_most=objectives.slowdown)
    run.claim(start_after_death(lost, lost), at_least=0)
    run.claim(overlaps(guests, nodes), none=True)
