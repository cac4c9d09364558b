"""Ceph in a suite test: a node's OSDs, and what its maps foretell of a loss."""

from dataclasses import dataclass, replace

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.ceph import shell
from pytest_pveha.handles.ceph.daemon import OsdDaemon
from pytest_pveha.handles.node import Node
from pytest_pveha.inventory import parse_duration
from pytest_pveha.judge import Measure, estimated_rebuild_time, rebuild_time
from pytest_pveha.observe import ceph
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.ceph_facts import ceph_map
from pytest_pveha.observe.ceph_facts.ceph_map import ASK, ask_any_node, read_osd_map
from pytest_pveha.observe.ceph_facts.ceph_prediction import (
    ASSUMED_RATE,
    NO_HOST,
    HostRebuild,
    Prediction,
    host_rebuild,
    without,
)
from pytest_pveha.observe.condition import Condition, expectation
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.durations import length

WINDOW = 600.0
"""We wait for the end of a rebuild that should take at most so many seconds."""

WATCHED = 60.0
"""Seconds for which a longer rebuild is watched. Ceph needs as long again to move the copies back."""

GLIMPSE = 15.0
"""Seconds for which a rebuild is watched only to see that it copies data."""

SLACK = 120.0
"""Seconds that mons may take beyond their interval to mark an OSD out: they look every few seconds."""


def osds_on(observer: Observer, node: Node) -> tuple[OsdDaemon, ...]:
    """The OSDs that stand on that node, up and in."""
    osd_states = read_osd_map(observer).osds
    places = ask_any_node(observer, lambda asked: shell.places(asked, observer.site.clock.deadline(ASK)))
    return tuple(
        OsdDaemon(osd, node.name, osd_states[osd].up_from)
        for osd, place in sorted(places.items())
        if place.host == node.name and osd in osd_states and osd_states[osd].up and osd_states[osd].in_
    )


@dataclass(frozen=True, slots=True)
class Outlook:
    """What Ceph's maps foretell of a loss, and what of it can be waited for."""

    told: Prediction
    down_out: float
    """Seconds after which what is down is marked out; 0: never."""
    mons: tuple[str, ...]
    """Those that are left."""
    host: HostRebuild = NO_HOST
    """What the rebuild of the host with the most data would have to copy."""

    @property
    def out_within(self) -> str:
        """The time within which Ceph marks a down OSD out."""
        return f"{(self.down_out or ceph.DOWN_OUT) + SLACK:.0f} s"

    @property
    def unproven(self) -> str:
        """Why the test can't wait for the end of the rebuild; empty if it can."""
        if not self.told.clean_again:
            return f"it cannot become clean without what was lost: {self.told.in_words}"
        if self._too_long:
            minutes = self.told.seconds() / 60
            return (
                f"the rebuild of {self.told.rebuild_bytes / 2**30:.0f} GiB is foretold to take {minutes:.0f} min, by "
                f"{ASSUMED_RATE / 2**20:.0f} MiB/s for each OSD that takes part; its first {WATCHED / 60:.0f} min were "
                f"watched"
            )
        return ""

    @property
    def nothing_to_copy(self) -> str:
        """Why no copies are made while the OSD is away; empty where they are."""
        return "" if self.told.clean_again and self.told.rebuild_bytes else self.unproven or self.told.in_words

    @property
    def rebuilds_by_itself(self) -> bool:
        """Whether the mons would mark out what is lost, and its copies have a place. A test may skip that wait."""
        return self.told.clean_again and self.down_out > 0

    @property
    def duration(self) -> Measure:
        """The rebuild's duration: measured if the test waits for its end, and otherwise estimated."""
        return estimated_rebuild_time(self) if self._too_long else rebuild_time(self)

    @property
    def _too_long(self) -> bool:
        return self.told.seconds() > WINDOW

    def given_up(self, osd: OsdDaemon) -> Condition:
        """The mons have marked it out by themselves; where they leave in what is lost, all is as foretold still."""
        given_up = ceph.as_predicted(self.told) if osd.id in self.told.stays_in else ceph.marked_out(osd)
        return replace(given_up, limit=parse_duration(self.out_within))

    def begun(self) -> Condition:
        """The rebuild has begun by itself, where there is a place for what was lost; else all is as foretold still."""
        return ceph.rebuilding() if self.told.clean_again else ceph.as_predicted(self.told)

    def under_way(self) -> Condition:
        """Ceph has made the first copies, where there is a place for them; else all is as foretold still."""
        if not self.told.clean_again:
            return ceph.as_predicted(self.told)
        return replace(progress(GLIMPSE), limit=WATCHED + SLACK)

    def mended(self) -> Condition:
        """Ceph has mended itself as far as it can and as can be waited for, without what was lost."""
        if not self.told.clean_again:
            return ceph.as_predicted(self.told)
        return progress(WATCHED) if self._too_long else ceph.clean()


@expectation(
    "rebuild-stalled",
    "Ceph's rebuild made no progress within {within:duration}",
    "Check with “ceph status” what holds the recovery up: flags, full OSDs or a slow network",
)
def progress(seconds: float) -> Condition:
    """Ceph is clean, or it has rebuilt for that many seconds and lacks fewer copies than before."""
    begin: int | None = None
    peak = 0

    def ask(observer: Observer) -> Answer:
        nonlocal begin, peak
        observer.look()
        status = ceph_map.status(observer)
        now = observer.site.clock.now().mono
        if status.clean:
            return ceph.rebuilt(observer, status)
        lacking = status.degraded + status.misplaced
        if begin is None:
            begin = now
        peak = max(peak, lacking)  # the count grows while groups still peer
        if now - begin < seconds * SECOND or lacking >= peak:
            return no(f"{lacking} copies lacking, {peak} at most")
        made = peak - lacking
        elapsed = (now - begin) / SECOND
        return yes(f"{made} copies made in {elapsed:.0f} s, {made / elapsed:.1f} a second; {lacking} to go")

    return Condition(f"it is rebuilt for {length(seconds)}", ask, limit=seconds + SLACK)


def outlook(observer: Observer, *nodes: Node, osds: tuple[OsdDaemon, ...] = (), noout: bool = False) -> Outlook:
    """Predict the loss of all OSDs and mons of these nodes, and of ``osds`` besides.

    ``told`` is what Ceph's maps predict for the data, and ``mons`` are the mons that remain in quorum. With ``noout``,
    nothing is marked out, so nothing is rebuilt.

    Raises:
        SiteError: Ceph does not tell its maps.
    """
    maps = ceph_map.read(observer)
    names = {node.name for node in nodes}
    lost = maps.osds_of("host", *names) | {osd.id for osd in osds}
    mons = ask_any_node(observer, lambda node: shell.mons(node, observer.site.clock.deadline(ASK)))
    return Outlook(
        told=without(maps, lost, noout=noout),
        down_out=_down_out(observer),
        mons=tuple(name for name in mons.quorum if name not in names),
        host=host_rebuild(maps),
    )


def _down_out(observer: Observer) -> float:
    try:
        return ask_any_node(observer, lambda node: shell.down_out_interval(node, observer.site.clock.deadline(ASK)))
    except SiteError:
        return ceph.DOWN_OUT
