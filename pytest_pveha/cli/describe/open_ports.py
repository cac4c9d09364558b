"""Which of some TCP ports accept connections: all are tried at once, each a single time."""

from __future__ import annotations

from collections.abc import Iterable

from pytest_pveha.cli.describe.forwards import Place
from pytest_pveha.clock import SECOND, Clock
from pytest_pveha.handles.network.port_probe import knock

AT_ONCE = 256


def open_ports(places: Iterable[Place], clock: Clock, seconds: float) -> frozenset[Place]:
    """Return the places that accept a connection within that time."""
    wanted, found = list(dict.fromkeys(places)), set[Place]()
    for start in range(0, len(wanted), AT_ONCE):
        found |= _open(wanted[start : start + AT_ONCE], clock, seconds)
    return frozenset(found)


def _open(places: list[Place], clock: Clock, seconds: float) -> set[Place]:
    tried = {place: knock(clock, *place) for place in places}
    sockets = {place: attempt[0] for place, attempt in tried.items() if attempt is not None}
    try:
        pending = {sock.fileno(): place[1] for place, sock in sockets.items()}
        decided = clock.connected(pending, clock.now().mono + round(seconds * SECOND))
        return {
            place for place, sock in sockets.items() if sock.fileno() in decided and decided[sock.fileno()].connected
        }
    finally:
        for sock in sockets.values():
            sock.close()
