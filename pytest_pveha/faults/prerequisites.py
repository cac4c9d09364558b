"""What a fault needs of a site, however healthy that is. ``pveha check`` and plans ask it beforehand."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final, Literal

from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.packages import Program

Device = Literal["bmc", "pdu"]
Switched = Mapping[str, Device]
"""Each node that goes down → the device at which other nodes switch it on again, or reset it."""

RESCUERS: Final = 2
"""How many other nodes must be able to do that, if the site has so many."""


@dataclass(frozen=True, slots=True)
class Prerequisites:
    """The declaration of a kind of fault. Its functions get the site and the node that the fault hits."""

    programs: tuple[Program, ...] = ()
    """What must be installed on that node."""
    on_every_node: bool = False
    """Whether all other nodes need these programs, too."""
    privileges: tuple[str, ...] = ()
    """What our API token needs on that node's path, besides the rights for every fault."""
    switched: Callable[[Site, Node], Switched] = lambda site, victim: {}
    """Returns what the dead-men on other nodes must be able to switch."""
    peer: Callable[[Site, Node], Node | None] = lambda site, victim: None
    """Returns the node that injects the fault at the victim's BMC."""
    free_vmid: Callable[[Observer], Finding | None] = lambda observer: None
    """Returns why no VMID is free for the guest that the fault creates. It may raise SiteError."""


def at_its_bmc(site: Site, victim: Node) -> Switched:
    return {} if victim.bmc is None else {victim.name: "bmc"}


def at_its_pdu(site: Site, victim: Node) -> Switched:
    """Without ``pdu.from_nodes`` in the inventory, no node has to switch it."""
    return {} if victim.pdu is None or victim.pdu.from_nodes is None else {victim.name: "pdu"}
