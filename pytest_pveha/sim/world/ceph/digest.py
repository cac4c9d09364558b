"""What the mons know of the placement groups: the active manager's last report.

OSDs report to the manager, and it reports to the mons every few seconds; without an active manager the last report
stands. Measured on Pacific: states of placement groups lag by seconds. Source: mgr_stats_period 5 s.
"""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field

from pytest_pveha.base.clock import SECOND
lazy from pytest_pveha.sim.timeline import ScheduledEvent
lazy from pytest_pveha.sim.world.ceph.cluster_map import CephMap
lazy from pytest_pveha.sim.world.ceph.progress import ProgressEvents
lazy from pytest_pveha.sim.world.ceph.recovery import Recovery

_PERIOD = 5 * SECOND


@dataclass(frozen=True, slots=True)
class PgRow:
    """A placement group in a report that isn't active+clean."""

    name: str
    state: str
    words: frozenset[str]
    """The parts of its state."""
    acting: tuple[int, ...]
    unserved_since: int
    undersized_since: int
    idle: bool


@dataclass(frozen=True, slots=True)
class Told:
    """One report of the manager."""

    at: int
    states: Counter[str]
    degraded: int = 0
    misplaced: int = 0
    copies: int = 0
    rows: tuple[PgRow, ...] = ()
    recovering_bytes: int = 0
    recovering_objects: int = 0
    epoch: int = 0
    """The epoch of the map that it describes."""
    placed: Mapping[str, tuple[tuple[int, ...], tuple[int, ...]]] = field(default_factory=dict)
    """Placement group → its up set and its acting set."""


class MgrDigest:
    """The manager's reports of one cluster; it sends one only after a change."""

    def __init__(self, ceph: CephMap, recovery: Recovery, progress: ProgressEvents) -> None:
        self._ceph = ceph
        self._recovery = recovery
        self._progress = progress
        self._phase = round(ceph.rng.uniform(0, 5) * SECOND)
        self._pending: ScheduledEvent | None = None
        self.told = Told(0, Counter())

    def begin(self) -> None:
        """Send the first report."""
        if self._pending is not None:
            self._pending.cancel()
        self._take()

    def note(self) -> None:
        """Have the next report say what has changed."""
        if self._pending is None:
            now = self._ceph.world.timeline.now
            due = now + _PERIOD - (now - self._phase) % _PERIOD
            self._pending = self._ceph.world.timeline.at(due, self._take, "the manager tells of placement groups")

    def _take(self) -> None:
        self._pending = None
        ceph = self._ceph
        if not (ceph.managers.works and ceph.mons.working()):
            return  # the next active manager notes a report itself
        groups = ceph.groups
        recovery = self._recovery
        recovery.account()
        rows = tuple(
            PgRow(
                group.name,
                group.state,
                frozenset(group.state.split("+")),
                group.acting,
                group.unserved_since,
                group.undersized_since,
                not group.pool.busy,
            )
            for group in groups
            if group.state != "active+clean"
        )
        self.told = Told(
            ceph.world.timeline.now,
            Counter(groups.states),
            groups.degraded,
            groups.misplaced,
            groups.copies,
            rows,
            recovery.bytes_per_second,
            recovery.objects_per_second(),
            ceph.epoch,
            {group.name: (group.up, group.acting) for group in groups},
        )
        self._progress.follow()
        if recovery.running or recovery.waiting:
            self.note()
