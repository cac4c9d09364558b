"""Who did this? The one answer for healing, the sentinel, the audits and the judge.

Callers differ only in whose changes they tolerate:

* Healing leaves what ``PEOPLE`` did, and undoes the rest.
* The sentinel goes on after what ``OTHERS`` did.
* The judge excuses what ``OTHERS`` did, for as long as their task lasted.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final, Literal

from pytest_pveha.base.clock import SECOND
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.requests import (
    CEPH_FLAGS,
    GUESTS,
    PEOPLES_SETTINGS,
    RESOURCE,
    RESOURCES,
    ChangeRequest,
)
from pytest_pveha.terms.tasks import ASK_TO_MOVE, POWER_OFF, STOP_ALL, ChangeKind, PveTask, task_type

By = Literal["colleague", "somebody", "guest", "node", "HA", "us"]
"""``colleague``: a task or a request shows it. ``somebody``: nothing shows it, but neither HA nor we do such a thing.
``guest``: it powered itself off. ``node``: it stopped all its guests, as it does when we shut it down."""

PEOPLE: Final[frozenset[By]] = frozenset({"colleague", "somebody", "guest"})
"""A guest's own power-off counts here, because somebody inside has ordered it."""
OTHERS: Final[frozenset[By]] = PEOPLE | {"node"}

SLACK: Final = 5 * SECOND
"""How far a task's times may be off: they are whole seconds of its node's clock."""

SHUTS_DOWN: Final = 90 * SECOND
"""How long a guest may be shutting down before its power-off: systemd's default time to stop a unit."""

_SET_BY_US: Final = "failback"
"""The only setting of an HA resource that a fault changes, besides its state."""
_OUR_FLAG: Final = "noout"
"""The only flag of Ceph that a fault sets."""


@dataclass(frozen=True, slots=True)
class Change:
    """Something that happened to a guest, or a setting that differs."""

    what: ChangeKind
    subject: str
    """A guest's id, a part of the configuration or a setting's name; empty for any guest."""
    item: str = ""
    """The key in that part or setting."""
    before: str | None = None
    after: str | None = None
    """None: there is none."""
    managed: bool = True
    """Whether HA manages the guest, or may."""
    node: str = ""
    """The node on which it happened, if that is known."""


@dataclass(frozen=True, slots=True)
class ChangeClues:
    """What shows who was at work."""

    tasks: Sequence[PveTask] = ()
    requests: Sequence[ChangeRequest] = ()
    requested: Collection[str] = ()
    """The guests that we asked HA to start, stop or disable."""


@dataclass(frozen=True, slots=True)
class ChangeAuthor:
    """Somebody who may have made a change."""

    by: By
    name: str = ""
    """The user and the task, for people; empty if nothing shows them."""
    task: PveTask | None = None

    @property
    def asked_ha(self) -> bool:
        """Whether the task only asked HA for the change, which then follows it."""
        return self.task is not None and task_type(self.task.type).begun == "to ask HA"


def who_did(change: Change, traces: ChangeClues) -> list[ChangeAuthor]:
    """Return who may have made the change: by tasks first, then by API requests, and last by inference.

    The list is empty if nothing explains the change, as after a crash or an edit of a file.
    """
    tasks = [_of_task(change, task, traces) for task in _tasks(change, traces.tasks)]
    if change.what != ChangeKind.CONFIGURED:
        return [*tasks, *_inferred(change, traces)]
    requests = [
        ChangeAuthor("colleague", request.who)
        for request in traces.requests
        if request.may_have_written(change.subject, change.item, new=change.before is None)
    ]
    return [*tasks, *requests, *_inferred(change, traces)]


def done_by(causes: Iterable[ChangeAuthor], whom: Collection[By]) -> bool:
    """Return whether one of the causes is one of these."""
    return any(cause.by in whom for cause in causes)


def own_power_offs(offs: Iterable[tuple[str, int]], node: str, tasks: Sequence[PveTask]) -> list[PveTask]:
    """Return a task for each power-off that the guest chose itself: no task had asked it to shut down shortly before.

    Args:
        offs: each guest's id, and when it powered itself off on that node (ns of the tasks' clock).
    """
    chosen = []
    for sid, at in offs:
        shutdown_tasks = _tasks(Change(ChangeKind.ASKED_OFF, sid, node=node), tasks)
        was_asked = any(task.begin - SLACK <= at <= task.end + SHUTS_DOWN for task in shutdown_tasks)
        if not was_asked:
            chosen.append(PveTask(POWER_OFF, GuestId.of(sid).number, node, at, at))
    return chosen


def _tasks(change: Change, tasks: Sequence[PveTask]) -> list[PveTask]:
    """Return the tasks that may have made the change: they are about its guest and node, and their type does that."""
    kind, vmid = _about(change)
    candidates = [task for task in tasks if not change.subject or (vmid and task.is_about(vmid))]
    if kind == ChangeKind.STOPPED:
        candidates = _since_last_start(candidates)
    if GuestId.of(change.subject).is_vm and not kind & ChangeKind.MOVED:  # a request to move a VM doesn't stop it
        candidates = [task for task in candidates if task.type != ASK_TO_MOVE]
    return [
        task
        for task in candidates
        if task_type(task.type).does & kind
        and (not task.refused or change.what == ChangeKind.CONFIGURED)  # it may have written a part before it failed
        and (not change.node or not task.node or task.node == change.node)
    ]


def _since_last_start(tasks: Sequence[PveTask]) -> list[PveTask]:
    """Drop the tasks that ended before the guest's last start, because they don't explain why it is stopped now.

    Requests to HA stay, because HA may act on them later.
    """
    starts = [task.begin for task in tasks if task_type(task.type).does == ChangeKind.STARTED and not task.failed]
    last_start = max(starts, default=0)
    return [task for task in tasks if task_type(task.type).begun == "to ask HA" or task.end >= last_start]


def _about(change: Change) -> tuple[ChangeKind, str]:
    """Return what a task must do to explain the change, and the number of its guest; empty if it has none."""
    if change.subject == RESOURCES:
        return ChangeKind.HA_STATE, GuestId.of(change.item).number
    return change.what, GuestId.of(change.subject).number if change.subject.startswith(GUESTS) else ""


def _of_task(change: Change, task: PveTask, clues: ChangeClues) -> ChangeAuthor:
    """Return who began the task: the guest itself, HA, a node that shuts down, or else a colleague."""
    begun = task_type(task.type).begun
    by: By = "colleague"
    if task.type == POWER_OFF:
        by = "guest"
    elif begun == "also by HA" and change.managed:
        by = "HA"
    elif begun == "also by the node" or (begun == "also by HA" and _is_part_of_stop_all(task, clues.tasks)):
        by = "node"
    return ChangeAuthor(by, f"{task.user}, task {task.type}", task)


def _is_part_of_stop_all(task: PveTask, tasks: Iterable[PveTask]) -> bool:
    return ChangeKind.STOPPED in task_type(task.type).does and any(
        (whole.type, whole.node) == (STOP_ALL, task.node) and whole.begin - SLACK <= task.begin <= whole.end + SLACK
        for whole in tasks
    )


def _inferred(change: Change, clues: ChangeClues) -> Iterator[ChangeAuthor]:
    """Yield who made a change that leaves no trace: "us" if a fault does such a thing, "somebody" if only people do.

    Neither HA nor we add or remove a guest or an HA resource, or edit HA's rules or the datacenter's options. A guest
    without HA is moved by people alone, and started by them or with its node.
    """
    started_or_moved = change.what in (ChangeKind.STARTED, ChangeKind.MOVED)
    if change.what == ChangeKind.HA_STATE:
        yield ChangeAuthor("us" if change.subject in clues.requested else "somebody")
    elif change.what == ChangeKind.EXISTS or (started_or_moved and not change.managed):
        yield ChangeAuthor("somebody")
    elif change.subject.startswith(RESOURCE):
        # faults change only a resource's failback, and its state if we asked for that
        requested = change.subject.removeprefix(RESOURCE) in clues.requested
        is_ours = change.item == _SET_BY_US or (change.item == "state" and requested)
        yield ChangeAuthor("us" if is_ours else "somebody")
    # the one flag that our faults use was set or cleared
    elif change.subject == CEPH_FLAGS and (_OUR_FLAG in (change.before or "")) != (_OUR_FLAG in (change.after or "")):
        yield ChangeAuthor("us")
    elif change.subject.startswith(PEOPLES_SETTINGS):
        yield ChangeAuthor("somebody")
