"""Conditions about replicated guests: which replica they started from, and that their jobs have turned round."""

import math
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import NamedTuple

from pytest_pveha.base.clock import READ, SECOND
from pytest_pveha.handles.cluster.cluster import Manager
from pytest_pveha.handles.guests.guest import Guest, Guests, Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage import replication
from pytest_pveha.handles.storage.replicas import Replicas
from pytest_pveha.handles.storage.replication import Status
from pytest_pveha.logbook.kinds import Seen
from pytest_pveha.observe import ha, limits, progress
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.condition import Condition, each_of, expectation
from pytest_pveha.observe.observer import Observer, with_manager
from pytest_pveha.terms.counts import guests_are
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.placement import seen_name

_SCHEDULER = 60
"""Seconds between two rounds of pvescheduler (pve-manager, PVE/Service/pvescheduler.pm)."""

OVERDUE = 30 * 60.0
"""Seconds by which a job may miss its schedule if no age is promised. A node runs one job at a time."""

_USUAL = 15 * 60 + _SCHEDULER
"""Seconds within which a job with Proxmox's default schedule, ``*/15``, begins."""


@dataclass(frozen=True, slots=True)
class Lag:
    """How far a job's replica falls behind: a run's snapshot is the newest there until the next run has ended."""

    job: Status
    interval: float

    @property
    def seconds(self) -> float:
        """The replica's greatest age; infinite if the schedule ends."""
        return self.interval + self.job.duration

    def __str__(self) -> str:
        job = f"job {self.job.id} to {self.job.target} has the schedule `{self.job.schedule}`"
        if math.isinf(self.interval):
            return f"{job}, whose runs come to an end"
        return f"{job}, with up to {self.interval / 60:.0f} min between two runs, and took {self.job.duration:.0f} s"


def worst_lag(site: Site, jobs: Iterable[Status], places: Collection[str]) -> Lag:
    """Return the greatest lag of a guest's jobs to the nodes where it may start.

    If no job goes there, operators move the guest and can choose, so the least lag of all counts.
    """
    lags = [Lag(job, site.replication.interval(job.schedule, lambda: site.clock.deadline(READ))) for job in jobs]
    to_places = [lag for lag in lags if lag.job.target in places]
    return max(to_places, key=lambda lag: lag.seconds) if to_places else min(lags, key=lambda lag: lag.seconds)


def too_rare(observer: Observer, replicas: Replicas) -> Guests:
    """Return the guests whose most frequent replication job has an interval above their RPO, and record their lags.

    A job's duration doesn't decide here, because our own migrations and faults may have stretched its last run.
    """
    site = observer.site
    rare_guests = []
    for guest in replicas:
        lags = (worst_lag(site, [job], ()) for job in replicas.reports[guest.sid].jobs)
        best = min(lags, key=lambda lag: lag.interval)
        if best.interval > site.replica_rpo[guest.sid]:
            _record_lag(observer, guest, best)
            rare_guests.append(guest)
    return Guests(rare_guests)


def _record_lag(observer: Observer, guest: Guest, lag: Lag) -> None:
    """Write the lag even if an earlier test saw the same one, because each test is judged by its own lines."""
    now = observer.site.clock.now().mono
    Seen(f"replica_lag/{guest.sid}", None, f"{lag.seconds:.1f}", now, now, str(lag)).write_to(observer.write)


@expectation(
    "replica-not-started",
    "HA did not start all guests on their replicas within {within:duration}",
    "Restrict each guest by an HA rule to the nodes that have its replica, and read its start task",
)
def on_replicas(replicas: Replicas, nodes: Nodes) -> Condition:
    """HA has started each guest on a node to which it was replicated, and its process was seen there."""

    def of(guest: Guest) -> Condition:
        targets = replicas.targets(guest.sid)
        return ha.started(Guests([guest]), on=Nodes(node for node in nodes if node.name in targets))

    return each_of(replicas, of, f"{guests_are(len(replicas))} started on a node with a replica")


@expectation(
    "replica-unknown",
    "we found no replication snapshot that the guests started from",
    "Run “zfs list -t snapshot” on the new node, and “pvesr status”",
)
def started_from(replicas: Replicas) -> Condition:
    """Write what each guest has started from: its job's newest snapshot from before the fault, on its present node.

    Also writes how old a replica would have been at the worst moment for the fault.
    """

    @with_manager
    def ask(observer: Observer, manager: Manager) -> Answer:
        sources = []
        site = observer.site
        allowed_nodes = site.cluster.ha_rules().candidates() if replicas else {}
        for guest in replicas:
            node_name = manager.services[guest.sid].node if guest.sid in manager.services else ""
            if node_name not in observer.site.nodes or node_name == replicas.homes[guest.sid]:
                return no(f"{guest.sid} is not on another node yet")
            node = observer.site.nodes[node_name]
            vmid = GuestId.of(guest.sid).vmid
            all_snapshots = replication.snapshots(node)
            # a snapshot that was made since the fault is of the guest as it runs now
            snapshots = replication.newest(replicas.before(all_snapshots, observer.incident.broken_at), vmid)
            if not snapshots:
                return cant_tell(f"{node_name} has no snapshot of replication of {guest.sid} from before the fault")
            # the guest is as old as its oldest disk
            oldest = min(snapshots.values(), key=lambda snapshot: snapshot.created)
            key = seen_name("replica", guest.sid, node_name)
            reported_sync = str(replicas.last_sync(guest.sid, node_name))
            # record the job's last reported sync beside the snapshot's time, with the bounds of when it was taken
            Seen(key, reported_sync, str(oldest.epoch), *replicas.origin(guest.sid, oldest)).write_to(observer.write)
            if jobs := replicas.reports[guest.sid].jobs:
                possible_nodes = {node_name, *allowed_nodes.get(guest.sid, site.nodes.names)}
                _record_lag(observer, guest, worst_lag(site, jobs, possible_nodes))
            sources.append(f"{guest.sid} on {node_name} from {oldest.epoch}")
        return yes("; ".join(sources) or "no guest is replicated by the cluster's jobs")

    return Condition("what each guest started from is known", ask, limit=limits.ASKING)


def _unmanaged(sid: str) -> Answer:
    return cant_tell(f"HA no longer manages {sid}, so it doesn't say where that guest runs")


@expectation(
    "replication-not-reversed",
    "the replication jobs did not reverse their direction within {within:duration}",
    "Run “pvesr status” on the new node, and check /etc/pve/replication.cfg",
)
def turned_round(replicas: Replicas) -> Condition:
    """Each guest's job runs on the guest's present node, and replicates it to the node where it was."""

    @with_manager
    def ask(observer: Observer, manager: Manager) -> Answer:
        problems = []
        for guest in replicas:
            if guest.sid not in manager.services:
                return _unmanaged(guest.sid)
            present_node = manager.services[guest.sid].node
            home = replicas.homes[guest.sid]
            vmid = GuestId.of(guest.sid).vmid
            jobs = observer.site.replication.on(present_node).values()
            if not any(job.vmid == vmid and job.target == home for job in jobs):
                problems.append(f"{present_node} has no job that replicates {guest.sid} to {home}")
        return no("; ".join(problems)) if problems else yes("every job goes back to where its guest was")

    return Condition("the replication jobs turn round", ask, limit=3 * _SCHEDULER)


@expectation(
    "replication-not-resumed",
    "not all guests were replicated again within {within:duration}",
    "Run “pvesr status”, and read the failed job's log",
)
def synced(replicas: Replicas, *, trigger: bool = False) -> Condition:
    """Each guest's jobs have run well since the first question, so the replicas have what it wrote until then.

    Args:
        trigger: run each job once out of schedule, unless it is due in the scheduler's next round.
    """
    first_asked_at: float | None = None

    def ask(observer: Observer) -> Answer:
        nonlocal first_asked_at
        asked_at = observer.site.clock.now().utc / SECOND
        if first_asked_at is None:
            first_asked_at = asked_at
        view = observer.look()
        if (manager := view.manager) is None:
            return view.unseen()
        late: list[str] = []
        queued: list[str] = []
        for guest in replicas:
            if guest.sid not in manager.services:
                return _unmanaged(guest.sid)
            node = observer.site.nodes[manager.services[guest.sid].node]
            jobs = _jobs_behind(observer, replicas, guest.sid, node, first_asked_at, asked_at, trigger=trigger)
            late += jobs.late
            queued += jobs.queued
        if late:
            return no("; ".join(late))
        return cant_tell("; ".join(queued)) if queued else yes("every job has run well since")

    return Condition(
        "every guest was replicated again", ask, limit=2 * _USUAL + progress.STALLED, progress=progress.Replications()
    )


class _Behind(NamedTuple):
    """Sentences about the jobs that haven't run well yet."""

    late: list[str]
    queued: list[str]
    """About those that may only be waiting for their turn."""


def _jobs_behind(
    observer: Observer, replicas: Replicas, sid: str, node: Node, began: float, now: float, *, trigger: bool
) -> _Behind:
    """Read the guest's jobs on its node, and describe those that haven't run well since ``began``.

    One without failures is ``queued`` while any job runs on the node; the others are ``late``. Both times are epoch
    seconds of our clock. With ``trigger``, such a job is also asked to run.
    """
    offset = node.clock_offset().offset
    since = began + offset + 1  # a job's times are whole seconds, rounded down
    vmid = GuestId.of(sid).vmid
    jobs = observer.site.replication.on(node.name).values()
    own_jobs = [job for job in jobs if job.vmid == vmid and not job.disabled]
    replicas.update_jobs(sid, node.name, own_jobs)
    if not own_jobs:
        return _Behind(late=[f"{sid} has no job on {node.name}"], queued=[])
    late = []
    queued = []
    for job in own_jobs:
        if not job.fail_count and job.last_sync > since:
            continue
        if trigger and _needs_trigger(job, own_jobs, since, now=now + offset):
            replication.run_soon(node, job.id, observer.site.clock.deadline(READ))
        if not job.fail_count and any(other.running for other in jobs):  # a node runs one job at a time
            queued.append(f"job {job.id} on {node.name} is running, or waits for one that is")
        else:
            late.append(
                f"job {job.id} on {node.name} has {job.fail_count} failures and last ran well at {job.last_sync}"
            )
    return _Behind(late, queued)


def _needs_trigger(job: Status, of_guest: Iterable[Status], since: float, now: float) -> bool:
    """Return whether the job last tried before ``since``, and isn't about to run. Times are by the node's clock."""
    if any(other.running for other in of_guest):  # the command would wait for the guest's lock, which that run holds
        return False
    is_due = 0 < job.next_sync <= now + _SCHEDULER
    return 0 < job.last_try <= since and not is_due
