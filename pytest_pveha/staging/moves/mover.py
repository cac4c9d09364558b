"""Request what brings guests to their goals, step by step. No guest is ever stopped by force."""

from collections import Counter
from collections.abc import Callable, Hashable, Iterator, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from pytest_pveha.base.clock import READ, SECOND, Deadline, heed_interrupt
from pytest_pveha.base.errors import CantTell, NotMet, ProtocolError, SiteError, Unreachable
from pytest_pveha.faults.ha_requests import request
from pytest_pveha.faults.safety.dead_man import DeadMen
from pytest_pveha.handles.cluster.cluster import GuestRow, HaService, Manager, RecentTask
from pytest_pveha.observe import progress
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts import migration_versions
from pytest_pveha.observe.site_facts.agent_locks import cannot_start
from pytest_pveha.observe.watchers.cluster_tasks import first_failure
from pytest_pveha.staging.moves import container_move
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.tasks import BACKUP, MIGRATIONS, STARTS, task_type

AGAIN = 6 * ha_timers.ROUND
"""Seconds after which a request is repeated that had no effect. HA needs a round of the CRM and one of the LRM."""

SHOWS = 3 * ha_timers.ROUND
"""Seconds after which a request shows on the site. Until then a guest may look as if it had never left."""

AFTER_FAILURE = ha_timers.ROUND
"""Seconds after which a request is repeated whose task has failed. A lock that was in its way may be free by then."""

EVERY = 2.0
"""Seconds between two looks."""

_MOVES = ("is moved by HA", "migrates", "migrates live", "restarts")
"""The steps that take a guest to another node."""

_TASKS = dict.fromkeys(_MOVES, tuple(MIGRATIONS)) | {"starts": STARTS, "shuts down": ("qmshutdown", "vzshutdown")}
"""The tasks that carry out each step. HA's own task ``hamigrate`` succeeds as soon as it has queued the request."""


@dataclass(frozen=True, slots=True)
class Goal:
    """Where a guest is to be."""

    node: str = ""
    """Empty for wherever it is."""
    state: str = ""
    """``running`` or ``stopped``; empty for a guest that moves as it is."""
    rescue: bool = False
    """Whether the guest is harmed where it is. It may then restart on older software, but not migrate there live."""
    restarts_from: str = ""
    """The node on which a VM without HA is shut down before it moves, and runs again if it can't start elsewhere."""

    def needs_move_from(self, node: str) -> bool:
        return self.node not in ("", node)


class _Request(NamedTuple):
    sid: str
    step: str
    goal: Goal


class Mover:
    """Takes each guest's next step. It decides by the site's present state, so it can continue a killed run's work."""

    def __init__(self, observer: Observer, dead_men: DeadMen, goals: Mapping[str, Goal]) -> None:
        self._observer = observer
        self._cluster = observer.site.cluster
        self._clock = observer.site.clock
        self._dead_men = dead_men
        self.goals = dict(goals)
        """The guests that have neither arrived nor failed."""
        self.failed: dict[str, str] = {}
        """Guest → why we gave it up."""
        self.not_shut_down: dict[str, str] = {}
        """Failed guest that kept running although we asked it to shut down → its task's error."""
        self.unanswered: set[str] = set()
        """The guests whose last request, or our last look at them, got no answer."""
        self._since = self._clock.now().utc / SECOND
        self._due: dict[_Request, Deadline] = {}
        """When each request may be repeated."""
        self._tries = Counter[_Request]()
        """How often each request was sent."""
        self._known_failures: set[str] = set()
        """The UPIDs of the failed tasks that we have reacted to."""
        self._tasks: tuple[RecentTask, ...] | None = None
        """The cluster's tasks, if the present look has read them."""
        self._errors: dict[str, str] = {}
        """Guest → the error of its last request that failed."""
        self._replication_marks = progress.Replications()

    def reach(
        self,
        name: str,
        within: float = progress.STALLED,
        watch: Callable[[], list[str]] = list,
        is_worth_waiting: Callable[[], bool] = lambda: False,
    ) -> None:
        """Drive each guest towards its goal. Give up after ``within`` seconds without progress; ``failed`` says why.

        Args:
            watch: is called before each step, may change the goals, and returns what else to wait for.
            is_worth_waiting: the time doesn't count while this holds.
        """

        def step(observer: Observer) -> Answer:
            view = observer.look()
            if view.manager is None:
                return view.unseen()
            waiting = [*watch(), *self._waiting(view.manager)]
            return no("; ".join(waiting)) if waiting else yes("done")

        def marks(observer: Observer) -> list[Hashable]:
            # the time is always a new mark
            return [self._clock.now().mono] if is_worth_waiting() else self._marks(observer)

        try:
            wait_until(Condition(name, step, progress=marks), within, self._observer, every=EVERY)
        except (NotMet, CantTell) as error:
            self.failed |= dict.fromkeys(self.goals, error.last_seen)
            if isinstance(error, CantTell):
                self.unanswered.update(self.goals)

    def _marks(self, observer: Observer) -> list[Hashable]:
        """Return the progress marks of all moves and replications. A backup that locks a guest always counts as one."""
        marks = [*progress.migrations(observer), *self._replication_marks(observer)]
        locked = {row.node for sid, row in self._cluster.guests().items() if sid in self.goals and row.lock}
        if any(task.type == BACKUP and task.node in locked for task in self._cluster.running_tasks()):
            marks.append(self._clock.now().mono)
        return marks

    def _waiting(self, manager: Manager) -> Iterator[str]:
        """Take each guest's next step, and yield what it waits for. A guest that waits for nothing loses its goal."""
        under_way = {sid for sid, service in manager.services.items() if service.state in ("migrate", "relocate")}
        if under_way.issuperset(self.goals):  # no step is due, so we spare the cluster its long lists
            yield from (f"{sid} is being moved by HA" for sid in self.goals)
            return
        self._tasks = None
        # the VMIDs that are being started, stopped or migrated
        busy = {task.id for task in self._cluster.running_tasks() if task_type(task.type).begun == "also by HA"}
        rows = self._cluster.guests()
        wanted = self._cluster.wanted()
        for sid, goal in list(self.goals.items()):
            is_meant_for_ha = wanted.get(sid, "ignored") != "ignored"
            if (row := rows.get(sid)) is None:  # somebody has removed it
                why = ""
            elif (sid in manager.services) != is_meant_for_ha:  # the CRM lags behind the configuration
                why = "waits for HA's next round"
            elif row.lock or GuestId.of(sid).number in busy:
                why = f"is busy ({row.lock or 'task'})"
            else:
                why = self._advance(row, goal, manager)
            if why:
                yield f"{sid} {why}"
            else:
                del self.goals[sid]

    def _advance(self, row: GuestRow, goal: Goal, manager: Manager) -> str:
        """Request the guest's next step; return what it waits for, or nothing if it has arrived or failed."""
        try:
            if goal.needs_move_from(row.node) and self._is_replicating(row):
                return "is being replicated"
            if (service := manager.services.get(row.sid)) is None:
                return self._without_ha(row, goal)
            return self._with_ha(row, goal, service, manager)
        except SiteError as error:
            return f"can't be seen: {error}"

    def _is_replicating(self, row: GuestRow) -> bool:
        """Return whether a replication holds the guest's migration lock. A migration waits only ten seconds for it."""
        try:
            jobs = self._observer.site.replication.on(row.node).values()
        except ProtocolError as error:
            self._observer.tolerate("a migration may find its guest locked by a replication", error)
            return False
        return any(job.running and job.vmid == GuestId.of(row.sid).vmid for job in jobs)

    def _runs(self, row: GuestRow) -> bool:
        return self._cluster.guest_status(row.sid, row.node) != "stopped"

    def _with_ha(self, row: GuestRow, goal: Goal, service: HaService, manager: Manager) -> str:
        """Take the next step for a guest under HA. Return what it waits for; empty if it has arrived or failed."""
        if service.state == "error" and goal.state == "running":
            return self._request(row, "leaves HA's state error", goal)
        if service.state not in ("started", "stopped") or service.node != row.node:
            return f"is in HA's state {service.state}"
        if goal.needs_move_from(row.node):
            if why := cannot_start(self._observer, manager, goal.node):
                return f"waits: {why}"
            return self._request(row, "is moved by HA", goal)
        if service.state == "started" and goal.state == "stopped":
            self.failed[row.sid] = f"{row.sid} didn't shut down on {row.node}, because HA keeps it running"
            return ""
        if service.state == "started":
            return "" if self._runs(row) else "starts"
        # start a stopped service only if we have disabled it, as the way out of the state error
        disabled_by_us = goal.state == "running" and row.sid in self._observer.requested
        return self._request(row, "starts", goal) if disabled_by_us else ""

    def _without_ha(self, row: GuestRow, goal: Goal) -> str:
        """Take the next step for a guest without HA. Return what it waits for; empty if it has arrived or failed."""
        is_container = GuestId.of(row.sid).is_container
        if is_container and container_move.is_under_way(self._observer.site, self._dead_men, row.sid):
            return "restarts"
        runs = self._runs(row)
        if goal.needs_move_from(row.node):
            if not runs:
                return self._request(row, "migrates", goal)
            if goal.restarts_from:  # this VM is to move offline, and boot on its target
                return self._request(row, "shuts down", goal)
            return self._request(row, "restarts" if is_container else "migrates live", goal)
        if runs and goal.state == "stopped":
            return self._request(row, "shuts down", goal)
        if not runs and goal.state == "running":
            return self._request(row, "starts", goal)
        return ""

    def _request(self, row: GuestRow, step: str, goal: Goal) -> str:
        """Request the step, unless it was requested recently, its tries are used up, or the nodes' versions forbid it.

        Returns what the guest waits for; empty if we give it up. A container gets only one try at a move.
        """
        key = _Request(row.sid, step, goal)
        costs_a_restart = GuestId.of(row.sid).is_container and step in ("restarts", "is moved by HA")
        has_no_try_left = self._tries[key] == (1 if costs_a_restart else progress.TRIES)
        if self._has_new_failure(row, step) and key in self._due:  # don't wait out a request that has failed
            self._due[key] = self._clock.deadline(0 if has_no_try_left else AFTER_FAILURE)
        if key in self._due and not self._due[key].expired():
            return step
        if has_no_try_left:
            self._give_up(row, step)
            return self._fall_back(row, goal)
        if why := self._against_route(row, step, goal):
            self.failed[row.sid] = f"{row.sid} stays on {row.node}, because {why}"
            return self._fall_back(row, goal)
        heed_interrupt(self._clock)  # arming the nodes and reading their versions may have taken long
        self.unanswered.discard(row.sid)
        self._tries[key] += 1
        self._due[key] = self._clock.deadline(AGAIN)
        try:
            self._send(row, step, goal.node)
        except SiteError as error:
            self._errors[row.sid] = str(error)
            if isinstance(error, Unreachable):
                self.unanswered.add(row.sid)
            self._observer.tolerate(f"the request for {row.sid} may be repeated", error)
        if step == "is moved by HA" and (row.sid, goal.node) in self._observer.closed_by_rule:
            return ""
        return step

    def _fall_back(self, row: GuestRow, goal: Goal) -> str:
        """Have a VM whose restart has failed run on its old node. Return what the guest still waits for."""
        if not goal.restarts_from:
            return ""
        self.goals[row.sid] = Goal(goal.restarts_from, "running", rescue=True)
        return "goes back"

    def _has_new_failure(self, row: GuestRow, step: str) -> bool:
        """Return whether a task for that step of the guest has failed since the last call, and remember that task."""
        if self._tasks is None:
            self._tasks = self._cluster.recent_tasks(self._since)
        failed = set()
        for task in self._tasks:
            if task.error and task.id == GuestId.of(row.sid).number and task.type in _TASKS.get(step, ()):
                failed.add(task.upid)
        is_new = not failed <= self._known_failures
        self._known_failures |= failed
        return is_new

    def _against_route(self, row: GuestRow, step: str, goal: Goal) -> str:
        """Return why both nodes' versions forbid that step; empty if they don't. Raises SiteError.

        They count for a move, and for a shutdown that prepares one. A harmed guest (``rescue``) may boot on older
        software, but may not migrate there live.
        """
        if step not in _MOVES and not (step == "shuts down" and goal.restarts_from):
            return ""
        starts_anew = step == "migrates" or GuestId.of(row.sid).is_container  # "migrates" is the offline step
        if goal.rescue and starts_anew:
            return ""
        return migration_versions.against(self._observer, row.node, goal.node)

    def _send(self, row: GuestRow, step: str, target: str) -> None:
        """Send the request for that step to the site, without waiting for its effect."""
        sid = row.sid
        cluster = self._cluster
        deadline = self._clock.deadline(READ)
        match step:
            case "is moved by HA":
                self._observer.closed_by_rule.discard((sid, target))  # the rule may have changed
                if refusal := cluster.migrate(sid, target, deadline):
                    self._errors[sid] = refusal.why
                    if refusal.by_own_rule:
                        self._observer.closed_by_rule.add((sid, target))
                        self.failed[sid] = f"{sid} stays on {row.node}, because {refusal.why}"
            case "leaves HA's state error":
                request(self._observer, sid, "disabled")
            case "migrates" | "migrates live":
                deadline = self._clock.deadline(3 * READ)  # it asks both nodes first
                cluster.migrate_without_ha(sid, row.node, target, deadline, live=step == "migrates live")
            case "restarts":
                container_move.begin(self._observer.site, self._dead_men, row, target)
            case "shuts down":
                cluster.shut_down(sid, row.node, deadline, within=ha_timers.start_or_stop(row.memory))
            case _:
                cluster.start(sid, row.node, deadline)

    def _give_up(self, row: GuestRow, step: str) -> None:
        why = first_failure(self._observer, row.sid, self._since) or self._errors.get(row.sid, "see its last task")
        failure = {"shuts down": "didn't shut down on", "starts": "didn't start on"}.get(step, "couldn't leave")
        self.failed[row.sid] = f"{row.sid} {failure} {row.node}: {why}"
        if step == "shuts down" and row.sid not in self.unanswered:
            self.not_shut_down[row.sid] = why
