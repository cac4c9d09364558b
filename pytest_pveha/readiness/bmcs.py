"""The check that the nodes' BMCs answer. One that hangs after a boot can neither fence its node nor switch it on."""

from __future__ import annotations

from pytest_pveha.errors import SiteError
from pytest_pveha.handles.guest import Nodes
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.identity import BMC
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import check_of_nodes


@check_of_nodes(
    "bmcs",
    "Each node's BMC answers",
    "check its address and login in the inventory; if it hangs, type `ipmitool mc reset cold` on its node",
    about="nodes",
)
def _answer(observer: Observer, nodes: Nodes) -> Answer:
    bmcs = {node.name: node.bmc for node in nodes if node.bmc is not None}
    if not bmcs:
        return Answer("not_there", "the inventory names no BMC")
    silent = []
    for name, bmc in bmcs.items():
        try:
            bmc.power_state(observer.site.clock.deadline(BMC))
        except SiteError as error:
            silent.append(f"{name}: {error}")
    return no("; ".join(silent)) if silent else yes(f"the BMCs of {', '.join(bmcs)} answer")
