"""Ask several addresses at once whether anything answers there."""

from __future__ import annotations

import errno
import socket
from collections.abc import Sequence

from pytest_pveha.clock import SECOND, Clock
from pytest_pveha.errors import Unreachable
from pytest_pveha.handles.network.port_probe import knock, learn

Place = tuple[str, int]

_SPOKEN = (0, errno.ECONNREFUSED, errno.ECONNRESET)
"""Results of a connect that come from the other machine. All others come from the network, or from this machine."""


def answering(clock: Clock, places: Sequence[Place], patience: float = 1.0) -> list[Place]:
    """Return the places at which anything answers within ``patience`` seconds. A refusal is an answer.

    Raises:
        Unreachable: a name cannot be resolved, so that no answer would prove nothing.
    """
    begun: dict[int, tuple[socket.socket, Place]] = {}
    answered = []
    for host, port in places:
        if why := learn(host, port):
            raise Unreachable(f"whether anything responds at {host}:{port} cannot be told: {why}")
        if (knocked := knock(clock, host, port)) is None:
            continue
        sock, code = knocked
        if code == errno.EINPROGRESS:
            begun[sock.fileno()] = (sock, (host, port))
            continue
        sock.close()
        if code in _SPOKEN:
            answered.append((host, port))
    ports = {fd: port for fd, (_, (_, port)) in begun.items()}
    decided = clock.connected(ports, clock.now().mono + round(patience * SECOND)) if ports else set()
    for fd, (sock, place) in begun.items():
        if fd in decided and sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) in _SPOKEN:
            answered.append(place)
        sock.close()
    return [place for place in places if place in answered]
