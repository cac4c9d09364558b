"""TCP connections that another thread can break, so that a deadline ends a blocked call at once."""

import contextlib
import errno
import socket
import struct
import threading

from pytest_pveha.base.clock import CONNECTION_IS_LOST
from pytest_pveha.handles.wire.name_lookup import ways
from pytest_pveha.handles.wire.transport import SOCKETS, Transport

BACKSTOP = 3600.0
"""Seconds that a library may wait by itself. It decides no result: the guard's deadline comes long before."""

_LINGER_NONE = struct.pack("ii", 1, 0)
_TOO_LATE = "the deadline passed before it was connected"


class Hold:
    """The sockets on which a call may block.

    A guard calls ``sever`` at the deadline: whatever the call reads, writes or connects fails at once, and so does
    every socket that it takes later. After ``let_go`` nothing is broken any more, so the next call can use the
    connection.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._sockets: list[socket.socket] = []
        self._events: list[threading.Event] = []
        self._open = True
        self.severed = False

    def take(self, sock: socket.socket) -> None:
        """Break ``sock`` with this call; at once if the call is already severed."""
        with self._lock:
            self._sockets.append(sock)
            if self.severed:
                break_off(sock)

    def wake(self, event: threading.Event) -> None:
        """Set ``event`` when this call is severed; at once if it already is."""
        with self._lock:
            self._events.append(event)
            if self.severed:
                event.set()

    def sever(self) -> None:
        """Break every socket of the call and end its waits. Does nothing after the call has ended."""
        with self._lock:
            if not self._open:
                return
            self.severed = True
            for sock in self._sockets:
                break_off(sock)
            for event in self._events:
                event.set()

    def let_go(self) -> None:
        """End the call: a late ``sever`` does nothing."""
        with self._lock:
            self._open = False
            self._sockets.clear()
            self._events.clear()


def break_off(sock: socket.socket) -> None:
    """Wake the thread that blocks on ``sock`` with an error or an end of file; closing then sends a reset.

    Shutdown, not close: a close in one thread doesn't wake a read in another, and the descriptor's number could
    be given to another file. ``socket.socket``'s own shutdown, because that of ssl would drop the TLS layer under the
    reader.
    """
    with contextlib.suppress(OSError):
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _LINGER_NONE)
    with contextlib.suppress(OSError):
        socket.socket.shutdown(sock, socket.SHUT_RDWR)


class Address:
    """A host and port, and the transport that reaches them."""

    def __init__(self, host: str, port: int, transport: Transport = SOCKETS) -> None:
        self.host = host
        self.port = port
        self.transport = transport

    def connect(self, hold: Hold) -> socket.socket:
        """Return a socket without Nagle's delay, connected to the first of the host's addresses that accepts.

        Raises:
            OSError: no address accepts, the host has none, or the call was severed.
        """
        is_lost = CONNECTION_IS_LOST.get()
        if is_lost():  # a simulated site drops this connection, so hang until the deadline as a real one would
            severed = threading.Event()
            hold.wake(severed)
            severed.wait(BACKSTOP)
            raise ConnectionAbortedError(errno.ECONNABORTED, _TOO_LATE)
        refusal: OSError | None = None
        for family, to in ways(self.host, self.port, patience=BACKSTOP, hold=hold.wake):
            sock = self.transport.open(family, socket.SOCK_STREAM)
            try:
                # otherwise each command takes 44 ms longer: Nagle waits for the delayed ACK
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                sock.settimeout(BACKSTOP)
                hold.take(sock)
                sock.connect(to)
                if hold.severed:  # Linux reports a socket that was shut down early as connected
                    raise ConnectionAbortedError(errno.ECONNABORTED, _TOO_LATE)
            except OSError as error:
                refusal = error
                sock.close()
                if hold.severed:
                    break
            else:
                return sock
        raise refusal if refusal is not None else OSError(f"{self.host} has no address")


def reason(error: BaseException) -> str:
    """Return the cause in the system's words, without a library's wrapping."""
    if isinstance(error, OSError) and error.strerror:
        return error.strerror
    return str(error) or type(error).__name__
