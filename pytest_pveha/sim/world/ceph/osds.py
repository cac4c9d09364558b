"""OSDs as the map has them: how one is missed, called down, taken out, and called up again.

A daemon that is gone while its machine answers is refused at once, and reported as that; one that is silent is missed
by the others' heartbeats for 20 s (osd_heartbeat_grace), and enough of them, on two hosts, have to say so
(mon_osd_min_down_reporters, mon_osd_reporter_subtree_level). Source: Ceph's documentation, "Configuring monitor/OSD
interaction". Measured on Pacific (real daemons on one machine): down 0.6 s after kill -9, worst stall 2.1 to 2.5 s;
after the loss of both networks of a host down at 27.2 s, stall 28.2 s, and 7.6 s more after the heal; after the loss of
the cluster network alone a stall of 25 s.
"""

from collections.abc import Iterable

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.world.ceph.model import Osd
lazy from pytest_pveha.sim.world.ceph.cluster_map import CephMap
lazy from pytest_pveha.sim.world.ceph.progress import ProgressEvents

REFUSED = "refused"
SILENT = "silent"
_REPORTERS = 2
_NOTICED = {REFUSED: (0.6, 1.3), SILENT: (20.5, 26.5)}
"""Seconds until the mons call an OSD down, with the default of osd_heartbeat_grace."""
GRACE = 20
REPORTED = (3.5, 5.0)
"""Seconds until the other OSDs have told newly elected mons which ones they miss (osd_mon_report_interval)."""
_BEACON = 900.0
"""mon_osd_report_timeout: the mons call an OSD down by themselves after that many seconds without a beacon."""
_GONE = (0.6, 1.2)
"""Seconds of peering after OSDs were called down; clients are served 1.2 to 2.5 s after a kill in all."""
_STARTED = (0.8, 1.6)
_REJOINED = (5.0, 8.0)
"""Seconds of peering after OSDs that were cut off are back."""
_HEALTHY = (1.0, 6.0)
"""Seconds until a cut-off OSD hears the others' heartbeats again and reports to the mons."""
_HEALTHY_RATIO = 1 / 3
"""osd_heartbeat_min_healthy_ratio: hearing fewer peers, an OSD that was called down does not come back."""
_LINGERS = (62.0, 80.0)
"""Seconds for which it complains of slow requests after it is back (measured: longer than 60 s)."""
_LEAST_IN = 0.75
"""mon_osd_min_in_ratio."""


class Osds:
    """The OSDs of one cluster, as the mons see them."""

    def __init__(self, ceph: CephMap, progress: ProgressEvents) -> None:
        self._ceph = ceph
        self._progress = progress
        self._drawn: dict[str, float] = {}
        self._drawn_at = -1

    def follow(self) -> None:
        """Check which OSDs are missed, and which are back."""
        for osd in self._ceph.osds.values():
            if osd.up:
                self._watch(osd)
            else:
                self._unwatch(osd)
                self._await(osd)

    # OSDs that are up in the map, but gone

    def _watch(self, osd: Osd) -> None:
        """Start counting the seconds until the mons believe that the OSD is gone."""
        fault, reporters = self._fault(osd)
        if reporters >= (1 if fault == REFUSED else _REPORTERS):
            watching = "reports"
        elif fault and not (self._ceph.alive(osd) and self._ceph.reaches_mons(osd.host)):
            watching = "beacons"
        else:
            watching = ""
        if (osd.fault, osd.watching) == (fault, watching) and (osd.noticed is not None or not watching):
            return
        since = osd.fault_since if osd.fault == fault else self._ceph.world.timeline.now
        self._unwatch(osd)
        osd.fault = fault
        osd.fault_since = since
        osd.watching = watching
        if watching:
            seconds = self._patience(osd) if watching == "reports" else _BEACON
            what = f"{osd.name} is missed ({watching})"
            osd.noticed = self._ceph.world.timeline.after(seconds, lambda: self._noticed(osd), what)

    @property
    def grace(self) -> int:
        """osd_heartbeat_grace."""
        return self._ceph.world.points.ask("heartbeat_grace", GRACE)

    def _patience(self, osd: Osd) -> float:
        """Return the seconds until the mons call the OSD down. The others miss it from the start, even without mons."""
        seconds = self._once(f"{osd.host} {osd.fault}", _NOTICED[osd.fault])
        if osd.fault == SILENT:
            seconds += self.grace - GRACE
        missed = (self._ceph.world.timeline.now - osd.fault_since) / SECOND
        return max(seconds - missed, self._once("reports", REPORTED)) if missed else seconds

    def _once(self, what: str, bounds: tuple[float, float]) -> float:
        """Return random seconds within the bounds, the same for all OSDs of a host that ask at this moment."""
        now = self._ceph.world.timeline.now
        if self._drawn_at != now:
            self._drawn_at = now
            self._drawn.clear()
        if what not in self._drawn:
            self._drawn[what] = self._ceph.rng.uniform(*bounds)
        return self._drawn[what]

    def _unwatch(self, osd: Osd) -> None:
        if osd.noticed is not None:
            osd.noticed.cancel()
        osd.noticed = None
        osd.fault = ""
        osd.watching = ""

    def _fault(self, osd: Osd) -> tuple[str, int]:
        """Return why others get no answer from the OSD, and on how many hosts."""
        ceph = self._ceph
        others = [host for host in ceph.crush.hosts() if host != osd.host and ceph.speaks(host)]
        if not ceph.alive(osd):
            heard = [host for host in others if ceph.hears(host, osd.host)]
            if heard and ceph.refuses(osd):
                return REFUSED, len(heard)
            return SILENT, len([host for host in others if ceph.reaches_mons(host)])
        missing = [host for host in others if not ceph.hears(host, osd.host) and ceph.reaches_mons(host)]
        return (SILENT, len(missing)) if missing else ("", 0)

    def _noticed(self, osd: Osd) -> None:
        osd.noticed = None
        if not self._ceph.mons.commits():
            self._ceph.mons.when_working(self.follow)
            return
        if "nodown" in self._ceph.flags | osd.flags:
            return
        self.down([osd])

    def down(self, osds: Iterable[Osd]) -> None:
        """Call these OSDs down."""
        ceph = self._ceph
        timeline = self._ceph.world.timeline
        gone = [osd for osd in osds if osd.up]
        if not gone:
            return
        ceph.new_epoch()
        for osd in gone:
            self._unwatch(osd)
            osd.up, osd.changed, osd.down_at = False, timeline.now, ceph.epoch
            osd.rejoins = ceph.runs(osd) and not osd.starting
            ceph.world.truth("osd_down", {"osd": osd.number, "host": osd.host})
            timeline.after(ceph.spec.down_out_seconds, self.take_out, f"{osd.name} is taken out")
        ceph.groups.remap([group for osd in gone for group in osd.groups], ceph.rng.uniform(*_GONE))
        self.take_out()
        self.follow()
        ceph.changed_map()

    # OSDs that are down in the map, but run

    def _await(self, osd: Osd) -> None:
        """Let an OSD that runs and hears enough others report to the mons."""
        if osd.returning is None and self._ready(osd):
            self.returns(osd, self._once(f"{osd.host} is back", _HEALTHY))

    def _ready(self, osd: Osd) -> bool:
        ceph = self._ceph
        return (
            ceph.alive(osd)
            and ceph.mons.working()
            and ceph.reaches_mons(osd.host)
            and "noup" not in ceph.flags | osd.flags
            and self._healthy(osd)
        )

    def returns(self, osd: Osd, seconds: float) -> None:
        """Let the OSD report to the mons after that many seconds."""
        if osd.returning is not None:
            osd.returning.cancel()
        act = self._ceph.world.timeline.after
        what = f"{osd.name} says that it is there"
        osd.returning = act(seconds, lambda: self._back(osd), what)

    def _back(self, osd: Osd) -> None:
        osd.returning = None
        osd.starting = False
        if osd.up and osd.fault and self._ceph.runs(osd):
            self.down([osd])  # nobody has missed it yet, but to the mons its new process is another one
            osd.rejoins = False
        if osd.up:
            return
        if self._ready(osd):
            self.boot(osd)
        elif self._ceph.alive(osd):
            self._ceph.mons.when_working(self.follow)  # it keeps trying

    def _healthy(self, osd: Osd) -> bool:
        """Return whether the OSD hears enough of those that are up, if there are any."""
        peers = [peer for peer in self._ceph.osds.values() if peer is not osd and peer.up and self._ceph.alive(peer)]
        heard = sum(self._ceph.hears(osd.host, peer.host) for peer in peers)
        return self._ceph.world.points.ask("osd_healthy", not peers or heard > len(peers) * _HEALTHY_RATIO, osd)

    def boot(self, osd: Osd) -> None:
        """Call the OSD up."""
        ceph = self._ceph
        timeline = self._ceph.world.timeline
        cut = osd.rejoins
        ceph.new_epoch()
        osd.up, osd.changed, osd.up_from, osd.rejoins, osd.fault = True, timeline.now, ceph.epoch, False, ""
        if osd.auto_out and "noin" not in ceph.flags | osd.flags:
            osd.weight = 1.0
            osd.auto_out = False
        if cut:
            osd.slow_until = timeline.now + round(ceph.rng.uniform(*_LINGERS) * SECOND)
        ceph.world.truth("osd_up", {"osd": osd.number, "host": osd.host})
        seconds = ceph.rng.uniform(*(_REJOINED if cut else _STARTED))
        ceph.groups.remap(ceph.concerned(osd), seconds)
        self.follow()
        ceph.changed_map()

    # out and in

    def take_out(self) -> None:
        """Take OSDs out that have been down for long enough, as far as the limits allow."""
        ceph = self._ceph
        now = self._ceph.world.timeline.now
        if "noout" in ceph.flags or not ceph.mons.working():
            return
        limit = round(ceph.spec.down_out_seconds * SECOND)
        due = [osd for osd in ceph.osds.values() if not osd.up and osd.is_in and now - osd.changed >= limit]
        out = []
        for osd in due:
            share = sum(other.is_in for other in ceph.osds.values()) / len(ceph.osds)
            if share < _LEAST_IN or "noout" in osd.flags or self._whole_room_down(osd):
                continue
            osd.weight = 0.0
            osd.auto_out = True
            out.append(osd)
        if out:
            self._moved(out, "osd_out")
            for osd in out:
                self._progress.begin(f"Rebalancing after osd.{osd.number} marked out")

    def _whole_room_down(self, osd: Osd) -> bool:
        """Return whether all OSDs of its room are down; then none is taken out (mon_osd_down_out_subtree_limit)."""
        rooms = self._ceph.crush.rooms()
        room = self._ceph.crush.places[osd.number].room
        members = [member for member in self._ceph.osds.values() if self._ceph.crush.places[member.number].room == room]
        return len(rooms) > 1 and not any(member.up for member in members)

    def set_in(self, osds: Iterable[Osd], is_in: bool) -> None:
        """Take these OSDs in, or out, by command."""
        moved = [osd for osd in osds if osd.is_in is not is_in]
        for osd in moved:
            osd.weight = 1.0 if is_in else 0.0
            osd.auto_out = False
        if moved:
            self._moved(moved, "osd_in" if is_in else "osd_out")
            word = "in" if is_in else "out"
            for osd in moved:
                self._progress.begin(f"Rebalancing after osd.{osd.number} marked {word}")

    def reweight(self, osd: Osd, weight: float) -> None:
        """Give the OSD another weight. In this simulation it has its full share of data, or none."""
        if osd.weight != weight:
            osd.weight = weight
            osd.auto_out = False
            self._moved([osd], "osd_reweighted")

    def _moved(self, osds: list[Osd], what: str) -> None:
        ceph = self._ceph
        ceph.new_epoch()
        for osd in osds:
            ceph.world.truth(what, {"osd": osd.number, "host": osd.host})
        ceph.groups.remap([group for osd in osds for group in ceph.concerned(osd)], ceph.rng.uniform(*_GONE))
        ceph.changed_map()
