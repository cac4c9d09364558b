"""How old the guests' backups may be, by the schedules of the cluster's backup jobs."""

import math
from collections.abc import Callable, Iterable
from functools import cache, partial
from typing import Final

from pytest_pveha.base.clock import Deadline
from pytest_pveha.handles.cluster import schedules
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.handles.cluster.resources import GuestRow
from pytest_pveha.handles.cluster.tasks import BackupJob
from pytest_pveha.terms.guest_id import GuestId

JOB_LASTS: Final = schedules.DAY
"""Seconds that we allow a job. It may reach a guest late, and a backup is listed only when it is complete."""


def jobs_of(guest: GuestRow, jobs: Iterable[BackupJob]) -> list[BackupJob]:
    """Return the jobs that select the guest. Some may run only on other nodes."""
    return [job for job in jobs if job.takes(GuestId.of(guest.sid).number, guest.pool)]


def allowed_ages(cluster: Cluster, guests: Iterable[GuestRow], deadline: Callable[[], Deadline]) -> dict[str, float]:
    """Return guest → the most seconds that its newest backup is old while its most frequent job works.

    A guest that no job backs up regularly on its present node is left out. Raises SiteError.
    """
    jobs = cluster.backup_jobs(deadline())
    pause_of = cache(partial(cluster.longest_pause, deadline=deadline))
    ages = {}
    for guest in guests:
        on_its_node = [job for job in jobs_of(guest, jobs) if job.schedule and job.node in ("", guest.node)]
        shortest = min(map(pause_of, on_its_node), default=math.inf)
        if math.isfinite(shortest):
            ages[guest.sid] = shortest + JOB_LASTS
    return ages
