"""Read Ceph's maps and status from a node that answers, and say whether Ceph is whole.

What ``ceph status`` says of placement groups is older than its OSD map. An OSD learns of a new map from the others'
heartbeats at the latest (osd_heartbeat_interval, 6 s), tells the manager how its groups are every 5 s
(mgr_stats_period), and the manager tells the mons every 2 s (mgr_tick_period). So after
an OSD has gone or returned, all groups are called active+clean for some more seconds (seen on 16.2.15). Source: Ceph's
documentation, "Configuring Monitor/OSD Interaction" and "ceph-mgr administrator's guide", and its own options' help.
"""

import math
from collections.abc import Callable, Iterable
from contextlib import ExitStack

from pytest_pveha.base.clock import Instant
from pytest_pveha.base.errors import ProtocolError, SiteError
from pytest_pveha.base.passes import as_of, once_per_pass
from pytest_pveha.handles.ceph import shell
from pytest_pveha.handles.ceph.maps import OsdMap
from pytest_pveha.handles.ceph.status import CephStatus
from pytest_pveha.handles.ceph.status import whole as is_whole
from pytest_pveha.handles.node import Node
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.ceph_facts.ceph_prediction import CephMap
from pytest_pveha.observe.observer import Observer

ASK = 15.0
"""Seconds for one question by Ceph's own tool."""

SETTLED = 15.0
"""Seconds after a change of the OSD map in which a status may still be about the old one: more than the three periods
together."""

STATUS_TIMEOUT = 3 * SETTLED
"""Seconds to wait for a status that is newer than the OSD map. Others may change the map again."""


def ask_any_node[T](observer: Observer, ask: Callable[[Node], T], but: Iterable[str] = ()) -> T:
    """Return the answer of the first node that has one. SiteError if none has.

    Asked last are nodes in ``but``, nodes that did not answer last time, and nodes that were last seen offline or
    without power: a dead node answers only by a timeout. The site is watched between two tries: after the loss of
    Ceph's manager, every node lets a question for it time out.
    """
    avoided = frozenset(but)
    memory = observer.ceph_memory
    trouble = []
    for node in sorted(
        observer.site.nodes, key=lambda node: (_lost(observer, node), memory.is_mute(node.name), node.name in avoided)
    ):
        try:
            answer = ask(node)
        except SiteError as error:
            memory.heard(node.name, answered=False)
            trouble.append(str(error))
            observer.keep_looking()
        else:
            memory.heard(node.name, answered=True)
            return answer
    raise SiteError(f"no node could say how Ceph is: {'; '.join(trouble)[:400]}")


def read_osd_map(observer: Observer) -> OsdMap:
    """Return the OSD map from the first node that answers."""
    return ask_any_node(observer, lambda node: shell.osd_map(node, observer.site.clock.deadline(ASK)))


def dated[T](observer: Observer, ask: Callable[[Node], T]) -> tuple[Instant, T]:
    """Ask any node, and return when it was asked, with its answer. Other nodes may have timed out before it."""
    return ask_any_node(observer, lambda node: as_of(observer.site.clock, lambda: ask(node)))


def _lost(observer: Observer, node: Node) -> bool:
    return observer.last(f"membership/{node.name}") == "offline" or observer.last(f"chassis/{node.name}") == "off"


def read(observer: Observer, but: Iterable[str] = ()) -> CephMap:
    """Read all maps from one node. They are the same on every node, so a pass reads them only once.

    Raises:
        SiteError: no node answers, or the maps of none fit together.
    """
    deadline = observer.site.clock.deadline

    def ask(node: Node) -> CephMap:
        maps = CephMap(
            osd_map=shell.osd_map(node, deadline(ASK)),
            places=shell.places(node, deadline(ASK)),
            rules=shell.rules(node, deadline(ASK)),
            pgs=shell.pgs(node, deadline(ASK)),
            rooms=shell.rooms(node, deadline(ASK)),
            stored=shell.stored(node, deadline(ASK)),
        )
        if maps.gaps:
            raise ProtocolError(f"node {node.name}: Ceph's maps do not fit together: {'; '.join(maps.gaps)[:300]}")
        return maps

    return once_per_pass((observer.site.ceph, CephMap), lambda: ask_any_node(observer, ask, but))


def status(observer: Observer, but: Iterable[str] = ()) -> CephStatus:
    """Return Ceph's status."""
    deadline = observer.site.clock.deadline
    return _status_noting_epoch(
        observer, lambda: ask_any_node(observer, lambda node: shell.status(node, deadline(ASK)), but)
    )


def _status_noting_epoch(observer: Observer, ask: Callable[[], CephStatus]) -> CephStatus:
    """Return Ceph's status, and remember since when its OSD map is the same."""
    clock = observer.site.clock
    asked, status = as_of(clock, ask)
    observer.ceph_memory.saw_map(status.epoch, asked.mono, clock.now().mono)
    return status


def whole(observer: Observer, found: CephStatus) -> Answer:
    """Say whether every placement group is active+clean, by a status that is newer than the last change of the OSD map.

    Until enough time has passed, that cannot be told. The manager must confirm it: if there is none, the mons show its
    last report forever.
    """
    if not found.told_all:
        return cant_tell(f"Ceph does not tell of all placement groups: {found.in_words}")
    if not found.clean:
        return no(f"{found.in_words}; {found.degraded} copies lacking, {found.misplaced} elsewhere")
    same_for = observer.ceph_memory.unchanged_for(found.epoch)
    if same_for < SETTLED:
        return cant_tell(
            f"{found.in_words}; but its OSD map is known to be the same for {same_for:.0f} s only, and what is said of "
            f"placement groups may be {SETTLED:.0f} s old"
        )
    pgs = ask_any_node(observer, lambda node: shell.pgs(node, observer.site.clock.deadline(ASK)))
    if unclean := [pg for pg in pgs if not is_whole(pg.state)]:
        return no(f"{found.in_words}; but by its manager {unclean[0].id} is {unclean[0].state}")
    return yes(found.in_words)


def settled(observer: Observer, ask: Callable[[], CephStatus] | None = None) -> tuple[CephStatus, Answer]:
    """Return Ceph's status, and whether every placement group is known to be active+clean.

    Wait a while if the status may be older than the OSD map, or if placement groups are inactive, as they are for some
    seconds after a node has gone. The mons don't answer then either, until they have elected a leader.

    Args:
        ask: returns the status; by default the nodes are asked.

    Raises:
        SiteError: no node gives Ceph's status.
    """
    clock = observer.site.clock
    deadline = clock.deadline(STATUS_TIMEOUT)
    with ExitStack() as waiting:
        if any(_lost(observer, node) for node in observer.site.nodes):  # if it had the manager, questions hang
            waiting.enter_context(observer.waiting())
        while True:
            try:
                latest = status(observer) if ask is None else _status_noting_epoch(observer, ask)
            except SiteError:
                if deadline.expired() or not any(_lost(observer, node) for node in observer.site.nodes):
                    raise
            else:
                try:
                    answer = whole(observer, latest)
                except SiteError as error:
                    answer = cant_tell(str(error))
                # inactive groups may be peering, and a clean status may only be too young to trust
                is_transient = latest.inactive or (latest.clean and answer.verdict == "cant_tell")
                if not is_transient or deadline.expired():
                    return latest, answer
                # if no watcher needs our polls, sleep until the clean status is old enough to trust
                if latest.clean and not observer.has_listeners:
                    clock.sleep(max(0, math.ceil(SETTLED - observer.ceph_memory.unchanged_for(latest.epoch)) - 1))
            waiting.enter_context(observer.waiting())
            clock.sleep(1.0)
            observer.look()  # the watchers record the site only when it is polled
