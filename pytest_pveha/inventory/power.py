"""What switches a node's power, and which of that a test uses."""

from typing import Literal, NamedTuple, Protocol

from pytest_pveha.inventory.model import Inventory
from pytest_pveha.inventory.simulated import simulated_bmc, simulates_pdu

Means = Literal["bmc", "pdu", "operator", "none"]


class Controls(NamedTuple):
    """Which ways to switch its power a node has."""

    bmc: bool
    pdu: bool
    operator: bool


class Switched(Protocol):
    """A node's ``Controls``, or its handle."""

    @property
    def bmc(self) -> object: ...
    @property
    def pdu(self) -> object: ...
    @property
    def operator(self) -> object: ...


def means_of(node: Switched) -> Means:
    """Return what takes the node's power in a test, and resets it if it stays dark."""
    return "bmc" if node.bmc else "pdu" if node.pdu else "operator" if node.operator else "none"


def nodes_without_bmc(inventory: Inventory) -> list[str]:
    return [name for name, node in controls(inventory).items() if not node.bmc]


def controls(inventory: Inventory) -> dict[str, Controls]:
    """Return each node's controls, with those that a simulated site supplies.

    A simulated node has a BMC unless the simulator says that it is absent, or the node names only other controls.
    """
    simulator = inventory.simulator
    by_node = {}
    for name, node in inventory.nodes.items():
        bmc = node.bmc is not None
        pdu = node.pdu is not None
        operator = node.operator is not None
        if simulator is not None:
            bmc = bmc or not (pdu or operator or simulated_bmc(simulator, name).state == "absent")
            pdu = pdu or simulates_pdu(simulator, name)
            operator = operator or simulator.operator is not None
        by_node[name] = Controls(bmc, pdu, operator)
    return by_node
