"""Which side of a cut goes on: corosync decides by its quorum device, Ceph by its tiebreaker mon.

If they choose different sides, guests run without their data until the other side has reset itself.
"""

from collections.abc import Callable, Iterable

from pytest_pveha.handles.ceph import shell
from pytest_pveha.handles.ceph.status import serves
from pytest_pveha.handles.cluster import corosync
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.observe import ceph, limits
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.ceph_facts.ceph_map import ASK
from pytest_pveha.observe.condition import Condition, expectation
from pytest_pveha.observe.observer import Observer, View
from pytest_pveha.observe.watchers.polling import EVERY, NodePoller
from pytest_pveha.observe.watchers.streaks import Streaks
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.lists import or_nobody
from pytest_pveha.terms.placement import seen_name

MON_TIMEOUT = 4.0
"""Seconds for an answer: a dead node must not delay the others."""

OUT_OF_SCOPE = "the inventory has no Ceph"


class MonWitness:
    """Asks the mon on each of these nodes over SSH whether it is in quorum, whenever the run looks at the site."""

    def __init__(self, observer: Observer, nodes: Nodes) -> None:
        self._observer = observer
        self._clock = observer.site.clock
        self._streaks = Streaks(observer.write, EVERY)
        observer.afresh(seen_name("mon"))
        self._turns = NodePoller(observer, nodes, self._ask, self._streaks, "mon:")

    def __call__(self, view: View) -> None:
        """Ask the mons whose turn it is."""
        self._turns.take()

    def ask_now(self) -> None:
        """Ask each mon now."""
        self._turns.take_all()

    def stop(self) -> None:
        """Write when each mon answered."""
        self._turns.stop()
        self._streaks.stop()

    def _ask(self, node: Node) -> None:
        asked = self._clock.now()
        inside = shell.mon_in_quorum(node, self._clock.deadline(MON_TIMEOUT))
        self._observer.note(
            seen_name("mon", node=node.name), "in quorum" if inside else "out", asked, self._clock.now(), "ssh"
        )


@expectation(
    "arbiters-disagree",
    "corosync and Ceph did not choose the same room within {within:duration}",
    "Put the quorum device and Ceph's tiebreaker monitor in the same third location",
)
def agree(one: Nodes, other: Nodes, mons: Nodes) -> Condition:
    """Mons of the quorate side are in quorum, and none of the other side. Holds where there is no Ceph."""

    def ask(observer: Observer) -> Answer:
        if not mons:
            return yes(OUT_OF_SCOPE)
        observer.look()
        quorate = _names_where([*one, *other], lambda node: corosync.quorum(node).quorate)
        mons_in_quorum = _names_where(mons, lambda node: shell.mon_in_quorum(node))
        saw = f"corosync: {or_nobody(quorate)} quorate; Ceph: the mons of {or_nobody(mons_in_quorum)} in quorum"
        if not (quorate == set(one.names) or quorate == set(other.names)):  # exactly one whole side must be quorate
            return no(saw)
        return yes(saw) if mons_in_quorum and mons_in_quorum <= quorate else no(saw)

    # Corosync has chosen by now. A longer wait would end after the other room's reset, when its nodes can't tell.
    return Condition("corosync and Ceph go on in one and the same room", ask, limit=3 * ha_timers.ROUND)


@expectation(
    "room-without-data",
    "Ceph did not serve all data from the remaining room within {within:duration}",
    "Check with “ceph osd crush rule dump” that each room has copies of all data, and that stretch mode is on",
)
def data_served(nodes: Nodes, mons: Nodes) -> Condition:
    """Every placement group is active, and served only by OSDs of the side whose mons are in quorum."""

    def ask(observer: Observer) -> Answer:
        if not mons:
            return yes(OUT_OF_SCOPE)
        observer.look()
        mon = next((node for node in mons if observer.last(seen_name("mon", node=node.name)) == "in quorum"), None)
        if mon is None:
            return cant_tell("no mon was seen in quorum")
        deadline = observer.site.clock.deadline
        places = shell.places(mon, deadline(ASK))
        pgs = shell.pgs(mon, deadline(ASK))
        if not pgs:
            return cant_tell(f"{mon.name} told of no placement group")
        if inactive := [pg.id for pg in pgs if not serves(pg.state)]:
            return no(f"{len(inactive)} of {len(pgs)} placement groups are not active")
        acting = {osd for pg in pgs for osd in pg.acting}
        hosts = {places[osd].host for osd in acting if osd in places}
        serving_rooms = {node.room for node in nodes if node.name in hosts}
        saw = f"{len(pgs)} placement groups are active, on OSDs of {or_nobody(hosts)}"
        return yes(saw) if serving_rooms == {mon.room} else no(saw)

    return Condition("Ceph serves all data from one room", ask, limit=ceph.PEERS)


@expectation(
    "ceph-disturbed",
    "Ceph did not serve all data with all its monitors within {within:duration}",
    "Run “ceph health detail”, and check the networks of the monitors",
)
def undisturbed(mons: Nodes) -> Condition:
    """Every mon is in quorum, and every placement group is active. Holds where there is no Ceph."""

    def ask(observer: Observer) -> Answer:
        if not mons:
            return yes(OUT_OF_SCOPE)
        observer.look()
        deadline = observer.site.clock.deadline
        in_quorum = _names_where(mons, lambda node: shell.mon_in_quorum(node))
        if outside := {*mons.names} - in_quorum:
            return no(f"the mons of {or_nobody(outside)} are not in quorum")
        first_mon = next(iter(mons))
        pgs = shell.pgs(first_mon, deadline(ASK))
        if not pgs:
            return cant_tell(f"{first_mon.name} told of no placement group")
        if inactive := [pg.id for pg in pgs if not serves(pg.state)]:
            return no(f"{len(inactive)} of {len(pgs)} placement groups are not active")
        return yes(f"{len(pgs)} placement groups are active, and the mons of {or_nobody(in_quorum)} in quorum")

    return Condition("Ceph serves all data, and all its mons agree", ask, limit=limits.ASKING)


def _names_where(nodes: Iterable[Node], ask: Callable[[Node], bool]) -> set[str]:
    return {node.name for node in nodes if ask(node)}
