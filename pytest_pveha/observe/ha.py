"""Conditions about the HA manager: a node fenced, guests started elsewhere, a node back."""

from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import UnknownCertificate
from pytest_pveha.handles.cluster.cluster import Manager
from pytest_pveha.handles.guests.guest import Guest, Guests, Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.observe import limits, progress
from pytest_pveha.observe.answer import Answer, cant_tell, no, wrong, yes
from pytest_pveha.observe.clocks import wrong_clock
from pytest_pveha.observe.condition import Condition, each_of, expectation, of_handles
from pytest_pveha.observe.ha_journals import HaRefusals as HaRefusals
from pytest_pveha.observe.ha_journals import find_in_journals as find_in_journals
from pytest_pveha.observe.observer import Observer, with_manager
from pytest_pveha.observe.state.activity_traces import read_tasks
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.counts import counted, guests_are
from pytest_pveha.terms.expectations import GUESTS_RESPOND, WHOLE_QUORUM
from pytest_pveha.terms.finding import Premise, define
from pytest_pveha.terms.placement import Placement
from pytest_pveha.terms.tasks import ChangeKind
from pytest_pveha.terms.who_changed import Change, ChangeClues, who_did

PASSING = frozenset({"migrate", "relocate", "request_start", "request_start_balance", "request_stop"})
"""States of an HA service that change by themselves on a healthy site (pve-ha-manager, Manager.pm)."""

_JUST_ADDED = frozenset({"queued", "request_start", "request_stop"})
"""States of an HA resource that was just added."""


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


@of_handles
def shut_down(victim: Node) -> Condition:
    """The node has left the cluster in a clean shutdown, which first moves or stops its guests."""
    # Allow the time of the node's earlier reboots, which includes unmounting and powering off.
    limit = limits.after_boot([victim], seconds=0.0)
    # A patient wait doesn't end when a guest misses its RTO, because no healing could hasten a shutdown.
    return replace(membership_lost(victim), limit=limit, progress=progress.migrations, patient=True)


_RECOVERY_LINES = ("recover service '", "' to 'started'")
"""Lines that the CRM logs after a fence. Only a journal with one of these lines must also have the fence's line."""

BACK_BEFORE_FENCE = define(
    "back-before-fence",
    "{subject} was back in the cluster before HA had to fence it, so the test can't show a fence",
    "Expect `life.recovered(residents, victim)`, which also holds if the node restarts its guests itself. To test "
    "fencing, keep the node away with `faults.power_cut` or `faults.isolation`",
    "unknown",
    ends_test=True,
    disproves=Premise.NOTHING,
)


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

    @with_manager
    def ask(observer: Observer, manager: Manager) -> Answer:
        awaiting_fence = []
        for sid in manager.at_work(victim.name):
            state = manager.services[sid].state
            # a service enters ``recovery`` only after the fence, and stays there while HA finds no new node
            if state != "recovery":
                awaiting_fence.append(f"{sid} {state}")
        node_state = manager.nodes.get(victim.name)
        if awaiting_fence and node_state == "online" and _was_back_early(observer, victim):
            return wrong(BACK_BEFORE_FENCE(victim.name))
        if awaiting_fence:
            return no(f"HA has {victim.name} in state “{node_state}”; still there: {', '.join(awaiting_fence)}")
        return _find_fence_in_journals(observer, victim)

    return Condition(f"node {victim.name} is fenced", ask, limit=limits.HA_ACTS)


def _was_back_early(observer: Observer, victim: Node) -> bool:
    """Return whether the node has rejoined the cluster so soon after its fault that HA may rightly not fence it.

    A CRM master fences only a node that it has missed for a minute (pve-ha-manager 5.2, NodeStatus.pm,
    ``node_is_offline_delayed``). If the node was master itself, that minute begins only after its lock has expired.
    """
    change = observer.change(f"membership/{victim.name}")
    broken_at = observer.incident.broken_at
    if change is None or observer.last(f"membership/{victim.name}") != "online":
        return False
    earliest, latest = change
    return broken_at < latest and earliest < broken_at + (ha_timers.RESET + ha_timers.MASTER_FENCED[1]) * SECOND


def _find_fence_in_journals(observer: Observer, victim: Node) -> Answer:
    """Say whether another node's CRM has logged the victim's fence. A "no" needs a journal that shows the recovery."""
    fence_line = f"fencing: acknowledged - got agent lock for node '{victim.name}'"
    others = observer.site.nodes - {victim}
    answer = find_in_journals(observer, others, fence_line)
    if answer.verdict != "no":
        return answer
    for recovery_line in _RECOVERY_LINES:
        if find_in_journals(observer, others, recovery_line).verdict == "yes":
            return no(f"its services were moved, but no CRM journal says {fence_line!r}: recovered without a fence")
    return cant_tell("its services were moved, but no CRM journal says so: the master's journal has a gap")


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

    @with_manager
    def ask(observer: Observer, manager: Manager) -> Answer:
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
    first_asked_at: float | None = None

    def ask(observer: Observer) -> Answer:
        nonlocal first_asked_at
        if first_asked_at is None:
            first_asked_at = observer.site.clock.now().utc / SECOND
        view = observer.look()
        manager = view.manager
        if manager is None:
            return view.unseen()
        if manager.master not in nodes.names:
            return no(f"the CRM master is {manager.master or 'nobody'}")
        if manager.timestamp <= first_asked_at:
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

    Without quorum an LRM can do neither, and the watchdog expires (pve-ha-manager 5.2, LRM.pm: lock, feed, status).
    """

    @with_manager
    def ask(observer: Observer, manager: Manager) -> Answer:
        late = []
        for name in sorted(nodes):
            lrm = manager.lrms.get(name)
            if lrm is None or not lrm.guarded or lrm.timestamp <= since:
                late.append(name)
        if late:
            return no(f"the LRM of {', '.join(late)} has not fed its watchdog again")
        return yes(f"every LRM that guarded its node does so again ({', '.join(sorted(nodes)) or 'none did'})")

    return Condition("every watchdog is fed again", ask)


def under_way(manager: Manager) -> list[str]:
    """Return the id and state of each HA service whose state will change by itself, in the inventory or not.

    While an LRM restarts, the services of its node are in ``freeze``. Then those that are to run become ``started``,
    and the others pass through ``request_stop``, for about ten seconds (pve-ha-manager 5.2, Manager.pm, manage; seen on
    PVE 9.2). A service stays in ``freeze`` if HA is disarmed or its node is off.
    """
    changing = []
    for sid, service in sorted(manager.services.items()):
        will_thaw = service.state == "freeze" and manager.nodes.get(service.node) == "online" and not manager.disarmed
        if will_thaw or service.state in PASSING:
            changing.append(f"{sid} {service.state}")
    return changing


def all_known() -> Condition:
    """The CRM knows every HA resource that is configured. It takes in new ones in its next round."""

    @with_manager
    def ask(observer: Observer, manager: Manager) -> Answer:
        new = _just_added(observer, manager)
        return no(f"just added: {', '.join(new)}") if new else yes("HA knows every resource")

    return Condition("HA knows every resource", ask)


def _just_added(observer: Observer, manager: Manager) -> list[str]:
    """Return the HA resources that were just added, with their states.

    A new resource is ``queued`` until a master has seen it. If it is to be stopped, it is then in ``request_stop`` for
    a round (pve-ha-manager 5.2, Manager.pm, manage, and API2/HA/Status.pm).
    """
    added = []
    for sid, requested_state in sorted(observer.site.cluster.wanted().items()):
        if requested_state == "ignored":
            continue
        service = manager.services.get(sid)
        state = "queued" if service is None else service.state
        if state in _JUST_ADDED:
            added.append(f"{sid} {state}")
    return added


def nobody_moves() -> Condition:
    """No HA service is moving, starting or stopping, and no resource was just added."""

    @with_manager
    def ask(observer: Observer, manager: Manager) -> Answer:
        moving = under_way(manager) or _just_added(observer, manager)
        return no(", ".join(moving)) if moving else yes("each is where it is to be")

    return Condition("no HA service on its way", ask, limit=limits.HA_ACTS, progress=progress.migrations)


@expectation(
    "guests-not-started",
    "HA did not start all guests on {on} within {within:duration}",
    "Read the guest's tasks, and “journalctl -u pve-ha-crm -u pve-ha-lrm”",
)
def started(guests: Guests, on: Nodes) -> Condition:
    """Each guest is started by HA on one of these nodes, and its process was seen there."""
    refusals = HaRefusals()

    @with_manager
    def ask(observer: Observer, manager: Manager) -> Answer:
        node_by_guest = {}
        for sid in observer.awaited(guests).sids:
            service = manager.services.get(sid)
            if service is None:
                return no(f"{sid} is no HA service")
            if service.state != "started" or service.node not in on:
                return no(f"{sid} is {service.state} on {service.node}")
            node_by_guest[sid] = service.node

        for name in sorted(set(node_by_guest.values())):
            running = observer.processes(on[name]).ages
            missing = sorted(sid for sid, node in node_by_guest.items() if node == name and sid not in running)
            if missing:
                task_errors = refusals.of(observer, on[name], missing)
                return no(f"no process of {', '.join(missing)} on {name}{task_errors}")
        return yes(", ".join(f"{sid} on {node}" for sid, node in sorted(node_by_guest.items())))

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
            clock_problem = wrong_clock(observer, view.manager, node.name)
            return no(clock_problem or f"the LRM of {node.name} has not written a fresh stamp")
        observer.boot_id(node)  # records the new boot
        return yes(f"{node.name} is online, LRM {lrm.state}")

    limit = limits.after_boot([node], ha_timers.RECOVERED)
    return Condition(f"node {node.name} is back", ask, limit=limit, patient=True, held_before=True)


@expectation(
    WHOLE_QUORUM,
    "the cluster was not quorate with all its nodes within {within:duration}",
    "Run “pvecm status” and “corosync-cfgtool -s” on the node that is missing",
)
def quorum_whole(but: frozenset[str] = frozenset()) -> Condition:
    """Every node says itself that the cluster is quorate and has all nodes, except those in ``but``."""

    def ask(observer: Observer) -> Answer:
        for node in observer.site.nodes:
            if node.name in but:
                continue
            problem = _quorum_problem(observer.site, node, excused=but)
            if problem is not None:
                return no(f"{node.name} says: {problem}")
        return yes("quorate from every node's view")

    return Condition("quorum is whole from every node's view", ask, limit=limits.after_membership(2 * limits.ASKING))


def _quorum_problem(site: Site, node: Node, excused: frozenset[str]) -> str | None:
    """Describe the node's own view if the node lacks quorum or misses a member that isn't excused; otherwise None."""
    membership = None
    if node.name in site.cluster.endpoints:  # the inventory need not name every node as an endpoint
        with suppress(UnknownCertificate):
            membership = site.cluster.membership(at=node.name)
    if membership is None:
        return _vote_problem(site, node, excused)

    members = {*site.nodes.names, *membership.online} - excused
    missing = sorted(name for name in members if not membership.online.get(name))
    if membership.quorate and not missing:
        return None
    return f"quorate {membership.quorate}, missing {', '.join(missing) or 'nobody'}"


def _vote_problem(site: Site, node: Node, excused: frozenset[str]) -> str | None:
    """Describe corosync's votes if the node lacks quorum or sees too few members; otherwise return None.

    This serves nodes whose API we can't use. The nodes in ``excused`` may be missing.
    """
    votes = node.votes()
    if excused:
        required_nodes = set(site.nodes.names) - excused
        is_complete = (votes.nodes or 0) >= len(required_nodes)
    else:
        is_complete = votes.total >= votes.expected
    if votes.quorate and is_complete:
        return None
    return f"quorate {votes.quorate}, {votes.total} of {votes.expected} votes"


def _ha_states_note(observer: Observer, sids: list[str]) -> str:
    """Return the guests' HA states in parentheses, for a message. A silent guest that is started is slow or hangs."""
    manager = observer.look().manager
    if manager is None:
        return ""
    services = [manager.services[sid] for sid in sids if sid in manager.services]
    states = dict.fromkeys(f"{service.state} on {service.node}" for service in services)
    return f" (HA: {', '.join(states)})" if states else ""


def _stopped_by_others(observer: Observer, sid: str) -> bool:
    """Return whether somebody else's task has asked HA to stop the guest. Our own requests create no tasks.

    The cause of such a stop is cached in ``observer.explained``.
    """
    ha_state = Placement.of(observer.last(f"service/{sid}")).state
    if ha_state != "stopped" or sid in observer.requested:
        return False
    stop = Change(ChangeKind.STOPPED, sid)
    if stop in observer.explained:
        return True

    tasks = read_tasks(observer.site, observer.opened)
    for cause in who_did(stop, ChangeClues(tasks)):
        if cause.asked_ha:
            observer.explained[stop] = cause
    return stop in observer.explained


LASTING = 10.0
"""Seconds without a bad answer after which a guest has recovered."""

PROBE_PATIENCE = 60.0
"""Seconds for which a probe may fail on the test machine before a wait for its guest ends with "can't tell"."""


def _has_broken_probe(observer: Observer, guest: Guest) -> bool:
    since = observer.guest_answers.failing_since(guest)
    return since is not None and observer.site.clock.now().mono - since >= PROBE_PATIENCE * SECOND


@expectation(
    GUESTS_RESPOND,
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
        awaited = observer.awaited(guests)
        silent = []
        not_probed = []
        just_back = []
        probe_errors = ""
        for guest in awaited:
            good_since = answers.good_since(guest)
            if answers.silent(guest) and _stopped_by_others(observer, guest.sid):
                continue
            if good_since is not None:
                if now - good_since < LASTING * SECOND:
                    just_back.append(guest.sid)
                continue
            if answers.silent(guest):
                silent.append(guest.sid)
            else:
                not_probed.append(guest.sid)
            error = answers.trouble(guest)
            if error:
                probe_errors += f"; {guest.sid}: {error}"

        if silent:
            saw = f"no response from {', '.join(silent)}{_ha_states_note(observer, silent)}{probe_errors}"
            return Answer("no", saw, fields={"silent": silent})
        if just_back:
            return no(f"{', '.join(just_back)} responds for less than {LASTING:g} s")
        if not_probed:
            # no fault should go on only because a probe is broken
            is_hopeless = all(_has_broken_probe(observer, guest) for guest in awaited if guest.sid in not_probed)
            return Answer("cant_tell", f"{', '.join(not_probed)} could not be asked{probe_errors}", final=is_hopeless)
        return yes(counted(len(awaited), "guest responds", "guests respond"))

    name = counted(len(guests), "guest responds again", "guests respond again")
    return Condition(name, ask, guests=guests, held_before=True)
