"""The check that something can switch each node's power."""

from pytest_pveha.inventory.power import means_of
from pytest_pveha.observe.answer import Answer, wrong, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import check


@check(
    "power-control",
    "Each node's power can be switched",
    "Add bmc, pdu or operator to the node in the inventory; a switched plug is enough",
    headline="nothing can switch the power of {nodes}, so tests isolate a node instead of cutting its power",
    short="Power control",
    level="warning",
    about="nodes",
)
def _switched(observer: Observer) -> Answer:
    """Nobody can reset such a node from afar if it hangs, and no test shows that it survives a power cut."""
    means = {node.name: means_of(node) for node in observer.site.nodes}
    if lacking := [name for name, word in means.items() if word == "none"]:
        return wrong(_switched.code(nodes=lacking))
    return yes(", ".join(f"{name}: {word}" for name, word in means.items()))
