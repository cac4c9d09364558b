"""The run's hold on the cluster, which other controllers see."""

import contextlib
import os
import socket
from collections.abc import Callable

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import PvehaError, SiteBusy, SiteDirty, SiteError
from pytest_pveha.faults.safety.runs_on_nodes import remembered
from pytest_pveha.handles.cluster.cluster_lease import RUNS_FOR, ClusterLease, break_lease, lease_holder
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.observe.second_try import Tolerate, unrecorded
from pytest_pveha.run import run_list
from pytest_pveha.staging.healing.heal_all import may_live
from pytest_pveha.terms.pasteable_paths import shell_word

RENEW = 120.0
"""Seconds between two renewals of the lease."""

AGAIN = 5.0
"""Seconds until a renewal that failed is tried again."""


class ClusterHold:
    """A lease on the cluster's nodes, which is taken before the first destructive test, or before an update.

    Args:
        in_force: says whether a fault is in force.
    """

    def __init__(
        self,
        inventory: InventoryFile,
        site: Site,
        run: str,
        in_force: Callable[[], bool],
        tolerate: Tolerate = unrecorded,
    ) -> None:
        """Prepare the cluster-wide lock (lease) of the run with the id ``run``. ``take`` acquires it."""
        self._tolerate = tolerate
        self._in_force = in_force
        """Returns whether a fault is active."""
        self._inventory = inventory
        self._site = site
        self._run = run
        self._lease: ClusterLease | None = None
        self._nodes_are_clean = False
        self._was_ours = True
        """Whether the last question found the lease to be ours."""
        self._renewed_at = self._asked_at = 0
        """When the lease was last written, and when a node was last asked about it (mono ns)."""

    def take(self, continued: str | None = None) -> None:
        """Take the lease, and make sure that no earlier run has left anything on the nodes. Idempotent.

        Args:
            continued: the stopped update that this run takes over. If it was killed, it still has the lease.

        Raises:
            SiteBusy: another controller has the lease.
            SiteDirty: an earlier run left something on the nodes.
        """
        site = self._site
        if self._lease is None:
            lease = ClusterLease(
                site.lease_on, site.clock, self._run, socket.gethostname(), os.getpid(), site.lease_folder
            )
            if continued:
                self._break_lease_of(continued)
            lease.take()
            self._lease = lease
            self._renewed_at = self._asked_at = site.clock.now().mono
        if self._nodes_are_clean:
            return
        unhealed_runs = sorted(set(remembered(site)) - {self._run, continued})
        self._nodes_are_clean = not unhealed_runs
        if unhealed_runs:
            raise SiteDirty(
                f"{self._inventory.name}: its nodes remember run {', '.join(unhealed_runs)}, which left something "
                f"unhealed, so nothing new may be broken. Type: "
                f"pveha heal --inventory {shell_word(self._inventory.path)}"
            )

    def _break_lease_of(self, run: str) -> None:
        site = self._site
        holder = lease_holder(site.lease_on, site.clock, site.lease_folder)
        if holder is not None and holder.run == run and not may_live(site, holder):
            break_lease(site.lease_on, site.clock, site.lease_folder)

    def lost(self) -> str | None:
        """Renew the lease when it is time to. Return why the cluster is no longer ours; None while it is.

        While corosync forms a ring, a write hangs on each node in turn, and the run would neither watch nor heal. So
        during a fault the lease is only read, until half of it has run out.
        """
        if self._lease is None:
            return None
        clock = self._site.clock
        since_renewal = (clock.now().mono - self._renewed_at) / SECOND
        only_reads = self._in_force() and since_renewal < RUNS_FOR / 2
        # ask again soon after a failure, or while a renewal is overdue
        # ``RENEW`` is the usual period in seconds, ``AGAIN`` a short one, and ``RUNS_FOR`` the lifetime of the lease
        pause = RENEW if only_reads and self._was_ours else AGAIN
        if since_renewal < RENEW or clock.now().mono - self._asked_at < pause * SECOND:
            return None
        self._asked_at = clock.now().mono
        self._was_ours = False
        try:
            self._lease.renew(self._site.cluster.shunned, only_look=only_reads)
        except SiteBusy as busy:
            return str(busy)
        except SiteError as error:  # without quorum no lease can be written, and ours is still valid
            if since_renewal >= RUNS_FOR:
                return f"the cluster's lock ran out and could not be renewed: {error}"
            self._tolerate("the cluster's lock wasn't renewed, and we go on while it lasts", error)
            return None
        self._was_ours = True
        if not only_reads:
            self._renewed_at = self._asked_at
        return None

    def enter(self, run: run_list.ListedRun) -> str:
        """Enter the run into the lists of runs. Return a warning if the cluster's can't be written; else empty."""
        with contextlib.suppress(OSError):  # this list only stands in for the cluster's
            run_list.add_on_this_machine(self._inventory, run)
        try:
            with self._site.clock.shielded():
                run_list.add_on_the_cluster(self._site, run)
        except PvehaError as error:
            return f"warning: the cluster's list of runs wasn't updated, so other machines may miss this run: {error}"
        return ""

    def give_back(self) -> str:
        """Give the lease back, if it was taken. Return a warning if that fails, because the journal is closed."""
        if self._lease is None:
            return ""
        try:
            with self._site.clock.shielded():
                self._lease.give_back()
        except PvehaError as error:
            return f"warning: the cluster's lock wasn't released, so run `pveha heal` before the next run: {error}"
        return ""
