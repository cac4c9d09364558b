"""Replication jobs: their configuration, and their state on the node that runs the guest.

Sources: pve-manager 9.2 (API2/Replication.pm, API2/ReplicationConfig.pm, API2/Cluster/Jobs.pm), the REST schema of
PVE 9.
"""

from datetime import UTC, datetime
from typing import Any

from pytest_pveha.sim import calendar_event
from pytest_pveha.sim.servers.api_registry import PARAMETERS, ApiError, Call, Listing, route
from pytest_pveha.sim.world.replication import Job


@route("GET", "/cluster/replication")
def jobs(call: Call) -> list[dict[str, Any]]:
    """Return the configuration of every job."""
    replication = call.world.replication
    return [replication.configured(job) for job in replication.jobs.values() if _shown(call, job)]


@route("GET", "/cluster/jobs/schedule-analyze")
def runs(call: Call) -> list[dict[str, Any]]:
    """Return the next runs of a schedule."""
    call.only("schedule", "starttime", "iterations")
    try:
        event = calendar_event.parsed(call.needed("schedule"))
    except ValueError as error:
        raise ApiError(400, PARAMETERS, {"schedule": f"invalid format - {error}"}) from None
    count = call.number("iterations") or 10
    start = call.number("starttime")
    if count > 100:
        raise ApiError(400, PARAMETERS, {"iterations": "value must have a maximum value of 100"})
    moment = int(call.world.utc(call.node)) if start is None else start
    rows: list[dict[str, Any]] = []
    while len(rows) < count and (moment := event.after(moment)):
        rows.append({"timestamp": moment, "utc": datetime.fromtimestamp(moment, UTC).ctime()})
    return rows


@route("GET", "/nodes/{node}/replication")
def status(call: Call, node: str) -> list[dict[str, Any]]:
    """Return the jobs of this node's guests, including disabled ones."""
    guest = call.number("guest")
    return [
        call.world.replication.told(job, call.node)
        for job in call.world.replication.on(call.node)
        if _shown(call, job) and guest in (None, job.guest.vmid)
    ]


@route("GET", "/nodes/{node}/replication/{id}/status")
def job_status(call: Call, node: str, id: str) -> dict[str, Any]:
    """Return one of them; a disabled one isn't known here (job_status without get_disabled)."""
    job = _here(call, id)
    return call.world.replication.told(job, call.node)


@route("GET", "/nodes/{node}/replication/{id}/log")
def job_log(call: Call, node: str, id: str) -> Listing:
    """Return the last run's log."""
    job = call.world.replication.jobs.get(id)
    if job is None:
        raise ApiError(500, f"no such replication job '{id}'")
    return Listing([{"n": number, "t": text} for number, text in enumerate(job.log, 1)], len(job.log))


@route("POST", "/nodes/{node}/replication/{id}/schedule_now", since=(9, 0))
def schedule_guest_now(call: Call, node: str, id: str) -> str:
    """Make the job due at the scheduler's next look. Since PVE 9 that needs a privilege on the guest."""
    call.must("VM.Replicate", f"/vms/{id.partition('-')[0]}")
    call.world.replication.schedule_now(_here(call, id), call.node)
    return ""


@route("POST", "/nodes/{node}/replication/{id}/schedule_now", ("Datastore.Allocate",), "/storage")
def schedule_now(call: Call, node: str, id: str) -> str:
    """Make the job due, as before PVE 9."""
    call.world.replication.schedule_now(_here(call, id), call.node)
    return ""


def _shown(call: Call, job: Job) -> bool:
    return call.may("VM.Audit", f"/vms/{job.guest.vmid}")


def _here(call: Call, name: str) -> Job:
    named = next((job for job in call.world.replication.on(call.node) if job.id == name and not job.disable), None)
    if named is None:
        raise ApiError(500, f"no such replication job '{name}'")
    return named
