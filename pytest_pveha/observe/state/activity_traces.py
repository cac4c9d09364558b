"""Reads what shows who was at work on the site: the cluster's tasks, guests' power-offs, and logged requests."""

from collections.abc import Collection, Iterable, Sequence

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.cluster import configuration
from pytest_pveha.handles.cluster.cluster import RecentTask
from pytest_pveha.handles.cluster.move_requests import MoveRequest, move_requests
from pytest_pveha.handles.guests.power_offs import power_offs
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.second_try import Tolerate, unrecorded, with_second_try
from pytest_pveha.observe.state.healed_run import HealedRun
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.requests import ChangeRequest
from pytest_pveha.terms.tasks import ASK_TO_MOVE, PveTask, was_refused
from pytest_pveha.terms.who_changed import SLACK, own_power_offs

LOGS = 20.0
"""Seconds for reading one node's logs."""


def as_task(task: RecentTask, running_until: float) -> PveTask:
    """Return the task with its moments in epoch ns. One that still runs ends at that time (epoch s)."""
    end = max(task.began, running_until) if task.took is None else task.began + task.took
    failed = bool(task.error)
    refused = was_refused(task.type, failed=failed, took=task.took)
    return PveTask(task.type, task.id, task.node, task.began * SECOND, round(end * SECOND), task.user, failed, refused)


def read_tasks(site: Site, since: float) -> list[PveTask]:
    """Return the tasks since then (epoch s) that the cluster still lists.

    Raises:
        SiteError: the API doesn't answer.
    """
    recent = site.cluster.recent_tasks(since) if site.cluster.proxmox else ()
    return [as_task(task, site.clock.now().utc / SECOND) for task in recent]


def read_history(site: Site, run: HealedRun, nodes: Iterable[str]) -> list[PveTask]:
    """Return the tasks of these nodes since the run found the site. Asks each node only once.

    Raises:
        SiteError: a node doesn't answer.
    """
    tasks = []
    for node in nodes:
        if node not in run.tasks:
            listed = site.cluster.node_tasks(node, run.found_at - SLACK / SECOND)
            run.tasks[node] = [as_task(task, site.clock.now().utc / SECOND) for task in listed]
        tasks += run.tasks[node]
    return tasks


def read_power_offs(
    site: Site,
    node: Node,
    sids: Collection[str],
    since: float,
    tasks: Sequence[PveTask],
    tolerate: Tolerate = unrecorded,
) -> list[PveTask]:
    """Return a pseudo task for each time that one of these guests powered itself off, which no task asked for."""
    outcome = f"we can't tell whether guests have powered themselves off on {node.name}"
    offs = with_second_try(lambda: power_offs(node, since), tolerate, outcome) or []
    sid_by_vmid = {GuestId.of(sid).number: sid for sid in sids}
    return own_power_offs(
        [(sid_by_vmid[number], at * SECOND) for number, at in offs if number in sid_by_vmid], node.name, tasks
    )


def read_move_request(site: Site, sid: str, target: str, since: float) -> list[PveTask]:
    """Return a pseudo task if the last request to HA about the guest's place since then (epoch s) names that node.

    Raises:
        SiteError: a node that is online doesn't answer.
    """
    online = site.cluster.online_nodes()
    requests: list[MoveRequest] = []
    for node in site.nodes:
        if node.name in online and node.has_shell:  # any of them may have been the CRM master
            requests += move_requests(node, since, site.clock.deadline(LOGS))
    last = max((request for request in requests if request.sid == sid), default=None)
    if last is None or last.target != target:
        return []
    return [PveTask(ASK_TO_MOVE, GuestId.of(sid).number, "", last.at * SECOND, last.at * SECOND, "ha-manager")]


def read_requests(site: Site, since: float) -> tuple[list[ChangeRequest], list[str]]:
    """Return the requests that changed something since then (epoch s), and the logs that couldn't be read."""
    found: list[ChangeRequest] = []
    unread = []
    for node in site.nodes:
        try:
            found += configuration.writes(node, since - SLACK / SECOND, site.clock.deadline(LOGS))
        except SiteError:
            unread.append(f"the access log of {node.name}")
    return configuration.itemised(found), unread
