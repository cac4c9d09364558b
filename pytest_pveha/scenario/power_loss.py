"""The steps of a power loss that depend on the site. ``suites/nodes/test_power_loss.py`` puts them in order."""

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.handles.ceph.daemon import OsdDaemon
from pytest_pveha.handles.guests.guest import Guests
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.storage.replicas import Replicas
from pytest_pveha.observe import ceph, ha, replication
from pytest_pveha.scenario.ceph import osds_on
from pytest_pveha.scenario.scenario import Scenario
from pytest_pveha.scenario.site_ceph import SiteCeph
from pytest_pveha.scenario.site_guests import SiteGuests

BRIEF_WATCH = 20
LONG_WATCH = 240
"""Seconds in which we watch for relapses."""


class PowerLoss:
    """The site right before a node loses power, with the steps for fencing, Ceph and replicas.

    A step does nothing if the victim has no HA guest, no OSD or no replicated guest for it to check.
    """

    victim: Node
    spared: Guests
    """The HA guests on other nodes."""
    replicated: Replicas
    """The victim's HA guests that have replicas. There may be none."""
    stored: tuple[OsdDaemon, ...]
    """The victim's OSDs that are up and in. There may be none."""
    rarely_replicated: Guests
    """If only test guests are lost: the production guests whose replication schedule can't meet their RPO."""

    def __init__(self, run: Scenario, victim: Node, lost: Guests) -> None:
        """Read which guests, replicas and OSDs the victim's loss will hit. ``lost`` are its HA guests."""
        site = run.site
        self._run = run
        self._lost = lost
        self._guests = SiteGuests(site, site.guests)

        self.victim = victim
        # with ``at_least=0``, finding no guest doesn't skip the test
        self.spared = self._guests.off(victim, at_least=0)
        uses_replication = site.replica_age is not None
        self.replicated = self._guests.replicas_of(lost if uses_replication else Guests([]), at_least=0)
        self.rarely_replicated = Guests([])
        self.stored = osds_on(run.observer, victim) if site.has_ceph else ()  # the victim's OSDs
        self._runs_ha_guests = bool(site.cluster.manager().at_work(victim.name))
        self._ceph_outlook = SiteCeph(run.observer).loss_of(victim) if self.stored else None

    # --- HA ----------------------------------------------------------------------------------------------------------

    def expect_fence(self) -> None:
        """Expect that HA fences the victim, unless the victim ran no HA guest."""
        if self._runs_ha_guests:
            self._run.expect(ha.fenced(self.victim))

    def watch_for_relapses(self, *, briefly: bool) -> None:
        """Watch the recovered site for 20 seconds, and unless ``briefly`` until the victim has been back for 4 minutes.

        One long watch in a run is enough.
        """
        now = self._run.site.clock.now().mono
        back_for = (now - (self._run.observer.began(f"membership/{self.victim.name}") or now)) // SECOND
        seconds = BRIEF_WATCH if briefly else max(BRIEF_WATCH, LONG_WATCH - back_for)
        self._run.hold_to_the_end(f"{seconds} s", at_least=f"{BRIEF_WATCH} s")

    # --- Ceph --------------------------------------------------------------------------------------------------------

    @property
    def osds(self) -> tuple[OsdDaemon, ...]:
        """The victim's OSDs that were up and in. The test is skipped if there were none."""
        if not self.stored:
            pytest.skip(f"not applicable: no OSD that is up and in stands on {self.victim.name}")
        return self.stored

    def watch_ceph(self) -> None:
        """Record Ceph's state until the event ends."""
        if self._run.site.has_ceph:
            self._run.watch_ceph()

    def expect_ceph_serving(self) -> None:
        """Expect that the other mons keep their quorum, and that the placement groups serve as Ceph's maps predict."""
        if self._ceph_outlook is not None:
            self._run.expect(ceph.mons_in_quorum(self._ceph_outlook.mons), topic="ceph")
            self._run.expect(ceph.as_predicted(self._ceph_outlook.told), topic="ceph")

    def expect_ceph_clean(self) -> None:
        """Expect that the victim's OSDs are up again, and that every placement group is ``active+clean``."""
        if self.stored:
            self._run.expect(ceph.all_up(self.stored), topic="ceph")
            self._run.expect(ceph.clean(), topic="ceph")

    # --- replicas ----------------------------------------------------------------------------------------------------

    @property
    def replicas(self) -> Replicas:
        """The victim's HA guests that have replicas on other nodes. The test is skipped if there are none."""
        if not self.replicated:
            pytest.skip(f"not proven: no HA guest on {self.victim.name} has a replication job that is switched on")
        return self.replicated

    def sync_replicas(self) -> None:
        """Run the replication jobs of the victim's guests, and wait until they have succeeded."""
        if not self.replicated:
            return
        # test guests say nothing about production's RPO, so note the production guests whose schedule can't meet it
        if all(guest.test_guest for guest in self._lost):
            self.rarely_replicated = self._rarely_replicated_production()
        self._sync(self.replicated)

    def expect_start_from_replicas(self) -> None:
        """Expect that each replicated guest runs on a node with a replica, and has started from that replica."""
        if self.replicated:
            self._run.expect(replication.on_replicas(self.replicated, self._run.site.nodes), topic="replicas")
            self._run.expect(replication.started_from(self.replicated), topic="replicas")

    def expect_replication_reversed(self) -> None:
        """Expect that each guest's new node is now the source of its replication."""
        if self.replicated:
            self._run.expect(replication.turned_round(self.replicated), topic="replicas")

    def resync_replicas(self) -> None:
        """Run the replication jobs of all HA guests. Jobs to the victim have failed while it was off."""
        if not self.replicated:
            return
        self._sync(self.replicated)
        of_other_nodes = self._guests.replicas_of(self.spared, at_least=0)
        if of_other_nodes:
            self._sync(of_other_nodes)

    def _sync(self, replicas: Replicas) -> None:
        """Start the guests' replication jobs now, and expect that they succeed."""
        self._run.expect(replication.synced(replicas, trigger=True), topic="replicas")

    def _rarely_replicated_production(self) -> Guests:
        """Return the production guests whose replication schedule can't meet their RPO."""
        production = Guests(guest for guest in self._guests if not guest.test_guest)
        replicas = self._guests.replicas_of(production, at_least=0)
        return replication.too_rare(self._run.observer, replicas)
