"""Conditions about a node's death and return: it is silent, it was reset, its guests run again."""

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.cluster.cluster import Manager
from pytest_pveha.handles.guests.guest import Guests
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes.watchdog import SOFTWARE
from pytest_pveha.observe import limits, progress
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.condition import Condition, expectation
from pytest_pveha.observe.observer import Observer, with_manager
from pytest_pveha.observe.site_facts.reachable import responding
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.finding import Premise

CONNECT_TIMEOUT = 0.25
"""Seconds in which the kernel of a live node answers a connect, or refuses it."""

HALF_A_PERIOD = 0.5
"""Seconds between two looks within one period of a wait."""


def answers(observer: Observer, node: Node) -> bool:
    """Return whether the node accepts a connection, and record that in the journal.

    A silence begins when the question was sent: a live node would have answered it.
    """
    asked = observer.site.clock.now()
    if responding(observer.site.clock, node, CONNECT_TIMEOUT):
        observer.note(f"answering/{node.name}", "yes", asked, observer.site.clock.now(), "tcp")
        return True
    observer.note(f"answering/{node.name}", "no", asked, asked, "tcp")
    return False


@expectation(
    "node-stays-up",
    "{victim} was still running after {within:duration}, so its watchdog did not reset it",
    "Check “systemctl status watchdog-mux” and the watchdog module in /etc/default/pve-ha-manager",
    disproves=Premise.WATCHDOG,
)
def silent(victim: Node) -> Condition:
    """The node answers at none of its addresses."""

    def ask(observer: Observer) -> Answer:
        for _ in range(2):  # a wait polls once a second, and asking twice in each poll times the silence more closely
            if not answers(observer, victim):
                return yes(f"{victim.name} is silent at all its addresses")
            observer.site.clock.sleep(HALF_A_PERIOD)
        return no(f"{victim.name} still responds")

    return Condition(f"node {victim.name} falls silent", ask, closely=True, limit=3 * ha_timers.RESET)


@expectation(
    "node-not-reset",
    "{victim} was not reset within {within:duration}",
    "Check “systemctl status watchdog-mux” and the watchdog module in /etc/default/pve-ha-manager",
    disproves=Premise.WATCHDOG,
)
def reset(victim: Node) -> Condition:
    """The node has a new boot id since the incident began."""

    def ask(observer: Observer) -> Answer:
        if not answers(observer, victim):
            return cant_tell(f"{victim.name} is silent")
        now = observer.boot_id(victim)
        if booted_anew(observer, victim):
            return yes(f"{victim.name} was reset: its boot id is {now}")
        return no(f"{victim.name} was not reset: it responds, and its boot id is the same")

    return Condition(
        f"node {victim.name} is reset", ask, limit=limits.after_boot([victim], ha_timers.RESET), patient=True
    )


@expectation(
    "no-restart-after-panic",
    "{victim} did not restart by itself within {within:duration} of its kernel panic",
    "Check “sysctl kernel.panic” and the hardware watchdog on that node",
)
def restarted_as_set(victim: Node) -> Condition:
    """The node has restarted by itself after a kernel panic, if its kernel or its watchdog is set to do that."""

    def ask(observer: Observer) -> Answer:
        """Check that the node has restarted after the panic, or has stayed down if its settings say so."""
        panic = observer.last(f"kernel.panic/{victim.name}")
        watchdog = observer.last(f"watchdog/{victim.name}")
        if panic is None or watchdog is None:
            return cant_tell(f"what restarts {victim.name} after a panic was not read before it died")
        if panic == "0" and watchdog == SOFTWARE:
            return yes(
                f"nothing there restarts {victim.name}: kernel.panic is 0, and its watchdog ({watchdog}) died with the "
                f"kernel; it stays dark until it is reset from outside"
            )
        why = f"kernel.panic is {panic}, its watchdog is {watchdog}"
        if answers(observer, victim):
            observer.boot_id(victim)  # records the id that booted_anew compares
            if booted_anew(observer, victim):
                return yes(f"{victim.name} restarted by itself ({why})")
        return no(f"{victim.name} is still down, although it is set to restart ({why})")

    return Condition(
        f"node {victim.name} restarts as it is set to",
        ask,
        limit=limits.after_boot([victim], ha_timers.RESET),
        patient=True,
    )


@expectation(
    "guests-not-recovered",
    "the guests of {victim} did not run again within {within:duration}",
    "Read the guest's tasks, and “journalctl -u pve-ha-crm -u pve-ha-lrm”",
)
def recovered(residents: Guests, victim: Node) -> Condition:
    """Each guest runs on another node, or again on its own node after that was reset. Its process was seen there."""

    @with_manager
    def ask(observer: Observer, manager: Manager) -> Answer:
        node_by_guest = {}
        for sid in observer.awaited(residents).sids:
            service = manager.services.get(sid)
            if service is None:
                return no(f"{sid} is no HA service")
            if service.state != "started":
                return no(f"{sid} is {service.state} on {service.node}")
            if service.node == victim.name and not _is_back(observer, victim):
                return no(f"{sid} is still given to {victim.name}, which was not reset yet")
            node_by_guest[sid] = service.node
        for name in sorted(set(node_by_guest.values())):
            running = observer.processes(observer.site.nodes[name]).ages
            missing = sorted(sid for sid, node in node_by_guest.items() if node == name and sid not in running)
            if missing:
                return no(f"no process of {', '.join(missing)} on {name}")
        _note_life(observer, victim)
        return yes(", ".join(f"{sid} on {node}" for sid, node in sorted(node_by_guest.items())))

    return Condition(
        f"the guests of {victim.name} run again, there or elsewhere",
        ask,
        limit=limits.HA_ACTS,
        progress=progress.migrations,
        guests=residents,
    )


def _is_back(observer: Observer, victim: Node) -> bool:
    """Return whether the node responds and has a new boot id. Both readings go into the journal."""
    if not answers(observer, victim):
        return False
    try:
        observer.boot_id(victim)
    except SiteError:
        return False
    return booted_anew(observer, victim)


def _note_life(observer: Observer, victim: Node) -> None:
    """If the node still responds and wasn't reset, record that moment, because its guests may run there as well."""
    asked = observer.site.clock.now()
    # _is_back also records whether the node responds
    if _is_back(observer, victim) or observer.last(f"answering/{victim.name}") == "no":
        return
    observer.note(f"lives/{victim.name}", str(asked.mono), asked, observer.site.clock.now(), "ssh")


def booted_anew(observer: Observer, victim: Node) -> bool:
    """Return whether the recorded boot id of the node has changed since the incident began. Sends no request."""
    changed = observer.change(f"boot_id/{victim.name}")
    now = observer.site.clock.now()
    if changed is None:
        return False
    _, first_seen = changed
    incident_began = now.mono - (now.utc - round(observer.incident.since * SECOND))
    return first_seen >= incident_began
