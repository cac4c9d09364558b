"""Conditions about Ceph, by the states of its placement groups. Its health changes late, or not at all.

After its cluster network was cut, Ceph 16.2.15 stayed at HEALTH_OK for 26 s while no write succeeded.
"""

from collections.abc import Iterable

from pytest_pveha.handles.ceph import shell
from pytest_pveha.handles.ceph.daemon import OsdDaemon
from pytest_pveha.handles.ceph.maps import OsdMap
from pytest_pveha.handles.ceph.status import CephStatus, serves
from pytest_pveha.observe import progress
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.ceph_facts import ceph_map
from pytest_pveha.observe.ceph_facts.ceph_map import ASK, ask_any_node, read_osd_map
from pytest_pveha.observe.ceph_facts.ceph_prediction import Prediction
from pytest_pveha.observe.condition import Condition, expectation
from pytest_pveha.observe.observer import Observer

NOTICES = 3 * 20.0
"""Seconds in which Ceph notices a lost daemon: three times the default of ``osd_heartbeat_grace``."""

PEERS = 3 * NOTICES
"""Seconds in which placement groups have peered after that, and the manager has reported it."""

DOWN_OUT = 600.0
"""The default of ``mon_osd_down_out_interval``. A recovery may stand still until then."""

OSD_STARTS = 600.0
"""Seconds in which an OSD is up after its start. It shows no progress while it replays its log."""

REBUILDS = frozenset({"recovering", "recovery_wait", "backfilling", "backfill_wait", "forced_recovery"})
"""Parts of a state in which copies are rebuilt, or wait for that (Ceph's documentation, Placement Group States)."""

COPIES = frozenset({"recovering", "backfilling"})
"""Parts of a state in which copies are being rebuilt now."""

LOST = frozenset({"incomplete", "down", "recovery_unfound", "backfill_unfound", "inconsistent", "snaptrim_error"})
"""Parts of a state in which data cannot be read, or not be relied on."""


def _status(observer: Observer) -> CephStatus:
    observer.look()
    return ceph_map.status(observer)


def _osd_map(observer: Observer) -> OsdMap:
    observer.look()
    return read_osd_map(observer)


@expectation(
    "osd-not-down",
    "Ceph did not mark the failed OSDs down within {within:duration}",
    "Check osd_heartbeat_grace, and that the flag nodown is not set",
)
def all_down(osds: Iterable[OsdDaemon]) -> Condition:
    """Ceph calls each of these OSDs down, and the others serve without them."""
    wanted = tuple(osds)

    def ask(observer: Observer) -> Answer:
        known = _osd_map(observer).osds
        if unknown := [osd.name for osd in wanted if osd.id not in known]:
            return cant_tell(f"Ceph knows no {', '.join(unknown)}")
        up = [osd.name for osd in wanted if known[osd.id].up]
        return no(f"Ceph calls {', '.join(up)} up") if up else yes("Ceph calls them down")

    return Condition(f"Ceph calls {', '.join(osd.name for osd in wanted)} down", ask, limit=NOTICES)


@expectation(
    "osd-not-out",
    "Ceph did not mark {osd} out within {within:duration}",
    "Check mon_osd_down_out_interval, and that the flag noout is not set",
)
def marked_out(osd: OsdDaemon) -> Condition:
    """The mons have marked the OSD out by themselves, so its data is rebuilt."""

    def ask(observer: Observer) -> Answer:
        state = _osd_map(observer).osds.get(osd.id)
        if state is None:
            return cant_tell(f"Ceph knows no {osd.name}")
        return no(f"{osd.name} is still in") if state.in_ else yes(f"{osd.name} is out")

    return Condition(f"{osd.name} is marked out by itself", ask, limit=DOWN_OUT + PEERS)


@expectation(
    "osd-not-restarted",
    "{osd} did not come back by itself within {within:duration}",
    "Read “journalctl -u 'ceph-osd@*'” on its node; systemd may have reached its start limit",
)
def back(osd: OsdDaemon) -> Condition:
    """The OSD has come up again since it was read, and is in."""

    def ask(observer: Observer) -> Answer:
        state = _osd_map(observer).osds.get(osd.id)
        if state is None:
            return cant_tell(f"Ceph knows no {osd.name}")
        if state.up and state.up_from == osd.up_from:  # the epoch of its last start is still the old one
            return no(f"Ceph has not noticed yet that {osd.name} was away")
        return yes(f"{osd.name} is up again and in") if state.up and state.in_ else no(f"{osd.name} is not up and in")

    return Condition(f"{osd.name} comes back by itself", ask, limit=OSD_STARTS)


@expectation(
    "osd-not-back",
    "not all OSDs were up and in again within {within:duration}",
    "Find them with “ceph osd tree down”, and read their logs",
)
def all_up(osds: Iterable[OsdDaemon]) -> Condition:
    """Ceph calls each of these OSDs up and in again."""
    wanted = tuple(osds)

    def ask(observer: Observer) -> Answer:
        known = _osd_map(observer).osds
        if unknown := [osd.name for osd in wanted if osd.id not in known]:
            return cant_tell(f"Ceph knows no {', '.join(unknown)}")
        missing = [osd.name for osd in wanted if not (known[osd.id].up and known[osd.id].in_)]
        if missing:
            return no(f"{', '.join(missing)} {'is' if len(missing) == 1 else 'are'} not up and in")
        return yes(f"{', '.join(osd.name for osd in wanted)}: up and in")

    return Condition(f"{', '.join(osd.name for osd in wanted)} up and in again", ask, limit=OSD_STARTS)


@expectation(
    "ceph-not-serving",
    "Ceph did not keep serving with fewer copies within {within:duration}",
    "Check size and min_size of the pools, and their failure domain",
)
def degraded() -> Condition:
    """Placement groups lack copies, and all of them serve."""

    def ask(observer: Observer) -> Answer:
        status = _status(observer)
        if not status.told_all:
            return cant_tell(f"Ceph does not tell of all placement groups: {status.in_words}")
        lacks_copies = any({"undersized", "degraded"} & set(state.split("+")) for state in status.pgs)
        return yes(status.in_words) if lacks_copies and not status.inactive else no(status.in_words)

    return Condition("placement groups are degraded and serve on", ask, limit=PEERS)


@expectation(
    "rebuild-not-begun",
    "Ceph did not begin to rebuild within {within:duration}",
    "Check with “ceph status” for the flags norecover and nobackfill, and for full OSDs",
)
def rebuilding() -> Condition:
    """Ceph rebuilds the lost copies, or has rebuilt them all without the lost OSDs."""

    def ask(observer: Observer) -> Answer:
        status = _status(observer)
        if status.clean:
            return rebuilt(observer, status)
        busy = any(REBUILDS & set(state.split("+")) for state in status.pgs)
        return yes(f"{status.in_words}, {status.degraded} copies lacking") if busy else no(status.in_words)

    return Condition("the rebuild has begun by itself", ask, limit=PEERS)


def rebuilt(observer: Observer, found: CephStatus) -> Answer:
    """Say whether all copies are rebuilt. While Ceph's status may be old, that cannot be told."""
    answer = ceph_map.whole(observer, found)
    return yes(f"it is rebuilt: {answer.saw}") if answer.verdict == "yes" else answer


@expectation(
    "ceph-not-clean",
    "Ceph did not restore all copies within {within:duration}",
    "Check with “ceph status” what holds the recovery up: flags, full OSDs or a slow network",
)
def clean() -> Condition:
    """Every placement group is active+clean, by a status that is newer than the OSD map."""

    def ask(observer: Observer) -> Answer:
        return ceph_map.whole(observer, _status(observer))

    return Condition(
        "all placement groups are active+clean", ask, limit=DOWN_OUT + progress.STALLED, progress=progress.Recovery()
    )


@expectation(
    "ceph-unexpected",
    "Ceph's placement groups did not behave as its CRUSH rules say within {within:duration}",
    "Run “ceph health detail”, and look for other OSDs that are down",
)
def as_predicted(told: Prediction) -> Condition:
    """Exactly the predicted placement groups lack copies, and all of them serve."""

    def ask(observer: Observer) -> Answer:
        observer.look()
        pgs = ask_any_node(observer, lambda node: shell.pgs(node, observer.site.clock.deadline(ASK)))
        if told.unsure:
            return cant_tell(f"{len(told.unsure)} placement groups are in a state that allows no prediction")
        if inactive := [pg.id for pg in pgs if not serves(pg.state)]:
            return no(f"{len(inactive)} placement groups serve nothing, such as {inactive[0]}")
        undersized = {pg.id for pg in pgs if "undersized" in pg.state.split("+")}
        differing = undersized ^ set(told.undersized)
        if differing:
            return no(f"{len(undersized)} are undersized, {len(told.undersized)} were to be; {len(differing)} differ")
        return yes(f"{len(undersized)} of {len(pgs)} placement groups are undersized, as foreseen, and all serve")

    return Condition("each placement group is as it was foreseen", ask, limit=PEERS)


@expectation(
    "mons-without-quorum",
    "Ceph's remaining monitors did not form a quorum within {within:duration}",
    "Run “ceph mon stat”, and check the network and the clocks of the monitors",
)
def mons_in_quorum(names: Iterable[str]) -> Condition:
    """All of these mons are in quorum, and one of them leads. No mon without power is still listed."""
    wanted = frozenset(names)

    def ask(observer: Observer) -> Answer:
        observer.look()
        mons = ask_any_node(observer, lambda node: shell.mons(node, observer.site.clock.deadline(ASK)))
        saw = f"{', '.join(mons.quorum)} in quorum, led by {mons.leader or 'nobody'}"
        if off := [name for name in mons.quorum if observer.last(f"chassis/{name}") == "off"]:
            return no(f"{saw}; but {', '.join(off)} has no power, so an election is still to come")
        return yes(saw) if wanted <= set(mons.quorum) and mons.leader else no(saw)

    return Condition(f"mons {', '.join(sorted(wanted))} are in quorum", ask, limit=2 * NOTICES)
