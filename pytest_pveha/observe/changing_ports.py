"""Which of the ports that a guest offers to the network may have other numbers after a boot.

From outside, a port that its system has handed out looks like one that a service has chosen. So each must open again,
unless as many others do.
"""

from collections.abc import Collection
from typing import Final

from pytest_pveha.handles.guests.guest_sockets import LINUX_RANGE, WINDOWS_RANGE
from pytest_pveha.observe.offers import Offer

ON_DEMAND_IN_WINDOWS: Final = frozenset({7680})
"""Delivery Optimization listens only while it shares updates."""

_DYNAMIC: Final = range(LINUX_RANGE.start, WINDOWS_RANGE.stop)
_RPCBIND: Final = 111
_OF_SUN_RPC: Final = range(600, 1024)
"""The BSDs' NFS daemons take any of these (bindresvport(3))."""
_ENDPOINT_MAPPER: Final = 135
_OF_WINDOWS_RPC: Final = range(WINDOWS_RANGE.start, 50000)
"""Windows gives its RPC servers the first ports of its range. Some start on demand, so their number varies too."""


def may_change(ports: Collection[int]) -> set[int]:
    """Return those of a guest's ports that its system may have handed out."""
    return {port for port in ports if any(port in handed_out for handed_out in _ranges(ports))}


def changing_ports(offer: Offer) -> set[int]:
    """Return the ports of an offer ``from_network`` for which others may stand in."""
    return {socket.port for socket in offer.sockets} - offer.ports


def awaited_ports(offer: Offer) -> set[int]:
    """Return all its ports for which we wait. The endpoint mapper stands for those of Windows' RPC."""
    changing = changing_ports(offer)
    if _ENDPOINT_MAPPER in offer.ports:
        changing.difference_update(_OF_WINDOWS_RPC)
    return changing | offer.ports


def sweeps_for(offer: Offer) -> list[range]:
    """Return the ranges in which we look for the ports that stand in; none if we await only fixed ones."""
    return _ranges(offer.ports) if awaited_ports(offer) - offer.ports else []


def has_as_many(offer: Offer, open_now: Collection[int]) -> bool:
    """Return whether as many ports that may change are open as before."""
    return len(may_change(open_now) - offer.ports) >= len(changing_ports(offer))


def _ranges(ports: Collection[int]) -> list[range]:
    return [_OF_SUN_RPC, _DYNAMIC] if _RPCBIND in ports else [_DYNAMIC]
