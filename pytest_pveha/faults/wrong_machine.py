"""Show by its effect that a power cut hit the right machine, where the device can't say beforehand whose it is."""

from __future__ import annotations

from pytest_pveha.errors import WrongMachine
from pytest_pveha.handles.bmc import PowerOnly
from pytest_pveha.handles.node import Node
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.reachable import answering

LOOKS = 4
"""How often, a second apart, the node must still respond. A power supply bridges far less."""


def refuse_wrong_machine(observer: Observer, node: Node) -> None:
    """Raise WrongMachine if the node keeps responding. Call it when its device has said that the power is off.

    The fault then ends at once, which switches on whatever went off.
    """
    if not isinstance(node.bmc, PowerOnly):
        return
    site = observer.site
    for look in range(LOOKS):
        site.clock.sleep(1.0 if look else 0.0)
        if not answering(site.clock, node.addresses):
            return
    others = (other for other in site.nodes if other.name not in {node.name, *site.cluster.shunned})
    dark = sorted(other.name for other in others if other.addresses and not answering(site.clock, other.addresses))
    hit = f"{', '.join(dark)} went off instead" if dark else "it has a second power supply, or another machine went off"
    raise WrongMachine(
        f"{node.bmc.program} switched the power off, but {node.name} still responds: {hit}. The power is switched on "
        f"again at once; correct address and plug in nodes.{node.name}.bmc",
        frozenset(dark),
    )
