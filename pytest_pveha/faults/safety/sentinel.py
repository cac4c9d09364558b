"""End a fault at once if the site loses more than the fault was meant to take."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from itertools import product

from pytest_pveha.base.clock import READ, SECOND
from pytest_pveha.base.errors import HarmSeen, SiteError, StopAsked
from pytest_pveha.faults.fault import Reach
from pytest_pveha.handles.cluster.cluster import GuestRow, Membership
from pytest_pveha.handles.guests.power_offs import powered_off
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.observer import View
from pytest_pveha.observe.second_try import Tolerate, with_second_try
from pytest_pveha.observe.state.activity_traces import read_tasks
from pytest_pveha.terms.finding import Finding, carrying, define, in_words
from pytest_pveha.terms.lists import or_nobody
from pytest_pveha.terms.tasks import ChangeKind
from pytest_pveha.terms.who_changed import OTHERS, Change, ChangeClues, done_by, who_did

GUESTS_EVERY = 10 * SECOND
"""Nodes report their guests every ten seconds (pvestatd), so asking more often shows nothing new."""

OLD = 30.0
"""Seconds by which the API's list of guests may be old, so that one which was just stopped still ran by it."""

PGS_EVERY = 10 * SECOND

PGS_PATIENCE = 30 * SECOND
"""Placement groups that are inactive for longer count as lost. Peering after a loss takes only seconds."""

FULL = frozenset({"OSD_FULL", "POOL_FULL"})
"""Health checks with which Ceph refuses all writes (Ceph's documentation, Health Checks)."""

A_READ = 0.5
"""Seconds to pause after each own request, so that the API gets at most two a second, with those of each look."""

LATE = 60 * SECOND
"""How long after the end of its fault a node may still be reset: a watchdog takes that long."""

DECIDES = 30 * SECOND
"""How long a new membership with half of the nodes may wait for the quorum device's vote."""

NODE_LOST = define(
    "other-node-lost",
    "{subject} dropped out of the cluster, although the fault was not aimed at it",
    "Check whether {subject} shares a power feed, a switch or its only corosync link with the part that failed",
    ends_test=True,
)
QUORUM_LOST = define(
    "unplanned-quorum-loss",
    "the cluster lost quorum, although enough votes should have been left",
    "Run “pvecm status”, and check that the remaining nodes reach each other and the quorum device",
    ends_test=True,
)
GIVEN_UP = define(
    "ha-gave-up",
    "HA gave up on {subject} (state error)",
    "Read the guest's failed start tasks in the cluster's task log, and remove their cause",
    ends_test=True,
)
GUEST_DOWN = define(
    "bystander-down",
    "{subject} went down on {node}, although the fault was not aimed at it",
    "Read the guest's tasks and the journal of {node} to see what stopped it",
    ends_test=True,
)
CEPH_FULL = define(
    "ceph-became-full",
    "Ceph became full, so it refuses all writes",
    "Run “ceph osd df”, and free or add enough space for a rebuild",
    ends_test=True,
)
CEPH_INACTIVE = define(
    "ceph-stopped-serving",
    "{inactive} of Ceph's {total} placement groups served no data for {seconds:duration}, so disks hung",
    "Run “ceph health detail”, and check the pools' size, min_size and failure domain",
    ends_test=True,
)


def harm_seen(*findings: Finding) -> HarmSeen:
    """Return the error that heals the faults at once and ends the run."""
    return carrying(HarmSeen(f"{in_words(findings)}; the fault is undone at once, and the run ends"), *findings)


@dataclass(slots=True, eq=False)
class StandingFault:
    """An active fault; or a healed inner one, until what it took is back."""

    name: str
    reach: Reach
    until: int
    """The moment (mono ns) at which its declared duration ends."""
    undone: int | None = None
    """When it was healed (mono ns)."""
    away: bool = True
    """Whether its nodes are, or may be, lost."""
    fallen: set[str] = field(default_factory=set)
    """After it was healed: the guests that it may have taken down, and that haven't been seen running since."""

    def fells(self, sid: str, home: str) -> bool:
        """Whether the fault may have taken down that guest, which ran on node ``home``."""
        if self.reach.restoring is not None and sid == self.reach.restoring.copy:
            return True  # our own copy is no bystander
        if self.undone is not None:
            return sid in self.fallen
        return home in self.reach.nodes or sid in self.reach.guests.down


class Sentinel:
    """Checks every view of the site while faults are active, also nested ones.

    Args:
        stop_asked: returns why the campaign must end, or None.
        tolerate: records an error in spite of which the fault goes on; see ``Observer.tolerate``.
    """

    def __init__(self, site: Site, stop_asked: Callable[[], str | None], tolerate: Tolerate) -> None:
        self.site = site
        self._stop_asked = stop_asked
        self._tolerate = tolerate
        self._standing: list[StandingFault] = []
        self._forget()

    def _forget(self) -> None:
        """Reset all that we remember of the site."""
        self._online: set[str] = set()
        """Nodes that were members before the fault."""
        self._running: dict[str, GuestRow] = {}
        """Guests that ran before the fault."""
        self._in_error: set[str] = set()
        """HA services that were in error before the fault."""
        self._missed: set[str] = set()
        """Guests that the API didn't show, and without a process on any node, at the last look."""
        self._since = self.site.clock.now().utc / SECOND - OLD
        """How far back other people's tasks may explain what the first fault finds (epoch s)."""
        self._guests_at = 0
        """When we last checked the guests (mono ns); ``_pgs_at`` is the same for Ceph's placement groups."""
        self._pgs_at = 0
        self._inactive_since: int | None = None
        """Since when placement groups have been inactive (mono ns)."""
        self._unquorate_since: int | None = None

    # --- active faults -------------------------------------------------------------------------------------------

    def learn(self, view: View, guests: Mapping[str, GuestRow]) -> None:
        """Remember the members, failed services and running guests before a fault. A nested fault adds to them."""
        if not self._standing:  # no other fault is active
            self._forget()
        if view.membership is not None:
            self._online |= {name for name, online in view.membership.online.items() if online}
        if view.manager is not None:
            self._in_error |= {sid for sid, row in view.manager.services.items() if row.state == "error"}
        self._running |= {sid: guest for sid, guest in guests.items() if guest.status == "running"}

    def begin(self, name: str, reach: Reach, at_most: float) -> None:
        """Start watching a fault that may last that many seconds."""
        self._standing.append(StandingFault(name, reach, self.site.clock.now().mono + round(at_most * SECOND)))

    def prolong(self, name: str, until: int) -> None:
        """Let an active fault last until that moment (mono ns)."""
        for fault in self._standing:
            if fault.name == name:
                fault.until = until

    def another_ends_within(self, name: str, seconds: float) -> bool:
        """Return whether an active fault other than this one must be healed that soon."""
        limit = self.site.clock.now().mono + seconds * SECOND
        return any(fault.name != name and fault.undone is None and fault.until < limit for fault in self._standing)

    def is_overdue(self, name: str) -> bool:
        """Return whether that fault has lasted as long as it may."""
        return any(fault.name == name and self.site.clock.now().mono >= fault.until for fault in self._standing)

    def end(self, name: str) -> None:
        """Mark a fault as healed. While others are active, the guests that it may have taken down stay excused."""
        for fault in self._standing:
            if fault.name == name and fault.undone is None:
                # ``fells``: whether the fault may have taken that guest down
                fault.fallen = {sid for sid, was in self._running.items() if fault.fells(sid, was.node)}
                fault.undone = self.site.clock.now().mono
        if all(fault.undone is not None for fault in self._standing):
            self._standing.clear()

    @property
    def active_faults(self) -> tuple[Reach, ...]:
        """What active faults, and healed ones whose losses aren't back, take away."""
        return tuple(fault.reach for fault in self._standing if fault.away)

    @property
    def lost(self) -> frozenset[str]:
        """Nodes that are, or may be, lost now. Without those of faults that leave the choice to the cluster."""
        return frozenset().union(*(reach.nodes for reach in self.active_faults if not reach.sides))

    # --- looking -------------------------------------------------------------------------------------------------

    def __call__(self, view: View) -> None:
        """Check that the site has lost no more than predicted. A part that doesn't respond is no reason to stop.

        Raises:
            HarmSeen: another node or quorum was lost; another guest went down, or HA gave one up; Ceph serves no data.
            StopAsked: somebody stopped the run, the consent's window ends, or the fault lasts longer than declared.
        """
        if (why := self._stop_asked()) is not None:
            raise StopAsked(why)
        now = self.site.clock.now().mono
        for fault in self._standing:
            if fault.undone is None and now >= fault.until:
                what = _names([fault.reach])
                lasted = "a fault has lasted" if what == or_nobody(()) else f"{what} has been broken"
                raise StopAsked(f"{lasted} for longer than was declared, so we heal it at once")
        self._note_returned_nodes(view, now)
        self._check_membership(view)
        self._check_services(view)
        # at most one of these two extra requests for each view, to spare the API
        if now - self._guests_at >= GUESTS_EVERY:
            self._guests_at = now
            self._check_other_guests()
        elif self.site.has_ceph and not self._may_lose_data and now - self._pgs_at >= PGS_EVERY:
            self._pgs_at = now
            self._check_ceph(now)

    def _note_returned_nodes(self, view: View, now: int) -> None:
        """Stop excusing a healed fault's losses once its nodes are members again, and the cluster is quorate."""
        if view.membership is None or not view.membership.quorate:
            return
        gone = self._gone(view.membership)
        for fault in self._standing:
            # a watchdog may still reset a node for ``LATE`` after the heal
            if fault.undone is not None and now - fault.undone >= LATE and not gone & fault.reach.nodes:
                fault.away = False

    def _gone(self, membership: Membership) -> set[str]:
        return {name for name in self._online if membership.online.get(name) is False}

    @property
    def _may_lose_data(self) -> bool:
        """Whether nodes are meant to be reset because they lose quorum. Then consent includes their storage."""
        return any(reach.lasting_quorum_loss for reach in self.active_faults)

    def _check_membership(self, view: View) -> None:
        """Raise HarmSeen if a node or the quorum is lost that no active fault was meant to take."""
        if view.membership is None:
            return
        reaches = self.active_faults
        unexplained = _unexplained(self._gone(view.membership), reaches)
        # if the cluster decides which side loses, the answer may come from the losing side
        may_lose_quorum = any(reach.quorum.intended or reach.sides for reach in reaches)
        lost_quorum = not view.membership.quorate and not may_lose_quorum
        if unexplained:
            meant_for = f"the fault was meant to take down {_names(reaches)}"
            findings = [NODE_LOST(node, meant_for) for node in unexplained]
            if lost_quorum:
                findings.append(QUORUM_LOST())
            raise harm_seen(*findings)
        if lost_quorum and not self._awaits_device_vote(reaches):
            raise harm_seen(QUORUM_LOST())
        if not lost_quorum:
            self._unquorate_since = None

    def _awaits_device_vote(self, reaches: tuple[Reach, ...]) -> bool:
        """Whether the remaining nodes may still be waiting for the quorum device's vote.

        Half of the nodes aren't quorate until it has voted (corosync-qdevice(8), sync_timeout).
        """
        lost_nodes = frozenset().union(*(reach.nodes for reach in reaches))
        now = self.site.clock.now().mono
        if self._unquorate_since is None:
            self._unquorate_since = now
        needs_device = 2 * len(self._online - lost_nodes) <= len(self._online)
        return needs_device and now - self._unquorate_since < DECIDES

    def _check_services(self, view: View) -> None:
        """Raise HarmSeen if HA has given up a guest of the inventory that wasn't in error before the fault."""
        if view.manager is None:
            return
        given_up = sorted(sid for sid, row in view.manager.services.items() if row.state == "error")
        newly_given_up = [sid for sid in given_up if sid in self.site.guests.sids and sid not in self._in_error]
        if newly_given_up:
            raise harm_seen(*map(GIVEN_UP, newly_given_up))

    def _check_other_guests(self) -> None:
        """Raise HarmSeen if a guest went down that no fault was meant to take, and that nobody stopped on purpose."""
        protected = {
            sid: before
            for sid, before in self._running.items()
            if not any(fault.fells(sid, before.node) for fault in self._standing)
        }
        try:
            guests = self.site.cluster.guests()
        except SiteError as error:
            self._tolerate("we look for the other guests' processes instead", error)
            self._check_processes(protected)
            return
        self.site.clock.sleep(A_READ)
        self._note_recovered_guests(guests)
        self._check_listed(protected, guests)

    def _check_listed(self, protected: Mapping[str, GuestRow], guests: Mapping[str, GuestRow]) -> None:
        """Raise HarmSeen if a protected guest is gone or down, unless somebody stopped it on purpose.

        Args:
            protected: the guests that must keep running, as they were before the fault.
            guests: the API's list. It may be old, so this asks the node about each guest that seems to be down.
        """
        state_unknown = {}
        for sid, before in sorted(protected.items()):
            row = guests.get(sid)
            if row is None and self._is_stopped_on_purpose(sid):
                continue
            if row is None:
                raise harm_seen(GUEST_DOWN(sid, "the cluster no longer lists it", node=before.node))
            if row.status == "unknown":
                state_unknown[sid] = before
            # a locked guest may be stopped for a task, such as a backup
            elif row.status == "stopped" and not row.lock:
                if (down := self._is_down(sid, row.node)) is None:
                    state_unknown[sid] = before
                elif down and not self._is_stopped_on_purpose(sid) and not self._powered_off(sid, row.node):
                    raise harm_seen(GUEST_DOWN(sid, f"it is stopped on {row.node}", node=before.node))
        self._check_processes(state_unknown)

    def _check_processes(self, guests: Mapping[str, GuestRow]) -> None:
        """Raise HarmSeen if a guest that the API doesn't show has no process on any node, twice in a row.

        Once isn't enough, because a guest that is being moved may be missing on both nodes. Does nothing if a node's
        process table can't be read. A guest that runs but doesn't answer us is no harm: maybe our own way to it is cut.
        """
        missed_before = self._missed
        self._missed = set()
        # in a split whose loser the cluster chooses (``sides``), we don't know which nodes remain
        if not guests or any(reach.sides for reach in self.active_faults):
            return
        with_process: set[str] = set()
        for node in self.site.nodes:
            if node.name in self.lost:
                continue
            try:
                with_process |= set(node.processes().ages)
            except SiteError as error:
                self._tolerate("the fault goes on, and we may miss that another guest is down", error)
                return
        self._missed = {sid for sid in guests if sid not in with_process}
        if gone := sorted(self._missed & missed_before):
            saw = "no remaining node has its process"
            raise harm_seen(*(GUEST_DOWN(sid, saw, node=guests[sid].node) for sid in gone))

    def _note_recovered_guests(self, guests: Mapping[str, GuestRow]) -> None:
        """Watch a healed fault's guests again once their nodes show their processes. The API's list may be old."""
        for fault in self._standing:
            # ``away``: its nodes may still be lost; ``fallen``: its guests that we haven't seen running since
            if fault.away or not fault.fallen:
                continue
            listed = {sid: guests[sid] for sid in fault.fallen if sid in guests and guests[sid].status == "running"}
            recovered = self._with_process(listed)
            fault.fallen -= recovered.keys()
            self._running |= recovered

    def _with_process(self, guests: Mapping[str, GuestRow]) -> dict[str, GuestRow]:
        """Return those of the guests whose process their node shows. A node that doesn't respond shows none."""
        running: dict[str, GuestRow] = {}
        for name in {row.node for row in guests.values()} & {*self.site.nodes.names}:
            try:
                processes = self.site.nodes[name].processes().ages
            except SiteError:
                continue
            running |= {sid: row for sid, row in guests.items() if row.node == name and sid in processes}
        return running

    def _is_down(self, sid: str, node: str) -> bool | None:
        """Whether the guest's node says that it is stopped; None if the node doesn't answer."""
        try:
            status = self.site.cluster.guest_status(sid, node)
        except SiteError:
            return None
        self.site.clock.sleep(A_READ)
        return status == "stopped"

    def _is_stopped_on_purpose(self, sid: str) -> bool:
        """Whether the guest is down on purpose: HA is to keep it stopped, or somebody else's task stopped it."""

        def ask() -> bool:
            wanted = self.site.cluster.wanted().get(sid, "ignored")
            if wanted in ("stopped", "disabled"):
                return True
            traces = ChangeClues(read_tasks(self.site, self._since))
            return done_by(who_did(Change(ChangeKind.DOWN, sid, managed=wanted != "ignored"), traces), OTHERS)

        return bool(with_second_try(ask, self._tolerate, f"we can't tell whether somebody has stopped {sid}"))

    def _powered_off(self, sid: str, node: str) -> bool:
        """Whether the guest shut down in good order, whoever asked for that."""
        nodes = self.site.nodes

        def ask() -> bool:
            return node in nodes.names and powered_off(sid, nodes[node], self._since, self.site.clock.deadline(READ))

        return bool(with_second_try(ask, self._tolerate, f"we can't tell whether {sid} has powered itself off"))

    def _check_ceph(self, now: int) -> None:
        """Raise HarmSeen if Ceph is full, or if placement groups have been inactive for ``PGS_PATIENCE``."""
        try:
            status = self.site.ceph.status()
        except SiteError as error:
            self._tolerate("the fault goes on, and we may miss that Ceph serves no data", error)
            return
        self.site.clock.sleep(A_READ)
        if full := sorted(FULL.intersection(status.checks)):
            raise harm_seen(CEPH_FULL("", status.messages.get(full[0], ""), checks=full))
        if not status.inactive:
            self._inactive_since = None
        elif self._inactive_since is None:
            self._inactive_since = now
        elif now - self._inactive_since >= PGS_PATIENCE:
            seconds = (now - self._inactive_since) // SECOND
            raise harm_seen(CEPH_INACTIVE(inactive=status.inactive, total=sum(status.pgs.values()), seconds=seconds))


def _names(reaches: Iterable[Reach]) -> str:
    names = {name for reach in reaches for name in reach.nodes | reach.guests.down | reach.guests.hung}
    return or_nobody(names)


def _unexplained(gone: set[str], reaches: Iterable[Reach]) -> list[str]:
    """Return the missing nodes that no fault was meant to take.

    A split may cost either side, so this assumes the sides that explain the most missing nodes.
    """
    possible_losses = product(*(reach.sides or (reach.nodes,) for reach in reaches))
    return min((sorted(gone - frozenset().union(*losses)) for losses in possible_losses), key=len)
