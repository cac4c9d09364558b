"""HTTPS/1.1 on a TcpPort: one thread a connection, keep-alive, PVE's own status codes and reason phrases.

The TLS handshake happens in the connection's thread, so that a client that stalls in it blocks no other. PVE's API is
in ``Answer``, not here.
"""

import contextlib
import json
import socket
import ssl
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import lru_cache
from http.server import BaseHTTPRequestHandler
from itertools import chain
from logging import getLogger
from typing import Any, cast
from urllib.parse import parse_qsl, urlsplit

from pydantic_core import to_json

from pytest_pveha.sim.servers.ports import PortState, Silence, TcpPort
from pytest_pveha.sim.thread_access import Gone

log = getLogger(__name__)

_HANDSHAKE_SECONDS = 30.0
_LARGEST_BODY = 1 << 20
_LONGEST_LINE = 1 << 16


@dataclass(slots=True)  # not frozen, which is three times as slow to make
class HttpRequest:
    """One HTTP request."""

    method: str
    path: str
    params: dict[str, str]
    """Query and body together, as PVE treats them; of a repeated key the last."""
    authorization: str
    sock: socket.socket
    token: str = ""
    """The header X-Auth-Token, of a Redfish session."""
    cookie: str = ""


@dataclass(slots=True)  # not frozen, which is three times as slow to make
class Reply:
    """The answer to a request. The reason phrase has PVE's error text."""

    status: int
    reason: str = "OK"
    body: bytes = b""
    content_type: str = "application/json;charset=UTF-8"
    headers: dict[str, str] = field(default_factory=dict)

    @classmethod
    def of(cls, document: Any, *, status: int = 200, reason: str = "OK") -> Reply:
        """Return a JSON document."""
        try:
            body = to_json(document)  # much faster for the long lists that clients poll
        except ValueError:  # a lone surrogate
            body = json.dumps(document, separators=(",", ":")).encode()
        return cls(status, reason, body)


Answer = Callable[[HttpRequest], Reply]


Tls = ssl.SSLContext | Callable[[], ssl.SSLContext]
"""A server's context, or a function that returns the one for the next connection."""


class HttpsServer:
    """Serves ``answer`` on ``port`` until closed. On Silence the client hangs, on Gone the connection closes."""

    def __init__(
        self, name: str, port: TcpPort, tls: Tls, answer: Answer, *, server: str = "pve-api-daemon/3.0"
    ) -> None:
        self.name = name
        self._server = server
        self.port = port
        self._tls = tls
        self.answer = answer

    def start(self) -> None:
        """Start to accept connections."""
        threading.Thread(target=self._accept, name=f"api-{self.name}", daemon=True).start()

    def converse(self, sock: ssl.SSLSocket) -> bool:
        """Answer the requests of one connection until it ends. Return False if the machine died meanwhile."""
        return not _Handler(sock, self.answer, self._server).silenced

    def _accept(self) -> None:
        while (sock := self.port.accept()) is not None:
            threading.Thread(target=self._serve, args=(sock,), name=f"api-{self.name}-client", daemon=True).start()

    def _serve(self, raw: socket.socket) -> None:
        sock = self._wrapped(raw)
        if sock is None:
            return
        silenced = False
        try:
            sock.settimeout(_HANDSHAKE_SECONDS)
            sock.do_handshake()
            sock.settimeout(None)
            silenced = not self.converse(sock)
        except OSError as error:  # ssl.SSLError is one: a client that is gone, or speaks no TLS
            log.debug("%s: connection ended: %s", self.name, error)
        except Exception:
            log.exception("%s: a connection's thread failed", self.name)
        if silenced or self.port.state is PortState.SILENT:
            # closing would send a FIN, and a dead machine sends nothing
            self.port.abandon(sock)
        else:
            self.port.forget(sock)
            with contextlib.suppress(OSError):
                sock.close()

    def _wrapped(self, raw: socket.socket) -> ssl.SSLSocket | None:
        """Return the connection as TLS will use it, followed by the port in the plain socket's place."""
        context = self._tls if isinstance(self._tls, ssl.SSLContext) else self._tls()
        try:
            sock = context.wrap_socket(raw, server_side=True, do_handshake_on_connect=False)
        except OSError:  # reset before it was served
            self.port.forget(raw)
            raw.close()
            return None
        self.port.track(sock)
        self.port.forget(raw)
        return sock


@lru_cache(maxsize=64)
def _decoded(field: str) -> list[tuple[str, str]]:
    """Return the key and value of a form's field, if it has any. A run sends the same script thousands of times."""
    return parse_qsl(field, keep_blank_values=True)


class _Handler(BaseHTTPRequestHandler):
    """One connection's requests, one after the other."""

    protocol_version = "HTTP/1.1"
    sys_version = ""
    wbufsize = -1

    def __init__(self, sock: ssl.SSLSocket, answer: Answer, server: str) -> None:
        self.server_version = server
        self._sock = sock
        self._answer = answer
        self.silenced = False
        self._headers: dict[str, str] = {}
        super().__init__(sock, sock.getpeername(), cast("Any", None))

    def handle_one_request(self) -> None:
        """Read one request and answer it, whatever its method: PVE decides which ones it implements."""
        self.raw_requestline = self.rfile.readline(_LONGEST_LINE)
        if not self.raw_requestline or not self.parse_request():
            self.close_connection = True
            return
        try:
            reply = self._answer(self._request())
        except Silence:
            self.silenced = self.close_connection = True
            return
        except Gone:
            self.close_connection = True
            return
        self._send(reply)

    def parse_request(self) -> bool:
        """Read the request's head; return whether it is one.

        http.server reads headers as if they were a mail's, which takes longer than most answers. It still refuses what
        is no request of HTTP/1.1.
        """
        words = self.raw_requestline.decode("latin-1").split()
        if len(words) != 3 or words[2] != self.protocol_version:
            if not super().parse_request():
                return False
            self._headers = {name.lower(): value for name, value in self.headers.items()}
            return True
        self.command, self.path, self.request_version = words
        self.requestline = " ".join(words)
        self._headers = {}
        while line := self.rfile.readline(_LONGEST_LINE).strip():
            name, _, value = line.decode("latin-1").partition(":")
            self._headers[name.lower()] = value.strip()
        self.close_connection = self._headers.get("connection", "").lower() == "close"
        return True

    def _request(self) -> HttpRequest:
        url = urlsplit(self.path)
        params = dict(parse_qsl(url.query, keep_blank_values=True))
        length = min(int(self._headers.get("content-length") or 0), _LARGEST_BODY)
        if length:
            body = self.rfile.read(length).decode("utf-8", "replace")
            if "json" in self._headers.get("content-type", ""):
                with contextlib.suppress(ValueError, AttributeError):  # what is no object has no parameters
                    params |= {key: str(value) for key, value in json.loads(body).items()}
            else:
                for key, value in chain.from_iterable(map(_decoded, body.split("&"))):
                    # an array comes as its key again and again; PVE joins them with NUL as well (AnyEvent.pm)
                    params[key] = f"{params[key]}\0{value}" if key in params else value
        token = self._headers.get("x-auth-token", "")
        cookie = self._headers.get("cookie", "")
        authorization = self._headers.get("authorization", "")
        return HttpRequest(self.command, url.path, params, authorization, self._sock, token, cookie)

    def _send(self, reply: Reply) -> None:
        self.send_response_only(reply.status, reply.reason.encode().decode("latin-1"))  # a guest may say anything
        self.send_header("Server", self.server_version)
        for name, value in reply.headers.items():
            self.send_header(name, value)
        self.send_header("Cache-Control", "max-age=0")
        self.send_header("Pragma", "no-cache")
        if reply.body:
            self.send_header("Content-Type", reply.content_type)
        self.send_header("Content-Length", str(len(reply.body)))
        self.send_header("Connection", "close" if self.close_connection else "Keep-Alive")
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(reply.body)
        self.wfile.flush()

    def log_message(self, format: str, *args: Any) -> None:
        """Log nothing: the site's truth log records what happens."""
