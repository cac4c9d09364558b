"""Start a TCP connection without waiting for it, to probe whether a host answers."""

import errno
import socket

from pytest_pveha.base.clock import Clock
from pytest_pveha.handles.wire.name_lookup import LOOKUP_TIMEOUT, Way, known, present_ways, ways
from pytest_pveha.handles.wire.transport import transport_of

OURS = frozenset(
    {
        *(errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM, errno.EAFNOSUPPORT),  # no socket
        *(errno.ENETUNREACH, errno.ENETDOWN, errno.EADDRNOTAVAIL),  # no route or address
        *(errno.EACCES, errno.EPERM),  # a local firewall
    }
)
"""Errors of this machine, not of the other. They make an answer "unknown", never "bad"."""

_RESOLVER_PATIENCE = 1.0
"""Real seconds within which a working name server answers."""
_DISCARD_PORT = 9


def knock(clock: Clock, host: str, port: int) -> tuple[socket.socket, int] | None:
    """Return the socket, and the errno of its connection attempt (EINPROGRESS while it is open).

    None if the host name isn't resolved yet; the lookup is under way. Never waits.
    """
    addresses = known(host, port)
    if not addresses:
        return None
    family, target = _preferred(addresses)
    sock = transport_of(clock).open(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    return sock, sock.connect_ex(target)


def address_of(host: str) -> str:
    """Return the address at which ``knock`` asks that host; empty if its name isn't resolved yet. Never waits."""
    addresses = known(host, 0)
    return str(_preferred(addresses)[1][0]) if addresses else ""


def _preferred(addresses: list[Way]) -> Way:
    """Prefer IPv4, so that probes of a name with both kinds of address always take the same path."""
    return min(addresses, key=lambda address: address[0] != socket.AF_INET)


def learn(host: str, port: int, patience: float = LOOKUP_TIMEOUT) -> str:
    """Resolve the host name for later calls, within that many real seconds; return the error, or an empty text."""
    try:
        ways(host, port, patience=patience)
    except OSError as error:
        return error.strerror or str(error)
    return ""


def why_unable_to_ask(host: str) -> str | None:
    """Return why no program on this machine could ask the host now: its name, a socket or a route. Sends it nothing."""
    addresses = present_ways(host, _DISCARD_PORT, _RESOLVER_PATIENCE)
    if not addresses:
        return "the host's name isn't resolved"
    why = None
    for family, target in addresses:
        try:
            with socket.socket(family, socket.SOCK_DGRAM) as sock:
                sock.connect(target)  # for UDP, this only looks for a route
        except OSError as error:
            why = error.strerror or str(error)
        else:
            return None
    return why
