"""Tasks and backup jobs, as the API lists them."""

import re
from dataclasses import dataclass, field
from datetime import UTC, datetime

from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.json_reply import JsonObject, kind

_ENDED_WELL = re.compile(r"|OK|RUNNING|WARNINGS: \d+")
"""A task's status if it hasn't failed (pve-common, UPID.pm, status_is_error)."""


@dataclass(frozen=True, slots=True)
class BackupJob:
    """A backup job of the cluster."""

    id: str
    begins: float
    """When it runs next (epoch s)."""
    storage: str = field(default="", compare=False)
    """Empty for the nodes' default."""
    all: bool = False
    """Whether it takes all guests but the ``excluded`` numbers."""
    excluded: tuple[str, ...] = ()
    node: str = ""
    """The only node on which it runs; empty for all."""
    schedule: str = field(default="", compare=False)
    included: tuple[str, ...] = field(default=(), compare=False)
    """The numbers of the guests that it names."""
    pool: str = field(default="", compare=False)

    def takes(self, number: str, pool: str) -> bool:
        """Return whether it selects the guest with that VMID and pool, provided that the guest is on its node.

        Source: pve-manager 9.2, PVE/VZDump.pm, get_included_guests.
        """
        if self.pool:
            return pool == self.pool
        if self.included:
            return number in self.included
        return self.all and number not in self.excluded

    def __str__(self) -> str:
        return f"{self.id} at {datetime.fromtimestamp(self.begins, UTC):%H:%M} UTC"


@dataclass(frozen=True, slots=True)
class RunningTask:
    """A task that hasn't ended."""

    type: str
    id: str
    node: str


@dataclass(frozen=True, slots=True)
class RecentTask:
    """A task, and who began it."""

    type: str
    id: str
    user: str
    took: int | None = None
    """Seconds from its begin to its end; None if it still runs."""
    node: str = ""
    began: int = 0
    """Epoch seconds of its node's clock."""
    error: str = ""
    """How it failed; empty if it didn't, or still runs."""
    upid: str = ""


def parse_backup_job(row: JsonObject) -> BackupJob:
    """Parse a row of GET /cluster/backup."""
    excluded_vmids = re.findall(r"[0-9]+", str(row.values.get("exclude", "")))
    included_vmids = re.findall(r"[0-9]+", str(row.values.get("vmid", "")))
    return BackupJob(
        id=row.word("id"),
        begins=row.number("next-run", 0),
        storage=row.word("storage", ""),
        all=row.truth("all", False),
        excluded=tuple(excluded_vmids),
        node=row.word("node", ""),
        schedule=row.word("schedule", ""),
        included=tuple(included_vmids),
        pool=str(row.values.get("pool") or ""),
    )


def parse_task(row: JsonObject) -> RecentTask:
    """Parse a row of the cluster's or a node's list of tasks."""
    return RecentTask(
        type=row.word("type"),
        id=row.word("id", ""),
        user=row.word("user", ""),
        took=_duration(row),
        node=row.word("node", ""),
        began=row.count("starttime", 0),
        error=_error(row),
        upid=row.word("upid", ""),
    )


def _error(task: JsonObject) -> str:
    status = task.word("status", "")
    return "" if _ENDED_WELL.fullmatch(status) else status


def _duration(task: JsonObject) -> int | None:
    """Return the seconds that a task took; None if the task still runs, or its times are missing."""
    begin = task.count("starttime", 0)
    end = task.count("endtime", 0)
    return end - begin if 0 < begin <= end else None


def task_id(reply: object, request: str) -> str:
    """Return the id of the task that a request has begun. ProtocolError if the reply is anything else."""
    if not isinstance(reply, str):
        raise ProtocolError(f"{request}: expected the id of a task, got {kind(reply)}; whether it runs is unknown")
    return reply
