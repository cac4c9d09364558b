"""Conditions about the HA manager: a node fenced, guests started elsewhere, a node back."""

from __future__ import annotations

import re
from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace

from pytest_pveha.clock import READ, SECOND
from pytest_pveha.errors import SiteError, UnknownCertificate
from pytest_pveha.handles.cluster.cluster import HaService, Manager
from pytest_pveha.handles.guests.guest import Guests, Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.observe import limits, progress
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.clocks import wrong_clock
from pytest_pveha.observe.condition import Condition, each_of, expectation
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state.traces import read_tasks
from pytest_pveha.observe.watchers.witness import WITNESS_TIMEOUT
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.changes import Change, ChangeClues, who_did
from pytest_pveha.terms.counts import counted, guests_are
from pytest_pveha.terms.expectations import WHOLE_QUORUM
from pytest_pveha.terms.finding import Premise
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.placement import Placement
from pytest_pveha.terms.tasks import TYPES, ChangeKind, starts_or_moves

REREAD = 30 * SECOND
"""Nanoseconds after which a journal is read again for why a guest does not start. The LRM tries every ten seconds."""

ASTRAY = 5.0
"""Seconds a node's clock may differ from ours. Beyond that a line that is missing in its journal proves nothing."""

PASSING = frozenset({"migrate", "relocate", "request_start", "request_start_balance", "request_stop"})
"""States of an HA service that change by themselves on a healthy site (pve-ha-manager, Manager.pm)."""

_FIRST = frozenset({"queued", "request_start", "request_stop"})
"""States of an HA resource that was just added."""

_TASK_ENDED = re.compile(rf"end task UPID:[^ ]*:(?:{'|'.join(filter(starts_or_moves, TYPES))}):(\d+):[^ ]*: (.*)$")
"""The end of a start or a move in the LRM's journal (wording: pve-common RESTEnvironment.pm, recorded on PVE 9.1.9; on
9.2 a move that failed ends with ``migration aborted``)."""


@expectation(
    "loss-not-noticed",
    "the cluster did not drop {victim} and stay quorate within {within:duration}",
    "Run “pvecm status” on another node, and check corosync's token timeout",
)
def membership_lost(victim: Node) -> Condition:
    """The other nodes no longer count the node as a member, and are quorate without it."""

    def ask(observer: Observer) -> Answer:
        view = observer.look()
        if view.membership is None:
            return view.unseen()
        if victim.name not in view.membership.online:  # a lost member is still listed, as offline
            return cant_tell(f"{view.membership.asked.endpoint} does not list {victim.name} at all")
        if view.membership.online[victim.name]:
            return no(f"{victim.name} is still a member")
        if not view.membership.quorate:
            return no(f"{victim.name} left, and the others are not quorate")
        return yes(f"{victim.name} is offline, the others are quorate")

    return Condition(
        f"the cluster notices that {victim.name} is gone", ask, limit=limits.after_membership(limits.ASKING)
    )


def shut_down(victim: Node) -> Condition:
    """The node has left the cluster in a clean shutdown, which first moves or stops its guests."""
    limit = limits.after_boot([victim], 0.0)  # its own last reboots include the time to unmount and power off
    return replace(membership_lost(victim), limit=limit, progress=progress.migrations, patient=True)


_MOVED = ("recover service '", "' to 'started'")
"""What the CRM logs after a fence. Only a journal that has one of these lines would have the fence's, too."""


@expectation(
    "not-fenced",
    "HA did not fence {victim} within {within:duration}",
    "Read “journalctl -u pve-ha-crm” on the CRM master, and check with “ha-manager status” that HA is armed",
    disproves=Premise.FENCING | Premise.TESTED,
)
def fenced(victim: Node) -> Condition:
    """The HA manager has fenced the node: it has the dead node's agent lock, and its journal says so.

    Taking the lock is all that Proxmox VE does for a fence (measured on PVE 9.1.9). The states ``fence`` and
    ``recovery`` may pass within one round, so the journal is read.
    """
    line = f"fencing: acknowledged - got agent lock for node '{victim.name}'"

    def ask(observer: Observer) -> Answer:
        view = observer.look()
        if view.manager is None:
            return view.unseen()
        # a service enters ``recovery`` only after the fence, and stays in it while HA finds no node for it
        left = [sid for sid in view.manager.at_work(victim.name) if view.manager.services[sid].state != "recovery"]
        if left:
            states = ", ".join(f"{sid} {view.manager.services[sid].state}" for sid in left)
            return no(f"HA has {victim.name} in state “{view.manager.nodes.get(victim.name)}”; still there: {states}")
        others = observer.site.nodes - {victim}
        answer = find_in_journals(observer, others, line)
        if answer.verdict == "no" and all(find_in_journals(observer, others, text).verdict != "yes" for text in _MOVED):
            return cant_tell("its services were moved, but no CRM journal says so: the master's journal has a gap")
        if answer.verdict == "no":
            return no(f"its services were moved, but no CRM journal says {line!r}: recovered without a fence")
        return answer

    return Condition(f"node {victim.name} is fenced", ask, limit=limits.HA_ACTS)


@expectation(
    "not-all-fenced",
    "HA did not fence {victims} within {within:duration}",
    "Read “journalctl -u pve-ha-crm” on the CRM master, and check with “ha-manager status” that HA is armed",
    disproves=Premise.FENCING | Premise.TESTED,
)
def all_fenced(victims: Nodes) -> Condition:
    """The HA manager has fenced each of these nodes."""
    return each_of(victims, fenced, f"{', '.join(victims.names)} fenced")


@expectation(
    "lrm-not-idle",
    "the LRM of {nodes} did not become idle within {within:duration}",
    "Check with “ha-manager status” that no HA guest is left there",
)
def at_rest(nodes: Nodes) -> Condition:
    """No LRM of these nodes holds its lock or its watchdog. It releases both ten minutes after its last guest."""

    def ask(observer: Observer) -> Answer:
        view = observer.look()
        manager = view.manager
        if manager is None:
            return view.unseen()
        missing = [name for name in nodes.names if name not in manager.lrms]
        if missing:
            return cant_tell(f"nobody says what the LRM of {', '.join(missing)} does")
        guarding = [name for name in nodes.names if manager.lrms[name].guarded]
        if guarding:
            return no(f"the LRM of {', '.join(guarding)} is {manager.lrms[guarding[0]].state}")
        return yes(f"the LRM of {', '.join(nodes.names)} is idle")

    return Condition(f"{', '.join(nodes.names)} guards no guest", ask, limit=ha_timers.RELEASES + ha_timers.LOCK)


@expectation(
    "no-new-master",
    "none of {nodes} became CRM master within {within:duration}",
    "Check “systemctl status pve-ha-crm” on those nodes",
)
def led_by(nodes: Nodes) -> Condition:
    """One of these nodes is CRM master, and has written since this was first asked."""
    first: list[float] = []

    def ask(observer: Observer) -> Answer:
        first.append(observer.site.clock.now().utc / SECOND)
        view = observer.look()
        manager = view.manager
        if manager is None:
            return view.unseen()
        if manager.master not in nodes.names:
            return no(f"the CRM master is {manager.master or 'nobody'}")
        if manager.timestamp <= first[0]:
            return no(f"{manager.master} is called CRM master, and has not written yet")
        return yes(f"{manager.master} is CRM master")

    return Condition(f"one of {', '.join(nodes.names)} leads HA", ask, limit=limits.HA_ACTS)


@expectation(
    "nodes-not-back",
    "not all of {nodes} were back in the cluster within {within:duration}",
    "Look at the node's console, then at “systemctl --failed” and “pvecm status” there",
)
def all_online(nodes: Nodes) -> Condition:
    """Each of these nodes is a quorate member again, and its LRM works."""
    return each_of(nodes, online, f"{', '.join(nodes.names)} back")


def guarding(nodes: Collection[str], since: float) -> Condition:
    """The LRM of each of these nodes holds its lock and has written since then (epoch s), so it feeds its watchdog.

    Without quorum it can do neither, and the watchdog expires (pve-ha-manager 5.2, LRM.pm: lock, feed, status).
    """

    def ask(observer: Observer) -> Answer:
        view = observer.look()
        if view.manager is None:
            return view.unseen()
        lrms = view.manager.lrms
        late = [
            name
            for name in sorted(nodes)
            if (lrm := lrms.get(name)) is None or not lrm.guarded or lrm.timestamp <= since
        ]
        if late:
            return no(f"the LRM of {', '.join(late)} has not fed its watchdog again")
        return yes(f"every LRM that guarded its node does so again ({', '.join(sorted(nodes)) or 'none did'})")

    return Condition("every watchdog is fed again", ask)


def find_in_journals(observer: Observer, nodes: Nodes, text: str) -> Answer:
    """Say whether any of these nodes' CRM journals has the text since the incident began.

    If a journal cannot be read, and no other has the text, that cannot be told. Nodes that have left the cluster are
    asked last and briefly, because the run observes nothing else while it waits for a dead one.
    """
    trouble = []
    gone = {node.name for node in nodes if observer.last(f"membership/{node.name}") == "offline"}
    for node in sorted(nodes, key=lambda node: node.name in gone):
        deadline = observer.site.clock.deadline(WITNESS_TIMEOUT if node.name in gone else READ)
        try:
            lines = node.journal(observer.incident.since, ("pve-ha-crm",), deadline)
            if any(text in line.text for line in lines):
                return yes(f"{node.name}: {text}")
            trouble += _clock_trouble(observer, node)
        except SiteError as error:
            trouble.append(str(error))
    if trouble:
        return cant_tell("; ".join(trouble))
    return no(f"no journal says {text!r}")


def _clock_trouble(observer: Observer, node: Node) -> list[str]:
    """Say why the node's journal cannot be searched by our time: its clock differs too much from ours."""
    offset = node.clock_offset()
    if abs(offset.offset) - offset.error <= ASTRAY:
        return []
    return [
        f"the clock of {node.name} is {offset.offset:+.0f} s off ours, so its journal was not read where it should be"
    ]


class HaRefusals:
    """Why guests do not start or move, by the node's own journal. It is read again only after half a minute."""

    def __init__(self) -> None:
        self._read_at: dict[str, int] = {}
        self._ended: dict[str, str] = {}

    def of(self, observer: Observer, node: Node, sids: list[str]) -> str:
        """Return how the LRM's last tasks for these guests failed, to end a sentence with; empty if they did not."""
        now = observer.site.clock.now().mono
        if now - self._read_at.get(node.name, -REREAD) >= REREAD:
            self._read_at[node.name] = now
            try:
                lines = node.journal(observer.incident.since, ("pve-ha-lrm",))
            except SiteError:
                return ""
            for task, status in (match.groups() for line in lines if (match := _TASK_ENDED.search(line.text))):
                self._ended[task] = status
        numbers = (GuestId.of(sid).number for sid in sids)
        failed = [self._ended[number] for number in numbers if self._ended.get(number, "OK") != "OK"]
        return f", where its last task ended with “{', '.join(dict.fromkeys(failed))}”" if failed else ""


def under_way(manager: Manager) -> list[str]:
    """Return all HA services that are still on their way, in the inventory or not, with their states.

    While an LRM restarts, the services of its node are in ``freeze``. Then those that are to run become ``started``,
    and the others pass through ``request_stop``, for about ten seconds (pve-ha-manager 5.2, Manager.pm, manage; seen on
    PVE 9.2). A service stays in ``freeze`` if HA is disarmed or its node is off.
    """

    def passes(row: HaService) -> bool:
        frozen = row.state == "freeze" and manager.nodes.get(row.node) == "online" and not manager.disarmed
        return frozen or row.state in PASSING

    return [f"{sid} {row.state}" for sid, row in sorted(manager.services.items()) if passes(row)]


def all_known() -> Condition:
    """The CRM knows every HA resource that is configured. It takes in new ones in its next round."""

    def ask(observer: Observer) -> Answer:
        view = observer.look()
        if view.manager is None:
            return view.unseen()
        new = _new(observer, view.manager)
        return no(f"just added: {', '.join(new)}") if new else yes("HA knows every resource")

    return Condition("HA knows every resource", ask)


def _new(observer: Observer, manager: Manager) -> list[str]:
    """Return the HA resources that were just added, with their states.

    A new resource is ``queued`` until a master has seen it. If it is to be stopped, it is then in ``request_stop`` for
    a round (pve-ha-manager 5.2, Manager.pm, manage, and API2/HA/Status.pm).
    """
    wanted = observer.site.cluster.wanted()
    states = {
        sid: manager.services[sid].state if sid in manager.services else "queued"
        for sid, state in wanted.items()
        if state != "ignored"
    }
    return [f"{sid} {state}" for sid, state in sorted(states.items()) if state in _FIRST]


def nobody_moves() -> Condition:
    """No HA service is moving, starting or stopping, and no resource was just added."""

    def ask(observer: Observer) -> Answer:
        view = observer.look()
        if view.manager is None:
            return view.unseen()
        moving = under_way(view.manager) or _new(observer, view.manager)
        return no(", ".join(moving)) if moving else yes("each is where it is to be")

    return Condition("no HA service on its way", ask, limit=limits.HA_ACTS, progress=progress.migrations)


@expectation(
    "guests-not-started",
    "HA did not start all guests on {on} within {within:duration}",
    "Read the guest's tasks, and “journalctl -u pve-ha-crm -u pve-ha-lrm”",
)
def started(guests: Guests, on: Nodes) -> Condition:
    """Each guest is started by HA on one of these nodes, and its process was seen there."""
    why = HaRefusals()

    def ask(observer: Observer) -> Answer:
        view = observer.look()
        if view.manager is None:
            return view.unseen()
        places = {}
        for sid in observer.awaited(guests).sids:
            service = view.manager.services.get(sid)
            if service is None:
                return no(f"{sid} is no HA service")
            if service.state != "started" or service.node not in on:
                return no(f"{sid} is {service.state} on {service.node}")
            places[sid] = service.node
        for name in sorted(set(places.values())):
            running = observer.processes(on[name]).ages
            missing = sorted(sid for sid, node in places.items() if node == name and sid not in running)
            if missing:
                return no(f"no process of {', '.join(missing)} on {name}{why.of(observer, on[name], missing)}")
        return yes(", ".join(f"{sid} on {node}" for sid, node in sorted(places.items())))

    return Condition(
        f"{guests_are(len(guests))} started on {', '.join(on.names)}",
        ask,
        limit=limits.HA_ACTS,
        progress=progress.migrations,
        guests=guests,
    )


@expectation(
    "node-not-back",
    "{node} was not back in the cluster within {within:duration}",
    "Look at the node's console, then at “systemctl --failed” and “pvecm status” there",
)
def online(node: Node) -> Condition:
    """The node is a quorate member again, HA calls it online, and its LRM writes fresh stamps."""

    def ask(observer: Observer) -> Answer:
        view = observer.look()
        if view.membership is None:
            return view.unseen()
        if not view.membership.online.get(node.name):
            return no(f"{node.name} is no member yet")
        if view.manager is None:
            return view.unseen()
        state = view.manager.nodes.get(node.name)
        if state != "online":
            return no(f"HA calls {node.name} {state}")
        lrm = view.manager.lrms.get(node.name)
        if lrm is None or not view.manager.fresh(node.name):
            clock = wrong_clock(observer, view.manager, node.name)
            return no(clock or f"the LRM of {node.name} has not written a fresh stamp")
        observer.boot_id(node)
        return yes(f"{node.name} is online, LRM {lrm.state}")

    return Condition(
        f"node {node.name} is back", ask, limit=limits.after_boot([node], ha_timers.RECOVERED), patient=True
    )


@expectation(
    WHOLE_QUORUM,
    "the cluster was not quorate with all its nodes within {within:duration}",
    "Run “pvecm status” and “corosync-cfgtool -s” on the node that is missing",
)
def quorum_whole(but: frozenset[str] = frozenset()) -> Condition:
    """Every node says itself that the cluster is quorate and has all nodes, except those in ``but``."""

    def ask(observer: Observer) -> Answer:
        site = observer.site
        others = [node for node in site.nodes if node.name not in but]
        for node in others:
            membership = None
            if node.name in site.cluster.endpoints:  # the inventory need not name every node as an endpoint
                with suppress(UnknownCertificate):
                    membership = site.cluster.membership(at=node.name)
            if membership is None:
                votes = node.votes()
                few = (votes.nodes or 0) < len(others) if but else votes.total < votes.expected
                if not votes.quorate or few:
                    return no(f"{node.name} says: quorate {votes.quorate}, {votes.total} of {votes.expected} votes")
                continue
            listed = {**dict.fromkeys(site.nodes.names, False), **membership.online}
            missing = sorted(name for name, there in listed.items() if not there and name not in but)
            if not membership.quorate or missing:
                return no(f"{node.name} says: quorate {membership.quorate}, missing {', '.join(missing) or 'nobody'}")
        return yes("quorate from every node's view")

    return Condition("quorum is whole from every node's view", ask, limit=limits.after_membership(2 * limits.ASKING))


def _places(observer: Observer, sids: list[str]) -> str:
    """Return what HA says of these guests, in parentheses: a guest that is started, and silent, is slow or hangs."""
    manager = observer.look().manager
    if manager is None:
        return ""
    states = [f"{row.state} on {row.node}" for sid in sids if (row := manager.services.get(sid)) is not None]
    return f" (HA: {', '.join(dict.fromkeys(states))})" if states else ""


def _stopped_by_others(observer: Observer, sid: str) -> bool:
    """Return whether HA has stopped the guest for a task of somebody else. Our own requests are no tasks."""
    if Placement.of(observer.last(f"service/{sid}")).state != "stopped" or sid in observer.requested:
        return False
    stop = Change(ChangeKind.STOPPED, sid)
    if stop not in observer.explained:
        for cause in who_did(stop, ChangeClues(read_tasks(observer.site, observer.opened))):
            if cause.asked_ha:
                observer.explained[stop] = cause
    return stop in observer.explained


LASTING = 10.0
"""Seconds without a bad answer after which a guest has recovered."""


@expectation(
    "guests-not-responding",
    "not all guests responded again within {within:duration}",
    "Read each guest's start task, and check its bridge and VLAN on the node where it started",
)
def answering(guests: Guests) -> Condition:
    """Every guest's application has answered every probe for ten seconds, unless others asked HA to stop the guest."""

    def ask(observer: Observer) -> Answer:
        answers = observer.guest_answers
        if not answers.alive:
            return cant_tell("nothing is being sampled; call run.watch(guests) first")
        now = observer.site.clock.now().mono
        bad, unseen, young, reasons = list[str](), list[str](), list[str](), list[str]()
        for guest in (awaited := observer.awaited(guests)):
            since = answers.good_since(guest)
            if answers.silent(guest) and _stopped_by_others(observer, guest.sid):
                continue
            if since is None:
                (bad if answers.silent(guest) else unseen).append(guest.sid)
                reasons += [f"{guest.sid}: {why}"] if (why := answers.trouble(guest)) else []
            elif now - since < LASTING * SECOND:
                young.append(guest.sid)
        if bad:
            return no(f"no response from {', '.join(bad)}{_places(observer, bad)}{'; '.join(['', *reasons])}")
        if young:
            return no(f"{', '.join(young)} responds for less than {LASTING:g} s")
        if unseen:
            return cant_tell(f"{', '.join(unseen)} could not be asked{'; '.join(['', *reasons])}")
        return yes(counted(len(awaited), "guest responds", "guests respond"))

    return Condition(counted(len(guests), "guest responds again", "guests respond again"), ask, guests=guests)
