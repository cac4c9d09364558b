"""Ports on loopback that can be open, refusing or silent, like those of a living, a booting and a dead machine.

A silent TCP port demands a TTL that no packet on loopback has, of the listener and of every connection it accepted:
SYNs are lost, and it sends neither ACK nor RST. A silent UDP port has a "drop everything" BPF filter. Neither needs a
privilege, whereas such a filter on a TCP socket may (CAP_NET_ADMIN, seen on Linux 6.18.44). A refusing port is a bound
socket that doesn't listen.

Source: ip(7), IP_MINTTL; socket(7) and tcp(7), SO_ATTACH_FILTER, TCP_DEFER_ACCEPT; Linux net/ipv4/tcp_ipv4.c,
tcp_v4_rcv (min_ttl), and Documentation/networking/filter.rst.
"""

import contextlib
import ctypes
import errno
import socket
import struct
import threading
from enum import Enum

from pytest_pveha.sim.thread_access import Gone

IP_MINTTL = 21
"""The socket option that drops packets with a lower TTL; 0: none."""
MOST = 255
"""More than the TTL of local packets: net.ipv4.ip_default_ttl, 64 unless someone changed it."""

SO_ATTACH_FILTER = 26
SO_DETACH_FILTER = 27
BPF_RET_K = 0x06

_DEFER_SECONDS = 30
_BACKLOG = 4096


class Silence(Gone):
    """The machine died while it answered: the connection stays open without a word until it boots again."""


class PortState(Enum):
    """What a client meets at a port."""

    OPEN = "open"
    REFUSING = "refusing"
    SILENT = "silent"
    CLOSED = "closed"


class _SockFprog(ctypes.Structure):
    _fields_ = (("length", ctypes.c_ushort), ("filter", ctypes.c_void_p))


_DROP_ALL = ctypes.create_string_buffer(struct.pack("=HBBI", BPF_RET_K, 0, 0, 0), 8)
_DROP_ALL_PROGRAM = bytes(_SockFprog(1, ctypes.addressof(_DROP_ALL)))
_LIBC = ctypes.CDLL(None, use_errno=True)


def mute(sock: socket.socket) -> None:
    """Discard everything that ``sock`` receives. Do nothing if it is already closed."""
    if sock.fileno() == -1:
        return
    if sock.type == socket.SOCK_STREAM:
        sock.setsockopt(socket.IPPROTO_IP, IP_MINTTL, MOST)
    else:
        sock.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, _DROP_ALL_PROGRAM)


def unmute(sock: socket.socket) -> None:
    """Receive again what arrives for ``sock``; harmless if it did."""
    with contextlib.suppress(OSError):
        if sock.type == socket.SOCK_STREAM:
            sock.setsockopt(socket.IPPROTO_IP, IP_MINTTL, 0)
        else:
            sock.setsockopt(socket.SOL_SOCKET, SO_DETACH_FILTER, 0)


def reset(sock: socket.socket) -> None:
    """Send the peer of an established connection a RST; a thread blocked on ``sock`` wakes with an error.

    ``close()`` wouldn't do: while another thread reads the socket, the connection stays up. Dissolving the
    association (connect to AF_UNSPEC) resets it at once; where a kernel refuses that, shutdown at least ends it.
    """
    with contextlib.suppress(OSError):
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        nowhere = struct.pack("=H14x", socket.AF_UNSPEC)
        if _LIBC.connect(sock.fileno(), nowhere, len(nowhere)) != 0:
            sock.shutdown(socket.SHUT_RDWR)


class TcpPort:
    """One TCP port of a simulated machine, kept for the site's life whatever state it is in.

    Args:
        defer_accept: the kernel alone answers handshakes and nothing queues, so nobody needs to accept.
        state: what a peer meets at first.
    """

    def __init__(
        self, host: str = "127.0.0.1", *, defer_accept: bool = False, port: int = 0, state: PortState = PortState.OPEN
    ) -> None:
        self.host = host
        self._defer_accept = defer_accept
        self._lock = threading.RLock()
        self._changed = threading.Condition(self._lock)
        self._accepted: set[socket.socket] = set()
        self._abandoned: set[socket.socket] = set()
        self._listener: socket.socket | None = None
        # keeps the port ours while nobody listens, so that no client of this machine is given it
        self._reserve = self._bound(port)
        self.port: int = self._reserve.getsockname()[1]
        self.state = PortState.REFUSING
        if state is not PortState.REFUSING:
            self.revive()
        if state is PortState.SILENT:
            self.silence()

    @property
    def address(self) -> tuple[str, int]:
        """The address for clients."""
        return self.host, self.port

    def silence(self) -> None:
        """Drop everything that arrives, on the listener and on all accepted connections."""
        with self._changed:
            if self.state in (PortState.CLOSED, PortState.SILENT):
                return
            # a SYN must be lost, not refused: a listener has to stand behind the filter
            listener = self._listener or self._listen(muted=True)
            mute(listener)
            for sock in self._alive():
                mute(sock)
            self.state = PortState.SILENT
            self._changed.notify_all()

    def revive(self) -> None:
        """Open the port, as after a boot: accept new connections, and reset the old ones."""
        with self._changed:
            if self.state is PortState.CLOSED:
                return
            was_silent = self.state is PortState.SILENT
            if was_silent:
                self._reset_accepted()
            if self._listener is None:
                self._listen()
            elif was_silent:
                self._drop_backlog(self._listener)
                unmute(self._listener)
            self.state = PortState.OPEN
            self._changed.notify_all()

    def refuse(self, *, keep: bool = False) -> None:
        """Refuse connections, as a running machine without a listener; reset or keep those accepted before.

        Connections from before the machine's death are reset in any case.
        """
        with self._changed:
            if self.state is PortState.CLOSED:
                return
            if self.state is PortState.SILENT or not keep:
                self._reset_accepted()
            self._stop_listening()
            self.state = PortState.REFUSING
            self._changed.notify_all()

    def close(self) -> None:
        """Close the port; a thread in ``accept`` gets None."""
        with self._changed:
            if self.state is PortState.CLOSED:
                return
            self._reset_accepted()
            self._stop_listening()
            self._reserve.close()
            self.state = PortState.CLOSED
            self._changed.notify_all()

    def move(self, host: str) -> None:
        """Listen on another address from now on, in the same state. The old one refuses connections."""
        with self._changed:
            if self.state is PortState.CLOSED:
                return
            self.host = host
            if self._listener is not None:
                self._stop_listening()
                self._listen(muted=self.state is PortState.SILENT)
            self._changed.notify_all()

    def track(self, sock: socket.socket) -> None:
        """Let ``sock`` share the port's state from now on; if the port is silent, the connection is, too."""
        with self._lock:
            self._alive()
            self._accepted.add(sock)
            if self.state is PortState.SILENT:
                mute(sock)
            elif self.state is not PortState.OPEN:
                reset(sock)

    def forget(self, sock: socket.socket) -> None:
        """Stop tracking ``sock``; call it before you close the socket."""
        with self._lock:
            self._accepted.discard(sock)

    def abandon(self, sock: socket.socket) -> None:
        """Stop serving ``sock`` without closing it: it stays silent until the port resets it."""
        with self._lock:
            self._accepted.discard(sock)
            if self.state is PortState.CLOSED:
                sock.close()
            elif sock.fileno() != -1:
                self._abandoned.add(sock)
                mute(sock)

    def accept(self) -> socket.socket | None:
        """Return the next connection, tracked and without Nagle's delay; None once the port is closed.

        The listener changes with the port's state; the caller's thread need not know.
        """
        while True:
            with self._changed:
                while self._listener is None:
                    if self.state is PortState.CLOSED:
                        return None
                    self._changed.wait()
                listener = self._listener
            try:
                sock, _ = listener.accept()
            except OSError:  # shut down: refusing, reopened or closed by now; or its backlog is being dropped
                with self._changed:  # whoever changes the port has done so
                    continue
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.track(sock)
            return sock

    def _bound(self, port: int) -> socket.socket:
        sock = socket.socket(socket.AF_INET, socket.SOCK_STREAM | socket.SOCK_CLOEXEC)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            sock.bind((self.host, port))
        except OSError:
            sock.close()
            raise
        return sock

    def _listen(self, *, muted: bool = False) -> socket.socket:
        listener = self._bound(self.port)
        if self._defer_accept:
            listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_DEFER_ACCEPT, _DEFER_SECONDS)
        if muted:
            mute(listener)
        listener.listen(_BACKLOG)
        self._listener = listener
        return listener

    def _stop_listening(self) -> None:
        """Stop listening, and wake a thread in accept(). A listener that was shut down is never used again."""
        listener = self._listener
        self._listener = None
        if listener is not None:
            with contextlib.suppress(OSError):
                listener.shutdown(socket.SHUT_RDWR)
            listener.close()

    def _alive(self) -> list[socket.socket]:
        self._accepted = {sock for sock in self._accepted if sock.fileno() != -1}
        return list(self._accepted)

    def _reset_accepted(self) -> None:
        for sock in [*self._alive(), *self._abandoned]:
            unmute(sock)
            reset(sock)
        for sock in self._abandoned:  # the others belong to the threads that serve them
            sock.close()
        self._accepted.clear()
        self._abandoned.clear()

    @staticmethod
    def _drop_backlog(listener: socket.socket) -> None:
        """Reset connections that were established before the machine's death and never accepted."""
        timeout = listener.gettimeout()
        listener.setblocking(False)
        try:
            while True:
                sock, _ = listener.accept()
                unmute(sock)
                reset(sock)
                sock.close()
        except OSError:
            pass
        finally:
            listener.settimeout(timeout)


class UdpPort:
    """One UDP port of a simulated machine: heard, or silent.

    The site and its clients know a port by its number alone, so this one also holds the TCP port with its number.
    """

    def __init__(self, host: str = "127.0.0.1") -> None:
        self.host = host
        self.sock, self._reserve = _udp_and_tcp(host)
        self.port: int = self.sock.getsockname()[1]
        self.state = PortState.OPEN

    @property
    def address(self) -> tuple[str, int]:
        """The address for clients."""
        return self.host, self.port

    def silence(self) -> None:
        """Drop datagrams, including those not yet read."""
        if self.state is PortState.OPEN:
            mute(self.sock)
            self.drain()
            self.state = PortState.SILENT

    def revive(self) -> None:
        """Receive datagrams again."""
        if self.state is PortState.SILENT:
            unmute(self.sock)
            self.state = PortState.OPEN

    def drain(self) -> None:
        """Discard what arrived and wasn't read."""
        with contextlib.suppress(OSError):
            while True:
                self.sock.recv(1, socket.MSG_DONTWAIT)

    def close(self) -> None:
        """Close the port; a thread in ``recvfrom`` wakes."""
        if self.state is not PortState.CLOSED:
            self.state = PortState.CLOSED
            with contextlib.suppress(OSError):
                self.sock.shutdown(socket.SHUT_RDWR)
            self.sock.close()
            self._reserve.close()


def _udp_and_tcp(host: str) -> tuple[socket.socket, socket.socket]:
    """Return a UDP and a TCP socket that are bound to the same free number."""
    while True:
        with contextlib.ExitStack() as opened:
            udp = opened.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC))
            tcp = opened.enter_context(socket.socket(socket.AF_INET, socket.SOCK_STREAM | socket.SOCK_CLOEXEC))
            udp.bind((host, 0))
            try:
                tcp.bind(udp.getsockname())
            except OSError as error:
                if error.errno != errno.EADDRINUSE:
                    raise
            else:
                opened.pop_all()
                return udp, tcp
