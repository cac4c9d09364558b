"""Read a cluster that lacks a node or its quorum. It asks nothing per guest, and waits only once for dead nodes."""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import in_parallel, one_pass
from pytest_pveha.handles.ceph.api import PoolSize
from pytest_pveha.handles.ceph.status import CephStatus
from pytest_pveha.handles.cluster.cluster import NOBODY, GuestRow, Manager, Membership
from pytest_pveha.handles.node import JournalLine, Node
from pytest_pveha.handles.nodes.logs import searched_journal
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.readiness.watchdog_history import WEEK
from pytest_pveha.run.forecast.ceph_loss import CEPH_TYPES
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.tasks import STARTS

PATIENCE = 6.0
"""Seconds for the nodes' views of the cluster, and again for the details."""
_NOTICING = 5.0
"""Seconds more for corosync to miss a member that has just stopped responding."""

# as recorded on Proxmox VE 9.1 and 9.2
_MEMBERS = re.compile(r"Members (left|joined):([ 0-9]+)")
_FENCED = re.compile(r"fencing: acknowledged - got agent lock for node '(.+)'")
_RECOVERED = re.compile(r"recover service '(.+)' from fenced node '(.+)' to")
_ELECTED = re.compile(r"acquired lock 'ha_manager_lock'")
_QUORATE = re.compile(r"node has quorum")
_SEARCH = (
    *("-t", "corosync", "-t", "pve-ha-crm", "-t", "pmxcfs", "-g"),
    "|".join(one.pattern for one in (_MEMBERS, _FENCED, _RECOVERED, _ELECTED, _QUORATE)),
)
_SETTING = re.compile(r"/(qemu-server|lxc)/(\d+)\.conf:(\w+): (.+)")


@dataclass(slots=True)
class OutageFacts:
    """What was read. Moments are epoch seconds of the nodes' clocks."""

    view: Membership
    """That of a quorate node, if one responds."""
    lost: list[str]
    """The nodes that are no members, or that HA is fencing."""
    responding: frozenset[str]
    manager: Manager
    now: float
    guests: dict[str, GuestRow] = field(default_factory=dict)
    wanted: Mapping[str, str] = field(default_factory=dict)
    settles: float = 0.0
    """The most seconds that corosync needs to notice a loss."""
    guarded: list[str] = field(default_factory=list)
    """The members that fed a watchdog when they last had quorum."""
    left: dict[str, float] = field(default_factory=dict)
    fenced: dict[str, float] = field(default_factory=dict)
    restarted: set[str] = field(default_factory=set)
    elected: float | None = None
    """When the master took over; 0 if that was long ago, None if its journal wasn't read."""
    quorate_since: float = 0.0
    ceph: CephStatus | None = None
    pools: Mapping[str, PoolSize] = field(default_factory=dict)
    unread: list[str] = field(default_factory=list)
    """A sentence for each part that couldn't be read."""

    @property
    def members(self) -> list[str]:
        return sorted(name for name, online in self.view.online.items() if online)

    def last_seen(self, node: str) -> float:
        """Return when the node left, or else when its LRM last wrote; 0 if neither is known."""
        return self.left.get(node) or (lrm.timestamp if (lrm := self.manager.lrms.get(node)) else 0)


def read_outage(site: Site, cluster: str) -> OutageFacts | None:
    """Read what is known of a cluster that lacks a node or its quorum; None if it is whole, or no node responds.

    Parts that can't be read are left out, and ``unread`` gets their sentences.
    """
    with one_pass(site.clock):
        views = _settled_views(site, cluster)
        if not views:
            return None
        # believe a quorate node, and then the one that sees the most members
        view = max(views.values(), key=lambda seen: (seen.quorate, sum(seen.online.values())))
        agreeing = {name for name, seen in views.items() if seen.online == view.online}
        # ask only the endpoints that share this view
        site.cluster.shun("outage", frozenset(site.cluster.endpoints) - agreeing)
        state = ClusterState(site)
        state.membership = view
        manager = state.manager = state.optional(site.cluster.manager, "HA's status couldn't be read.") or NOBODY
        lost = sorted(name for name, online in view.online.items() if not online or manager.nodes.get(name) == "fence")
        if view.quorate and not lost:
            site.cluster.shun("outage", frozenset())
            return None
        # an LRM writes in every round while there is quorum, and our own clock may be wrong
        stamps = [lrm.timestamp for name, lrm in manager.lrms.items() if view.quorate and name not in lost]
        now = max(stamps, default=site.clock.now().utc / SECOND)
        outage = OutageFacts(view, lost, frozenset(seen.local for seen in views.values()), manager, now)
        _add_details(state, outage)
        return outage


def _settled_views(site: Site, cluster: str) -> Mapping[str, Membership]:
    """Return each responding endpoint's view. If one is silent, yet nobody misses a member, wait and ask again."""
    endpoints = site.cluster.endpoints if site.cluster.proxmox else ()
    views = _views(site, cluster, endpoints)
    some_are_silent = 0 < len(views) < len(endpoints)
    if some_are_silent and all(all(seen.online.values()) for seen in views.values()):
        site.clock.sleep(_NOTICING)  # corosync may not have noticed yet
        return _views(site, cluster, list(views))
    return views


def _add_details(state: ClusterState, outage: OutageFacts) -> None:
    """Add the watchdogs, guests, journals and Ceph to ``outage``, and a sentence for each part that can't be read.

    ``state.optional(read, sentence)`` calls ``read``, and adds the sentence to ``state.unknown`` if that fails.
    """
    site = state.site
    outage.guarded = state.resetting(state.online)
    state.optional(lambda: _guests(state, outage), "Not all guests could be read.")
    # last, because a Ceph that hangs would hold up a shell's other requests
    readers: dict[str, Callable[[], None]] = {
        "The nodes' journals couldn't be read (needs SSH), so times are rough.": lambda: _journals(site, outage),
        "Ceph didn't answer. If it has lost its quorum too, guests on it hang.": lambda: _ceph(state, outage),
    }
    in_parallel(readers, lambda sentence: state.optional(readers[sentence], sentence))
    outage.unread = sorted(state.unknown)


def _views(site: Site, cluster: str, endpoints: Sequence[str]) -> dict[str, Membership]:
    """Ask all endpoints at once: the first ones may be dead, or on the wrong side of a split."""

    def ask(endpoint: str) -> Membership | None:
        with suppress(SiteError):
            return site.cluster.membership(site.clock.deadline(PATIENCE), at=endpoint)
        return None

    views = in_parallel(endpoints, ask, at_once=len(endpoints))
    return {name: view for name, view in views.items() if view is not None and view.cluster == cluster}


def _guests(state: ClusterState, outage: OutageFacts) -> None:
    """Add the guests to ``outage``: their names, their requested HA states, and which run or were restarted."""
    cluster = state.site.cluster
    by_sid = outage.guests
    by_sid |= state.guests
    outage.wanted = cluster.wanted()
    with suppress(SiteError):  # ids will do
        for sid, key, value in _settings(state.site, outage):
            if sid not in by_sid:
                continue
            if key != "template":  # the other settings are names
                by_sid[sid] = replace(by_sid[sid], name=by_sid[sid].name or value)
            elif value == "1":
                del by_sid[sid]
    if not outage.view.quorate:  # the cluster's list stands still then
        for states in in_parallel(outage.members, cluster.guests_on).values():
            by_sid |= {sid: replace(by_sid[sid], status=states[sid]) for sid in states.keys() & by_sid.keys()}
        return
    outage.settles = state.ring.settles  # the most seconds that corosync needs to notice a loss
    # an HA guest with a start task since the first loss counts as restarted; 0 means that its time is unknown
    if since := min(map(outage.last_seen, outage.lost)):
        started = {task.id for task in cluster.recent_tasks(since) if task.type in STARTS}
        outage.restarted.update(sid for sid in outage.manager.services if GuestId.of(sid).number in started)


def _settings(site: Site, outage: OutageFacts) -> Iterator[tuple[str, str, str]]:
    """Yield guest, key and value of names and template flags, from the files of nodes that have nameless guests.

    The API forgets these five minutes after a node has gone (pve-cluster 9.1, pmxcfs/status.c).
    """
    homes = sorted({row.node for row in outage.guests.values() if not row.name})
    if homes and outage.view.local in site.nodes.names:
        folders = [f"/etc/pve/nodes/{home}/{kind}" for home in homes for kind in ("qemu-server", "lxc")]
        words = ("grep", "-r", "-E", "^(name|hostname|template): ", *folders)
        printed = site.nodes[outage.view.local].command(site.clock.deadline(PATIENCE), *words)
        for folder, number, key, value in _SETTING.findall(printed):
            yield str(GuestId("ct" if folder == "lxc" else "vm", number)), key, value


def _journals(site: Site, outage: OutageFacts) -> None:
    """Read the members' journals, and add to ``outage`` when nodes left or were fenced, and which guests restarted."""
    names = {str(number): name for name, number in site.cluster.node_ids().items()}
    deadline = site.clock.deadline(PATIENCE)
    # search from some minutes before the first loss, or from a week ago if its time is unknown
    since = (min(map(outage.last_seen, outage.lost), default=0) or outage.now - WEEK) - ha_timers.RECOVERED

    def search(node: Node) -> tuple[float, list[JournalLine]] | None:
        """Return the time by a member's own clock, and its lines; None for any other node."""
        if node.name not in outage.members or node.name in outage.lost:
            return None
        now = node.clock_offset(deadline).offset + site.clock.now().utc / SECOND
        return now, searched_journal(node, since, now + PATIENCE, deadline, *_SEARCH, most=2000)

    journals = {name: found for name, found in site.nodes.answering(search).items() if found}
    if not journals:
        raise SiteError("no member shows its journal")
    outage.now = min(now for now, _ in journals.values())
    # when the HA master took over: 0 is long ago, unless a line says otherwise; None if we lack its journal
    outage.elected = 0.0 if outage.manager.master in journals else None
    for line in sorted((line for _, lines in journals.values() for line in lines), key=lambda line: line.at):
        _note_line(outage, line, names)


def _note_line(outage: OutageFacts, line: JournalLine, names: Mapping[str, str]) -> None:
    """Add what a line of corosync or HA says to ``outage``. ``names`` has the node of each corosync id."""
    for change, numbers in _MEMBERS.findall(line.text):
        for node in {names.get(number, "") for number in numbers.split()}.intersection(outage.lost):
            if change == "left":
                outage.left.setdefault(node, line.at)
            else:  # it has joined again, so only a later loss counts
                outage.left.pop(node, None)
                outage.fenced.pop(node, None)
    if match := _FENCED.search(line.text):
        outage.fenced.setdefault(match[1], line.at)
    # its groups are the guest and the fenced node
    elif (match := _RECOVERED.search(line.text)) and match[2] in outage.lost:
        outage.restarted.add(match[1])
    elif _ELECTED.search(line.text):
        outage.elected = line.at
    elif _QUORATE.search(line.text):
        outage.quorate_since = line.at


def _ceph(state: ClusterState, outage: OutageFacts) -> None:
    """Add Ceph's status and pools to ``outage``, if the nodes run Ceph."""
    site = state.site
    if site.has_ceph or any(storage.type in CEPH_TYPES and not storage.external for storage in state.storages.values()):
        deadline = site.clock.deadline(PATIENCE)
        outage.ceph = site.ceph.status(deadline)
        with suppress(SiteError):  # they only add the number of copies
            outage.pools = site.ceph.pools(outage.members, deadline)
