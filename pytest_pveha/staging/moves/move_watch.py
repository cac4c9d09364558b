"""Watch one guest during and after its move: it must stay the same boot, and respond as it did before."""

from dataclasses import replace

from pytest_pveha.base.clock import READ, SECOND, Deadline, Instant
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.cluster.cluster import GuestRow, GuestState, RecentTask
from pytest_pveha.handles.guests.guest_system import BOOTED, system_state
from pytest_pveha.observe.busy_agents import AgentBusy
from pytest_pveha.observe.observer import Observer
from pytest_pveha.staging.moves.changes_by_others import interrupted_on_purpose
from pytest_pveha.staging.moves.liveness import AT_WORK, DiskActivity
from pytest_pveha.staging.moves.planned_moves import PlannedMove
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.finding import Code, Finding
from pytest_pveha.terms.move_harm import CRASHED, NOT_BACK, SILENCED
from pytest_pveha.terms.tasks import MIGRATIONS, STARTS, ChangeKind

SILENCE = 45.0
"""Seconds for which a VM may not respond after a live migration. A switch port with spanning tree needs 30."""

SELDOM = 15.0
"""Seconds between two looks at a guest that was seen to work."""

_SAVING = ("backup", "snapshot")
"""The locks under which a guest may be silent for any time."""

_LASTING = ChangeKind.DOWN | ChangeKind.PAUSED

_LONGEST_MIGRATION = 3600.0
"""Seconds before the watch in which we look for the start of a migration that was still under way."""

SLACK = 3.0
DRIFT = 0.001
"""Seconds, and the share of its age, by which a process may look younger than it is."""


class MoveWatch:
    """What we know of one guest since its move began.

    Args:
        settles: seconds for which it must respond on its new node.
        boots: seconds in which it must respond if it starts anew; None for a VM that keeps running.
        reboots: seconds for which it may be silent once it has worked, after a snapshot or a backup, or while it may
            still boot. That is longer than ``boots`` if nobody has given it an RTO.
    """

    def __init__(
        self, observer: Observer, move: PlannedMove, settles: float, boots: float | None, reboots: float = SILENCE
    ) -> None:
        site = observer.site
        self._observer = observer
        self._site = site
        self._clock = site.clock
        # seconds for which it must respond, and in which it must boot (None if it keeps running)
        self.move = move
        self._settle_seconds = settles
        self._boot_seconds = boots
        # seconds for which a reboot, snapshot or backup may explain a silence
        self._excused_seconds = reboots
        self._has_worked = False
        self._began = site.clock.now().utc / SECOND
        self.works = False
        """Whether it was seen to work where it has stayed."""
        self.theirs = False
        """Whether somebody else has stopped, moved or removed it. It is no longer watched then."""
        self.harm: Finding | None = None
        self.unseen = ""
        """Why we have been unable to ask it for too long."""
        self.last_good = self._began
        """When it last responded (epoch seconds)."""
        self.first_good = 0.0
        """When it first responded after its move or start (epoch seconds); 0 if it hasn't."""
        self.node = move.source
        self._on_node_since = site.clock.now().mono
        self._pids: dict[str, int] = {}
        """Node → the guest's first process there. For a VM, another one means a crash."""
        self._page_faults = self._count_page_faults() if boots is None else 0
        """The VM's count before its move. A lower one afterwards shows that it has rebooted."""
        self._settled_at: Deadline | None = None
        """When the guest will have responded for long enough; None before its first response."""
        self._overdue_at: Deadline | None = None
        """When its present silence needs an explanation; None while it responds."""
        self._excused_until: Deadline | None = None
        """When no boot, snapshot or backup explains that silence any more."""
        self._next_look: Deadline | None = None
        self._is_agent_busy = False
        self._disks = DiskActivity(observer, move.sid)

    @property
    def is_decided(self) -> bool:
        """Whether there is nothing to wait for."""
        return self.works or self.theirs or self.harm is not None or bool(self.unseen)

    @property
    def is_settling(self) -> bool:
        """Whether it responds on its new node, but hasn't done so for long enough yet."""
        is_silent = self._overdue_at is not None or self._is_agent_busy
        return self._settled_at is not None and not is_silent and not self.is_decided

    @property
    def responds(self) -> bool:
        """Whether the guest works or is settling."""
        return self.works or self.is_settling

    @property
    def is_on_target(self) -> bool:
        return self.node == self.move.target

    @property
    def gets_more_time(self) -> bool:
        """Whether it is overdue, but may still boot or have another good reason for its silence."""
        if self._is_agent_busy and not self.is_decided:
            return True
        if self._overdue_at is None or self._excused_until is None or self.is_decided:
            return False
        return self._overdue_at.expired() and not self._excused_until.expired()

    @property
    def pid(self) -> int:
        """The guest's first process on its present node; 0 if we haven't seen it."""
        return self._pids.get(self.node, 0)

    def look(self, row: GuestRow | None, *, moving: bool, others_restart: bool = False) -> None:
        """Check the guest's process and probes, if that is due, and update ``works``, ``harm`` and the other results.

        Args:
            moving: its move or start is still under way.
            others_restart: we have taken down another guest, which may be its router or its database.
        """
        if row is None:  # ``theirs`` means that somebody else has removed, stopped or moved the guest
            self.theirs = True
            return
        if self.theirs or self.harm or not self._is_look_due():
            return
        self._next_look = self._clock.deadline(SELDOM)
        self._is_agent_busy = False
        try:
            asked = self._clock.now()
            state = self._check_process(row)
            if not (self.harm or self.theirs):
                # only a guest that keeps running (no boot time) may wait for the others' restarts
                self._check_liveness(
                    row, asked, state, moving=moving, may_wait=others_restart and self._boot_seconds is None
                )
        except AgentBusy:  # it must respond once Proxmox's work is over, and its probe limits that wait
            self.works = False
            self._is_agent_busy = True
        except SiteError as error:
            if not moving and self._is_overdue():
                self.unseen = f"we can't tell whether {row.sid} works on {row.node}: {error}"

    def _is_look_due(self) -> bool:
        """Return whether to ask now. A guest that works, or whose boot is overdue, is asked only now and then."""
        is_asked_seldom = self.works or (self.gets_more_time and self._boot_seconds is not None)
        return not is_asked_seldom or self._next_look is None or self._next_look.expired()

    def _check_process(self, row: GuestRow) -> GuestState | None:
        """Return the VM's state if it still has the process that it got on this node; otherwise note a crash.

        Also returns None for a guest that starts anew, has just migrated, or is somebody else's now.

        Raises:
            SiteError: its node doesn't say.
        """
        if row.node != self.node:
            if row.node != self.move.target and not self._has_only_migrated(row):
                return None
            self.node, self._on_node_since = row.node, self._clock.now().mono
        if self._boot_seconds is not None:  # a guest that starts anew has a new process anyway
            return None
        seconds_there = (self._clock.now().mono - self._on_node_since) / SECOND
        state = self._site.cluster.guest_state(row.sid, row.node)
        first_pid = self._pids.setdefault(row.node, state.pid)
        # a process that is younger than the guest's stay on this node isn't the one that arrived
        is_too_young = state.uptime < seconds_there * (1 - DRIFT) - SLACK
        if state.status != "stopped" and state.pid == first_pid and not is_too_young:
            return state
        if self._site.cluster.guests().get(row.sid, row).node == row.node:  # otherwise it has just migrated
            self._note_harm(CRASHED, f"its process ended on {row.node}", how=ChangeKind.DOWN | ChangeKind.ASKED_OFF)
        return None

    def _has_only_migrated(self, row: GuestRow) -> bool:
        """Return whether a mere migration, such as HA's failback, has taken the guest to an unexpected node.

        Otherwise note the harm, or that it is somebody else's now.

        Raises:
            SiteError: nothing shows how it got there.
        """
        online = self._site.cluster.online_nodes()
        tasks = self._tasks_during_watch(row.sid, {self.node, self.move.target}.intersection(online))
        # HA recovers a guest from a lost node, and relocates one that fails to start
        if self.node not in online or any(task.type in STARTS and task.error for task in tasks):
            self._note_harm(CRASHED if self._boot_seconds is None else SILENCED, f"HA took it to {row.node}", left=True)
        elif self._was_done_by_others(ChangeKind.INTERRUPTED, left=True):
            self.theirs = True
        elif any(task.type in MIGRATIONS and task.node == self.node and not task.error for task in tasks):
            return True
        else:
            raise SiteError(f"no task shows how it has left {self.node}")
        return False

    def _tasks_during_watch(self, sid: str, nodes: set[str]) -> list[RecentTask]:
        """Return the guest's tasks on these nodes that hadn't ended when the watch began."""
        tasks = []
        for node in sorted(nodes):
            for task in self._site.cluster.guest_tasks(sid, node, self._began - _LONGEST_MIGRATION):
                if task.took is None or task.began + task.took >= self._began - SLACK:
                    tasks.append(task)
        return tasks

    def _check_liveness(
        self, row: GuestRow, asked: Instant, state: GuestState | None, *, moving: bool, may_wait: bool
    ) -> None:
        """Probe the guest, record the answer, and judge a silence that has lasted too long, unless ``may_wait``.

        While the guest is still on its source, an answer only updates ``last_good``. A guest that somebody else has
        stopped since its first response (``first_good``) becomes ``theirs``, and is watched no longer.
        """
        state = state or self._site.cluster.guest_state(row.sid, row.node)
        if self.first_good and state.status == "stopped" and self._was_done_by_others(ChangeKind.DOWN):
            self.theirs = True
            return
        trouble = self._trouble(state)
        if self.move.liveness.ways:
            self._observer.note(f"responds/{row.sid}", "no" if trouble else "yes", asked, self._clock.now(), "move")
        if moving and row.node == self.move.source:
            if not trouble:
                self.last_good = asked.utc / SECOND
        elif not trouble:
            self._pids.setdefault(row.node, state.pid)
            self._responded(moving=moving)
        elif self._is_overdue() and not may_wait:
            self._judge_silence(row, trouble)

    def _judge_silence(self, row: GuestRow, trouble: str) -> None:
        """Decide whether a guest that is silent for too long is harmed, a colleague's, or worth waiting for.

        A colleague's stop or pause explains any silence. A snapshot, a backup or a reboot only explains one that ends.
        The result is ``harm``, ``theirs`` (a colleague did it), ``unseen`` (why we can't tell), or none, to wait on.
        """
        may_be_silent = self._excused_until is not None and not self._excused_until.expired()
        if self._has_worked:
            self._disks.look(row.node)
        if row.lock in _SAVING:
            if not may_be_silent:
                self.unseen = f"we can't tell whether {row.sid} works on {row.node}: {trouble} during its {row.lock}"
        elif self._was_done_by_others(_LASTING):
            self.theirs = True
        elif self._disks.is_at_work and not may_be_silent:
            self.unseen = f"we can't tell why {row.sid} is silent on {row.node}: {AT_WORK}"
        # within its excused time, a guest that has worked may be rebooting, or a snapshot may hold it
        elif not (may_be_silent and (self._has_worked or self._was_done_by_others(ChangeKind.SILENT))):
            self._judge_unexplained(row, trouble, may_be_silent=may_be_silent)

    def _judge_unexplained(self, row: GuestRow, trouble: str, *, may_be_silent: bool) -> None:
        """Record an unexplained silence as harm, unless the guest may still be booting and has time left.

        If that time is over and it may still be booting, the finding is only "can't tell".
        """
        # a guest that we started again on its own node gets all of its excused time
        has_stayed = self.move.source == self.move.target
        if may_be_silent and has_stayed and self._boot_seconds is not None:
            return
        may_still_boot = self._may_still_boot(row)
        if may_be_silent and may_still_boot:
            return
        self._note_harm(NOT_BACK if has_stayed else SILENCED, trouble, how=_LASTING)
        if may_still_boot and self.harm is not None:
            headline = (
                f"we can't tell whether {row.sid} still boots on {row.node} after {length(self._excused_seconds)}"
            )
            self.harm = replace(self.harm, level="unknown", verdict="inconclusive", headline=headline)

    def _may_still_boot(self, row: GuestRow) -> bool:
        """Return whether a restarted guest without an RTO runs, and nothing shows that its boot is over.

        Only a guest without an RTO has more excused time than boot time. One that has responded has booted.
        """
        if self._boot_seconds is None or self._boot_seconds >= self._excused_seconds or self.first_good:
            return False
        if self._site.cluster.guest_status(row.sid, row.node) != "running":
            return False
        try:
            return system_state(self._site.inside(row.sid, row.node), self._clock.deadline(READ)) not in BOOTED
        except SiteError:  # it has no agent, or that hasn't started yet
            return True

    def _trouble(self, state: GuestState) -> str | None:
        """Return what is wrong with the guest; None if it runs and responds in every way."""
        if state.status != "running":
            return f"it is {state.status}"
        if missing := self.move.liveness.missing():
            return f"{missing} doesn't respond"
        return None

    def _responded(self, *, moving: bool) -> None:
        """Note a response. The guest works once it has settled, unless its counters show that it has rebooted."""
        self.last_good = self._clock.now().utc / SECOND
        self.unseen = ""
        self._overdue_at = self._excused_until = None
        self._disks = DiskActivity(self._observer, self.move.sid)
        self.first_good = self.first_good or self.last_good
        self._settled_at = self._settled_at or self._clock.deadline(self._settle_seconds)
        if self.works or moving or not self._settled_at.expired():
            return
        # ``_page_faults`` is the VM's count before its move, which only a reboot can lower
        if self._page_faults and not self._has_worked and 0 < self._count_page_faults() < self._page_faults:
            self._note_harm(CRASHED, "its system has booted anew")
        else:
            self.works = self._has_worked = True

    def _is_overdue(self) -> bool:
        """Note that the guest wasn't seen to respond, and return whether that has lasted too long."""
        self.works = False
        self._overdue_at = self._overdue_at or self._clock.deadline(self._boot_seconds or SILENCE)
        self._excused_until = self._excused_until or self._clock.deadline(self._excused_seconds)
        return self._overdue_at.expired()

    def _count_page_faults(self) -> int:
        """Return what the VM's balloon driver has counted since its boot; 0 if that is unknown."""
        with self._observer.tolerating(f"we would miss a reboot inside {self.move.sid}", SiteError):
            if counts := self._site.cluster.vm_counts(self.node).get(self.move.sid):
                return counts.page_faults or 0
        return 0

    def _was_done_by_others(self, how: ChangeKind, *, left: bool = False) -> bool:
        """Return whether somebody else's task has done that to the guest. ``left`` says that it has left its node."""
        # after our own arrival only others migrate it; HA also does if it can't start the guest
        ours = () if left and self.works else MIGRATIONS
        return interrupted_on_purpose(self._site, self.move.sid, self.node, self._began, but=ours, how=how)

    def _note_harm(
        self, code: Code, details: str, *, left: bool = False, how: ChangeKind = ChangeKind.INTERRUPTED
    ) -> None:
        """Record the harm, unless a colleague's task of the kind ``how`` explains it. Then the guest is theirs."""
        move = self.move
        if self._was_done_by_others(how, left=left):
            self.theirs = True
        else:
            self.works = False
            self.harm = code(move.sid, details, source=move.source, target=move.target)
