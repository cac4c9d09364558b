"""Looks up host names in a thread of its own, because the system's look-up takes no deadline.

No other module asks a name server. A look-up that hangs delays callers no longer than they allow, and its answer is
used when it comes. Results are kept for good: the name server may be a guest of the cluster that is being broken.
"""

import errno
import socket
import threading
from collections.abc import Callable
from functools import cache
from typing import Any

LOOKUP_TIMEOUT = 5.0
"""Seconds to wait for a look-up by default: as long as a resolver waits for one server."""

Way = tuple[socket.AddressFamily, tuple[Any, ...]]
"""An address family and an address in its form, as ``connect`` takes it."""


class _LookUp:
    """A running look-up. Several callers may wait for it."""

    def __init__(self, host: str) -> None:
        self._host = host
        self._waiting: list[threading.Event] = []
        self._ended = False
        self.error: Exception | None = None
        threading.Thread(target=self._ask, name=f"look-up of {host}", daemon=True).start()

    def tell(self, event: threading.Event) -> None:
        """Set the event when the look-up ends."""
        with _LOCK:
            if self._ended:
                event.set()
            self._waiting.append(event)

    def _ask(self) -> None:
        """Resolve the name, keep its addresses or the error, and wake all who wait."""
        places: list[Way] = []
        try:
            places = _ask(self._host)
        except (OSError, UnicodeError) as error:
            self.error = error
        with _LOCK:
            if places:
                _FOUND.setdefault(self._host, places)
            _UNDER_WAY.pop(self._host, None)
            self._ended = True
            waiting = list(self._waiting)
        for event in waiting:
            event.set()


_LOCK = threading.Lock()
_FOUND: dict[str, list[Way]] = {}
_UNDER_WAY: dict[str, _LookUp] = {}


def known(host: str, port: int) -> list[Way]:
    """Return the addresses if they are known; else start a look-up and return nothing. Never waits."""
    return _with_port(port, _numeric(host) or _begin(host)[0])


def ways(
    host: str, port: int, *, patience: float = LOOKUP_TIMEOUT, hold: Callable[[threading.Event], None] | None = None
) -> list[Way]:
    """Return the host's addresses in the system's order, at least one.

    Args:
        patience: real seconds to wait for the look-up.
        hold: is called with the event that ends the wait early.

    Raises:
        OSError: the name has no address, or no answer came in time.
    """
    addresses = _numeric(host)
    lookup = None
    if not addresses:
        addresses, lookup = _begin(host)
    if lookup is not None:
        ended = threading.Event()
        lookup.tell(ended)
        if hold is not None:
            hold(ended)
        ended.wait(patience)
        with _LOCK:
            addresses = _FOUND.get(host, [])
        if not addresses and lookup.error is not None:
            raise OSError(errno.EHOSTUNREACH, f"the name {host} leads nowhere ({lookup.error})")
        if not addresses:
            raise TimeoutError(errno.ETIMEDOUT, f"no name server said in time where {host} is")
    return _with_port(port, addresses)


def present_ways(host: str, port: int, patience: float) -> list[Way]:
    """Return the addresses that another program would get now, within that many real seconds; otherwise nothing."""
    if addresses := _numeric(host):
        return _with_port(port, addresses)
    with _LOCK:
        if host not in _UNDER_WAY:
            _UNDER_WAY[host] = _LookUp(host)
        lookup = _UNDER_WAY[host]
    ended = threading.Event()
    lookup.tell(ended)
    if not ended.wait(patience) or lookup.error is not None:
        return []
    with _LOCK:
        return _with_port(port, _FOUND.get(host, []))


def _begin(host: str) -> tuple[list[Way], _LookUp | None]:
    with _LOCK:
        if host in _FOUND:
            return _FOUND[host], None
        if host not in _UNDER_WAY:
            _UNDER_WAY[host] = _LookUp(host)
        return [], _UNDER_WAY[host]


@cache
def _numeric(host: str) -> list[Way]:
    """Return the address itself if the host is one; nothing for a name."""
    try:
        return _ask(host, socket.AI_NUMERICHOST)
    except OSError, UnicodeError:
        return []


def _ask(host: str, flags: int = 0) -> list[Way]:
    rows = socket.getaddrinfo(host, 0, type=socket.SOCK_STREAM, flags=flags)
    return list(dict.fromkeys((family, tuple(to)) for family, _, _, _, to in rows))


def _with_port(port: int, places: list[Way]) -> list[Way]:
    return [(family, (to[0], port, *to[2:])) for family, to in places]
