"""Tells an agent that is busy with Proxmox's own work from one that is gone.

The agent takes one command at a time, and Proxmox gives it slow ones. It freezes a VM's file systems for a backup, a
snapshot, a clone or a replication, and may trim them after a migration or a disk's move (pve-guest-common 6.0.2,
Replication.pm; qemu-server 9.2.6, QemuMigrate.pm, QemuServer/BlockJob.pm and VZDump/QemuServer.pm).
"""

from collections.abc import Callable
from typing import Final

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import ProtocolError, SiteError
from pytest_pveha.base.passes import awaiting_answers
from pytest_pveha.handles.cluster.cluster import RunningTask
from pytest_pveha.handles.guests.agent import NO_REPLY, THAW_POLL, AgentAway
from pytest_pveha.handles.site import Site
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.tasks import LONGEST_TRIM, may_occupy_agent, task_type

LONGEST_FREEZE: Final = 60.0
"""Seconds of silence that a replication explains, which has no task."""
LONGEST_BUSY: Final = LONGEST_TRIM + LONGEST_FREEZE
"""Seconds of silence that a task explains, as long as it runs."""


class AgentBusy(ProtocolError):
    """The guest's agent is silent, but Proxmox may be keeping it busy. That says nothing about the guest."""


def _explained_seconds(site: Site, sid: str, node: str, error: AgentAway) -> float:
    """Return how long a silence of the agent may be, given what Proxmox is doing with the guest now."""
    if NO_REPLY not in str(error):
        return 0.0
    guest = GuestId.of(sid)
    try:
        with awaiting_answers():  # bypass the read cache, because the work may take only seconds
            if _has_task(site, sid, node):
                return LONGEST_BUSY
        is_replicated = any(job.vmid == guest.vmid for job in site.replication.jobs().values())
    except SiteError:
        return 0.0
    with awaiting_answers():
        return LONGEST_FREEZE if is_replicated and _may_be_replicating(site, guest, node) else 0.0


def _has_task(site: Site, sid: str, node: str) -> bool:
    """Return whether a task that may occupy the agent works on the guest."""

    def works_on_it(task: RunningTask) -> bool:
        if task.id:
            return task.id == GuestId.of(sid).number
        if task.node != node or not task_type(task.type).whole_node:
            return False
        row = site.cluster.guests().get(sid)  # a backup of several guests names none, and locks each in its turn
        return row is not None and bool(row.lock)

    return any(may_occupy_agent(task.type) and works_on_it(task) for task in site.cluster.running_tasks())


def _may_be_replicating(site: Site, guest: GuestId, node: str) -> bool:
    """Return whether the guest's replication job is running, or we can't see that."""
    try:
        return any(job.running and job.vmid == guest.vmid for job in site.replication.on(node).values())
    except SiteError:  # the jobs' status takes a cluster lock, so a job may run although we don't see it
        return True


def despite_freeze[T](site: Site, sid: str, node: str, ask: Callable[[], T]) -> T:
    """Return what ``ask`` gets from the guest's agent. Repeat it while Proxmox's work explains the agent's silence."""
    began = site.clock.now().mono
    try:
        return ask()
    except AgentAway as away:
        if not _explained_seconds(site, sid, node, away):
            raise
    with awaiting_answers():  # bypass the read cache, which would repeat the first answers
        while True:
            site.clock.sleep(THAW_POLL)
            try:
                return ask()
            except AgentAway as away:
                if not is_explained(site, sid, node, away, began):
                    raise


def is_explained(site: Site, sid: str, node: str, error: AgentAway, since: int) -> bool:
    """Return whether Proxmox's work still explains a silence that began then (mono ns)."""
    silent_seconds = (site.clock.now().mono - since) / SECOND
    return silent_seconds < _explained_seconds(site, sid, node, error)
