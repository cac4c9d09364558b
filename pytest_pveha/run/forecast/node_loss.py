"""The outcomes of a failover with their times, and with the data that replicated guests lose."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from typing import Literal

from pytest_pveha.base.clock import SECOND
from pytest_pveha.logbook.kinds import GuestOutlook
from pytest_pveha.observe.failover import model
from pytest_pveha.observe.replication import worst_lag
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.run.forecast import timing
from pytest_pveha.run.forecast.timing import MeasuredTimes, Span
from pytest_pveha.terms.crashed_disks import mount_wait
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.ha_timers import HUNG_START
from pytest_pveha.terms.lists import listed

Fate = model.Fate | Literal["may-stay-down", "stops", "unreachable"]
"""``may-stay-down``: any fate that isn't certain. ``stops``: it loses its storage, or its node resets itself.
``unreachable``: it runs on, but loses a network."""


@dataclass(frozen=True, slots=True)
class TimedOutcome:
    """What becomes of one guest. Times are seconds since the failure."""

    sid: str
    name: str
    fate: Fate
    why: str = ""
    """Why it doesn't simply restart, as a clause."""
    nodes: tuple[str, ...] = ()
    """The nodes on which HA may start it."""
    why_unsure: str = ""
    """Why there are several, as a clause."""
    starts: Span | None = None
    queued: float = 0.0
    """The part of ``starts`` for which it may wait for a worker."""
    queued_at_home: float = 0.0
    """The same wait if its node returns before the fence, and starts all its guests itself."""
    responds: Span | None = None
    """None until a run has measured its boot."""
    overfills: str = ""
    """Its new node, if it overcommits the memory there."""
    loses: float | None = None
    """The most seconds of writes that its replica lacks; None if it isn't replicated."""
    replicated_every: float | None = None
    rto: float | None = None
    outlook: GuestOutlook = field(default_factory=GuestOutlook)
    """The facts for its signed time that only a failover has, such as late mounts. ``outlook.py`` adds the rest."""

    @property
    def misses_rto(self) -> bool | None:
        """True if the guest certainly misses its RTO, False if it certainly meets it, else None."""
        # ``starts`` and ``responds`` are (earliest, latest) seconds; ``responds`` is None without a measured boot
        if self.rto is None or self.fate in ("may-stay-down", "no-memory"):
            return None
        if self.starts is None:  # HA doesn't restart it
            return True
        earliest, latest = self.responds or self.starts
        if earliest > self.rto:
            return True
        if self.responds is not None and latest <= self.rto:
            return False
        return None


def keeps_quorum(state: ClusterState, lost: Collection[str]) -> bool:
    """Return whether the other nodes stay quorate."""
    return state.votes.left(lost) >= state.votes.needed


def outcomes(
    state: ClusterState, lost: Collection[str], measured: MeasuredTimes, lives_on: float = 0.0
) -> list[TimedOutcome]:
    """Return what becomes of each running guest of the lost nodes.

    Args:
        lives_on: the most seconds for which the nodes stay members after the fault.
    """
    why_ha_halts = ""
    if state.manager.disarmed:
        why_ha_halts = "HA is disarmed"
    elif not keeps_quorum(state, lost):
        why_ha_halts = "quorum is lost"
    failover = state.failover(model.LostParts(frozenset(lost), halts=why_ha_halts))
    restarts = _Restarts(state, lost, measured, lives_on)
    found = {sid: restarts.next(guest) for sid, guest in failover.items()}
    return [found[sid] for sid in state.running if sid in found]


@dataclass(slots=True)
class _Queue:
    """The starts that HA tries on one node before the next guest's.

    A start that hangs counts as holding its worker for good. HA tries it again, and each round begins with the lowest
    ids (pve-ha-manager 5.2, LRM.pm, queue_resource_command and run_workers).
    """

    workers: int
    tasks: list[float] = field(default_factory=list)
    """The seconds of the starts that end."""
    hung: list[str] = field(default_factory=list)
    """The names of the guests whose starts hang."""

    @property
    def is_blocked(self) -> bool:
        return len(self.hung) >= self.workers

    @property
    def wait(self) -> float:
        """The most seconds for which the next guest waits for a worker; if it ``is_blocked``, only for first tries."""
        if self.is_blocked:
            return timing.queued([HUNG_START] * len(self.hung) + self.tasks, self.workers)
        return timing.queued(self.tasks, self.workers - len(self.hung))


class _Restarts:
    """The starts on the remaining nodes, in HA's order. Each takes a worker, also one that fails."""

    def __init__(self, state: ClusterState, lost: Collection[str], measured: MeasuredTimes, lives_on: float) -> None:
        self._state = state
        self._lost = lost
        self._measured = measured
        self._lives_on = lives_on
        self._queues: dict[str, _Queue] = {}
        self._queues_at_home: dict[str, _Queue] = {}

    def next(self, guest: model.GuestOutcome) -> TimedOutcome:
        """Return the guest's outcome with its times, and queue its start on each node that may get it."""
        fate: Fate = guest.fate if guest.certain else "may-stay-down"
        outcome = TimedOutcome(guest.sid, self._state.names[guest.sid], fate, guest.why, guest.nodes, guest.why_unsure)
        if guest.fate == "not-ha":
            return outcome
        task = timing.start_task(GuestId.of(guest.sid).number, {**self._state.start_tasks, **self._measured.tasks})
        at_home = self._queues_at_home.setdefault(self._state.running.get(guest.sid, ""), _Queue(self._state.workers))
        outcome = replace(outcome, queued_at_home=at_home.wait)
        at_home.tasks.append(task + mount_wait(self._late_mounts(guest.sid)))
        if not guest.nodes:
            return outcome
        queues = {node: self._queues.setdefault(node, _Queue(self._state.workers)) for node in guest.nodes}
        # a start that fails mounts nothing
        late_mounts = 0 if fate == "cannot-start" else self._late_mounts(guest.sid)
        task += mount_wait(late_mounts)
        if fate in ("restarts", "may-stay-down"):
            overfills = " or ".join(guest.nodes) if guest.overcommits else ""
            outlook = GuestOutlook(late_mounts=late_mounts, lacks_memory=guest.lacks_memory)
            outcome = replace(outcome, overfills=overfills, outlook=outlook)
            outcome = _behind_hung_starts(self._timed(outcome, task, queues.values()), queues)
        for node, queue in queues.items():
            if node in guest.hangs_on:
                queue.hung.append(outcome.name)
            else:
                queue.tasks.append(task)
        return outcome

    def _late_mounts(self, sid: str) -> int:
        hardware = self._state.hardware(sid) if GuestId.of(sid).is_container else None
        return hardware.late_mounts if hardware else 0

    def _timed(self, outcome: TimedOutcome, task: float, queues: Collection[_Queue]) -> TimedOutcome:
        """Add when the guest starts and responds. ``task`` has the seconds of its own start task."""
        state = self._state
        manager = self._state.manager
        # None means that the master was lost earlier, and has no successor yet
        master_is_lost = manager.master in self._lost if manager.master in state.online else None
        fence = timing.fenced(master=master_is_lost, noticed=state.ring.settles, lives_on=self._lives_on)
        # an LRM without guests may become idle at any time
        idle = any(not manager.at_work(node) for node in outcome.nodes)
        queued = max(queue.wait for queue in queues)
        starts = timing.started(fence, idle=idle, tasks=task + queued, measured=self._measured)
        responds = timing.responding(starts, self._measured.boots.get(outcome.sid))
        return replace(outcome, starts=starts, queued=queued, responds=responds)


def _behind_hung_starts(outcome: TimedOutcome, queues: Mapping[str, _Queue]) -> TimedOutcome:
    """Return the outcome as uncertain if hung starts may hold all workers of a node on which HA starts the guest."""
    for node, queue in queues.items():
        if queue.is_blocked and outcome.fate == "restarts":
            why = (
                f"HA's workers on {node} are all taken by {listed(queue.hung)}, whose disks are missing there, so that "
                "each start hangs for minutes; provide those disks, set the HA state of those guests to `ignored`, or "
                "raise `max_workers`"
            )
            return replace(outcome, fate="may-stay-down", why=why)
    return outcome


def with_data_loss(state: ClusterState, outcome: TimedOutcome) -> TimedOutcome:
    """Return the outcome with ``loses``: the most seconds of writes that the guest's replica may lack.

    The outcome stays as it is if HA doesn't start the guest from a replica, or if the schedule can't be read.
    """
    jobs = state.replicas(outcome.sid, state.running[outcome.sid]) if outcome.starts else None
    jobs = [job for job in jobs or () if job.target in outcome.nodes and job.last_sync]
    if not jobs:
        return outcome
    lag = state.optional(lambda: worst_lag(state.site, jobs, outcome.nodes), "A replication schedule couldn't be read.")
    if lag is None:
        return outcome
    now = state.site.clock.now().utc / SECOND
    # a job that fails or has no next run (an infinite interval) keeps to no schedule, so its last sync counts
    ages = [now - job.last_sync for job in jobs if job.fail_count or lag.interval == float("inf")]
    if lag.interval == float("inf"):
        return replace(outcome, loses=max(ages))
    return replace(outcome, loses=max([lag.seconds, *ages]), replicated_every=lag.interval)
