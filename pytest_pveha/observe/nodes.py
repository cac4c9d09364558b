"""Conditions about a node that is shut down, or kept empty."""

from pytest_pveha.handles.cluster.cluster import Manager
from pytest_pveha.handles.guests.guest import Guests
from pytest_pveha.handles.node import Node
from pytest_pveha.observe import ha, limits, progress
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.condition import Condition, expectation
from pytest_pveha.observe.observer import Observer, with_manager
from pytest_pveha.terms.counts import guests_are

_ASKED = "got shutdown request with shutdown policy"
_CLOSED = "watchdog closed (disabled)"
_MARKED = "node '{node}': state changed from 'unknown' => 'fence'"
_FENCED = "fencing: acknowledged - got agent lock for node '{node}'"
"""Lines of the HA daemons (wording: pve-ha-manager 5.2, LRM.pm and Manager.pm; recorded on PVE 9.1.9)."""


@expectation(
    "fenced-needlessly",
    "HA fenced {victim}, which should have stayed in the cluster",
    "Read “journalctl -u pve-ha-crm” on the CRM master, and check the node's corosync links",
)
def not_fenced(victim: Node) -> Condition:
    """No CRM has fenced the node since the incident began, or begun to.

    If the node's lock was free, the states ``fence`` and ``recovery`` pass within one round. So the journals are read.
    """
    line = _MARKED.format(node=victim.name)

    def ask(observer: Observer) -> Answer:
        answer = ha.find_in_journals(observer, observer.site.nodes - {victim}, line)
        if answer.verdict == "cant_tell":
            return answer
        return no(answer.saw) if answer.verdict == "yes" else yes(f"no CRM journal says that {victim.name} was fenced")

    return Condition(f"node {victim.name} was not fenced", ask, limit=limits.ASKING)


@expectation(
    "reset-during-shutdown",
    "{victim} did not close its watchdog while it shut down",
    "Read “journalctl -b -1 -u pve-ha-lrm” on that node, and look for a guest or mount that delays the shutdown",
)
def closed_its_watchdog(victim: Node) -> Condition:
    """The node's LRM closed its watchdog during the shutdown, so the node was not reset."""

    def ask(observer: Observer) -> Answer:
        lines = victim.journal(observer.incident.since, ("pve-ha-lrm",))
        shutdown_indexes = [number for number, line in enumerate(lines) if _ASKED in line.text]
        if not shutdown_indexes:
            return cant_tell(f"the journal of {victim.name} does not say that its LRM was asked to go")
        if any(_CLOSED in line.text for line in lines[shutdown_indexes[0] :]):
            return yes(f"the LRM of {victim.name}: {_CLOSED}")
        return no(f"the LRM of {victim.name} never closed its watchdog: the node was reset on its way down")

    return Condition(f"node {victim.name} went down without its watchdog", ask, limit=limits.ASKING)


@expectation(
    "node-not-empty",
    "{node} still had guests after {within:duration}",
    "Read the migration tasks, and check the guests' HA rules",
)
def empty(node: Node) -> Condition:
    """HA has no started service on the node, no guest of the inventory runs there, and its LRM is idle."""

    @with_manager
    def ask(observer: Observer, manager: Manager) -> Answer:
        in_ha = sorted(sid for sid, row in manager.services.items() if row.node == node.name and row.running)
        running = sorted(observer.processes(node).ages.keys() & {*observer.site.guests.sids})
        if in_ha or running:
            return no(f"still on {node.name}: {', '.join(dict.fromkeys([*in_ha, *running]))}")
        # the CRM master holds a watchdog of its own, even without guests
        if node.watchdog_has_clients() and manager.master != node.name:
            return no(f"{node.name} is empty, and its watchdog is still held open")
        return yes(f"{node.name} is empty")

    return Condition(f"node {node.name} is empty", ask, limit=limits.HA_ACTS, progress=progress.migrations)


@expectation(
    "node-not-voting", "{node} did not count all votes within {within:duration}", "Run “pvecm status” on that node"
)
def votes(node: Node) -> Condition:
    """The node says itself that it is quorate and counts every vote."""

    def ask(observer: Observer) -> Answer:
        seen = node.votes()
        saw = f"{node.name} says: quorate {seen.quorate}, {seen.total} of {seen.expected} votes"
        return yes(saw) if seen.quorate and seen.total == seen.expected else no(saw)

    return Condition(f"node {node.name} votes", ask, limit=limits.ASKING)


@expectation(
    "guests-not-frozen",
    "HA did not freeze the guests of {victim} within {within:duration}, as its shutdown policy says",
    "Read “journalctl -u pve-ha-crm” on the CRM master",
)
def frozen(guests: Guests, victim: Node) -> Condition:
    """HA has frozen each guest on the node, so it does not recover them, however long the node is away."""

    @with_manager
    def ask(observer: Observer, manager: Manager) -> Answer:
        for sid in guests.sids:
            row = manager.services.get(sid)
            if row is None:
                return no(f"{sid} is no HA service")
            if (row.state, row.node) != ("freeze", victim.name):
                return no(f"{sid} is {row.state} on {row.node}")
        return yes(f"{', '.join(guests.sids)} frozen on {victim.name}")

    return Condition(
        f"{guests_are(len(guests))} frozen on {victim.name}",
        ask,
        limit=limits.HA_ACTS,
        progress=progress.migrations,
        patient=True,
    )


@expectation(
    "moved-without-fence",
    "guests left {victim} although HA had not fenced it",
    "Read “journalctl -u pve-ha-crm” on the CRM master",
)
def recovered_or_home(guests: Guests, victim: Node) -> Condition:
    """No guest has left the node, or a CRM fenced the node first."""

    @with_manager
    def ask(observer: Observer, manager: Manager) -> Answer:
        rows = {sid: manager.services.get(sid) for sid in guests.sids}
        away = sorted(sid for sid, row in rows.items() if row is None or row.node != victim.name)
        if not away:
            return yes(f"{', '.join(guests.sids)} never left {victim.name}")
        fenced = ha.find_in_journals(observer, observer.site.nodes - {victim}, _FENCED.format(node=victim.name))
        return no(f"{', '.join(away)} left {victim.name}, and {fenced.saw}") if fenced.verdict == "no" else fenced

    return Condition(f"guests left {victim.name} after its fence alone", ask, limit=limits.ASKING)
