"""Whether a VM finds its mapped devices free on a node. Pure.

A mapping lists a node's devices. Each ``hostpci`` takes one that no other VM has, or the start fails (qemu-server
9.2.26, PCI.pm: choose_hostpci_devices, reserve_pci_usage). A USB mapping has one device for each node (USB.pm).
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from itertools import product

from pytest_pveha.handles.guests.guest_devices import DeviceUse, Hardware
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.lists import listed

Mappings = Callable[[str], Mapping[str, Mapping[str, Collection[str]]]]
"""``pci`` or ``usb`` → each mapping of that kind → node → its devices there."""


def taken(
    own: Hardware, node: str, mappings: Mappings, neighbours: Callable[[], Mapping[str, Hardware | None]]
) -> Iterator[str]:
    """Yield a clause for each mapping of which the node may have no device left for this VM.

    Args:
        neighbours: returns the other VMs that run there or may arrive; None for one whose configuration is unknown.
    """
    for use in dict.fromkeys(own.device_uses):
        if not use.mapping:
            continue
        devices = _devices(use, node, mappings)
        if not devices:  # ``Needs`` tells whether the mapping is missing or hidden
            continue
        others = neighbours()
        if unread := [sid for sid, hardware in others.items() if hardware is None]:
            yield f"we couldn't read whether {listed(unread)} uses {use.kind} mapping {use.mapping} on {node}"
            continue
        competing = {sid: _uses_of(devices, use.kind, other, node, mappings) for sid, other in others.items() if other}
        users = [sid for sid, count in competing.items() if count]
        wanted = _uses_of(devices, use.kind, own, node, mappings) + sum(competing.values())
        beside = f" beside {listed(users)}" if users else ""
        # the virtual functions of a card share its memory, so their number says nothing
        if use.is_mediated and wanted > 1:
            yield f"we can't tell whether {use.kind} mapping {use.mapping} has room for it on {node}{beside}"
        elif wanted > len(devices):
            has = counted(len(devices), "device")
            yield f"{use.kind} mapping {use.mapping} has {has} on {node}, which is too few for it{beside}"


def _uses_of(devices: Collection[str], kind: str, hardware: Hardware, node: str, mappings: Mappings) -> int:
    """Return how many of a VM's settings may take one of these devices, by any mapping or by its address."""
    count = 0
    for use in hardware.device_uses:
        if use.kind == kind and any(_overlap(*pair) for pair in product(devices, _devices(use, node, mappings))):
            count += 1
    return count


def _devices(use: DeviceUse, node: str, mappings: Mappings) -> Collection[str]:
    return mappings(use.kind).get(use.mapping, {}).get(node, ()) if use.mapping else [use.host]


def _overlap(device: str, other: str) -> bool:
    """Return whether two devices have a part in common. A PCI address without a function means all functions."""
    for first, second in product(_parts(device), _parts(other)):
        shorter, longer = sorted((first, second), key=len)
        if shorter == longer or (":" in shorter and longer.startswith(f"{shorter}.")):
            return True
    return False


def _parts(device: str) -> list[str]:
    """Return a device's addresses, without the usual PCI domain, which a setting may leave out."""
    return [part.removeprefix("0000:") for part in device.lower().split(";")]
