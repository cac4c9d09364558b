"""Find out whether the other nodes have the fence agent of a node: their dead-men need it to switch that node on."""

from __future__ import annotations

from pytest_pveha.handles.bmc import PowerOnly
from pytest_pveha.handles.fence_path import lacks_agent
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.finding import Finding, define
from pytest_pveha.terms.packages import FENCE_PACKAGE

NOT_ON_NODES = define(
    "fence-agent-not-on-nodes",
    "no other node has {agent}, so {nodes} would stay off if the test machine died during a power cut",
    f"Install {FENCE_PACKAGE} on the nodes; without it, `pveha heal` switches a node on again, "
    "from a machine with the agent, the inventory and its secrets",
    "warning",
)


def without_dead_man(observer: Observer, nodes: Nodes) -> list[Finding]:
    """Return a warning for each agent that switches one of these nodes, and that none of the other nodes has."""
    site, alone = observer.site, dict[str, list[str]]()
    for node in nodes:
        others = site.nodes - {node}
        if isinstance(node.bmc, PowerOnly) and all(lacks_agent(one, node) for one in others):
            alone.setdefault(node.bmc.program, []).append(node.name)
    return [NOT_ON_NODES(agent=agent, nodes=names) for agent, names in alone.items()]
