"""The check that the nodes' BMCs respond. One that hangs after a boot can neither fence its node nor switch it on."""

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import AuthRefused, SiteError
from pytest_pveha.handles.bmc import PowerOnly
from pytest_pveha.handles.fence_path import lacks_agent
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.observe.answer import Answer, unless, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.bmc_identity import BMC
from pytest_pveha.readiness.check import check_of_nodes, guard
from pytest_pveha.terms.finding import Finding, define
from pytest_pveha.terms.packages import FENCE_PACKAGE

NOT_ON_NODES = define(
    "fence-agent-not-on-nodes",
    "no other node has {agent}, so {nodes} would stay off if the test machine died during a power cut",
    f"Install {FENCE_PACKAGE} on the nodes; without it, `pveha heal` switches a node on again, "
    "from a machine with the agent, the inventory and its secrets",
    "warning",
)
SLOW = define(
    "bmc-slow",
    "the BMC of {subject} is slow, so tests that switch its power take longer",
    "Restart the BMC with `ipmitool mc reset cold` on its node, or update its firmware",
    "warning",
)
USUAL = 4.0
"""Seconds for one request above which a BMC is slow. Most need 0.3 to 2."""


@guard
@check_of_nodes(
    "bmcs",
    "Each node's BMC responds",
    "Check the BMC's address and login in the inventory; if it hangs, run `ipmitool mc reset cold` on its node",
    short="BMCs respond",
    headline="the BMC of {subject} doesn't respond, so the node can't be switched off or on remotely",
    level="warning",
    about="nodes",
)
def bmcs_respond(observer: Observer, nodes: Nodes) -> Answer:
    """Ask each BMC for its power state. Also warn of slow BMCs, and of fence agents that no other node has."""
    bmcs = {node.name: node.bmc for node in nodes if node.bmc is not None}
    if not bmcs:
        return Answer("not_there", "the inventory names no BMC")
    states = nodes.named(bmcs).tried(lambda node: bmcs[node.name].power_state(observer.site.clock.deadline(BMC)))
    silent = []
    slow = []
    for name, state in states.items():
        if isinstance(state, AuthRefused):  # that is a mistake in our inventory, and says nothing against the site
            silent.append(bmcs_respond.code.unknown(str(state), name))
        elif isinstance(state, SiteError):
            silent.append(bmcs_respond.code(name, str(state)))
        elif not isinstance(bmcs[name], PowerOnly):  # only a BMC's own protocol is timed, not a fence agent
            seconds = (state.answered_at.mono - state.asked_at.mono) / SECOND
            if seconds > USUAL:
                slow.append(SLOW(name, f"one request took more than {USUAL:.0f} s"))
    return unless([*silent, *slow, *without_dead_man(observer, nodes)], yes(f"the BMCs of {', '.join(bmcs)} respond"))


def without_dead_man(observer: Observer, nodes: Nodes) -> list[Finding]:
    """Return a warning for each fence agent that switches one of these nodes, and that no other node has installed.

    The other nodes' undo timers need the agent to switch the node on again.
    """
    nodes_by_agent: dict[str, list[str]] = {}
    for node in nodes:
        others = observer.site.nodes - {node}
        if isinstance(node.bmc, PowerOnly) and all(lacks_agent(other, node) for other in others):
            nodes_by_agent.setdefault(node.bmc.program, []).append(node.name)
    return [NOT_ON_NODES(agent=agent, nodes=names) for agent, names in nodes_by_agent.items()]
