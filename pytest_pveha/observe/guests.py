"""Conditions about one guest: where it runs, and whether HA has started it again or left it alone."""

from pytest_pveha.base.clock import SECOND
from pytest_pveha.handles.guests.guest import Guest, Guests, Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.observe import ha, limits, progress
from pytest_pveha.observe.answer import Answer, cant_tell, never, no, yes
from pytest_pveha.observe.condition import Condition, expectation
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.finding import Premise
from pytest_pveha.terms.placement import Placement


@expectation(
    "guest-not-on-node",
    "{guest} did not arrive on {node}",
    "Read the guest's tasks, and “journalctl -u pve-ha-crm -u pve-ha-lrm”",
)
def runs_on(guest: Guest, node: Node) -> Condition:
    """HA calls the guest started on that node, and its process was seen there.

    If a move fails, the guest stays ``started`` where it was, and HA does not try again. The LRM's journal says why.
    """
    started = ha.started(Guests([guest]), Nodes([node]))
    refusals = ha.HaRefusals()

    def ask(observer: Observer) -> Answer:
        answer = started.ask(observer)
        state, present_node = Placement.of(observer.last(f"service/{guest.sid}"))
        has_stayed_elsewhere = state == "started" and present_node != node.name
        if answer.verdict != "no" or not has_stayed_elsewhere or present_node not in observer.site.nodes.names:
            return answer
        # the error of the LRM's last task for this guest; with one, waiting can't help
        reason = refusals.of(observer, observer.site.nodes[present_node], [guest.sid])
        return never(answer.saw + reason) if reason else no(answer.saw)

    return Condition(
        f"{guest.sid} runs on {node.name}", ask, limit=limits.HA_ACTS, progress=progress.migrations, guests=[guest]
    )


@expectation(
    "guest-not-responding",
    "{guest} did not respond within {within:duration}",
    "Read the guest's start task, and check its bridge and VLAN on the node where it started",
    disproves=Premise.GUEST,
)
def answers(guest: Guest) -> Condition:
    """The guest has answered every probe for ten seconds."""
    return Condition(f"{guest.sid} responds", ha.answering(Guests([guest])).ask, guests=[guest], held_before=True)


@expectation(
    "guest-not-restarted",
    "HA did not restart {guest} on {on} within {within:duration}",
    "Read the guest's start task, and “journalctl -u pve-ha-lrm” on {on}. If the guest is yours, check its max_restart",
    disproves=Premise.GUEST,
)
def started_again(guest: Guest, on: Node) -> Condition:
    """HA has started the guest again on that node: its process is younger than the incident."""

    return Condition(
        f"{guest.sid} is started again on {on.name}",
        lambda observer: _compare_process_age(observer, guest, on, younger=True),
        limit=limits.HA_ACTS,
        progress=progress.migrations,
        guests=[guest],
    )


@expectation(
    "guest-not-left-alone",
    "HA did not leave {guest} running on {on}",
    "Read the guest's tasks, and “journalctl -u pve-ha-crm -u pve-ha-lrm”",
)
def untouched(guest: Guest, on: Node) -> Condition:
    """HA has left the guest alone: it runs on that node, and its process is older than the incident."""

    return Condition(
        f"HA leaves {guest.sid} alone on {on.name}",
        lambda observer: _compare_process_age(observer, guest, on, younger=False),
        limit=limits.ASKING,
    )


def _compare_process_age(observer: Observer, guest: Guest, node: Node, *, younger: bool) -> Answer:
    """Say yes if the guest runs there, and its process is younger than the incident; without ``younger``, older."""
    placed = runs_on(guest, node).ask(observer)
    if placed.verdict != "yes":
        return placed
    processes = observer.processes(node)
    age = processes.ages.get(guest.sid)
    if age is None:
        return cant_tell(f"the process of {guest.sid} has just gone from {node.name}")
    incident_age = processes.answered_at.utc / SECOND - observer.incident.since
    saw = f"its process on {node.name} is {age} s old, the incident {incident_age:.0f} s"
    return yes(saw) if (age <= incident_age) is younger else no(saw)
