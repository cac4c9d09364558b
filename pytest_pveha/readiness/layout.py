"""Checks whether a site in two rooms can lose a room, a switch or a UPS. They only ask; they break nothing.

Most facts come from the inventory, because no cluster knows them. A missing one leads to "can't tell". These checks
don't block: a site that fails one may still be tested for everything else. Sources: corosync-qdevice(8), votequorum(5);
Ceph, stretch mode; qemu-server, QemuServer.pm (cores of a VM and of its node).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.observer import READ, Observer
from pytest_pveha.readiness.check import check

MEMORY_SHARE = 0.9
"""Share of a node's memory that guests may use. The hypervisor needs the rest."""

PRODUCTION = ("corosync", "guest", "ceph_public", "ceph_cluster", "migration")
"""Prefixes of the names of production networks."""


@check(
    "votes",
    "The cluster keeps quorum without either room, and without the tiebreaker",
    "even the rooms' votes",
    about="rooms",
)
def _votes(observer: Observer) -> Answer:
    site, layout = observer.site, observer.site.layout
    votes = site.cluster.votes(site.clock.deadline(READ))
    nodes = sum(votes.values())
    expected_votes = [node.votes(site.clock.deadline(READ)).expected for node in site.nodes]
    expected, device = max(expected_votes), max(expected_votes) - nodes
    needed = expected // 2 + 1
    rooms = {room: sum(votes.get(name, 0) for name in names) for room, names in layout.rooms.items()}
    short = [
        f"without {room} {expected} − {lost} = {expected - lost} votes are left"
        for room, lost in rooms.items()
        if expected - lost < needed
    ]
    if nodes < needed:
        short.append(f"without the quorum device {expected} − {device} = {nodes} votes are left")
    counted = ", ".join(f"{room} {count}" for room, count in rooms.items())
    if short:
        return no(f"{'; '.join(short)}, and {needed} of {expected} are needed ({counted}, quorum device {device})")
    return yes(f"{counted}, quorum device {device}: of {expected} votes {needed} are needed, and each may be lost")


@check("tiebreaker", "The tiebreaker is in a third room", "move qnetd to a third place", about="rooms")
def _tiebreaker(observer: Observer) -> Answer:
    """The tiebreaker, a quorum device or a node, is in a third room."""
    layout = observer.site.layout
    if not layout.device and (third := layout.arbiter_room):
        return yes(f"{_list(layout.rooms[third])} is the tiebreaker, in {third}")
    if not layout.device:
        return no(f"no machine outside of {_list(layout.rooms)} has a vote: the inventory has no quorum_device")
    if not layout.device_room:
        return cant_tell("the inventory doesn't say where the quorum device is; add quorum_device.room")
    if layout.device_room in layout.rooms:
        room = layout.device_room
        return no(
            f"the quorum device is in {room}: with that room, its {len(layout.rooms[room])} nodes and the device "
            f"are lost together, and the remaining nodes have no majority"
        )
    return yes(f"the quorum device is in {layout.device_room}, the nodes in {_list(layout.rooms)}")


@check("arbiters", "Ceph's and corosync's tiebreakers are in the same room", "move one of them", about="rooms")
def _arbiters(observer: Observer) -> Answer:
    """If the tiebreakers are in different rooms, each may decide for another side."""
    layout = observer.site.layout
    if not observer.site.has_ceph:
        return yes("Ceph isn't in scope: corosync decides alone")
    if not layout.ceph_tiebreaker:
        return no("Ceph is in scope and has no tiebreaker; add ceph.stretch_tiebreaker")
    here = layout.arbiter_room
    if not (layout.ceph_room and here):
        return cant_tell(
            "the inventory doesn't say where the two tiebreakers are; add ceph.tiebreaker_room and quorum_device.room"
        )
    what = "the quorum device" if layout.device else "corosync's tiebreaker node"
    if layout.ceph_room != here:
        return no(
            f"mon {layout.ceph_tiebreaker} is in {layout.ceph_room}, {what} in {here}: "
            f"if one of the two connections is cut as well, Ceph continues in one room and corosync in the other"
        )
    return yes(f"mon {layout.ceph_tiebreaker} and {what} are both in {here}")


@check("bmc-switch", "The BMCs have a switch that production doesn't use", "give the BMCs a switch", about="rooms")
def _bmcs(observer: Observer) -> Answer:
    """If the BMCs only use production's switches, fencing fails together with production."""
    layout = observer.site.layout
    own = layout.switches.get("bmc", ())
    if not own:
        return cant_tell("the inventory doesn't say which switch the BMCs use; add networks.bmc.switch")
    carries: dict[str, list[str]] = {}
    for network, switches in layout.switches.items():
        for switch in switches if network.startswith(PRODUCTION) else ():
            carries.setdefault(switch, []).append(network)
    if not carries:
        return cant_tell("the inventory doesn't say which switches the other networks use; add networks.….switch")
    shared = [switch for switch in own if switch in carries]
    if len(shared) == len(own):
        shared_networks = "; ".join(f"{switch} carries {', '.join(carries[switch])}" for switch in shared)
        return no(
            f"the BMCs go over {_list(own)}, {len(shared)} of {len(own)} of which production uses too "
            f"({shared_networks}): if it fails, no node can be fenced by its BMC"
        )
    return yes(f"the BMCs go over {_list(own)}, production over {_list(carries)}")


@check("ring-switch", "No switch carries all corosync links", "move a link to another switch", about="rooms")
def _switches(observer: Observer) -> Answer:
    """Whichever switch is lost, corosync has a link over another one."""
    layout = observer.site.layout
    links = {name: over for name, over in layout.switches.items() if name.startswith("corosync")}
    if unsaid := [name for name, over in links.items() if not over] or ([] if links else ["corosync0"]):
        return cant_tell(f"the inventory doesn't say which switch {', '.join(unsaid)} uses; add networks.….switch")
    for switch in dict.fromkeys(name for over in links.values() for name in over):
        gone = [name for name, over in links.items() if over == (switch,)]
        if len(gone) == len(links):
            return no(
                f"{len(gone)} of {len(links)} corosync links go over {switch} alone: without it all nodes lose each "
                f"other"
            )
    return yes("; ".join(f"{name} over {_list(over)}" for name, over in links.items()))


@check("power", "No single UPS powers nodes of both rooms", "move a feed to another UPS", about="rooms")
def _power(observer: Observer) -> Answer:
    """No UPS is the only one for nodes of two rooms, or for both feeds of a node."""
    layout = observer.site.layout
    if dark := [name for name in observer.site.nodes.names if not layout.feeds.get(name)]:
        return cant_tell(f"the inventory doesn't name the power feeds of {', '.join(dark)}; add nodes.….feed")
    feeds = dict.fromkeys(feed for node_feeds in layout.feeds.values() for feed in node_feeds)
    if unsaid := [feed for feed in feeds if feed not in layout.ups]:
        return cant_tell(f"the inventory doesn't name the UPS of {', '.join(unsaid)}; add feeds.{unsaid[0]}.ups")
    behind = {name: {layout.ups[feed] for feed in node_feeds} for name, node_feeds in layout.feeds.items()}
    problems = [
        f"{name} has {len(layout.feeds[name])} feeds ({_list(layout.feeds[name])}), all behind {next(iter(ups))}"
        for name, ups in behind.items()
        if len(layout.feeds[name]) > 1 and len(ups) == 1
    ]
    for ups in dict.fromkeys(layout.ups[feed] for feed in feeds):
        lost = [name for name, node_feeds in behind.items() if node_feeds == {ups}]
        rooms = {layout.room_of(name) for name in lost}
        if len(rooms) > 1:
            problems.append(
                f"{ups} is the only UPS of {len(lost)} of {len(behind)} nodes, in {len(rooms)} rooms: "
                f"{', '.join(f'{name} ({layout.room_of(name)})' for name in lost)}"
            )
    if problems:
        return no("; ".join(problems))
    return yes("; ".join(f"{name}: {_list(sorted(ups))}" for name, ups in behind.items()))


@check("room-fits", "Each room has capacity for the other's HA guests", "add memory, or stop guests", about="rooms")
def _fits(observer: Observer) -> Answer:
    """Each room has enough memory and processors for the other's HA guests."""
    site, layout, deadline = observer.site, observer.site.layout, observer.site.clock.deadline
    memory = site.cluster.memory(deadline(READ))
    guests = site.cluster.guests(deadline(READ))
    managed = site.cluster.ha_rules(deadline(READ)).resources
    cores = site.cluster.processors(deadline(READ))
    if absent := [name for name in site.nodes.names if name not in memory]:
        return cant_tell(f"{', '.join(absent)} doesn't report its memory")
    results = []
    for room, lost in layout.rooms.items():
        free = {
            name: max(0, round(total * MEMORY_SHARE) - used)
            for name, (total, used) in memory.items()
            if name not in lost
        }
        coming = [row for sid, row in guests.items() if row.node in lost and sid in managed and row.status == "running"]
        needed = sum(row.memory for row in coming)
        if problem := _unplaced(free, {row.sid: row.memory for row in coming}):
            return no(
                f"without {room} its {len(coming)} HA guests need {_gib(needed)}, and {_gib(sum(free.values()))} are "
                f"free ({MEMORY_SHARE:.0%} of {_list(free)} less what is used): {problem}"
            )
        most = max((cores.get(name, 0) for name in free), default=0)
        if wide := [f"{row.sid} ({cores[row.sid]})" for row in coming if cores.get(row.sid, 0) > most > 0]:
            return no(
                f"without {room} no node has the processors of {', '.join(wide)}: at most {most}, so it cannot start"
            )
        results.append(f"without {room} {_gib(needed)} of {_gib(sum(free.values()))} free")
    return yes("; ".join(results))


def _unplaced(free: Mapping[str, int], guests: Mapping[str, int]) -> str:
    """Place the largest guest first, each on the node with the most free memory; return why one doesn't fit."""
    left = dict(free)
    for sid, size in sorted(guests.items(), key=lambda item: (-item[1], item[0])):
        best = max(left, key=lambda name: left[name], default=None)
        if best is None or size > left[best]:
            room = ", ".join(f"{name} {_gib(size)}" for name, size in left.items())
            return f"largest first, {sid} ({_gib(size)}) doesn't fit anywhere: {room or 'no node'} left"
        left[best] -= size
    return ""


def _list(names: Iterable[str]) -> str:
    return ", ".join(names)


def _gib(size: int) -> str:
    return f"{size / 2**30:.1f} GiB"


# Copies of the first release's suites import this name.
ROOMS = (_votes, _tiebreaker, _arbiters, _bmcs, _switches, _power, _fits)
