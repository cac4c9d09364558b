"""The run's hold on the cluster, which other controllers see."""

from __future__ import annotations

import contextlib
import os
import socket

from pytest_pveha.clock import Deadline
from pytest_pveha.errors import PvehaError, SiteBusy, SiteDirty, SiteError
from pytest_pveha.faults.safety.dead_man import remembered
from pytest_pveha.handles.cluster_lease import RUNS_FOR, ClusterLease
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile

RENEW = 120.0
"""Seconds between two renewals of the lease."""

AGAIN = 5.0
"""Seconds until a renewal that failed is tried again."""


class ClusterHold:
    """A lease on the cluster's nodes, which is taken before the first destructive test, or before an update."""

    def __init__(self, inventory: InventoryFile, site: Site, run: str) -> None:
        self._inventory = inventory
        self._site = site
        self._run = run
        self._lease: ClusterLease | None = None
        self._clear = False
        self._renew_at: Deadline | None = None
        self._ends_at: Deadline | None = None

    def take(self) -> None:
        """Take the lease, and make sure that no earlier run has left anything on the nodes. Idempotent.

        Raises:
            SiteBusy: another controller has the lease.
            SiteDirty: an earlier run left something on the nodes.
        """
        site = self._site
        if self._lease is None:
            lease = ClusterLease(
                site.lease_on, site.clock, self._run, socket.gethostname(), os.getpid(), site.lease_folder
            )
            lease.take()
            self._lease = lease
            self._renewed()
        if self._clear:
            return
        left = sorted(set(remembered(site)) - {self._run})
        self._clear = not left
        if left:
            raise SiteDirty(
                f"site {self._inventory.name}: its nodes remember run {', '.join(left)}, which left something "
                f"unhealed, so nothing new may be broken. Type: pveha heal --inventory {self._inventory.path}"
            )

    def lost(self) -> str | None:
        """Renew the lease when it is time to. Return why the cluster is no longer ours; None while it is."""
        if self._lease is None or self._renew_at is None or not self._renew_at.expired():
            return None
        self._renew_at = self._site.clock.deadline(AGAIN)
        try:
            self._lease.renew(self._site.cluster.shunned)
        except SiteBusy as busy:
            return str(busy)
        except SiteError as error:  # without quorum no lease can be written, and ours is still valid
            ended = self._ends_at is not None and self._ends_at.expired()
            return f"the cluster's lease ran out and could not be renewed: {error}" if ended else None
        self._renewed()
        return None

    def give_back(self) -> None:
        """Give the lease back, if it was taken."""
        if self._lease is not None:
            with contextlib.suppress(PvehaError), self._site.clock.shielded():
                self._lease.give_back()

    def _renewed(self) -> None:
        clock = self._site.clock
        self._renew_at, self._ends_at = clock.deadline(RENEW), clock.deadline(RUNS_FOR)
