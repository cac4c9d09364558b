"""Which faults a site's power controls allow, and which fault stands in for a power cut. Pure.

Plans, consents and runs all use the kinds that this returns, so a consent always names the fault that is injected.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Final

from pytest_pveha.inventory import Inventory
from pytest_pveha.inventory.power import Means, controls, means_of

POWER_CUT: Final[Mapping[Means, str]] = {
    "bmc": "power-cut",
    "pdu": "mains-cut",
    "operator": "cord-pulled",
    "none": "isolation",
}
"""A node's means → the kind of fault that ``faults.power_cut`` injects there."""

_ONLY_WITH: Final[Mapping[str, tuple[tuple[Means, ...], str]]] = {
    "power-cut-by-peer": (("bmc",), "a node cuts another one's power at its BMC, and there is none for {nodes}"),
    "clean-power-off": (("bmc",), "only a BMC switches on a node that shut down, and there is none for {nodes}"),
    "room-power-cut": (
        ("bmc", "pdu"),
        "several nodes lose power at once by BMCs or PDUs, and there is none for {nodes}",
    ),
}
"""Kind of fault → the means that it needs, and why."""

_STAYS_DARK: Final = (
    "nothing could reset {nodes} after a kernel crash; add a bmc, pdu or operator, or set the sysctl kernel.panic and "
    "write `restarts_after_panic: true` into the inventory's block cluster"
)
_OUTLET: Final = (
    "the fence agent of {nodes} switches an outlet, which can't start a node that shut down; if it switches the "
    "machine, write `outlet: false` next to it"
)
_NO_WATCHDOG: Final = "nothing switches the power of {nodes}, and without Proxmox VE no watchdog resets a node"


def injected(kinds: Iterable[str], inventory: Inventory) -> tuple[str, ...]:
    """Return the kinds of fault that a test with these kinds in its marker may inject on this site.

    A marker's ``power-cut`` stands for the fault that fits the victim: by BMC, PDU or operator, or an isolation. The
    victim is chosen only when the test begins, so this covers the means of all nodes.
    """
    real_kinds = []
    for kind in kinds:
        real_kinds += _power_cuts(inventory) if kind == POWER_CUT["bmc"] else [kind]
    return tuple(dict.fromkeys(real_kinds))


def _power_cuts(inventory: Inventory) -> list[str]:
    """Return the kinds of fault that take the power of the site's nodes."""
    used = {means_of(node) for node in controls(inventory).values()}
    return [kind for means, kind in POWER_CUT.items() if means in used]


def impossible(kind: str, inventory: Inventory, victims: Collection[str]) -> str | None:
    """Return why that fault can't be injected or undone on some victim; None if it can on all."""
    if kind == "clean-power-off":
        switched_at_outlet = [name for name, node in inventory.nodes.items() if node.bmc and node.bmc.switches_outlet]
        if stuck := [name for name in switched_at_outlet if name in victims]:
            return _OUTLET.format(nodes=", ".join(stuck))
    consent = inventory.consent
    if kind == "power-cut-by-peer" and consent is not None and consent.without_dead_men:
        return "the nodes don't switch each other's power (consent.without_dead_men)"
    return _lacking_means(kind, inventory, victims)


def _lacking_means(kind: str, inventory: Inventory, victims: Collection[str]) -> str | None:
    """Return a message if some victims lack the power control (BMC, PDU, operator) that this fault needs; else None."""
    any_control: tuple[Means, ...] = ("bmc", "pdu", "operator")
    if kind in _ONLY_WITH:
        sufficient_means, why = _ONLY_WITH[kind]
    elif kind == "kernel-crash" and not inventory.cluster.restarts_after_panic:
        sufficient_means = any_control
        why = _STAYS_DARK
    elif kind == POWER_CUT["bmc"] and not inventory.cluster.proxmox:  # on Proxmox VE an isolation can stand in
        sufficient_means = any_control
        why = _NO_WATCHDOG
    else:
        return None
    lacking = [
        name for name, node in controls(inventory).items() if name in victims and means_of(node) not in sufficient_means
    ]
    return why.format(nodes=", ".join(lacking)) if lacking else None
