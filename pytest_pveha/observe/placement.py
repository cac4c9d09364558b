"""Conditions about where guests run: HA's rules allow it, and the nodes have the memory."""

from collections.abc import Iterable, Mapping

from pytest_pveha.handles.cluster.ha_config import Rules
from pytest_pveha.handles.cluster.ha_homes import company, rightful
from pytest_pveha.handles.guests.guest import Guests, Nodes
from pytest_pveha.observe import limits
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.condition import Condition, expectation
from pytest_pveha.observe.failover.model import memory_of
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.terms.counts import guests_are
from pytest_pveha.terms.finding import Premise
from pytest_pveha.terms.sizes import gib


@expectation(
    "rules-not-obeyed",
    "guests were not where their HA rules allow within {within:duration}",
    "Check the HA rules or groups for conflicts. Read “journalctl -u pve-ha-crm” on the CRM master",
    disproves=Premise.NOTHING,
)
def by_the_rules(guests: Guests) -> Condition:
    """Each guest is where HA's rules allow it while these nodes are online, beside and apart from the guests they
    name."""

    def ask(observer: Observer) -> Answer:
        view = observer.look()
        if view.membership is None or view.manager is None:
            return view.unseen()
        online = [name for name, is_online in view.membership.online.items() if is_online]
        rules = observer.site.cluster.ha_rules()
        node_by_guest = {sid: row.node for sid, row in view.manager.services.items() if row.state == "started"}
        sids = observer.awaited(guests).sids
        absent = sorted(sid for sid in sids if sid not in node_by_guest)
        if absent:
            return no(f"not started: {', '.join(absent)}")
        unclear_rules = rules.untold()
        unknown = [unclear_rules[sid] for sid in sids if sid in unclear_rules]
        violations = _violations(rules, online, [sid for sid in sids if sid not in unclear_rules], node_by_guest)
        if violations:
            return no("; ".join(violations))
        return cant_tell("; ".join(unknown)) if unknown else yes(f"{guests_are(len(sids))} where the rules allow")

    return Condition(f"{guests_are(len(guests))} where HA's rules allow", ask, limit=limits.ASKING)


def _violations(rules: Rules, online: list[str], sids: Iterable[str], node_by_guest: Mapping[str, str]) -> list[str]:
    """Describe each of these guests that is on a wrong node, and each broken rule about guests together or apart."""
    allowed = rightful(rules, online)
    violations = []
    for sid in sids:
        if sid in allowed and node_by_guest[sid] not in allowed[sid]:
            homes = " or ".join(sorted(allowed[sid])) or "no node"
            violations.append(f"{sid} is on {node_by_guest[sid]}, and by its rules belongs on {homes}")
    for together, members in company(rules):
        if broken := _affinity_violation(together, members, node_by_guest):
            violations.append(broken)
    return violations


def _affinity_violation(together: bool, sids: frozenset[str], node_by_guest: Mapping[str, str]) -> str:
    """Say how these services break a rule that keeps them together or apart; empty if they do not."""
    started = sorted((sid, node_by_guest[sid]) for sid in sids if sid in node_by_guest)
    nodes = [node for _, node in started]
    places = ", ".join(f"{sid} on {node}" for sid, node in started)
    if together and len(set(nodes)) > 1:
        return f"{places}, although a rule keeps them together"
    if not together and len(set(nodes)) < len(nodes):
        return f"{places}, although a rule keeps them apart"
    return ""


@expectation(
    "node-overfull",
    "HA put more guests on a node than fit into its memory",
    "Switch on the static scheduler in Datacenter → Options → Cluster Resource Scheduling, or spread the guests "
    "with HA rules",
)
def within_memory(nodes: Nodes) -> Condition:
    """The guests on each of these nodes fit into its memory, at least with each VM ballooned to its minimum."""

    def ask(observer: Observer) -> Answer:
        memory = memory_of(ClusterState(observer.site).state)
        if unknown := [name for name in nodes.names if name not in memory.nodes]:
            return cant_tell(f"the memory of {', '.join(unknown)} is not told")
        figures_by_node = {}
        for name in nodes.names:
            total, _ = memory.nodes[name]
            figures_by_node[name] = f"{name} has {gib(total)}, and its guests have {gib(memory.promised(name))}"
        is_overfull = {name: memory.is_overfull(name) for name in figures_by_node}
        if overfull := [figures_by_node[name] for name in figures_by_node if is_overfull[name]]:
            return no("; ".join(overfull))
        if unreported := [figures_by_node[name] for name in figures_by_node if is_overfull[name] is None]:
            return cant_tell(f"{'; '.join(unreported)}; how much they use isn't reported yet")
        return yes("; ".join(figures_by_node.values()))

    return Condition(f"the guests on {', '.join(nodes.names)} fit into memory", ask, limit=limits.ASKING)
