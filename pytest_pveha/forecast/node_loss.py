"""What becomes of each guest if nodes are lost without warning."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace
from typing import Literal

from pytest_pveha.clock import SECOND
from pytest_pveha.forecast import timing
from pytest_pveha.forecast.placement import NOWHERE, Place, places
from pytest_pveha.forecast.state import ClusterState
from pytest_pveha.forecast.timing import Measured, Span
from pytest_pveha.handles.capacity import free_memory
from pytest_pveha.handles.guest_devices import Drive
from pytest_pveha.handles.storages import Defined
from pytest_pveha.observe.replication import worst_lag
from pytest_pveha.terms.guest_id import GuestId

Fate = Literal["restarts", "may-stay-down", "no-memory", "cannot-start", "no-node", "not-recovered", "not-ha", "stops"]
"""``may-stay-down``: it depends on HA's choice. ``no-memory``: it fits on no node that it may run on. ``cannot-start``:
its new node lacks a disk or device. ``no-node``: its rules leave it none. ``not-recovered``: HA doesn't act. ``stops``:
it loses its storage, or its node resets itself."""


@dataclass(frozen=True, slots=True)
class Outcome:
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
    responds: Span | None = None
    """None until a run has measured its boot."""
    overfills: str = ""
    """Its likely node, if that has too little free memory for it although another node has enough."""
    loses: float | None = None
    """The most seconds of writes that its replica lacks; None if it isn't replicated."""
    replicated_every: float | None = None
    rto: float | None = None

    @property
    def misses_rto(self) -> bool | None:
        """Whether it is certain to miss its RTO, or to meet it; None if that is open, or it has none."""
        if self.rto is None or self.fate in ("may-stay-down", "no-memory"):
            return None
        if self.starts is None or (self.responds or self.starts)[0] > self.rto:
            return True
        return False if self.responds is not None and self.responds[1] <= self.rto else None


def keeps_quorum(state: ClusterState, lost: Collection[str]) -> bool:
    """Return whether the other nodes stay quorate."""
    return state.votes.left(lost) >= state.votes.needed


def outcomes(state: ClusterState, lost: Collection[str], measured: Measured, lives_on: float = 0.0) -> list[Outcome]:
    """Return what becomes of each running guest of the lost nodes.

    Args:
        lives_on: the most seconds for which the nodes stay members after the fault.
    """
    services = state.manager.services
    blocked = "HA is disarmed" if state.manager.disarmed else "" if keeps_quorum(state, lost) else "quorum is lost"
    placed = {} if blocked else places(state.ha, lost)
    state.read_hardware(sid for sid in placed if sid in state.running)
    restarts = _Restarts(state, lost, measured, lives_on)
    recovered = {sid: restarts.next(sid, place) for sid, place in placed.items() if sid in state.running}
    found = []
    for sid, node in state.running.items():
        if sid in recovered:
            found.append(recovered[sid])
        elif node in lost and sid in services:
            why = blocked or f"HA doesn't recover a guest in the state {services[sid].state}"
            found.append(Outcome(sid, state.names[sid], "not-recovered", why))
        elif node in lost:
            found.append(Outcome(sid, state.names[sid], "not-ha", "not under HA"))
    return found


class _Restarts:
    """The starts on the remaining nodes, in HA's order. Each takes memory and a worker."""

    def __init__(self, state: ClusterState, lost: Collection[str], measured: Measured, lives_on: float) -> None:
        self._state = state
        self._lost = lost
        self._measured = measured
        self._lives_on = lives_on
        self._free = free_memory(
            {name: (load.memory, load.used) for name, load in state.loads.items() if name not in lost}
        )
        self._ahead: dict[str, list[float]] = {}

    def next(self, sid: str, place: Place) -> Outcome:
        state, nodes = self._state, tuple(sorted(place.nodes - {NOWHERE}))
        name = state.names[sid]
        if not nodes:
            return Outcome(sid, name, "no-node", "HA's rules allow no other node")
        outcome = Outcome(sid, name, "restarts", nodes=nodes, why_unsure=place.why_unsure)
        lacking = {node: why for node in nodes if (why := next(_obstacles(state, sid, node), ""))}
        if len(lacking) == len(nodes):
            return replace(outcome, fate="cannot-start", why=lacking.get(place.likely) or lacking[nodes[0]])
        outcome = self._timed(outcome)
        if lacking or NOWHERE in place.nodes:
            why = next(iter(lacking.values()), "HA's rules may leave it no node")
            outcome = replace(outcome, fate="may-stay-down", why=why)
        return self._with_memory(outcome, place.likely)

    def _timed(self, outcome: Outcome) -> Outcome:
        state, manager, nodes = self._state, self._state.manager, outcome.nodes
        master = manager.master in self._lost if manager.master in state.online else None
        fence = timing.fenced(master=master, noticed=state.ring.settles, lives_on=self._lives_on)
        # an LRM without guests may become idle at any time
        idle = any(not manager.at_work(node) for node in nodes)
        task = timing.start_task(GuestId.of(outcome.sid).number, state.start_tasks)
        queues = [self._ahead.setdefault(node, []) for node in nodes]
        starts = max(
            timing.started(fence, idle=idle, task=task, ahead=queue, workers=state.workers, measured=self._measured)
            for queue in queues
        )
        for queue in queues:
            queue.append(task)
        return replace(
            outcome, starts=starts, responds=timing.responding(starts, self._measured.boots.get(outcome.sid))
        )

    def _with_memory(self, outcome: Outcome, likely: str) -> Outcome:
        """A container's memory is only a limit, so it needs what it uses now."""
        row = self._state.guests.get(outcome.sid)
        if row is None or likely not in self._free:
            return outcome
        needs = row.memory if GuestId.of(row.sid).is_vm else row.used
        allowed = self._state.ha.candidates.get(row.sid, self._state.ha.nodes.keys())
        if all(needs > free for node, free in self._free.items() if node in allowed):
            return replace(outcome, fate="no-memory", why=f"needs {round(needs / 2**30, 1):g} GiB")
        if needs > self._free[likely] and len(outcome.nodes) == 1:
            outcome = replace(outcome, overfills=likely)
        self._free[likely] = max(0, self._free[likely] - needs)
        return outcome


def _obstacles(state: ClusterState, sid: str, node: str) -> Iterator[str]:
    """Yield what keeps the guest from starting on that node. HA doesn't check any of it (Manager.pm)."""
    hardware, home = state.hardware(sid), state.running[sid]
    if hardware is None:
        return
    yield from (f"it uses a device of {home}, {device}" for device in hardware.devices)
    for kind, name in sorted(hardware.mapped):
        if (nodes := state.mapped(kind, name)) is not None and node not in nodes:
            yield f"{node} has no device for the mapping {name}"
    for drive in hardware.drives:
        storage = state.storages.get(drive.storage)
        if drive.shared:
            continue
        if not drive.storage:
            yield f"it uses a path of {home}"
        elif storage is not None and not storage.on(node):
            yield f"{node} doesn't have the storage {storage.name}"
        elif storage is not None and _is_replicated(drive, storage):
            jobs = state.replicas(sid, home)
            if jobs is not None and not any(job.target == node and job.last_sync for job in jobs):
                yield f"{node} has no replica"
        elif storage is not None and not (storage.shared or drive.made_anew):
            yield f"{'an ISO image' if drive.medium else 'a disk'} is on the local storage {storage.name}"


def _is_replicated(drive: Drive, storage: Defined) -> bool:
    return storage.replicable and drive.replicated and not (drive.medium or storage.shared)


def with_data_loss(state: ClusterState, outcome: Outcome) -> Outcome:
    """Add how old the replica can be from which the guest starts. A job that fails leaves an older one."""
    jobs = state.replicas(outcome.sid, state.running[outcome.sid]) if outcome.starts else None
    jobs = [job for job in jobs or () if job.target in outcome.nodes and job.last_sync]
    if not jobs:
        return outcome
    lag = state.optional(lambda: worst_lag(state.site, jobs, outcome.nodes), "A replication schedule couldn't be read.")
    if lag is None:
        return outcome
    now = state.site.clock.now().utc / SECOND
    ages = [now - job.last_sync for job in jobs if job.fail_count or lag.interval == float("inf")]
    if lag.interval == float("inf"):
        return replace(outcome, loses=max(ages))
    return replace(outcome, loses=max([lag.seconds, *ages]), replicated_every=lag.interval)
