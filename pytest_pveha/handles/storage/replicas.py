"""Replicated guests before a fault: their nodes, replication jobs, and the clock that dates the jobs."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from shlex import join
from types import MappingProxyType

from pytest_pveha.base.clock import SECOND, Instant
from pytest_pveha.handles.guests.guest import Guest, Guests
from pytest_pveha.handles.node import ClockOffset
from pytest_pveha.handles.storage.replication import ReplicaSnapshot, Status
from pytest_pveha.terms.guest_id import GuestId


def start_by_hand(sid: str, home: str, target: str) -> str:
    """Return the line to type on the target. It starts nothing if the guest has left its home since."""
    guest = GuestId.of(sid)
    tool, folder = ("qm", "qemu-server") if guest.is_vm else ("pct", "lxc")
    old, new = (f"/etc/pve/nodes/{node}/{folder}/" for node in (home, target))
    return f"{join(['mv', f'{old}{guest.number}.conf', new])} && {tool} start {guest.number}"


@dataclass(frozen=True, slots=True)
class JobReport:
    """The replication jobs of a guest, as the node that runs it reports them."""

    home: str
    jobs: tuple[Status, ...]
    clock: ClockOffset
    """That node's clock, which dates its jobs and snapshots."""


class Replicas(Guests):
    """Replicated guests, with their jobs before the fault."""

    reports: Mapping[str, JobReport]
    """Service id → report."""
    read_at: Instant

    def __new__(
        cls,
        members: Iterable[Guest],
        reports: Mapping[str, JobReport] = MappingProxyType({}),
        read_at: Instant | None = None,
    ) -> Replicas:
        """Return a tuple of replicated guests.

        ``reports`` maps each service id to its replication jobs before the fault, which were read at ``read_at``.
        """
        replicas = super().__new__(cls, members)
        assert isinstance(replicas, Replicas)
        replicas.reports = reports
        if read_at is not None:
            replicas.read_at = read_at
        return replicas

    @property
    def homes(self) -> Mapping[str, str]:
        """Return the node of each guest, by service id."""
        return {sid: report.home for sid, report in self.reports.items()}

    def targets(self, sid: str) -> frozenset[str]:
        """Return the nodes to which that guest is replicated."""
        return frozenset(job.target for job in self.reports[sid].jobs)

    def last_sync(self, sid: str, node: str | None = None) -> int:
        """Return the start of that guest's last successful sync before the fault: to that node, or else to any."""
        return max((job.last_sync for job in self.reports[sid].jobs if node in (None, job.target)), default=0)

    def update_jobs(self, sid: str, home: str, jobs: Iterable[Status]) -> None:
        """Store a newer report of that guest's jobs if it is from the same node; others don't know earlier syncs.

        Each job keeps its longest duration, because a run out of schedule has less to copy than the usual ones.
        """
        report = self.reports[sid]
        if home == report.home:
            took = {job.id: job.duration for job in report.jobs}
            updated = tuple(replace(job, duration=max(job.duration, took.get(job.id, 0.0))) for job in jobs)
            self.reports = {**self.reports, sid: replace(report, jobs=updated)}

    def before(self, snapshots: Iterable[ReplicaSnapshot], moment: int) -> tuple[ReplicaSnapshot, ...]:
        """Return the snapshots that may have been made before that moment (mono ns)."""
        known = {GuestId.of(sid).vmid: sid for sid in self.reports}
        return tuple(
            snapshot
            for snapshot in snapshots
            if snapshot.vmid in known and self._bounds(known[snapshot.vmid], snapshot)[0] <= moment
        )

    def _bounds(self, sid: str, snapshot: ReplicaSnapshot) -> tuple[int, int]:
        """Return the moments (mono ns) between which the snapshot was made.

        Its time is in whole seconds, rounded down, by the clock of the guest's node.
        """
        clock = self.reports[sid].clock
        now = self.read_at
        ours = now.mono + round((snapshot.created - clock.offset - now.utc / SECOND) * SECOND)
        error = round(clock.error * SECOND)
        return ours - error, ours + SECOND + error

    def origin(self, sid: str, snapshot: ReplicaSnapshot) -> tuple[int, int, str]:
        """Return between which moments (mono ns) the snapshot was made, and how we know that."""
        low, high = self._bounds(sid, snapshot)
        return low, high, f"{snapshot.volume} by the clock of {self.reports[sid].home}"
