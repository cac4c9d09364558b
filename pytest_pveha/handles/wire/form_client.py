"""Forms and queries over a kept HTTPS connection, with the standard library's client.

A run sends tens of thousands of small requests, and requests with urllib3 would need three times the CPU for them.
"""

import select
import weakref
import zlib
from collections.abc import Callable, Mapping
from functools import lru_cache
from http import HTTPStatus
from http.client import HTTPS_PORT, HTTPConnection, HTTPException, HTTPResponse, IncompleteRead
from ssl import SSLSocket
from typing import Any, NamedTuple
from urllib.parse import quote, quote_plus, urlencode

from pytest_pveha.handles.wire.https import KeptConnection, redirected, too_large

_IN_A_URL = "!$%&'()*+,/:;=?@[]~"
"""The characters that a path keeps besides letters and digits (RFC 3986 §2.2)."""
_HEADERS = {
    "User-Agent": "pytest-pveha",
    "Accept": "application/json",
    "Accept-Encoding": "identity",
    "Connection": "keep-alive",
}
_FORM = {"Content-Type": "application/x-www-form-urlencoded"}
_GZIP_OR_ZLIB = zlib.MAX_WBITS | 32
_quoted = lru_cache(maxsize=64)(quote_plus)
"""A run sends the same script into a guest thousands of times."""


class Response(NamedTuple):
    """A whole answer. The first fields have the names that proxmoxer reads."""

    status_code: int
    reason: str
    content: bytes
    url: str
    content_type: str = ""

    @property
    def is_page(self) -> bool:
        """Whether it is a web page, whatever its status."""
        return "html" in self.content_type or self.content.lstrip()[:1] == b"<"


class FormClient:
    """One thread's requests to one server. It uses no proxy, and follows no redirect.

    Args:
        authorization: returns the value of that header.
        who: the server's name in messages.
        largest: most bytes of one reply.
        what: what the server isn't, if its answer is unusable, such as ``no PVE API``.
    """

    def __init__(
        self, line: KeptConnection, authorization: Callable[[], str], *, who: str, largest: int, what: str
    ) -> None:
        self._connection = _Connection(line.address.host, line.address.port)
        weakref.finalize(self, self._connection.close)  # not everybody closes a client
        self._kept = line
        """Opens the TLS socket for ``_connection``, and breaks it at a call's deadline."""
        self._authorization = authorization
        """Returns the value of that header."""
        self._who = who
        self._largest = largest  # most bytes of a reply
        self._what = what  # for messages about an unusable reply, such as "no PVE API"

    def request(
        self, method: str, url: str, data: Mapping[str, Any] | None, params: Mapping[str, Any] | None
    ) -> Response:
        """Send ``data`` as a form, and ``params`` as the query. A list repeats its key.

        Raises ProtocolError for a redirect or a huge answer, and otherwise the errors of a socket and of http.client.
        """
        target = quote(url.removeprefix(self._kept.origin), safe=_IN_A_URL)
        if params:
            target += ("&" if "?" in target else "?") + urlencode(params, doseq=True)
        headers = {**_HEADERS, "Authorization": self._authorization(), **(_FORM if data else {})}
        body = None if method == "GET" else urlencode(data or {}, doseq=True, quote_via=_quoted).encode()
        try:
            self._connect()
            self._connection.request(method, target, body, headers)
            with self._connection.getresponse() as answer:
                content = self._content(answer)
        except BaseException:
            self.close()  # the rest of this answer may still come
            raise
        return Response(answer.status, answer.reason, content, url, answer.headers.get("Content-Type", ""))

    def _connect(self) -> None:
        """Connect, unless a connection is kept. If one is readable before our request, the server has ended it."""
        connection = self._connection
        if connection.sock is not None:
            waiting = select.poll()
            waiting.register(connection.sock, select.POLLIN)
            if waiting.poll(0):
                connection.close()
        if connection.sock is None:
            connection.sock = self._kept.connection()
        self._kept.sending(connection.sock)

    def _content(self, answer: HTTPResponse) -> bytes:
        """Return the reply's whole body, unpacked. Raises for a redirect, or a body that is huge or cut off."""
        if HTTPStatus.MULTIPLE_CHOICES <= answer.status < HTTPStatus.BAD_REQUEST:
            raise redirected(self._who, answer.status, answer.headers.get("Location"), self._what)
        content = answer.read(self._largest + 1)
        if len(content) > self._largest:
            raise too_large(self._who, answer.status, self._largest)
        if answer.length:  # bytes of the announced length are missing
            raise IncompleteRead(content, answer.length)
        if answer.headers.get("Content-Encoding", "").lower() in ("gzip", "deflate"):  # a reverse proxy may insist
            content = _unpacked(content, self._largest + 1)
            if len(content) > self._largest:
                raise too_large(self._who, answer.status, self._largest)
        return content

    def close(self) -> None:
        """Close the connection; the next request opens a new one."""
        self._connection.close()


def _unpacked(content: bytes, most: int) -> bytes:
    try:
        return zlib.decompressobj(_GZIP_OR_ZLIB).decompress(content, most)
    except zlib.error:
        pass
    raise HTTPException("the answer is not compressed as its header says")


class _Connection(HTTPConnection):
    """http.client's connection, over a socket that we opened, checked and can break."""

    sock: SSLSocket | None
    default_port = HTTPS_PORT
    auto_open = 0
