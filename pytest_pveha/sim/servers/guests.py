"""The applications in guests: TCP ports whose handshakes the kernel answers alone, and a page for GET requests."""

import contextlib
import ssl
import threading
from collections.abc import Callable
from http import HTTPStatus

from pytest_pveha.sim.servers.ports import PortState, TcpPort

_HANDSHAKE_SECONDS = 5.0
"""Real seconds for which a TLS client may keep the port's only thread waiting."""


def http_reply(status: HTTPStatus, page: str) -> bytes:
    body = page.encode()
    return f"HTTP/1.1 {status} {status.phrase}\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body


class GuestPort(TcpPort):
    """A guest's application port: open, refusing while the guest boots, silent while it has no running process.

    With TCP_DEFER_ACCEPT a probe that connects and resets never queues and wakes no thread. A connection that sends or
    ends in good order does queue. A thread serves those, because a full queue would look like silence.

    Args:
        status: returns the status of an answer to GET.
        page: returns the text that comes with it.
        tls: returns the context for a new connection; None: the port speaks plain HTTP.
    """

    def __init__(
        self,
        vmid: int,
        *,
        host: str = "127.0.0.1",
        state: PortState = PortState.OPEN,
        status: Callable[[], HTTPStatus] = lambda: HTTPStatus.OK,
        page: Callable[[], str] = lambda: "",
        tls: Callable[[], ssl.SSLContext] | None = None,
    ) -> None:
        super().__init__(host, defer_accept=True, state=state)
        self._status = status
        self._page = page
        self._tls = tls
        threading.Thread(target=self._serve, name=f"guest-{vmid}", daemon=True).start()

    def _serve(self) -> None:
        while (sock := self.accept()) is not None:
            with contextlib.suppress(OSError):
                sock.settimeout(0 if self._tls is None else _HANDSHAKE_SECONDS)
                if self._tls is not None:
                    sock = self._tls().wrap_socket(sock, server_side=True, do_handshake_on_connect=False)
                    self.track(sock)
                if sock.recv(4096).startswith(b"GET "):
                    sock.settimeout(None)
                    sock.sendall(http_reply(self._status(), self._page()))
            self.forget(sock)
            sock.close()
