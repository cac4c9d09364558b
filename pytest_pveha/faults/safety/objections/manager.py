"""Whether the HA manager is ready, its watchdogs stay as they are, and no other work is under way."""

from collections.abc import Mapping, Sequence
from functools import cached_property

from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.objections.codes import ObjectionKind, Objections, objection
from pytest_pveha.faults.safety.objections.guests import GuestSurvey, touched
from pytest_pveha.handles.cluster.cluster import NOBODY, GuestRow, Manager, RunningTask
from pytest_pveha.handles.node import ClockOffset
from pytest_pveha.handles.nodes.units import bare
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.repairs import command, with_repair
from pytest_pveha.terms.tasks import task_type

CLOCKS = 1.0
"""Seconds that clocks may differ: the ages of locks and stamps are judged by the nodes' own."""

IDLE_LOCKS = frozenset({"", "suspended"})
"""Locks of guests that no task is working on: a hibernated guest keeps its lock."""

SETTLED = frozenset({"started", "stopped", "ignored", "disabled"})
"""Service states in which the HA manager has nothing to do. A state that we do not know is none of them."""

GIVEN_UP = "error"
"""The state in which HA does nothing more for a service (pve-ha-manager, Manager.pm)."""


class ManagerSurvey(GuestSurvey):
    """What the HA manager and the nodes' daemons are doing."""

    @cached_property
    def armed(self) -> bool | None:
        """Whether HA may fence; None where it does not say, or there is none."""
        return self.site.cluster.armed(self.deadline()) if self.proxmox else None

    @cached_property
    def maintenance(self) -> frozenset[str]:
        """The nodes that others have put into maintenance."""
        return self._manager.maintenance - {self.site.kept_out}

    @cached_property
    def unsettled(self) -> Mapping[str, str]:
        """Each HA service that is on its way, or was given up → its state."""
        return {sid: row.state for sid, row in self._manager.services.items() if row.state not in SETTLED}

    @cached_property
    def locked(self) -> Mapping[str, GuestRow]:
        """The guests with a lock that a task should hold, sorted."""
        return {sid: guest for sid, guest in sorted(self.guests.items()) if guest.lock not in IDLE_LOCKS}

    @cached_property
    def tasks(self) -> tuple[RunningTask, ...]:
        return self.site.cluster.running_tasks(self.deadline()) if self.proxmox else ()

    @cached_property
    def clocks(self) -> Mapping[str, ClockOffset]:
        return self.ask_each(self.members(), lambda node: node.clock_offset(self.deadline()))

    @cached_property
    def watchdog_clients(self) -> Mapping[str, bool]:
        """Whether a daemon holds the watchdog open, of each node whose watchdog-mux the fault touches."""
        touched = {node for node, unit in self.reach.act.units if bare(unit) == "watchdog-mux"}
        members = [node for node in self.members() if node.name in touched]
        return self.ask_each(members, lambda node: node.watchdog_has_clients(self.deadline()))

    @cached_property
    def _manager(self) -> Manager:
        return self.site.cluster.manager(self.deadline()) if self.proxmox else NOBODY


ARMED_UNKNOWN = objection(
    "ha-armed-unknown",
    "we can't tell whether HA is armed",
    "Check with `ha-manager status` that there is a CRM master",
    ObjectionKind.UNKNOWN,
)
DISARMED = objection(
    "ha-is-disarmed",
    "HA is disarmed, so no node would be fenced and no guest recovered",
    "Type `ha-manager crm-command arm-ha`",
)


def armed(survey: ManagerSurvey, reach: Reach) -> Objections:
    if survey.proxmox and not survey.armed:
        yield ARMED_UNKNOWN() if survey.armed is None else DISARMED()


IN_MAINTENANCE = objection(
    "survivor-in-maintenance",
    "{subject} is in maintenance, so HA would recover no guest there",
    "When the work is done, type `ha-manager crm-command node-maintenance disable {subject}`",
)


def maintenance(survey: ManagerSurvey, reach: Reach) -> Objections:
    # a node that is to fall was emptied for that; a node that we emptied is already counted as taking no guest
    yield from map(IN_MAINTENANCE, sorted(survey.maintenance - reach.nodes - reach.guests.emptied))


_SPARE_IT = "Don't stop watchdog-mux in a test; use the fault that is meant to reset the node"
WATCHDOG_OPEN = objection(
    "watchdog-in-use",
    "the HA daemons of {subject} use its watchdog, so stopping watchdog-mux would reset it",
    _SPARE_IT,
)
WATCHDOG_UNKNOWN = objection(
    "watchdog-use-unknown",
    "we can't tell whether the watchdog of {subject} is in use, so stopping watchdog-mux might reset it",
    _SPARE_IT,
    ObjectionKind.UNKNOWN,
)


def watchdog(survey: ManagerSurvey, reach: Reach) -> Objections:
    """Object to touching watchdog-mux while it may have clients, unless the fault is meant to reset that node."""
    for node, unit in sorted(reach.act.units):
        if node in reach.act.resets & reach.nodes:
            continue
        if bare(unit) == "watchdog-mux" and survey.watchdog_clients.get(node) is not False:
            yield (WATCHDOG_OPEN if node in survey.watchdog_clients else WATCHDOG_UNKNOWN)(node)


_WAIT = "Wait until that has ended"
TASK = objection("task-under-way", "the task {task} is running on {subject}", _WAIT, ObjectionKind.PASSING)
LOCKED = objection(
    "guest-locked-by-task", "{subject} is locked ({lock}) by a running task", _WAIT, ObjectionKind.PASSING
)
STALE_LOCK = objection(
    "stale-lock",
    "{subject} is locked ({lock}), but no task is working on it",
    "If the lock was left behind, type `{tool} unlock {number}` on {node}",
)
MOVING = objection("ha-at-work", "HA is still working on {subject} (state {state})", _WAIT, ObjectionKind.PASSING)


def stale_lock(guest: GuestRow, tasks: Sequence[RunningTask]) -> Finding | None:
    """Return the objection to a guest with a lock that none of these tasks holds; None for any other guest."""
    if guest.lock in IDLE_LOCKS:
        return None
    number = GuestId.of(guest.sid).number
    for task in tasks:
        # a backup of several guests names none, and a clone only its original
        may_cover_it = not task.id and task_type(task.type).busy
        may_be_cloning = guest.lock in ("clone", "create") and task.type.endswith("clone")
        if task.id == number or may_cover_it or may_be_cloning:
            return None
    tool = "qm" if GuestId.of(guest.sid).is_vm else "pct"
    found = STALE_LOCK(guest.sid, lock=guest.lock, tool=tool, number=number, node=guest.node)
    return with_repair(
        found, "Remove the lock if it was left behind.", [command(tool, "unlock", number, on=guest.node)]
    )


def busy(survey: ManagerSurvey, reach: Reach) -> Objections:
    """Object to running tasks, locked guests, and services that HA is still working on.

    A lock without a task counts only if the fault touches that guest or its node.
    """
    tasks = filter(survey.terms.waits_for, survey.tasks)
    yield from (TASK(task.node, task=f"{task.type} {task.id}".strip()) for task in tasks)
    for sid, guest in survey.locked.items():
        # ``finishing`` names a node that has its update and must reboot; locks on other nodes don't hold that up
        if survey.terms.finishing not in ("", guest.node) or GuestId.of(sid).number in survey.terms.own_copies:
            continue
        stale = stale_lock(guest, survey.tasks)
        if stale is None:
            yield LOCKED(sid, lock=guest.lock)
        elif {sid, guest.node} & touched(survey, reach) or sid in reach.guests.hung:
            yield stale
    yield from (MOVING(sid, state=state) for sid, state in sorted(survey.unsettled.items()) if state != GIVEN_UP)


IN_ERROR = objection(
    "guest-in-error-state",
    "HA has given up {subject} (state error), and would do nothing more for it",
    "Repair the guest, then type `ha-manager set {subject} --state disabled`, and the same with `--state started`",
)


def given_up(survey: ManagerSurvey, reach: Reach) -> Objections:
    yield from (IN_ERROR(sid) for sid, state in sorted(survey.unsettled.items()) if state == GIVEN_UP)


CLOCK_UNKNOWN = objection(
    "clock-unknown", "the clock of {subject} could not be read", "Repair SSH to {subject}", ObjectionKind.UNKNOWN
)
CLOCK_VAGUE = objection(
    "clock-too-vague",
    "SSH to {subject} is so slow that we know its clock only to ± {error:.1f} s",
    "Run the tests from a machine with a faster connection to the nodes",
    ObjectionKind.RUN,
)
CLOCKS_APART = objection(
    "clocks-apart",
    "the clock of {ahead} is {seconds:.1f} s ahead of the clock of {behind}, and {limit:g} s are allowed",
    "Check the time servers of both with `chronyc tracking`",
)


def clocks(survey: ManagerSurvey, reach: Reach) -> Objections:
    """Object if two clocks, of the nodes or this machine, certainly differ too much, or if one is unknown."""
    unsure = [
        *map(CLOCK_UNKNOWN, sorted(survey.online - survey.clocks.keys())),
        *(CLOCK_VAGUE(node, error=clock.error) for node, clock in survey.clocks.items() if clock.error > CLOCKS),
    ]
    if unsure:
        yield from unsure
        return
    # the least and the greatest possible offset of each clock from ours
    least = {"this machine": 0.0}
    greatest = {"this machine": 0.0}
    for node, clock in survey.clocks.items():
        least[node], greatest[node] = clock.offset - clock.error, clock.offset + clock.error
    slowest = min(greatest, key=lambda name: greatest[name])
    fastest = max(least, key=lambda name: least[name])
    apart = least[fastest] - greatest[slowest]  # without the errors of both readings
    if apart > CLOCKS:
        yield CLOCKS_APART(ahead=fastest, behind=slowest, seconds=round(apart, 1), limit=CLOCKS)
