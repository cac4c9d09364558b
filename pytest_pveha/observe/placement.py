"""Conditions about where guests run: HA's rules allow it, and the nodes have the memory."""

from __future__ import annotations

from collections.abc import Mapping

from pytest_pveha.handles.guest import Guests, Nodes
from pytest_pveha.handles.ha_homes import company, rightful
from pytest_pveha.observe import limits
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.condition import Condition, expectation
from pytest_pveha.observe.observer import Observer

_RUNNING = ("started", "migrate", "freeze")
"""States in which the HA manager keeps a service running."""


@expectation(
    "rules-not-obeyed",
    "guests were not where their HA rules allow within {within:duration}",
    "Check “ha-manager rules config” for conflicts. Read “journalctl -u pve-ha-crm” on the CRM master",
)
def by_the_rules(guests: Guests) -> Condition:
    """Each guest is where HA's rules allow it while these nodes are online, beside and apart from the guests they
    name."""

    def ask(observer: Observer) -> Answer:
        view = observer.look()
        if view.membership is None or view.manager is None:
            return view.unseen()
        online = [name for name, there in view.membership.online.items() if there]
        rules = observer.site.cluster.ha_rules()
        where = {sid: row.node for sid, row in view.manager.services.items() if row.state == "started"}
        absent = sorted(sid for sid in guests.sids if sid not in where)
        if absent:
            return no(f"not started: {', '.join(absent)}")
        may, untold = rightful(rules, online), rules.untold()
        wrong = [
            f"{sid} is on {where[sid]}, and by its rules belongs on {' or '.join(sorted(may[sid])) or 'no node'}"
            for sid in guests.sids
            if sid in may and sid not in untold and where[sid] not in may[sid]
        ]
        wrong += [broken for together, sids in company(rules) if (broken := _parted_or_met(together, sids, where))]
        if not wrong and (reasons := [untold[sid] for sid in guests.sids if sid in untold]):
            return cant_tell("; ".join(reasons))
        return no("; ".join(wrong)) if wrong else yes(f"{len(guests)} guests are where their rules allow")

    return Condition(f"{len(guests)} guests are where HA's rules allow them to be", ask, limit=limits.ASKING)


def _parted_or_met(together: bool, sids: frozenset[str], where: Mapping[str, str]) -> str:
    """Say how these services break a rule that keeps them together or apart; empty if they do not."""
    there = sorted((sid, where[sid]) for sid in sids if sid in where)
    nodes = [node for _, node in there]
    places = ", ".join(f"{sid} on {node}" for sid, node in there)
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
    """The guests on each of these nodes are configured with no more memory than the node has.

    For guests under HA the manager's word counts: the cluster's list of guests is some seconds older.
    """

    def ask(observer: Observer) -> Answer:
        cluster = observer.site.cluster
        has = cluster.memory()
        services = cluster.manager().services
        promised = dict.fromkeys(nodes.names, 0)
        for sid, guest in cluster.guests().items():
            service = services.get(sid)
            runs = guest.status == "running" if service is None else service.state in _RUNNING
            where = guest.node if service is None else service.node
            if runs and where in promised:
                promised[where] += guest.memory
        unknown = [name for name in promised if name not in has]
        if unknown:
            return cant_tell(f"the memory of {', '.join(unknown)} is not told")
        over = [
            f"{name} has {_gib(has[name][0])}, and its guests were promised {_gib(size)}"
            for name, size in promised.items()
            if size > has[name][0]
        ]
        sizes = ", ".join(f"{name} {_gib(size)} of {_gib(has[name][0])}" for name, size in promised.items())
        return no("; ".join(over)) if over else yes(sizes)

    return Condition(f"the guests on {', '.join(nodes.names)} fit into memory", ask, limit=limits.ASKING)


def _gib(size: int) -> str:
    return f"{size / 2**30:.1f} GiB"
