"""Ask Ceph again and again during a test what its placement groups, mons and OSDs are doing.

Each change is a ``seen`` line. The journal also has when Ceph could be asked: a time without answers proves nothing.
"""

from pytest_pveha.base.clock import SECOND, Instant
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.ceph import shell
from pytest_pveha.handles.ceph.maps import OsdMap
from pytest_pveha.handles.ceph.status import CephStatus, serves, whole
from pytest_pveha.logbook.kinds import INACTIVE_GROUPS, NOT_LISTED
from pytest_pveha.observe.ceph import COPIES, LOST
from pytest_pveha.observe.ceph_facts.ceph_map import ASK, dated
from pytest_pveha.observe.observer import Observer, View
from pytest_pveha.observe.watchers.canary_writes import REBUILDING
from pytest_pveha.observe.watchers.streaks import Streaks

EVERY = 2 * SECOND
"""Nanoseconds between two questions."""

MAP_EVERY = 6 * SECOND
"""Nanoseconds between two looks at the OSD map, which is large. An OSD that was lost and has returned meanwhile still
shows, by the epoch since which it is up."""

FULL = ("OSD_FULL", "POOL_FULL", "OSD_BACKFILLFULL", "POOL_BACKFILLFULL")
"""Health checks for the ratios at which Ceph stops writes, or the rebuild (Ceph's documentation, Health Checks)."""


def _complaint(status: CephStatus, check: str) -> str:
    """Return the health check's name; in brackets if it is muted, so that Ceph's health does not show it."""
    return f"({check})" if check in status.muted else check


class CephWitness:
    """Notes how Ceph is whenever the run looks at the site or waits."""

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self._clock = observer.site.clock
        self._streaks = Streaks(observer.write, EVERY)
        self._due = self._map_due = 0
        """When Ceph's status and its OSD map are read next (mono ns)."""
        self._asking = False
        self._osd_map: OsdMap | None = None
        self._osds_up: list[int] = []
        """How many OSDs were up at each look since all placement groups last served."""
        observer.afresh("ceph/", "osd/")  # forget earlier tests' values, so that this test's journal has them all
        self._streaks.expect("ceph")
        observer.glances.append(self._ask)  # ask also between two polls of the cluster

    def __call__(self, view: View) -> None:
        del view
        self._ask()

    def ask_now(self) -> None:
        """Read Ceph's status and its OSDs now, even out of turn."""
        self._due = self._map_due = 0
        self._ask()

    def _ask(self) -> None:
        """Ask Ceph, if two seconds have passed."""
        if self._asking or self._clock.now().mono < self._due:
            return
        self._asking = True  # if a node doesn't answer, the run looks at the site, which calls us again
        try:
            self._read()
        finally:
            self._asking = False

    def _read(self) -> None:
        """Record Ceph's status, or that it didn't answer, and set the next turn. Read the OSDs less often."""
        asked = self._clock.now()
        try:
            as_of, status = dated(self._observer, lambda node: shell.status(node, self._clock.deadline(ASK)))
        except SiteError:
            self._streaks.add("ceph", "bad", asked.mono, self._clock.now().mono)
            self._due = self._clock.now().mono + EVERY
            return
        answered = self._clock.now()
        self._observer.ceph_memory.saw_map(status.epoch, as_of.mono, answered.mono)
        self._note(status, as_of, answered)
        if status.told_all:
            self._note_inactive_groups(status, as_of, answered)
        if asked.mono >= self._map_due:
            self._map_due = asked.mono + MAP_EVERY
            self._note_osds(status, as_of)
        # a status without placement groups is no answer
        self._streaks.add("ceph", "good" if status.told_all else "bad", asked.mono, self._clock.now().mono)
        self._due = asked.mono + EVERY

    def stop(self) -> None:
        """Write when Ceph answered."""
        if self._ask in self._observer.glances:
            self._observer.glances.remove(self._ask)
        self._streaks.stop()

    def _note(self, status: CephStatus, asked: Instant, answered: Instant) -> None:
        """Record Ceph's health, mons and OSD counts, and the placement groups' states if it reports all of them."""

        def note(what: str, value: str) -> None:
            self._observer.note(what, value, asked, answered, "ceph")

        complaints = [_complaint(status, check) for check in status.checks]
        note("ceph/health", " ".join([status.health, *complaints]))
        note("ceph/mons", " ".join(sorted(status.quorum)) or "none")
        note("ceph/osds", f"{status.osds_up} up {status.osds_in} in of {status.osds}")
        note("ceph/in", str(status.osds_in))
        note("ceph/full", " ".join(check for check in FULL if check in status.checks) or "no")
        note("ceph/states", status.in_words)
        if not status.told_all:
            return
        copying = any(COPIES & set(state.split("+")) for state in status.pgs)
        lost = sum(count for state, count in status.pgs.items() if LOST & set(state.split("+")))
        unclean = sum(count for state, count in status.pgs.items() if not whole(state))
        note("ceph/serving", "no" if status.inactive else "yes")
        note(REBUILDING, "yes" if copying else "no")
        note("ceph/lost", str(lost))
        note("ceph/unclean", str(unclean))
        note("ceph/hurt", "yes" if status.inactive or status.osds_up < status.osds else "no")
        if copying and asked.mono >= self._map_due:  # the count changes at every look
            note("ceph/lacking", str(status.degraded + status.misplaced))

    def _note_inactive_groups(self, status: CephStatus, asked: Instant, answered: Instant) -> None:
        """Name the inactive groups if an OSD has returned while some were inactive, because others then peer too.

        The list isn't asked for otherwise: it is long, and the question hangs while Ceph has no manager.
        """
        if status.inactive:
            self._osds_up.append(status.osds_up)
        else:
            self._osds_up.clear()
        if status.osds_up <= min(self._osds_up, default=status.osds_up):  # no OSD has returned
            self._observer.note(INACTIVE_GROUPS, NOT_LISTED, asked, answered, "ceph")
            return
        try:
            asked, groups = dated(self._observer, lambda node: shell.pgs(node, self._clock.deadline(ASK)))
        except SiteError:
            groups = ()
        inactive = NOT_LISTED
        # an incomplete list names nothing
        if len(groups) == sum(status.pgs.values()):
            inactive = " ".join(sorted(group.id for group in groups if not serves(group.state)))
        self._observer.note(INACTIVE_GROUPS, inactive, asked, self._clock.now(), "ceph")

    def _note_osds(self, status: CephStatus, asked: Instant) -> None:
        """Note each OSD's state. A status with the epoch of the last map shows that this map is still true."""
        if self._osd_map is None or self._osd_map.epoch != status.epoch:
            try:
                asked, osd_map = dated(self._observer, lambda node: shell.osd_map(node, self._clock.deadline(ASK)))
            except SiteError:
                return
            self._osd_map = osd_map
        for number, osd in sorted(self._osd_map.osds.items()):
            word = f"up since {osd.up_from}" if osd.up else "down"
            self._observer.note(f"osd/{number}", word, asked, self._clock.now(), "ceph")
