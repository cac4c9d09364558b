"""The check that the other nodes can take over the HA guests of any one node.

It doesn't block: the interlock asks the same model before each fault.
"""

from collections.abc import Collection, Iterator
from dataclasses import replace

from pytest_pveha.observe.answer import Answer, cant_tell, unless, yes
from pytest_pveha.observe.failover.memory import MEMORY_SHARE
from pytest_pveha.observe.failover.model import GuestOutcome, LostParts
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.readiness.check import check
from pytest_pveha.terms.finding import Finding, define

TIGHT = define(
    "capacity-tight",
    "{subject} may not find enough memory on another node if {node} fails",
    f"Add memory, or shrink or stop guests, until those of any node fit into {MEMORY_SHARE:.0%} of the others' memory",
    "warning",
)
NO_FAILOVER = define(
    "no-failover",
    "{subject} has no failover: HA's rules leave it no other node, so it stays down until {node} is back",
    "If that is intended, name it in consent.stay_down so that its node can be tested. If not, allow another node "
    "(`ha-manager rules config`; PVE 8: `ha-manager groupconfig`)",
    "warning",
)


@check(
    "capacity",
    "The other nodes can take over the HA guests of any node",
    "Add memory or a node, shrink guests (`qm set VMID --memory MIB`), or spread them with HA rules or the static "
    "scheduler, so that the cluster can spare any one node",
    short="Failover capacity",
    headline="{subject} doesn't fit where HA starts it if {node} fails",
    needs_every_node=True,
)
def capacity(observer: Observer) -> Answer:
    """Fails if the guests don't fit even at their smallest, and warns if they don't fit as configured."""
    cluster = ClusterState.of_pass(observer.site)
    nodes = observer.site.nodes.names
    if unreported := _without_memory(cluster, nodes):
        return cant_tell(f"the API doesn't report the memory of {', '.join(unreported)}")
    findings: list[Finding] = []
    if len(nodes) > 1:
        for node in sorted(nodes):
            for outcome in cluster.failover(LostParts(frozenset({node}))).values():
                findings += _findings(outcome)
    why_unknown = cluster.ha.rules.untold()
    for sid in sorted(why_unknown.keys() & cluster.running.keys()):
        findings.append(TIGHT.unknown(f"we can't tell whether {sid} fits on another node", sid, why_unknown[sid]))
    findings.sort(key=lambda finding: not finding.counts)  # warnings come last
    return unless(findings, yes(f"the HA guests of each of {len(nodes)} nodes fit on the others"))


def _without_memory(cluster: ClusterState, nodes: Collection[str]) -> list[str]:
    """Return the nodes whose memory the API doesn't report; if it reports all, the running guests without a figure."""
    if silent := [name for name in nodes if name not in cluster.loads]:
        return silent
    guests = [row for row in cluster.guests.values() if row.node in nodes]  # a removed node leaves its guests' files
    return [row.sid for row in guests if row.status != "stopped" and not row.memory]


def _findings(outcome: GuestOutcome) -> Iterator[Finding]:
    """Yield what is wrong with a guest's predicted failover: too little memory, tight memory, or no node at all."""
    if outcome.fate == "no-memory":
        yield capacity.code(outcome.sid, outcome.why, node=outcome.home)
    elif outcome.overcommits:
        yield TIGHT(outcome.sid, outcome.overcommits, node=outcome.home)
    if outcome.fate == "no-node":
        yield _no_failover(outcome)


def _no_failover(outcome: GuestOutcome) -> Finding:
    """Return the warning that HA has no node for the guest. It says "may" if the prediction isn't certain."""
    finding = NO_FAILOVER(outcome.sid, node=outcome.home)
    if outcome.certain:
        return finding
    headline = (
        f"{outcome.sid} may have no failover: if {outcome.home} fails, guests that HA keeps apart from it may occupy "
        "all its other nodes"
    )
    return replace(finding, headline=headline, details=outcome.why_unsure)
