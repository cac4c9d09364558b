"""What happens if a node, a room, a corosync link, a storage, a Ceph host or the quorum device fails. Only reads."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from functools import partial
from typing import Any, Literal

from pytest_pveha.handles.cluster import corosync
from pytest_pveha.handles.network.underlying_nics import RingWiring, wiring
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage.storages import Defined
from pytest_pveha.observe.failover.model import hanging
from pytest_pveha.observe.failover.obstacles import ServedNeed
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.run.forecast import node_loss
from pytest_pveha.run.forecast.ceph_loss import CEPH_TYPES, HostLoss, host_losses
from pytest_pveha.run.forecast.node_loss import TimedOutcome
from pytest_pveha.run.forecast.timing import MeasuredTimes
from pytest_pveha.run.forecast.topology import Topology, topology
from pytest_pveha.run.forecast.words import about, sentences
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.lists import listed

Kind = Literal["node", "room", "link", "storage", "ceph-host", "quorum-device"]

_STAYS_DOWN = ("no-memory", "cannot-start", "no-node", "not-recovered", "stops")
_UNMEASURED = MeasuredTimes()
_NO_NICS = (
    "Only SSH shows whether corosync's links share a NIC with each other or with guests; the forecast assumes that "
    "they don't."
)


@dataclass(frozen=True, slots=True)
class FailureRow:
    """One failure."""

    kind: Kind
    name: str
    """As in the topology: the node, room, storage or Ceph host, the link's number, or the quorum device's address."""
    title: str
    """Such as ``pve2 fails``."""
    sentences: tuple[str, ...]
    single_point: bool = False
    """Whether this failure alone stops the cluster, a shared storage, or a guest that HA should protect."""
    guests: tuple[TimedOutcome, ...] = ()
    """Every guest that is hit. The sentences may name only some."""


@dataclass(frozen=True, slots=True)
class WhatIf:
    """The forecast for each single failure."""

    rows: tuple[FailureRow, ...]
    topology: Topology
    unknown: tuple[str, ...] = ()
    """Sentences about what the given access couldn't show."""

    @property
    def missed_objectives(self) -> list[str]:
        """A sentence for each node whose loss makes guests miss their RTO."""
        one = "If {node} failed now, {guests} would miss its RTO."
        several = "If {node} failed now, {guests} would miss their RTO."
        missed = []
        for row in self.rows:
            late = [guest.name for guest in row.guests if guest.misses_rto]
            if row.kind == "node" and late:
                missed.append(about(late, one, several, node=row.name))
        return missed

    def to_json(self) -> dict[str, Any]:
        data: dict[str, Any] = asdict(self) | {"missed_objectives": self.missed_objectives}
        for row, values in zip(self.rows, data["rows"], strict=True):
            for guest, fields in zip(row.guests, values["guests"], strict=True):
                fields["misses_rto"] = guest.misses_rto
        return data


def what_if(site: Site, measured: MeasuredTimes = _UNMEASURED, rto: Mapping[str, float] | None = None) -> WhatIf:
    """Read the cluster, and forecast each single failure. A token with the role PVEAuditor suffices.

    In the pass of the readiness checks it asks little that they haven't read.

    Args:
        measured: the site's own boot and start times.
        rto: guest → its RTO in seconds.

    Raises:
        SiteError: the members, HA's state or the list of guests can't be read.
    """
    state = ClusterState(site, needs=True)
    rto = rto or {}
    state.read_hardware(state.running)
    ceph = host_losses(state)
    links = state.site.cluster.links()
    layout = topology(state, links, ceph)
    rows = [
        *(_node(state, node.name, ceph.get(node.name), measured, rto) for node in layout.nodes),
        *(_room(state, room, measured, rto) for room in site.layout.rooms if len(site.layout.rooms) > 1),
        *_links(state, links),
        *(_storage(state, state.storages[storage.name], ceph) for storage in layout.storages),
        *(_ceph_host(state, host, loss) for host, loss in ceph.items()),
        *_quorum_device(state),
    ]
    return WhatIf(tuple(rows), layout, tuple(state.unknown))


def _node(
    state: ClusterState, node: str, ceph: HostLoss | None, measured: MeasuredTimes, rto: Mapping[str, float]
) -> FailureRow:
    """Return the row for the node's failure: its guests' fates, and the guests that stop with quorum or with Ceph."""
    title = f"{node} fails"
    if node not in state.online:
        return FailureRow("node", node, title, (f"{node} is offline already.",))
    guests = [node_loss.with_data_loss(state, guest) for guest in node_loss.outcomes(state, [node], measured)]
    guests = [_with_start_at_boot(state, guest) for guest in guests]
    lines = []
    stopped = []
    quorate = node_loss.keeps_quorum(state, [node])
    if not quorate:
        others = [name for name in state.online if name != node]
        votes = state.votes
        lines.append(f"The cluster loses quorum: it needs {votes.needed} votes and keeps {votes.left([node])}.")
        lines += _resets(state, others)
        stopped = _stopped_by_resets(state, others)
    elif ceph is not None and (hung := _on_ceph(state, ceph)):
        guests = [guest for guest in guests if guest.sid not in hung or guest.fate == "not-ha"]
        stopped = _stopped(state, hung.difference(guest.sid for guest in guests), "Ceph stops")
        lines.append(f"Ceph stops serving the disks of {listed([state.names[sid] for sid in sorted(hung)])}.")
    if quorate:
        hit = {guest.sid for guest in stopped}
        needs = {sid: need for sid, need in hanging(state.state, [node]).items() if sid not in hit}
        stopped += [
            TimedOutcome(sid, state.names[sid], "stops", str(need)) for sid, need in needs.items() if need.use == "disk"
        ]
        lines += _hanging(state, needs)
    guests = [replace(guest, rto=rto.get(guest.sid)) for guest in (*guests, *stopped)]
    lines += sentences(guests)
    lines += _without_devices(state, guests)
    # a node is a single point of failure if quorum goes with it, HA manages nothing, or a guest stays down
    unprotected = bool(guests) and not state.manager.services
    single_point = not quorate or unprotected or any(guest.fate in _STAYS_DOWN for guest in guests)
    return FailureRow("node", node, title, tuple(lines or ["No guest runs there."]), single_point, tuple(guests))


def _room(state: ClusterState, room: str, measured: MeasuredTimes, rto: Mapping[str, float]) -> FailureRow:
    """Return the row for the loss of a room's nodes, and of the quorum device if it stands there."""
    layout = state.site.layout
    votes = state.votes
    title = f"room {room} fails"
    lost = [node for node in layout.rooms[room] if node in state.online]
    left = votes.left(lost, device=layout.device_room != room)
    if left < votes.needed:
        others = [node for node in state.online if node not in lost]
        stopped = _stopped(state, {sid for sid, node in state.running.items() if node in lost}, "quorum is lost")
        said = (f"The cluster loses quorum: it needs {votes.needed} votes and keeps {left}.", *_resets(state, others))
        return FailureRow("room", room, title, said, True, (*stopped, *_stopped_by_resets(state, others)))
    guests = [node_loss.with_data_loss(state, guest) for guest in node_loss.outcomes(state, lost, measured)]
    guests = [replace(guest, rto=rto.get(guest.sid)) for guest in guests]
    needs = hanging(state.state, lost)
    lines = [*_hanging(state, needs), *sentences(guests)] or ["No guest runs there."]
    if any(storage.shared for storage in state.storages.values()):
        lines.append("That holds if the shared storages survive the room's loss.")
    loses_a_disk = any(need.use == "disk" for need in needs.values())
    single_point = loses_a_disk or any(guest.fate in _STAYS_DOWN for guest in guests)
    return FailureRow("room", room, title, tuple(lines), single_point, tuple(guests))


def _with_start_at_boot(state: ClusterState, guest: TimedOutcome) -> TimedOutcome:
    """Add to the outcome of a guest without HA that it stays off even when its node is back, if it does."""
    hardware = state.hardware(guest.sid) if guest.fate == "not-ha" else None
    if hardware is None or hardware.config.get("onboot", "0") != "0":
        return guest
    return replace(guest, why=f"{guest.why}, and “Start at boot” is off, so the node's return doesn't help")


def _without_devices(state: ClusterState, guests: Sequence[TimedOutcome]) -> Iterator[str]:
    """Say which guests restart although a device stays with the lost node."""
    for guest in guests:
        hardware = state.hardware(guest.sid) if guest.fate == "restarts" else None
        if hardware and hardware.devices:
            yield f"{guest.name} starts without what it has of this node ({listed(hardware.devices)})."


def _hanging(state: ClusterState, needs: Mapping[str, ServedNeed]) -> Iterator[str]:
    """Say which guests of other nodes lose a disk or a medium with the node that serves it."""
    for use, one, several in (("disk", "hangs", "hang"), ("medium", "may hang", "may hang")):
        names = [state.names[sid] for sid, need in needs.items() if need.use == use]
        where = listed(sorted({need.where for need in needs.values() if need.use == use}))
        if names:
            yield f"It serves {where}, so {listed(names)} {one if len(names) == 1 else several} until it is back."


def _stopped_by_resets(state: ClusterState, without_quorum: Sequence[str]) -> list[TimedOutcome]:
    """Return the guests of those of these nodes that reset themselves."""
    resetting = state.resetting(without_quorum)
    sids = {sid for sid, node in state.running.items() if node in resetting}
    return _stopped(state, sids, "its node resets itself")


def _stopped(state: ClusterState, sids: Collection[str], why: str) -> list[TimedOutcome]:
    return [TimedOutcome(sid, state.names[sid], "stops", why) for sid in state.running if sid in sids]


def _resets(state: ClusterState, nodes: Sequence[str]) -> Iterator[str]:
    """Say what these nodes do without quorum."""
    resetting = state.resetting(nodes)
    if resetting and len(resetting) == len(state.online):
        yield "All nodes reset themselves, and all guests stop."
    elif resetting:
        one = "{nodes} resets itself, and its guests stop."
        several = "{nodes} reset themselves, and their guests stop."
        yield about(resetting, one, several)
    if rest := [node for node in nodes if node not in resetting]:
        yield f"Guests on {listed(rest)} keep running, but none can be started or changed."


def _links(state: ClusterState, links: Mapping[int, Mapping[str, str]]) -> Iterator[FailureRow]:
    """Yield a row for the failure of each corosync link."""
    reaches_peer_by_link = None
    if len(links) > 1:
        caveat = "Only SSH shows whether each corosync link is up; the forecast assumes that it is."
        reaches_peer_by_link = state.over_ssh(corosync.links, caveat)
    offline = len(state.membership.online) - len(state.online)
    # a link is down if it misses more peers than are offline
    down = {link for link, peers in (reaches_peer_by_link or {}).items() if list(peers.values()).count(False) > offline}
    wirings = _wirings(state) if len(links) > 1 else {}
    nics = _nics(state, wirings, links)
    for link in links:
        others = [other for other in links if other != link]
        working = [other for other in others if other not in down]
        # these nodes have no working link over any other NIC
        cut_off = [node for node, of in nics.items() if working and all(_shares(of, link, other) for other in working)]
        if cut_off:
            yield _shared_link(state, link, working, cut_off)
        else:
            spare = [other for other in working if not any(_shares(of, link, other) for of in nics.values())]
            row = _link(state, link, others, spare or working)
            yield _with_bridges(state, row, wirings, {node: of[link] for node, of in nics.items()})


def _wirings(state: ClusterState) -> Mapping[str, RingWiring]:
    wirings = state.site.nodes.named(state.online).answering(wiring)
    if len(wirings) < len(state.online):
        state.unknown[_NO_NICS] = None
    return wirings


def _with_bridges(
    state: ClusterState, row: FailureRow, wirings: Mapping[str, RingWiring], failed: Mapping[str, frozenset[str]]
) -> FailureRow:
    """Add the guests to a link's row whose bridges have no other NICs than the ``failed`` ones of their nodes."""
    cut_off: dict[str, TimedOutcome] = {}
    bridges = set()
    single_point = row.single_point
    for sid, node in state.running.items():
        hardware = state.hardware(sid) if node in wirings else None
        for bridge in sorted({nic.link.bridge for nic in hardware.nics} if hardware else ()):
            uplinks = wirings[node].cards(bridge) if bridge in wirings[node].links else frozenset()
            if uplinks and uplinks <= failed[node]:
                cut_off[sid] = TimedOutcome(sid, state.names[sid], "unreachable", f"{bridge} uses the link's NICs")
                bridges.add(bridge)
                single_point |= len(uplinks) == 1  # a bond outlasts the loss of one NIC
    if not cut_off:
        return row
    one = "But its NICs also carry {bridges}, so {guests} loses that network, and HA doesn't react to that."
    several = "But its NICs also carry {bridges}, so {guests} lose that network, and HA doesn't react to that."
    said = about([guest.name for guest in cut_off.values()], one, several, bridges=listed(sorted(bridges)))
    guests = row.guests or tuple(cut_off.values())
    return replace(row, sentences=(*row.sentences, said), single_point=single_point, guests=guests)


def _nics(
    state: ClusterState, wirings: Mapping[str, RingWiring], links: Collection[int]
) -> dict[str, dict[int, frozenset[str]]]:
    """Return the NICs that carry each link, for each node that tells them."""
    addresses = (state.optional(state.site.cluster.link_addresses, _NO_NICS) if wirings else None) or {}
    nics = {}
    for node, wired in wirings.items():
        nics[node] = {link: wired.cards_at(addresses.get(node, {}).get(link, "")) for link in links}
    return nics


def _shares(nics: Mapping[int, frozenset[str]], link: int, other: int) -> bool:
    """Return whether the other link fails with this one, because it has no NIC of its own."""
    return bool(nics[other]) and nics[other] <= nics[link]


def _shared_link(state: ClusterState, link: int, working: Sequence[int], cut_off: Sequence[str]) -> FailureRow:
    """Return the row for a link that takes all other links along on the nodes in ``cut_off``."""
    row = partial(FailureRow, "link", str(link), f"link {link} fails")
    shared = f"Link {listed([str(other) for other in working])} fails too: it uses the same NICs on {listed(cut_off)}."
    if len(cut_off) >= len(state.online) - 1:  # no two nodes reach each other
        alone = _link(state, link, (), ())
        return replace(alone, sentences=(shared, *alone.sentences))
    without_quorum = cut_off if node_loss.keeps_quorum(state, cut_off) else state.online
    hit = tuple(_stopped_by_resets(state, without_quorum))
    return row((shared, *_resets(state, without_quorum)), single_point=True, guests=hit)


def _link(state: ClusterState, link: int, others: Sequence[int], working: Sequence[int]) -> FailureRow:
    """Return the row for the failure of a corosync link. Of the ``others``, the ``working`` ones reach all nodes."""
    row = partial(FailureRow, "link", str(link), f"link {link} fails")
    if working:
        numbers = listed([str(other) for other in working], conjunction="or")
        return row((f"Corosync continues on link {numbers}, and no node resets itself.",))
    if others:
        split = f"The cluster splits: link {listed([str(other) for other in others])} doesn't reach all nodes."
        return row((split, "Nodes that are cut off reset themselves if they run HA guests."), single_point=True)
    votes = state.votes
    if votes.device and max(votes.nodes.values()) + votes.device >= votes.needed:
        said = (
            "The cluster splits: there is no second link.",
            "One node stays quorate if it reaches the quorum device over another network.",
            "The others reset themselves if they run HA guests.",
        )
        return row(said, single_point=True)
    hit = tuple(_stopped_by_resets(state, state.online))
    lost = "The cluster loses quorum: there is no second link."
    return row((lost, *_resets(state, state.online)), single_point=True, guests=hit)


def _storage(state: ClusterState, storage: Defined, ceph: Mapping[str, HostLoss]) -> FailureRow:
    """Return the row for the storage's failure. A shared one is a single point, unless it is Ceph or redundant."""
    name = storage.name
    users = _stopped(state, {sid for sid in state.running if name in state.storages_of(sid)}, f"a disk is on {name}")
    title = f"storage {name} fails" if storage.shared else f"storage {name} fails on a node"
    names = [guest.name for guest in users]
    if not users:
        return FailureRow("storage", name, title, ("No running guest has a disk on it.",))
    if not storage.shared:
        effect = about(names, "{guests} stops if that is its node.", "Of {guests}, those on that node stop.")
        return FailureRow(
            "storage", name, title, (effect, "HA moves no guest, because the node lives."), guests=tuple(users)
        )
    effect = about(names, "{guests} stops, and HA can't help.", "{guests} stop, and HA can't help.")
    why, single_point = _redundancy(state, storage, nodes_run_ceph=bool(ceph))
    return FailureRow("storage", name, title, (effect, why), single_point, tuple(users))


def _redundancy(state: ClusterState, storage: Defined, *, nodes_run_ceph: bool) -> tuple[str, bool]:
    """Return a sentence about what a shared storage depends on, and whether that is a single point of failure."""
    if storage.type in CEPH_TYPES:
        if nodes_run_ceph and not storage.external:
            return "It is on the nodes' own Ceph.", False
        return "It is on a Ceph cluster that the forecast can't see.", False
    if server := state.shares.servers.get(storage.name):
        return f"It depends on the node {server}, which serves it.", True
    base = state.storages.get(storage.base, storage)  # such as the iSCSI storage under an LVM storage
    if state.site.served.get(storage.name) or state.site.served.get(base.name):
        return "The inventory declares its server redundant.", False
    system = f"the server {base.server}" if base.server else "one storage system"
    return f"It depends on {system}; Proxmox VE can't see whether that is redundant.", True


def _on_ceph(state: ClusterState, loss: HostLoss) -> set[str]:
    """Return the running guests whose disks Ceph no longer serves."""
    stopped = {
        name
        for name, storage in state.storages.items()
        if storage.type in CEPH_TYPES and not storage.external and loss.stops(storage.pool or "rbd")
    }
    return {sid for sid in state.running if stopped & state.storages_of(sid)} if stopped else set()


def _ceph_host(state: ClusterState, host: str, loss: HostLoss) -> FailureRow:
    """Return the row for the failure of Ceph's daemons on that host."""
    said = []
    if not loss.has_quorum:
        said.append(f"Ceph stops: only {loss.mons_left} of {loss.mons} monitors are left.")
    elif loss.cuts:
        first, second = loss.cuts[0]
        said.append(f"Ceph blocks I/O if the whole node fails: {first} and {second} have no working link.")
    elif loss.blocked:
        said.append(f"Ceph blocks I/O in {listed(sorted(loss.blocked))}: fewer than min_size copies are left.")
    elif not loss.osds:
        said.append(f"Ceph keeps serving with {loss.mons_left} of {loss.mons} monitors.")
    elif loss.rebuilds is None:
        said.append("Ceph is recovering now, so we can't tell whether it would keep serving.")
    elif loss.rebuilds:
        said.append("Ceph keeps serving, and rebuilds the missing copies on the other hosts.")
    else:
        said.append("Ceph keeps serving, but doesn't rebuild the missing copies until the host is back.")
    if loss.lost:
        said.append(f"Some data in {listed(sorted(loss.lost))} has no other copy.")
    hung = _stopped(state, _on_ceph(state, loss), "Ceph stops")
    if hung:
        said.append(about([guest.name for guest in hung], "{guests} hangs.", "{guests} hang."))
    single = not loss.has_quorum or bool(loss.blocked or loss.cuts)
    return FailureRow("ceph-host", host, f"Ceph on {host} fails", tuple(said), single, tuple(hung))


def _quorum_device(state: ClusterState) -> Iterator[FailureRow]:
    """Yield the row for the quorum device's failure, if the cluster has one."""
    device = state.device
    votes = state.votes
    if device is None:
        return
    left = votes.left(device=False)
    title = "the quorum device fails"
    if left < votes.needed:
        hit = _stopped_by_resets(state, state.online)
        lost = f"The cluster loses quorum: it needs {votes.needed} votes and keeps {left}."
        yield FailureRow("quorum-device", device.host, title, (lost, *_resets(state, state.online)), True, tuple(hit))
        return
    said = ["No guest is affected." if device.connected else "It doesn't vote now, so nothing changes."]
    if left - max(votes.nodes.values()) < votes.needed:
        said.append("Until it is back, the loss of one node costs the cluster its quorum.")
    else:
        said.append(f"Until it is back, the loss of a node stalls quorum for up to {length(corosync.DEVICE_WAIT)}.")
    yield FailureRow("quorum-device", device.host, title, tuple(said))
