"""The check that the nodes' BMCs respond. One that hangs after a boot can neither fence its node nor switch it on."""

from __future__ import annotations

from pytest_pveha.errors import AuthRefused, SiteError
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.observe.answer import Answer, unless, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.identity import BMC
from pytest_pveha.readiness.check import check_of_nodes
from pytest_pveha.readiness.fence_agents import without_dead_man


@check_of_nodes(
    "bmcs",
    "Each node's BMC responds",
    "Check the BMC's address and login in the inventory; if it hangs, run `ipmitool mc reset cold` on its node",
    short="BMCs respond",
    headline="the BMC of {subject} doesn't respond, so the node can't be switched off or on remotely",
    about="nodes",
)
def bmcs_respond(observer: Observer, nodes: Nodes) -> Answer:
    bmcs = {node.name: node.bmc for node in nodes if node.bmc is not None}
    if not bmcs:
        return Answer("not_there", "the inventory names no BMC")
    states = nodes.named(bmcs).tried(lambda node: bmcs[node.name].power_state(observer.site.clock.deadline(BMC)))
    code = bmcs_respond.code
    silent = [
        # a refused login is a mistake in our inventory, and says nothing against the site
        code.unknown(str(state), name) if isinstance(state, AuthRefused) else code(name, str(state))
        for name, state in states.items()
        if isinstance(state, SiteError)
    ]
    return unless([*silent, *without_dead_man(observer, nodes)], yes(f"the BMCs of {', '.join(bmcs)} respond"))
