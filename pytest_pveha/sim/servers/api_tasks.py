"""A node's tasks: what ran, how it ended, and its log. As recorded on a PVE 9.1.9 control plane.

PVE shows who started a task in two ways (pve-manager 8.4.21 and 9.2.11, PVE/API2/Tasks.pm): a running task of the
node's list has ``USER@REALM!TOKEN`` in ``user``; a finished one, a single task's status and the cluster's list have the
user there, and the token's name in ``tokenid``.
"""

import re
from collections.abc import Mapping
from typing import Any

from pytest_pveha.sim.servers.api_registry import PARAMETERS, ApiError, Call, Listing, route
from pytest_pveha.sim.world.model import Node, PveTask

_UPID = re.compile(r"UPID:[^:]+:[0-9A-F]{8}:[0-9A-F]{8,9}:[0-9A-F]{8}:[^:\s]+:[^:\s]*:[^:\s]+:")


@route("GET", "/nodes/{node}/tasks")
def node_tasks(call: Call, node: str) -> Listing:
    """Return the node's tasks: running ones first if requested, then finished ones, newest first."""
    for name in ("start", "limit", "since", "until", "vmid"):
        call.number(name)
    return listed(call.node, call.params, None if call.may("Sys.Audit") else call.user)


@route("GET", "/nodes/{node}/tasks/{upid}/status")
def task_status(call: Call, node: str, upid: str) -> dict[str, Any]:
    """Return whether a task runs, or how it ended."""
    task = _task(call, upid)
    entry = {**task_entry(task), **_process(task)}
    entry.pop("endtime", None)
    entry["status"] = "running" if task.endtime is None else "stopped"
    return entry if task.endtime is None else {**entry, "exitstatus": task.exitstatus}


@route("GET", "/nodes/{node}/tasks/{upid}/log")
def task_log(call: Call, node: str, upid: str) -> Listing:
    """Return what a task wrote."""
    lines = _task(call, upid).log
    start = call.number("start") or 0
    limit = call.number("limit") or 50
    shown = [{"n": number, "t": text} for number, text in enumerate(lines, 1)]
    return Listing(shown[start : start + limit], len(lines))


def listed(node: Node, params: Mapping[str, str], owner: str | None = None) -> Listing:
    """Return the node's tasks that the parameters choose; with an owner, only those that it may see."""
    source = params.get("source", "archive")
    tasks = [task for task in node.tasks if _fits(task, params)]
    newest = sorted(tasks, key=lambda task: task.starttime, reverse=True)
    rows = list[dict[str, Any]]()
    if source in ("active", "all"):
        rows += [_running(task) for task in newest if task.endtime is None]
    if source in ("archive", "all"):
        rows += [{**task_entry(task), **_process(task)} for task in newest if task.endtime is not None]
    user = params.get("userfilter", "").lower()
    chosen = [row for row in rows if user in row["user"].lower() and (owner is None or _sees(owner, row))]
    start = int(params.get("start", 0))
    limit = int(params.get("limit", 50))
    return Listing(chosen[start : start + limit], len(chosen))


def task_entry(task: PveTask) -> dict[str, Any]:
    """Return a task's entry in lists, with its token apart from its user."""
    user, _, token = task.user.partition("!")
    entry: dict[str, Any] = {
        "id": task.id,
        "node": task.node,
        "starttime": task.starttime,
        "type": task.type,
        "upid": task.upid,
        "user": user,
    }
    if token:
        entry["tokenid"] = token
    if task.endtime is not None:
        entry["endtime"] = task.endtime
        entry["status"] = task.exitstatus
    return entry


def _running(task: PveTask) -> dict[str, Any]:
    """Return a running task's entry in the node's list, as in the file of active tasks."""
    entry = {key: value for key, value in task_entry(task).items() if key != "tokenid"}
    return {**entry, **_process(task), "user": task.user, "saved": "0", "status": "RUNNING"}


def _process(task: PveTask) -> dict[str, int]:
    return {"pid": task.pid, "pstart": task.pstart}


def _fits(task: PveTask, params: Mapping[str, str]) -> bool:
    """Return whether the task has the guest, the type and the time that the request asks for."""
    return (
        params.get("vmid") in (None, task.id)
        and params.get("typefilter") in (None, task.type)
        and int(params.get("since", 0)) <= task.starttime <= int(params.get("until", task.starttime))
    )


def _sees(owner: str, row: Mapping[str, Any]) -> bool:
    """Return whether the user or token may see the task without the right to audit the node."""
    token = f"!{row['tokenid']}" if "tokenid" in row else ""
    return owner in (row["user"], row["user"] + token)


def _task(call: Call, upid: str) -> PveTask:
    if not _UPID.fullmatch(upid):
        raise ApiError(400, PARAMETERS, {"upid": f"unable to parse worker upid '{upid}'"})
    for task in reversed(call.node.tasks):  # clients ask for the newest
        if task.upid == upid:
            return task
    raise ApiError(400, PARAMETERS, {"upid": "no such task"})
