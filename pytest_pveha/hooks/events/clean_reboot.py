"""A node reboots cleanly, as for an update."""

from __future__ import annotations

from pytest_pveha.event import event
from pytest_pveha.faults.catalogue import Faults
from pytest_pveha.handles.node import Node
from pytest_pveha.observe import ha
from pytest_pveha.observe import nodes as node
from pytest_pveha.scenario.policies import Policy
from pytest_pveha.scenario.scenario import Scenario
from pytest_pveha.scenario.site_guests import SiteGuests
from pytest_pveha.scenario.site_nodes import SiteNodes


@event(blast="one node and its guests", expected="4 min", breaks=("clean-reboot",))
def clean_reboot(
    victim: Node, policy: Policy, nodes: SiteNodes, guests: SiteGuests, run: Scenario, faults: Faults
) -> None:
    """A node reboots cleanly, and HA treats its guests by the site's shutdown policy."""
    run.watch(guests, nodes)
    run.expect_news(*policy.on_reboot.news, about=[victim])
    with faults.clean_reboot(victim):
        run.expect(policy.on_reboot.going)
        run.expect(ha.shut_down(victim))
        run.expect(policy.on_reboot.away, topic="policy")
        run.expect(ha.online(victim))
    run.expect(policy.on_reboot.back)
    run.expect(policy.on_reboot.fence, topic="policy")
    run.expect(node.closed_its_watchdog(victim), topic="policy")
    run.expect(ha.quorum_whole())
    run.expect(ha.answering(guests))
