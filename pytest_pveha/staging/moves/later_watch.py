"""Keep asking the guests that a run has moved or restarted, until it ends. A guest may freeze minutes later."""

from dataclasses import dataclass, field, replace
from enum import Enum, auto
from typing import NamedTuple

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import CantTell, NotMet, SiteError
from pytest_pveha.base.passes import in_parallel, one_pass
from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.busy_agents import LONGEST_BUSY, AgentBusy
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.staging.moves.changes_by_others import interrupted_on_purpose
from pytest_pveha.staging.moves.liveness import AT_WORK, DiskActivity, learn
from pytest_pveha.staging.moves.move_watch import SELDOM, MoveWatch
from pytest_pveha.staging.moves.planned_moves import PlannedMove
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.move_harm import CRASHED, SILENCED
from pytest_pveha.terms.tasks import STARTS, ChangeKind

UNASKED = 60.0
"""Seconds for which we try again if a guest can't be asked."""

EXPLAINS = 600.0
"""Seconds for which a colleague's task, such as a snapshot or a shutdown, explains that a guest doesn't respond."""


class _State(Enum):
    WELL = auto()
    GONE = auto()
    """It was removed from the cluster."""
    ENDED = auto()
    """The process that we moved no longer runs."""
    PAUSED = auto()
    SILENT = auto()
    BUSY = auto()
    """Proxmox's own work may keep its agent from answering."""
    UNKNOWN = auto()


class _Observation(NamedTuple):
    state: _State
    details: str = ""
    runs_anew: bool = False
    """Whether another process of the guest runs on the same node."""


@dataclass(slots=True)
class _Guest:
    """A watched guest. Times are epoch seconds."""

    move: PlannedMove
    node: str
    pid: int
    """0 if it isn't known."""
    boot_limit: float
    arrived: float
    last_good: float
    disks: DiskActivity
    missed: float = 0.0
    """When it was first seen to fail since then; 0 if it wasn't."""


class LateHarm(NamedTuple):
    """What a guest has suffered after it had worked on its new node."""

    finding: Finding
    move: PlannedMove
    node: str
    since: float
    """When it last responded (epoch seconds)."""
    missed: float
    """When it was first seen to fail (epoch seconds)."""


@dataclass(slots=True)
class Round:
    """The result of asking the guests."""

    harmed: list[LateHarm] = field(default_factory=list)
    unseen: list[str] = field(default_factory=list)
    """A sentence about each guest that couldn't be asked."""


class LaterWatch:
    """The production guests that have worked since their last move or start."""

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self._site = observer.site
        self._guests: dict[str, _Guest] = {}

    def add(self, watch: MoveWatch, boot_limit: float) -> None:
        """Watch a guest that works. It may be silent for ``boot_limit`` seconds, since it may reboot by itself."""
        # since its first response, a restarted guest may have crashed, or a colleague may have begun to migrate it
        arrived = watch.first_good or self._now
        disks = DiskActivity(self._observer, watch.move.sid)
        guest = _Guest(watch.move, watch.node, watch.pid, boot_limit, arrived, watch.last_good, disks)
        self._guests.setdefault(watch.move.sid, guest)

    def forget(self, sid: str) -> None:
        """Stop watching a guest that we are about to move or stop."""
        self._guests.pop(sid, None)

    @property
    def nodes(self) -> set[str]:
        """The nodes that have a watched guest."""
        return {guest.node for guest in self._guests.values()}

    def ask(self, *, older_than: float = SELDOM, emptied: str = "", excused: bool = False) -> Round:
        """Ask the guests, and wait for those that don't respond at once. A harmed guest is watched no longer.

        Args:
            older_than: leave out the guests that have responded within so many seconds.
            emptied: a node that mustn't be the only one to miss a guest, because its own network may be broken.
            excused: a fault may have hit production since the last time. Its test judges what came of that.
        """
        result = Round()
        began = self._now
        waiting = [sid for sid, guest in self._guests.items() if excused or began - guest.last_good >= older_than]

        def all_decided(_: Observer) -> Answer:
            for sid, sight in self._look(waiting, emptied).items():
                if self._is_decided(self._guests[sid], sight, self._now - began, result, excused=excused):
                    waiting.remove(sid)
            return no(f"{', '.join(waiting)} didn't respond") if waiting else yes("")

        if waiting:
            within = max(self._guests[sid].boot_limit for sid in waiting) + LONGEST_BUSY + UNASKED
            try:
                wait_until(
                    Condition("the guests that we have moved respond", all_decided), within, self._observer, every=5
                )
            except (NotMet, CantTell) as error:
                result.unseen += [f"we can't tell whether {sid} still works: {error.last_seen}" for sid in waiting]
        return result

    @property
    def _now(self) -> float:
        return self._site.clock.now().utc / SECOND

    def _look(self, sids: list[str], emptied: str) -> dict[str, _Observation]:
        """Observe these guests in parallel. If the cluster doesn't list its guests, the state of each is unknown."""
        with one_pass(self._site.clock):
            try:
                rows = self._site.cluster.guests()
            except SiteError as error:
                return dict.fromkeys(sids, _Observation(_State.UNKNOWN, str(error)))
            return in_parallel(sids, lambda sid: self._observe(self._guests[sid], rows.get(sid), emptied))

    def _observe(self, guest: _Guest, row: GuestRow | None, emptied: str) -> _Observation:
        """Return the guest's state, by its node, its process and its probes. If the probes fail, look for new ones."""
        if row is None:
            return _Observation(_State.GONE)
        if row.node != guest.node:
            return _Observation(_State.ENDED, f"HA took it to {row.node}")
        try:
            sight = self._by_process(guest, row)
        except SiteError as error:
            return _Observation(_State.UNKNOWN, str(error))
        if sight.state is not _State.WELL:
            return sight
        sight = self._by_probes(guest)
        if sight.state in (_State.WELL, _State.BUSY):
            return sight
        # Its owner may have stopped a service or changed an address since the move. Any other probe is as good.
        liveness = learn(self._observer, row.sid, row.node, emptied)
        if liveness.show_life(by_network=guest.move.liveness.by_network):
            guest.move = replace(guest.move, liveness=liveness)
            return _Observation(_State.WELL)
        return sight

    def _by_process(self, guest: _Guest, row: GuestRow) -> _Observation:
        """Return the state of the process that we moved: well, paused or ended. Raises SiteError."""
        state = self._site.cluster.guest_state(row.sid, row.node)
        guest.pid = guest.pid or state.pid
        is_new_process = state.pid != guest.pid
        if is_new_process and GuestId.of(row.sid).is_container:  # its pid also changes when it reboots from inside
            is_new_process = self._was_started_again(guest)
        if state.status == "stopped" or is_new_process:
            return _Observation(_State.ENDED, f"its process ended on {row.node}", runs_anew=state.status != "stopped")
        if state.status != "running":
            return _Observation(_State.PAUSED, f"it is {state.status}")
        return _Observation(_State.WELL)

    def _was_started_again(self, guest: _Guest) -> bool:
        """Return whether a task has started the container since its arrival. A reboot from inside leaves no task.

        If so, set ``last_good`` back to that start, because later responses came from the new process.
        """
        tasks = self._site.cluster.guest_tasks(guest.move.sid, guest.node, guest.arrived)
        starts = [task.began for task in tasks if task.type in STARTS and not task.error]
        guest.last_good = min([guest.last_good, *starts])
        return bool(starts)

    def _by_probes(self, guest: _Guest) -> _Observation:
        try:
            missing = guest.move.liveness.missing()
        except AgentBusy:
            return _Observation(_State.BUSY)
        except SiteError as error:
            return _Observation(_State.UNKNOWN, str(error))
        return _Observation(_State.SILENT, f"{missing} doesn't respond") if missing else _Observation(_State.WELL)

    def _is_decided(self, guest: _Guest, sight: _Observation, waited: float, result: Round, *, excused: bool) -> bool:
        """Decide on one observation of a guest. Return False if it must be asked again.

        Harm and guests that we can't see go into ``result``. We stop watching a guest that is harmed, gone, excused,
        or stopped on purpose.
        """
        sid = guest.move.sid
        if sight.state is _State.WELL:
            guest.last_good, guest.missed, guest.disks = self._now, 0.0, DiskActivity(self._observer, sid)
            return True
        if sight.state is _State.BUSY and not excused:
            return False
        if sight.state is not _State.UNKNOWN:
            guest.missed = guest.missed or self._now  # when it was first seen to fail
        if sight.state is _State.SILENT:
            guest.disks.look(guest.node)
        if sight.state is _State.GONE or excused:
            self.forget(sid)
            return True
        if sight.state is not _State.UNKNOWN:
            return self._is_outage_decided(guest, sight, waited, result)
        if waited < UNASKED:
            return False
        result.unseen.append(f"we can't tell whether {sid} still works on {guest.node}: {sight.details}")
        return True

    def _is_outage_decided(self, guest: _Guest, sight: _Observation, waited: float, result: Round) -> bool:
        """Decide whether a guest that is silent, paused or ended is harmed. Return False if it may still come back.

        It isn't if a colleague's task explains that. If it is silent but still writes to its disks, we can't tell.
        """
        sid = guest.move.sid
        if self._is_on_purpose(guest, sight):
            if sight.state is _State.ENDED and not self._is_being_backed_up(sid):  # a colleague has stopped or moved it
                self.forget(sid)
        elif sight.state is not _State.ENDED and waited < guest.boot_limit:  # it may be rebooting
            return False
        elif sight.state is _State.SILENT and guest.disks.is_at_work:
            result.unseen.append(f"we can't tell why {sid} is silent on {guest.node}: {AT_WORK}")
        else:
            self.forget(sid)
            result.harmed.append(self._harm(guest, sight))
        return True

    def _is_being_backed_up(self, sid: str) -> bool:
        """Return whether a backup has locked the guest. Only its end shows whether a stopped guest has crashed."""
        row = self._site.cluster.guests().get(sid)
        return row is not None and row.lock == "backup"

    def _is_on_purpose(self, guest: _Guest, sight: _Observation) -> bool:
        """Return whether a colleague's task explains what we observed.

        A stop or a pause lasts, so an old task explains it. A snapshot only explains a silence, and not for long.
        """

        def by_task(how: ChangeKind, since: float) -> bool:
            return interrupted_on_purpose(self._site, guest.move.sid, guest.node, max(since, guest.arrived), how=how)

        if sight.state is _State.ENDED:
            how = ChangeKind.DOWN
            if sight.runs_anew:  # a backup in the mode `stop` asks the guest to power off, and starts it again
                how |= ChangeKind.ASKED_OFF
            return by_task(how, guest.last_good - EXPLAINS)
        if sight.state is _State.PAUSED and by_task(ChangeKind.PAUSED, guest.arrived):
            return True
        return by_task(ChangeKind.INTERRUPTED, self._now - EXPLAINS)

    def _harm(self, guest: _Guest, sight: _Observation) -> LateHarm:
        """Return the finding for a guest that has crashed or fallen silent after its move or start."""
        move = guest.move
        code = CRASHED if sight.state is _State.ENDED else SILENCED
        details = f"{sight.details}; we noticed that {length(self._now - guest.arrived)} later"
        finding = code(move.sid, details, source=move.source, target=move.target)
        if move.source == move.target:
            headline = f"{move.sid} failed on {move.target}, where we had shut it down and started it again"
            remedy = f"Look at the guest's console, and read the journal of {move.target}"
            finding = replace(finding, headline=headline, remedy=remedy)
        return LateHarm(finding, move, guest.node, guest.last_good, guest.missed)
