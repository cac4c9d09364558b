"""Checks whether a site in two rooms can lose a room, a switch or a UPS. They only ask; they break nothing.

Most facts come from the inventory, because no cluster knows them. A missing one is a warning. These checks
don't block: a site that fails one may still be tested for everything else. Sources: corosync-qdevice(8), votequorum(5);
Ceph, stretch mode; qemu-server, QemuServer.pm (cores of a VM and of its node).
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import chain

from pytest_pveha.handles.layout import Layout
from pytest_pveha.observe.answer import Answer, cant_tell, no, unless, wrong, yes
from pytest_pveha.observe.failover.model import GuestOutcome, LostParts
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.readiness.check import UNDECLARED, check
from pytest_pveha.terms.finding import Finding, define, some

PRODUCTION = ("corosync", "guest", "ceph_public", "ceph_cluster", "migration")
"""Prefixes of the names of production networks."""

TIGHT = define(
    "room-tight",
    "memory would be tight after the loss of {room}, so some HA guests may not start",
    "Add memory to the nodes outside of {room}, or take less important guests out of HA",
    "warning",
)


@check(
    "votes",
    "The cluster keeps quorum without either room, and without the tiebreaker",
    "Give both rooms the same number of votes, and put a quorum device in a third place (`pvecm qdevice setup`)",
    short="Votes per room",
    headline="the cluster would lose quorum with one room or with its tiebreaker",
    about="rooms",
)
def _votes(observer: Observer) -> Answer:
    """A majority of the expected votes is left without any one room, and without the quorum device."""
    site = observer.site
    votes = site.cluster.votes()
    of_nodes = sum(votes.values())
    expected = max(node.votes().expected for node in site.nodes)
    of_device = expected - of_nodes
    needed = expected // 2 + 1
    shortfalls = []
    rooms = []
    for room, names in site.layout.rooms.items():
        of_room = sum(votes.get(name, 0) for name in names)
        rooms.append(f"{room} {of_room}")
        if expected - of_room < needed:
            shortfalls.append(f"without {room} {expected} − {of_room} = {expected - of_room} votes are left")
    if of_nodes < needed:
        shortfalls.append(f"without the quorum device {expected} − {of_device} = {of_nodes} votes are left")
    summary = f"{', '.join(rooms)}, quorum device {of_device}"
    if shortfalls:
        return no(f"{'; '.join(shortfalls)}, and {needed} of {expected} are needed ({summary})")
    return yes(f"{summary}: of {expected} votes {needed} are needed, and each may be lost")


@check(
    "tiebreaker",
    "The tiebreaker is in a third room",
    "Run corosync-qnetd in a third place, add it with `pvecm qdevice setup`, and name its room in the inventory",
    short="Tiebreaker location",
    headline="the cluster has no tiebreaker outside of its two rooms, so the loss of a room can stop all guests",
    about="rooms",
)
def _tiebreaker(observer: Observer) -> Answer:
    """The tiebreaker, a quorum device or a node, is in a third room."""
    layout = observer.site.layout
    if not layout.device and (third := layout.arbiter_room):
        return yes(f"{_list(layout.rooms[third])} is the tiebreaker, in {third}")
    if not layout.device:
        return no(f"no machine outside of {_list(layout.rooms)} has a vote: the inventory has no quorum_device")
    if not layout.device_room:
        return wrong(UNDECLARED(what="where the quorum device is", keys="quorum_device.room"))
    if layout.device_room in layout.rooms:
        room = layout.device_room
        return no(
            f"the quorum device is in {room}: with that room, its {len(layout.rooms[room])} nodes and the device "
            f"are lost together, and the remaining nodes have no majority"
        )
    return yes(f"the quorum device is in {layout.device_room}, the nodes in {_list(layout.rooms)}")


@check(
    "arbiters",
    "Ceph's and corosync's tiebreakers are in the same room",
    "Run Ceph's tiebreaker monitor in the same place as corosync's tiebreaker",
    short="Ceph tiebreaker location",
    headline="Ceph and the cluster may continue in different rooms after a split",
    level="warning",
    about="rooms",
)
def _arbiters(observer: Observer) -> Answer:
    """Ceph's tiebreaker mon and corosync's tiebreaker are in one room, or else each may decide for another side."""
    layout = observer.site.layout
    if not observer.site.has_ceph:
        return yes("the nodes run no Ceph: corosync decides alone")
    if not layout.ceph_tiebreaker:
        return wrong(UNDECLARED(what="which monitor is Ceph's tiebreaker", keys="ceph.stretch_tiebreaker"))
    corosync_room = layout.arbiter_room
    if not (layout.ceph_room and corosync_room):
        return wrong(
            UNDECLARED(what="where the two tiebreakers are", keys="ceph.tiebreaker_room and quorum_device.room")
        )
    corosync_tiebreaker = "the quorum device" if layout.device else "corosync's tiebreaker node"
    if layout.ceph_room != corosync_room:
        return no(
            f"mon {layout.ceph_tiebreaker} is in {layout.ceph_room}, {corosync_tiebreaker} in {corosync_room}: "
            f"if one of the two connections is cut as well, Ceph continues in one room and corosync in the other"
        )
    return yes(f"mon {layout.ceph_tiebreaker} and {corosync_tiebreaker} are both in {corosync_room}")


@check(
    "bmc-switch",
    "The BMCs have a switch that production doesn't use",
    "Connect the BMCs to a switch that production doesn't use",
    short="BMC switch",
    headline="the BMCs would be unreachable when a production switch fails",
    level="warning",
    about="rooms",
)
def _bmcs(observer: Observer) -> Answer:
    """By the inventory, the BMCs have a switch that production doesn't use, or else both fail together."""
    layout = observer.site.layout
    of_bmcs = layout.switches.get("bmc", ())
    if not of_bmcs:
        return wrong(UNDECLARED(what="which switch the BMCs use", keys="networks.bmc.switch"))
    networks_on: dict[str, list[str]] = {}
    for network, switches in layout.switches.items():
        if network.startswith(PRODUCTION):
            for switch in switches:
                networks_on.setdefault(switch, []).append(network)
    if not networks_on:
        return wrong(UNDECLARED(what="which switches the production networks use", keys="networks.NAME.switch"))
    shared = [switch for switch in of_bmcs if switch in networks_on]
    if len(shared) == len(of_bmcs):
        shared_networks = "; ".join(f"{switch} carries {', '.join(networks_on[switch])}" for switch in shared)
        return no(
            f"the BMCs go over {_list(of_bmcs)}, {len(shared)} of {len(of_bmcs)} of which production uses too "
            f"({shared_networks}): if it fails, no node can be fenced by its BMC"
        )
    return yes(f"the BMCs go over {_list(of_bmcs)}, production over {_list(networks_on)}")


@check(
    "ring-switch",
    "No switch carries all corosync links",
    "Move one corosync link to another switch",
    short="Corosync switches",
    headline="the failure of one switch would reset every node",
    level="warning",
    about="rooms",
)
def _switches(observer: Observer) -> Answer:
    """Whichever switch is lost, corosync has a link over another one."""
    links = {name: switches for name, switches in observer.site.layout.switches.items() if name.startswith("corosync")}
    undeclared = [name for name, switches in links.items() if not switches] if links else ["corosync0"]
    if undeclared:
        return wrong(UNDECLARED(what=f"which switch {_list(undeclared)} uses", keys=f"networks.{undeclared[0]}.switch"))
    switch = next(iter(links.values()))[0]  # if one switch carries all links alone, it is the first link's
    if all(switches == (switch,) for switches in links.values()):
        return no(
            f"{len(links)} of {len(links)} corosync links go over {switch} alone: without it all nodes lose each other"
        )
    return yes("; ".join(f"{name} over {_list(switches)}" for name, switches in links.items()))


@check(
    "power",
    "No single UPS powers nodes of both rooms",
    "Connect each node's two feeds to different UPSes, and give each room its own",
    short="UPS layout",
    headline="the failure of one UPS would take down more than it should",
    level="warning",
    about="rooms",
)
def _power(observer: Observer) -> Answer:
    """No UPS is the only one for nodes of two rooms, or for both feeds of a node."""
    layout = observer.site.layout
    if without_feed := [name for name in observer.site.nodes.names if not layout.feeds.get(name)]:
        return wrong(UNDECLARED(what=f"which feeds power {_list(without_feed)}", keys=f"nodes.{without_feed[0]}.feed"))
    feeds = dict.fromkeys(chain(*layout.feeds.values()))
    if without_ups := [feed for feed in feeds if feed not in layout.ups]:
        return wrong(UNDECLARED(what=f"which UPS is behind {_list(without_ups)}", keys=f"feeds.{without_ups[0]}.ups"))

    problems = []
    seen = []
    only_ups_of: dict[str, list[str]] = {layout.ups[feed]: [] for feed in feeds}
    for name, node_feeds in layout.feeds.items():
        upses = sorted({layout.ups[feed] for feed in node_feeds})
        seen.append(f"{name}: {_list(upses)}")
        if len(upses) == 1:
            only_ups_of[upses[0]].append(name)
            if len(node_feeds) > 1:
                problems.append(f"{name} has {len(node_feeds)} feeds ({_list(node_feeds)}), all behind {upses[0]}")
    problems += _across_rooms(layout, only_ups_of)
    return no("; ".join(problems)) if problems else yes("; ".join(seen))


def _across_rooms(layout: Layout, only_ups_of: Mapping[str, list[str]]) -> list[str]:
    """Return a sentence for each UPS on which nodes of several rooms depend. ``only_ups_of`` has those nodes by UPS."""
    problems = []
    for ups, names in only_ups_of.items():
        rooms = {layout.room_of(name) for name in names}
        if len(rooms) > 1:
            nodes = _list(f"{name} ({layout.room_of(name)})" for name in names)
            problems.append(
                f"{ups} is the only UPS of {len(names)} of {len(layout.feeds)} nodes, in {len(rooms)} rooms: {nodes}"
            )
    return problems


@check(
    "room-fits",
    "Each room has capacity for the other's HA guests",
    "Add memory or CPUs to the other room's nodes, or take less important guests out of HA",
    short="Capacity per room",
    headline="after the loss of {room}, some of its HA guests couldn't start anywhere",
    about="rooms",
)
def _fits(observer: Observer) -> Answer:
    """Each room has enough memory and processors for the other's HA guests."""
    site = observer.site
    cluster = ClusterState(observer.site)
    cores = site.cluster.processors()  # of nodes and of guests
    if absent := [name for name in site.nodes.names if name not in cluster.loads]:
        return cant_tell(f"{', '.join(absent)} doesn't report its memory")
    findings: list[Finding] = []
    seen = []
    for room, lost in site.layout.rooms.items():
        outcomes = cluster.failover(LostParts(frozenset(lost), by_operator=True)).values()
        # whether HA's rules let a guest leave its room is another question
        moving = [guest for guest in outcomes if guest.nodes]
        most_cores = max((cores.get(name, 0) for name in cluster.loads if name not in lost), default=0)
        findings += _lack_of_memory(room, moving)
        findings += _lack_of_cores(room, moving, cores, most_cores)
        seen.append(f"the {len(moving)} HA guests of {room} fit elsewhere")
    return unless(findings, yes("; ".join(seen)))


def _lack_of_memory(room: str, guests: Sequence[GuestOutcome]) -> list[Finding]:
    """Return a failure if some of a lost room's guests fit nowhere, or else a warning if memory gets tight."""
    if without_memory := [f"{guest.sid}: {guest.why}" for guest in guests if guest.fate == "no-memory"]:
        return [_fits.code("", some(without_memory), room=room)]
    if tight := [f"{guest.sid}: {guest.overcommits}" for guest in guests if guest.overcommits]:
        return [TIGHT("", some(tight), room=room)]
    return []


def _lack_of_cores(room: str, guests: Sequence[GuestOutcome], cores: Mapping[str, int], most: int) -> list[Finding]:
    """Return a failure if a lost room's guests need more than ``most`` cores, those of the largest other node."""
    too_large = [f"{guest.sid} ({cores[guest.sid]})" for guest in guests if cores.get(guest.sid, 0) > most]
    if not too_large or most <= 0:  # 0: the nodes' cores are unknown
        return []
    return [_fits.code("", f"no node has the processors of {_list(too_large)}: at most {most}", room=room)]


def _list(names: Iterable[str]) -> str:
    return ", ".join(names)
