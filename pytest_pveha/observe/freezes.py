"""Tells an agent that is busy with a freeze from one that is gone.

Proxmox VE freezes a VM's file systems through its agent for a backup, a snapshot and each replication, also for the
last one before a migration (pve-guest-common 6.0.2, Replication.pm; qemu-server 9.2.6, QemuMigrate.pm and
VZDump/QemuServer.pm). The agent takes one command at a time, and Windows often needs longer than a ping may take.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeVar

from pytest_pveha.errors import SiteError
from pytest_pveha.handles.guests.agent import NO_REPLY, THAW_POLL, AgentAway
from pytest_pveha.handles.site import Site
from pytest_pveha.passes import awaiting_answers
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.tasks import MIGRATIONS

T = TypeVar("T")

LONGEST_FREEZE: Final = 60.0
"""Seconds of silence that a freeze explains."""
_FREEZING_LOCKS: Final = ("backup", "snapshot")


def may_be_freezing(site: Site, sid: str, node: str, error: AgentAway) -> bool:
    """Return whether the agent's silence may come from a file system freeze for a backup, replication or migration."""
    if NO_REPLY not in str(error):
        return False
    try:
        row = site.cluster.guests().get(sid)
        if row is not None and row.lock in _FREEZING_LOCKS:
            return True
        is_replicated = any(job.vmid == GuestId.of(sid).vmid for job in site.replication.jobs().values())
    except SiteError:
        return False
    with awaiting_answers():  # bypass the read cache, because a job takes only seconds
        return is_replicated and _may_be_replicating(site, GuestId.of(sid), node)


def _may_be_replicating(site: Site, guest: GuestId, node: str) -> bool:
    """Return whether the guest's replication job or migration is running, or we can't see that."""
    try:
        if any(job.running and job.vmid == guest.vmid for job in site.replication.on(node).values()):
            return True
        tasks = site.cluster.recent_tasks(0)
    except SiteError:  # the jobs' status takes a cluster lock, so a job may run although we don't see it
        return True
    return any(task.type in MIGRATIONS and task.id == guest.number and task.took is None for task in tasks)


def despite_freeze(site: Site, sid: str, node: str, ask: Callable[[], T]) -> T:
    """Return what ``ask`` gets from the guest's agent. Repeat it while a freeze explains the agent's silence."""
    patience = site.clock.deadline(LONGEST_FREEZE)
    try:
        return ask()
    except AgentAway as away:
        if not may_be_freezing(site, sid, node, away):
            raise
    with awaiting_answers():  # bypass the read cache, which would repeat the first answers
        while True:
            site.clock.sleep(THAW_POLL)
            try:
                return ask()
            except AgentAway as away:
                if patience.expired() or not may_be_freezing(site, sid, node, away):
                    raise
