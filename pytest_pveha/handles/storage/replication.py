"""ZFS storage replication: configured jobs, their state on the guest's node, and the copies on each node.

Each node only knows its own syncs, so after a failover the new node reports none (pve-guest-common,
ReplicationState.pm). The snapshots on a node show which copies it really has.
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.cluster import schedules
from pytest_pveha.handles.json_reply import JsonObject, once, some_rows
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.wire.pve_api import WHOLE_LOG, PveApi, api_path

_SNAPSHOT = re.compile(r"(\S*?(?:vm|subvol|basevol)-(\d+)-disk-\S+?)@__replicate_(\d+-\d+)_(\d+)__\t(\d+)")
"""A line of ``zfs list``. A snapshot is named after its job and the epoch at which the run began.

Source: ReplicationState.pm, replication_snapshot_name.
"""
_SCHEDULE = "*/15"
"""The schedule of a job that has none (ReplicationConfig.pm)."""


@dataclass(frozen=True, slots=True)
class Job:
    """A configured job: GET /cluster/replication."""

    id: str
    vmid: int
    source: str
    target: str
    schedule: str
    disabled: bool
    removing: bool


@dataclass(frozen=True, slots=True)
class Status:
    """A job as the node that runs its guest reports it. Times are epoch seconds of that node's clock; 0 means never."""

    id: str
    vmid: int
    target: str
    last_sync: int
    """The start of the last successful run."""
    last_try: int
    next_sync: int
    fail_count: int
    error: str
    running: bool
    disabled: bool
    schedule: str
    duration: float
    """Seconds that the last run took; 0 if it failed."""


@dataclass(frozen=True, slots=True)
class ReplicaSnapshot:
    """A snapshot that replication left on a node."""

    volume: str
    vmid: int
    job: str
    epoch: int
    """The start of the run that made it, by the source's clock."""
    created: int
    """When it was made, by the source's clock, which a received snapshot keeps (zfs-receive(8))."""


class Replication:
    """Replication through the API. Remembers only the intervals of schedules."""

    def __init__(self, api: PveApi) -> None:
        self._api = api
        self._intervals: dict[str, float] = {}

    def jobs(self, deadline: Deadline | None = None) -> dict[str, Job]:
        """Return every job of the cluster by its id. Without the privilege VM.Audit, PVE lists none."""
        path = "/cluster/replication"
        rows = some_rows(self._api.get(path, deadline=deadline).value, f"GET {path}")
        return once(((row.word("id"), _job(row)) for row in rows), f"GET {path}")

    def on(self, node: str, deadline: Deadline | None = None) -> dict[str, Status]:
        """Return the jobs of the guests on that node by id, as it reports them, without jobs to the node itself."""
        path = api_path("nodes", node, "replication")
        rows = some_rows(self._api.get(path, deadline=deadline).value, f"GET {path}")
        return once(((row.word("id"), _status(row)) for row in rows), f"GET {path}")

    def log(self, job: str, node: str, deadline: Deadline | None = None) -> tuple[str, ...]:
        """Return the log of the job's present or last run."""
        path = api_path("nodes", node, "replication", job, "log")
        rows = some_rows(self._api.get(path, deadline=deadline, limit=WHOLE_LOG).value, f"GET {path}")
        return tuple(row.word("t", "") for row in rows)

    def interval(self, schedule: str, deadline: Callable[[], Deadline]) -> float:
        """Return the most seconds between two runs of a job with that schedule; infinite if its runs end."""
        if schedule not in self._intervals:
            self._intervals[schedule] = schedules.longest_interval(self._api, schedule, deadline)
        return self._intervals[schedule]


def run_soon(node: Node, job: str, deadline: Deadline) -> None:
    """Let that node's scheduler run the job in its next round. Unlike the API, this needs no privilege of our token."""
    node.act(deadline, "pvesr", "schedule-now", job)


def snapshots(node: Node, deadline: Deadline | None = None) -> tuple[ReplicaSnapshot, ...]:
    """Return all replication snapshots on that node. ProtocolError if zfs fails or is missing."""
    return parsed(node.command(deadline, "zfs", "list", "-H", "-p", "-t", "snapshot", "-o", "name,creation"))


def parsed(text: str) -> tuple[ReplicaSnapshot, ...]:
    """Return the replication snapshots in the output of ``zfs list -H -p -o name,creation``."""
    matches = (_SNAPSHOT.fullmatch(line) for line in text.split("\n"))
    return tuple(
        # volume, VMID, job, start of the run, creation
        ReplicaSnapshot(match[1], int(match[2]), match[3], int(match[4]), int(match[5]))
        for match in matches
        if match is not None
    )


def newest(snapshots: tuple[ReplicaSnapshot, ...], vmid: int) -> Mapping[str, ReplicaSnapshot]:
    """Return the newest snapshot of each volume of that guest."""
    by_volume: dict[str, ReplicaSnapshot] = {}
    for snapshot in snapshots:
        if snapshot.vmid == vmid and (
            snapshot.volume not in by_volume or snapshot.epoch > by_volume[snapshot.volume].epoch
        ):
            by_volume[snapshot.volume] = snapshot
    return by_volume


def _job(row: JsonObject) -> Job:
    return Job(
        row.word("id"),
        row.count("guest"),
        row.word("source", ""),
        row.name("target"),
        row.word("schedule", "") or _SCHEDULE,
        row.truth("disable", False),
        bool(row.word("remove_job", "")),
    )


def _status(row: JsonObject) -> Status:
    if "last_sync" not in row.values:
        raise ProtocolError(f"{row.where}: has no time of the last replication")
    return Status(
        id=row.word("id"),
        vmid=row.count("guest"),
        target=row.name("target"),
        last_sync=row.count("last_sync"),
        last_try=row.count("last_try", 0),
        next_sync=row.count("next_sync", 0),
        fail_count=row.count("fail_count", 0),
        error=row.word("error", ""),
        running=bool(row.count("pid", 0)),
        disabled=row.truth("disable", False),
        schedule=row.word("schedule", "") or _SCHEDULE,
        duration=0.0 if row.count("fail_count", 0) else row.number("duration", 0.0),
    )
