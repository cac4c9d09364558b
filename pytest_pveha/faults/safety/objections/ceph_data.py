"""Whether Ceph would go on serving all data, and could rebuild what is lost."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property

from pytest_pveha.base.errors import SiteError
from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.objections.codes import ObjectionKind, Objections, objection
from pytest_pveha.faults.safety.objections.survey import FaultSurvey, Terms
from pytest_pveha.faults.safety.objections.words import only
from pytest_pveha.handles.ceph import shell
from pytest_pveha.handles.ceph.status import serves, whole
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.observe.ceph_facts.ceph_map import ASK, STATUS_TIMEOUT, ask_any_node, read, settled
from pytest_pveha.observe.ceph_facts.ceph_prediction import CephMap, Prediction, without
from pytest_pveha.observe.ceph_facts.ceph_routes import CephRoutes, read_routes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.sizes import gib

STOPPING_FLAGS = frozenset(
    {"noout", "noin", "nodown", "noup", "norecover", "nobackfill", "norebalance", "pause", "pauserd", "pausewr"}
)
"""Flags with which Ceph does not rebuild lost copies, or does not notice the loss (ceph(8), osd set)."""
_FLEETING = frozenset({"laggy", "wait"})
"""States in which an active placement group waits for a lease (Ceph's documentation, Placement Group States)."""


@dataclass(frozen=True, slots=True)
class CephState:
    """Ceph now, and what it says of the loss of some OSDs."""

    clean: bool
    """Whether all placement groups are active+clean, by a report that is newer than the OSD map."""
    pgs: Mapping[str, int]
    flags: frozenset[str]
    ok_to_stop: bool | None
    """Whether Ceph agrees that all these OSDs stop together; None: it could not be asked."""
    said: str
    osds: tuple[int, ...]
    """The OSDs that would be lost."""
    mons: Mapping[str, tuple[str, ...]]
    """Node → its mons."""
    in_quorum: frozenset[str]
    """The mons that are in quorum now."""
    prediction: Prediction | None = None
    """What would be left without these OSDs, by Ceph's maps; None: they could not be read."""
    backfillfull: float = 0.0
    """Share of an OSD above which no copies are rebuilt onto it."""
    unsure: str = ""
    """Why it cannot be told whether Ceph is clean; empty if it can."""


class CephSurvey(FaultSurvey):
    """Ceph, asked about what would be lost."""

    def __init__(self, observer: Observer, terms: Terms, reach: Reach) -> None:
        super().__init__(observer, terms, reach)
        self._without: dict[tuple[frozenset[str], frozenset[int]], CephState] = {}

    def ceph_without(self, reach: Reach) -> CephState | None:
        """Ask Ceph about the loss of these nodes and OSDs, once for the same loss. None: there is no Ceph."""
        if not self.site.runs_ceph():
            return None
        lost = (reach.nodes, reach.ceph.osds)
        if lost not in self._without:
            self._without[lost] = self._ask_ceph(reach)
        return self._without[lost]

    @cached_property
    def ceph_routes(self) -> CephRoutes:
        """The nodes' routes to Ceph's OSDs. Without the OSD map, all members count as unread."""
        if not self.site.runs_ceph():
            return CephRoutes()
        deadline = self.site.clock.deadline
        try:
            osd_map = ask_any_node(self.observer, lambda node: shell.osd_map(node, deadline(ASK)), self.reach.nodes)
        except SiteError:
            return CephRoutes(unread=self.online)
        return read_routes(Nodes(self.members()), osd_map, self.site.clock)

    def _ask_ceph(self, reach: Reach) -> CephState:
        """Return Ceph's state, and what ``ok-to-stop`` and its maps say about losing the OSDs of this reach."""
        site = self.site
        survivors = [node for node in self.members() if node.name not in reach.nodes] or list(site.nodes)
        status, is_clean = settled(self.observer, lambda: site.ceph.status(self.deadline()))
        daemons = site.ceph.daemons([node.name for node in survivors], self.deadline())
        osds_of_nodes = [daemons.osds.get(node, ()) for node in reach.nodes]
        osds = tuple(sorted(reach.ceph.osds.union(*osds_of_nodes)))
        ok_to_stop_reply = None
        maps = None
        if osds:
            ok_to_stop_reply = self.ask_first(survivors, lambda node: node.ceph_ok_to_stop(osds, self.deadline()))
            maps = self._steady_maps(reach, osds)
        ok_to_stop, said = ok_to_stop_reply or (None, "no other node answered `ceph osd ok-to-stop` over SSH")
        return CephState(
            clean=is_clean.verdict == "yes",
            unsure=is_clean.saw if is_clean.verdict == "cant_tell" else "",
            pgs=status.pgs,
            flags=site.ceph.flags(self.deadline()),
            ok_to_stop=ok_to_stop,
            said=said,
            osds=osds,
            mons=daemons.mons,
            in_quorum=frozenset(status.quorum),
            prediction=without(maps, osds, noout="noout" in maps.osd_map.flags) if maps else None,
            backfillfull=maps.osd_map.backfillfull if maps else 0.0,
        )

    def _steady_maps(self, reach: Reach, osds: tuple[int, ...]) -> CephMap | None:
        """Read Ceph's maps; None if that fails. If placement groups still peer after our own fault, wait a while."""
        deadline = self.site.clock.deadline(STATUS_TIMEOUT)
        maps = self._maps(reach)
        while reach.ceph.degraded and maps and _is_changing(maps, osds) and not deadline.expired():
            with self.observer.waiting():
                self.site.clock.sleep(1.0)
                self.observer.look()
                maps = self._maps(reach)
        return maps

    def _maps(self, reach: Reach) -> CephMap | None:
        with suppress(SiteError):
            return read(self.observer, reach.nodes)
        return None


def _is_changing(maps: CephMap, lost: tuple[int, ...]) -> bool:
    unsure = set(without(maps, lost).unsure)
    return any(not serves(pg.state) or _FLEETING & set(pg.state.split("+")) for pg in maps.pgs if pg.id in unsure)


NOT_CLEAN = objection(
    "ceph-still-recovering",
    "not all of Ceph's placement groups are active+clean",
    "Wait until `ceph status` shows that they are",
    ObjectionKind.PASSING,
)
LAST_COPIES = objection(
    "ceph-last-copies",
    "Ceph would stop serving data after this fault and those that are active",
    "Add hosts or replicas, or waive the test",
)
COPIES_UNKNOWN = objection(
    "ceph-copies-unknown",
    "we can't tell whether Ceph would go on serving data after this fault and those that are active",
    "Repeat the test when `ceph status` shows all placement groups active+clean",
    ObjectionKind.UNKNOWN,
)


def clean(survey: CephSurvey, reach: Reach) -> Objections:
    """Object if Ceph isn't active+clean. If our own active fault has degraded it, the data only has to stay served.

    In that case we predict from Ceph's maps whether all data would still be served after this fault, too.
    """
    ceph = survey.ceph_without(reach)
    if ceph is None or ceph.clean:
        return
    pgs = ", ".join(f"{count} {name}" for name, count in sorted(ceph.pgs.items()) if not whole(name))
    if not reach.ceph.degraded:
        yield NOT_CLEAN("", ceph.unsure or pgs or "it reports none")
    elif ceph.prediction is None:
        yield COPIES_UNKNOWN("", "its maps could not be read")
    elif ceph.prediction.serves is None:
        yield COPIES_UNKNOWN("", ceph.prediction.in_words)
    elif not ceph.prediction.serves:  # our own fault may cost copies if enough are left
        yield LAST_COPIES("", ceph.prediction.in_words)


FLAG_SET = objection(
    "ceph-flag-stops-healing",
    "Ceph would not heal itself, because the flag {flag} is set",
    "If nobody needs the flag, type `ceph osd unset {flag}`",
)


def flags(survey: CephSurvey, reach: Reach) -> Objections:
    if (ceph := survey.ceph_without(reach)) is not None:
        yield from (FLAG_SET(flag=flag) for flag in sorted((ceph.flags & STOPPING_FLAGS) - reach.ceph.flags))


STOP_UNKNOWN = objection(
    "ceph-ok-to-stop-unknown",
    "we can't tell whether Ceph can spare OSDs {osds}",
    "Check that `ceph osd ok-to-stop` works over SSH on the other nodes",
    ObjectionKind.UNKNOWN,
)
NEEDED = objection(
    "ceph-not-ok-to-stop",
    "Ceph can't spare OSDs {osds}",
    "Compare size and min_size in `ceph osd pool ls detail` with the number of hosts",
)


def stoppable(survey: CephSurvey, reach: Reach) -> Objections:
    ceph = survey.ceph_without(reach)
    if ceph is None or not ceph.osds or reach.quorum.intended:
        return  # a cut of corosync does not stop Ceph; resets that follow were agreed to (``losses``)
    if not ceph.ok_to_stop:
        yield (STOP_UNKNOWN if ceph.ok_to_stop is None else NEEDED)(only(reach.nodes), ceph.said, osds=list(ceph.osds))


MAPS_UNKNOWN = objection(
    "ceph-maps-unknown",
    "Ceph's maps could not be read, so we can't tell what would be left",
    "Check that `ceph osd dump` works over SSH on the nodes",
    ObjectionKind.UNKNOWN,
)
TOO_FULL = objection(
    "ceph-rebuild-too-big",
    "rebuilding OSDs {osds} would fill another OSD to {fullest:.0%}, and Ceph stops rebuilding at {limit:.0%}",
    "Delete data or add OSDs; `ceph osd df` shows how full they are",
)


def room(survey: CephSurvey, reach: Reach) -> Objections:
    """Object if the rebuild would fill a remaining OSD to the backfillfull ratio, or if we can't tell."""
    ceph = survey.ceph_without(reach)
    if ceph is None or not ceph.osds or reach.quorum.intended:
        return
    prediction = ceph.prediction
    limit = ceph.backfillfull
    if prediction is None:
        yield MAPS_UNKNOWN()
    elif prediction.rebuild_bytes and prediction.fullest >= limit:
        size = f"{gib(prediction.rebuild_bytes)} would be rebuilt"
        yield TOO_FULL(only(reach.nodes), size, osds=list(ceph.osds), fullest=prediction.fullest, limit=limit)


FEW_MONS = objection(
    "ceph-mons-too-few",
    "without {nodes}, Ceph's monitors would lose quorum and no data would be served",
    "Start the monitors that are down, or add one with `pveceph mon create`",
)


def mons(survey: CephSurvey, reach: Reach) -> Objections:
    """Object if the remaining mons would have no quorum, unless the test is meant to lose the cluster's quorum."""
    ceph = survey.ceph_without(reach)
    if ceph is None or reach.quorum.intended:
        return
    lost_nodes = reach.nodes | reach.ceph.mons
    all_mons = set[str]()
    lost_mons = set[str]()
    for node, its_mons in ceph.mons.items():
        all_mons.update(its_mons)
        if node in lost_nodes:
            lost_mons.update(its_mons)
    left = len(ceph.in_quorum - lost_mons)
    needed = max(len(all_mons), len(ceph.in_quorum)) // 2 + 1  # a majority
    if lost_mons and left < needed:
        figures = f"{left} of {len(all_mons)} would be left, and quorum takes {needed}"
        yield FEW_MONS(only(lost_nodes), figures, nodes=sorted(lost_nodes), left=left, needed=needed)


ROUTES_UNKNOWN = objection(
    "ceph-routes-unknown",
    "we can't read the routes from {nodes} to Ceph's OSDs, so we can't tell which nodes forward its traffic",
    "Check that `ceph osd dump` and `ip -j route get ADDRESS` work over SSH there, and `ovs-vsctl show` if it is used",
    ObjectionKind.UNKNOWN,
)
FORWARDS = objection(
    "ceph-link-missing",
    "{first} and {second} have no working link for Ceph's traffic, so Ceph can't spare {nodes}",
    "Repair the link between {first} and {second}; `ip link` and `ip route` on both show what is missing",
)


def routes(survey: CephSurvey, reach: Reach) -> Objections:
    """Object if the remaining nodes reach each other's OSDs only through a victim, or their routes are unknown."""
    if not reach.nodes or reach.quorum.intended:  # no node is lost, or the test is meant to cost the quorum
        return
    ceph_routes = survey.ceph_routes
    unread = ceph_routes.unread
    if reach.ceph.degraded:  # the victim of an active fault may still be listed as a member
        unread -= reach.nodes
    if unread:
        yield ROUTES_UNKNOWN(nodes=sorted(unread))
    for pair in ceph_routes.cut_by(reach.nodes):
        hints = []
        for node in pair:
            if nics := ceph_routes.without_carrier.get(node):
                hints.append(f"{node} has no carrier on {', '.join(nics)}")
        yield FORWARDS(only(reach.nodes), "; ".join(hints), nodes=sorted(reach.nodes), **pair._asdict())
