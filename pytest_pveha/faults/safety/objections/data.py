"""Whether Ceph would go on serving all data, and could rebuild what is lost."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass

from pytest_pveha.errors import SiteError
from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.objections.survey import Survey, Terms
from pytest_pveha.faults.safety.objections.words import gib, listed
from pytest_pveha.handles.ceph.status import whole
from pytest_pveha.observe.ceph_map import read, settled
from pytest_pveha.observe.ceph_prediction import CephMap, Prediction, without
from pytest_pveha.observe.observer import Observer

STOPPING_FLAGS = frozenset(
    {"noout", "noin", "nodown", "noup", "norecover", "nobackfill", "norebalance", "pause", "pauserd", "pausewr"}
)
"""Flags with which Ceph does not rebuild lost copies, or does not notice the loss (ceph(8), osd set)."""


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


class CephSurvey(Survey):
    """Ceph, asked about what would be lost."""

    def __init__(self, observer: Observer, terms: Terms, reach: Reach) -> None:
        super().__init__(observer, terms, reach)
        self._without: dict[tuple[frozenset[str], frozenset[int]], CephState] = {}

    def ceph_without(self, reach: Reach) -> CephState | None:
        """Ask Ceph about the loss of these nodes and OSDs, once for the same loss. None: no Ceph is in scope."""
        if not self.site.has_ceph:
            return None
        lost = (reach.nodes, reach.ceph.osds)
        if lost not in self._without:
            self._without[lost] = self._ask_ceph(reach)
        return self._without[lost]

    def _ask_ceph(self, reach: Reach) -> CephState:
        site = self.site
        others = [node for node in self.members() if node.name not in reach.nodes] or list(site.nodes)
        status, whole = settled(self.observer, lambda: site.ceph.status(self.deadline()))
        daemons = site.ceph.daemons([node.name for node in others], self.deadline())
        osds = tuple(sorted({osd for node in reach.nodes for osd in daemons.osds.get(node, ())} | reach.ceph.osds))
        stoppable: tuple[bool | None, str] | None = None
        if osds:
            stoppable = self.ask_first(others, lambda node: node.ceph_ok_to_stop(osds, self.deadline()))
        maps = self._maps(reach) if osds else None
        return CephState(
            clean=whole.verdict == "yes",
            unsure=whole.saw if whole.verdict == "cant_tell" else "",
            pgs=status.pgs,
            flags=site.ceph.flags(self.deadline()),
            ok_to_stop=stoppable[0] if stoppable else None,
            said=stoppable[1] if stoppable else "no other node answered `ceph osd ok-to-stop` over SSH",
            osds=osds,
            mons=daemons.mons,
            in_quorum=frozenset(status.quorum),
            prediction=without(maps, osds, noout="noout" in maps.osd_map.flags) if maps else None,
            backfillfull=maps.osd_map.backfillfull if maps else 0.0,
        )

    def _maps(self, reach: Reach) -> CephMap | None:
        with suppress(SiteError):
            return read(self.observer, reach.nodes)
        return None


def clean(survey: CephSurvey, reach: Reach) -> str | None:
    ceph = survey.ceph_without(reach)
    if ceph is None or ceph.clean:
        return None
    pgs = ", ".join(f"{count} {name}" for name, count in sorted(ceph.pgs.items()) if not whole(name))
    why = ceph.unsure or pgs or "none is told of"
    if not reach.ceph.degraded:
        return f"Ceph: not all placement groups are active+clean ({why}); wait until they are"
    if ceph.prediction is not None and ceph.prediction.serves:
        return None  # our own fault costs the copies, and by Ceph's maps those that are left suffice
    expected = ceph.prediction.in_words if ceph.prediction else "its maps could not be read"
    return f"Ceph: with what is broken already ({why}), what would be left does not suffice: {expected}"


def flags(survey: CephSurvey, reach: Reach) -> str | None:
    ceph = survey.ceph_without(reach)
    if ceph is None or not (stopping := sorted((ceph.flags & STOPPING_FLAGS) - reach.ceph.flags)):
        return None
    names = ", ".join(stopping)
    return f"Ceph: {names} is set, so it would not heal itself; `ceph osd unset {stopping[0]}`, if it is yours"


def stoppable(survey: CephSurvey, reach: Reach) -> str | None:
    ceph = survey.ceph_without(reach)
    if ceph is None or not ceph.osds or reach.quorum.intended:
        return None  # a cut of corosync does not stop Ceph; resets that follow were agreed to (``losses``)
    osds = " ".join(str(osd) for osd in ceph.osds)
    of = f"of {listed(reach.nodes)}" if reach.nodes else "together"
    if ceph.ok_to_stop is None:
        return f"Ceph: whether OSDs {osds} {of} may stop cannot be told: {ceph.said}"
    if not ceph.ok_to_stop:
        return f"Ceph: `ceph osd ok-to-stop {osds}` (all {of}) says no: {ceph.said}"
    return None


def room(survey: CephSurvey, reach: Reach) -> str | None:
    """The rebuild must not fill the OSDs that are left: at the full ratio Ceph refuses all writes."""
    ceph = survey.ceph_without(reach)
    if ceph is None or not ceph.osds or reach.quorum.intended:
        return None
    prediction, limit = ceph.prediction, ceph.backfillfull
    if prediction is None:
        return "Ceph: its maps could not be read, so it cannot be told what would be left; `ceph osd dump` on a node"
    if not prediction.rebuild_bytes or prediction.fullest < limit:
        return None
    return (
        f"Ceph: rebuilding {gib(prediction.rebuild_bytes)} of OSDs {' '.join(map(str, ceph.osds))} would fill the "
        f"fullest of the others to {prediction.fullest:.0%}, and at {limit:.0%} the rebuild stops; make room first"
    )


def mons(survey: CephSurvey, reach: Reach) -> str | None:
    ceph = survey.ceph_without(reach)
    if ceph is None or reach.quorum.intended:
        return None
    lost = reach.nodes | reach.ceph.mons
    every = {mon for mons in ceph.mons.values() for mon in mons}
    hit = {mon for node, mons in ceph.mons.items() if node in lost for mon in mons}
    left, needed = len(ceph.in_quorum - hit), max(len(every), len(ceph.in_quorum)) // 2 + 1
    if not hit or left >= needed:
        return None
    return (
        f"Ceph: {len(ceph.in_quorum)} mons in quorum − {len(hit & ceph.in_quorum)} of {listed(lost)} "
        f"= {left}, and {needed} of {len(every)} are needed: no data would be served"
    )
