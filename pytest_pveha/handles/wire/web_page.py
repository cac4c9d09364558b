"""A web page as any visitor gets it: status, content and certificate."""

import ssl
from contextlib import closing
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from urllib.parse import urlsplit

from pytest_pveha.base.clock import Clock, Deadline
from pytest_pveha.base.errors import ProtocolError, TimedOut
from pytest_pveha.handles.wire.tcp import Address, Hold
from pytest_pveha.handles.wire.tls import trusting_anybody
from pytest_pveha.handles.wire.transport import transport_of

LARGEST_PAGE = 256 * 1024
"""The most bytes of a page that are read."""

_PORTS = {"http": 80, "https": 443}


def server(url: str) -> tuple[str, int]:
    """Return host and port of the page's server."""
    parts = urlsplit(url)
    return parts.hostname or "", parts.port or _PORTS[parts.scheme]


@dataclass(frozen=True, slots=True)
class WebPage:
    """A server's answer to a GET."""

    status: int
    body: bytes = b""
    """At most ``LARGEST_PAGE`` bytes."""
    certificate: bytes = b""
    """In DER; empty without TLS."""


def get_page(url: str, clock: Clock, deadline: Deadline, *, with_body: bool = True, at: str = "") -> WebPage:
    """Return the answer to a GET of the page, over a new connection. Follows no redirect.

    It accepts any certificate: nothing secret is sent, and the page is only compared.

    Args:
        at: the address to connect to instead of the URL's host, which the request still names.

    Raises:
        OSError: no server there, or gone before an answer; TimeoutError: no answer by the deadline.
        ProtocolError: the port speaks no HTTP, or no TLS.
    """
    parts = urlsplit(url)
    hold = Hold()
    certificate = b""
    host, port = server(url)
    address = Address(at or host, port, transport_of(clock))
    path = parts.path or "/"
    if parts.query:
        path += f"?{parts.query}"
    try:
        with (
            clock.guard(deadline, hold.sever, peers=[address.port]),
            closing(HTTPConnection(address.host, address.port)) as connection,
        ):
            connection.sock = address.connect(hold)
            if parts.scheme == "https":
                connection.sock = tls = address.transport.secure(connection.sock, trusting_anybody(), host)
                hold.take(tls)
                tls.do_handshake()
                certificate = tls.getpeercert(binary_form=True) or b""
            connection.request("GET", path, headers={"Host": parts.netloc, "Connection": "close"})
            response = connection.getresponse()
            return WebPage(response.status, response.read(LARGEST_PAGE) if with_body else b"", certificate)
    except TimedOut:
        raise TimeoutError("no answer") from None
    except ConnectionError:  # http.client's RemoteDisconnected is an HTTPException, too
        raise
    except (HTTPException, ssl.SSLError) as error:
        cause = getattr(error, "reason", None) or type(error).__name__
        raise ProtocolError(f"{address.host}:{address.port} speaks no {parts.scheme}: {cause}") from None
    finally:
        hold.let_go()
