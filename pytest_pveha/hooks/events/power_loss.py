"""A node loses power, and returns."""

from __future__ import annotations

from dataclasses import dataclass, field, replace

import pytest

from pytest_pveha.event import event
from pytest_pveha.faults.catalogue import Faults
from pytest_pveha.handles.ceph.daemon import OsdDaemon
from pytest_pveha.handles.guests.guest import Guests
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage.replicas import Replicas
from pytest_pveha.observe import ceph, ha, placement, replication
from pytest_pveha.scenario.ceph import Outlook, osds_on
from pytest_pveha.scenario.guest_homes import Homes
from pytest_pveha.scenario.scenario import Scenario
from pytest_pveha.scenario.site_ceph import SiteCeph
from pytest_pveha.scenario.site_guests import SiteGuests
from pytest_pveha.scenario.site_nodes import SiteNodes

FOR_RELAPSES, BRIEFLY = "4 min", "20 s"
"""How long the site is watched after the node's return: undisturbed once in a run, and otherwise by the next tests."""


@dataclass(frozen=True, slots=True)
class PowerLoss:
    """The site right before the power loss. Asking for what the node didn't have skips the test."""

    victim: Node
    spared: Guests
    """The HA guests on other nodes."""
    replicated: Replicas
    stored: tuple[OsdDaemon, ...]
    rarely_replicated: Guests = field(default_factory=lambda: Guests([]))
    """If only test guests are lost: the production guests whose replication schedule can't meet their RPO."""

    @property
    def replicas(self) -> Replicas:
        """The HA guests of the lost node that have replicas elsewhere."""
        if not self.replicated:
            pytest.skip(f"not proven: no HA guest on {self.victim.name} has a replication job that is switched on")
        return self.replicated

    @property
    def osds(self) -> tuple[OsdDaemon, ...]:
        """The lost node's OSDs that were up and in."""
        if not self.stored:
            pytest.skip(f"not applicable: no OSD that is up and in stands on {self.victim.name}")
        return self.stored


@event(blast="one node and its guests", expected="10 min", breaks=("power-cut",))
def power_loss(
    victim: Node,
    lost: Guests,
    homes: Homes,
    site: Site,
    nodes: SiteNodes,
    guests: SiteGuests,
    run: Scenario,
    faults: Faults,
    repeated: bool,
) -> PowerLoss:
    """A node loses power: HA fences it and starts its guests elsewhere, and then it returns."""
    others = nodes - {victim}
    before = PowerLoss(
        victim,
        spared=guests.off(victim, at_least=0),
        replicated=guests.replicas_of(lost if site.replica_age is not None else Guests([]), at_least=0),
        stored=osds_on(run.observer, victim) if site.has_ceph else (),
    )
    guarded = bool(site.cluster.manager().at_work(victim.name))  # HA doesn't fence an idle node
    outlook = SiteCeph(run.observer).loss_of(victim) if before.stored else None

    run.watch(guests, nodes)
    if site.has_ceph:
        run.watch_ceph()
    if before.replicated and all(guest.test_guest for guest in lost):
        production = guests.replicas_of(Guests(guest for guest in guests if not guest.test_guest), at_least=0)
        before = replace(before, rarely_replicated=replication.too_rare(run.observer, production))
    if before.replicated:
        run.expect(replication.synced(before.replicated, trigger=True), topic="replicas")
    with faults.power_cut(victim):
        run.expect(ha.membership_lost(victim))
        if outlook is not None:
            _expect_ceph(run, outlook)
        if guarded:
            run.expect(ha.fenced(victim))
        run.expect(ha.started(lost, on=others))
        run.expect(placement.by_the_rules(lost), topic="placement")
        run.expect(placement.within_memory(others), topic="placement")
        if before.replicated:
            run.expect(replication.on_replicas(before.replicated, nodes), topic="replicas")
            run.expect(replication.started_from(before.replicated), topic="replicas")
        run.expect(ha.answering(guests))
        if before.replicated:
            run.expect(replication.turned_round(before.replicated), topic="replicas")
    run.expect(ha.online(victim))
    run.expect(ha.quorum_whole())
    run.expect(homes.reached(lost), topic="homes")
    if before.stored:
        run.expect(ceph.all_up(before.stored), topic="ceph")
        run.expect(ceph.clean(), topic="ceph")
    run.hold(BRIEFLY if repeated else FOR_RELAPSES)
    run.expect(homes.reached(lost), topic="homes")
    if before.replicated:
        run.expect(replication.synced(before.replicated, trigger=True), topic="replicas")
        if spared := guests.replicas_of(before.spared, at_least=0):  # their jobs to that node have failed meanwhile
            run.expect(replication.synced(spared, trigger=True), topic="replicas")
    run.expect(ha.answering(guests))
    return before


def _expect_ceph(run: Scenario, outlook: Outlook) -> None:
    """Expect that Ceph goes on without the node as its maps predict."""
    run.expect(ceph.mons_in_quorum(outlook.mons), topic="ceph")
    run.expect(ceph.as_predicted(outlook.told), topic="ceph")
