"""HTTPS for all clients here, over sockets that we open, check and can break at a deadline.

Libraries make the requests. This module decides where they connect, which certificate they accept, how much they read,
and that they follow no redirect.
"""

import ssl
from collections.abc import Callable, Iterator
from functools import partial
from http import HTTPStatus
from http.client import HTTPException, IncompleteRead
from io import BytesIO
from typing import Any

import requests
import requests.adapters
import urllib3
import urllib3.connection
import urllib3.connectionpool
import urllib3.exceptions

from pytest_pveha.base.errors import ProtocolError, TimedOut, printable
from pytest_pveha.handles.wire import redaction
from pytest_pveha.handles.wire.tcp import Address, Hold
from pytest_pveha.handles.wire.tls import Trust, open_tls


class KeptConnection:
    """The connection of one thread to one server: at most one is kept, for one call at a time."""

    def __init__(self, address: Address, trust: Trust, context: ssl.SSLContext) -> None:
        self.address = address
        self.origin = f"https://{bracketed(address.host)}:{address.port}"
        self._trust = trust
        self._context = context
        self._hold = Hold()
        self._ready: ssl.SSLSocket | None = None

    def begin(self) -> Callable[[], None]:
        """Begin a new call; return the function that breaks it."""
        self._hold = Hold()
        return self._hold.sever

    def end(self) -> None:
        """End the call, and drop the connection if it was broken."""
        self._hold.let_go()
        if self._hold.severed:
            self.close()

    def reopen(self) -> None:
        """Open a fresh connection for the next request."""
        self.close()
        self._ready = open_tls(self.address, self._trust, self._context, self._hold)

    def connection(self) -> ssl.SSLSocket:
        """Return the connection for the next request."""
        ready = self._ready
        self._ready = None
        if ready is None:
            return open_tls(self.address, self._trust, self._context, self._hold)
        return ready

    def sending(self, sock: ssl.SSLSocket) -> None:
        """Make the deadline break ``sock``: a request is about to be written to it."""
        self._hold.take(sock)

    def close(self) -> None:
        """Close the connection."""
        if self._ready is not None:
            self._ready.close()
            self._ready = None


class Adapter(requests.adapters.HTTPAdapter):
    """Uses our connections, reads whole answers up to a limit, and refuses redirects.

    Args:
        who: the server's name in messages.
        largest: most bytes of one reply.
        what: what the server isn't, if its answer is unusable, such as ``no PVE API``.
    """

    def __init__(self, line: KeptConnection, *, who: str, largest: int, what: str) -> None:
        self._kept = line
        self._who = who
        self._largest = largest
        self._what = what
        self._pool: Any = None
        super().__init__(pool_connections=1, pool_maxsize=1)

    def init_poolmanager(self, *args: Any, **kwargs: Any) -> None:
        super().init_poolmanager(*args, **kwargs)
        pools = {"https": partial(_Pool, line=self._kept)}
        self.poolmanager.pool_classes_by_scheme = pools

    def get_connection_with_tls_context(self, request: Any, verify: Any, proxies: Any = None, cert: Any = None) -> Any:
        """Return the only pool. Looking it up each time would take as long as the request."""
        if self._pool is None:
            self._pool = super().get_connection_with_tls_context(request, verify, proxies, cert)
        return self._pool

    def close(self) -> None:
        """Close the connection; the next request opens a new one."""
        self._pool = None
        super().close()

    def cert_verify(self, conn: Any, url: str, verify: Any, cert: Any) -> None:
        """Do nothing: ``open_tls`` checks the certificate, not requests' CA bundle."""

    def build_response(self, req: requests.PreparedRequest, resp: Any) -> requests.Response:
        """Read the whole body now, while the deadline applies. Raises ProtocolError for a redirect or a huge body."""
        response = super().build_response(req, resp)
        if HTTPStatus.MULTIPLE_CHOICES <= response.status_code < HTTPStatus.BAD_REQUEST:
            resp.close()
            raise redirected(self._who, response.status_code, response.headers.get("Location"), self._what)
        body = resp.read(self._largest + 1, decode_content=True)
        if len(body) > self._largest:
            resp.close()
            raise too_large(self._who, response.status_code, self._largest)
        resp.release_conn()
        response.raw = BytesIO(body)
        return response


class _Pool(urllib3.connectionpool.HTTPSConnectionPool):
    def __init__(self, *args: Any, line: KeptConnection, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.ConnectionCls = partial(_Connection, line=line)  # type: ignore[assignment]


class _Connection(urllib3.connection.HTTPSConnection):
    """urllib3's connection, over a socket that we opened, checked and can break."""

    def __init__(self, *args: Any, line: KeptConnection, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._kept = line

    def connect(self) -> None:
        self.sock = self._kept.connection()
        self.is_verified = True

    def request(self, *args: Any, **kwargs: Any) -> None:
        self._kept.sending(self.sock)  # type: ignore[arg-type]
        super().request(*args, **kwargs)


def redirected(who: str, status: int, location: str | None, what: str) -> ProtocolError:
    return ProtocolError(f"{who} redirects to {redaction.scrub(location or 'nowhere')}: that is {what}", status=status)


def too_large(who: str, status: int, largest: int) -> ProtocolError:
    return ProtocolError(f"{who} answers more than {largest >> 20} MiB", status=status)


def causes(error: BaseException) -> Iterator[BaseException]:
    """Yield ``error`` and the errors that libraries wrapped in it, outermost first."""
    seen: list[BaseException] = []
    queue = [error]
    while queue:
        here = queue.pop(0)
        if any(here is known for known in seen):
            continue
        seen.append(here)
        yield here
        inner = [getattr(here, "reason", None), *here.args, here.__cause__]
        queue.extend(cause for cause in inner if isinstance(cause, BaseException))


def root(error: BaseException) -> BaseException:
    """Return the innermost error."""
    *_, last = causes(error)
    return last


def protocol_error(who: str, path: str, error: BaseException) -> ProtocolError | None:
    """Return the ProtocolError that a library's error means, judged by its causes; None if it means something else."""
    cause = root(error)
    if isinstance(cause, IncompleteRead | urllib3.exceptions.IncompleteRead):
        return ProtocolError(f"{who} cut its answer to {path} off: {cause}")
    if hung_up(cause) or isinstance(cause, TimedOut):
        return None
    http_errors = HTTPException | urllib3.exceptions.HTTPError | ssl.SSLError | requests.RequestException
    if isinstance(cause, http_errors) or (not isinstance(cause, OSError) and isinstance(error, http_errors)):
        text = " ".join(redaction.scrub(str(cause)).split())
        what = f"{type(cause).__name__}: {printable(text)[:200]}"
        return ProtocolError(f"{who} answered something that is not HTTP as we know it ({what})")
    return None


def hung_up(cause: BaseException) -> bool:
    """Return whether the server refused the connection, or ended it without an answer."""
    return isinstance(cause, ConnectionError | ssl.SSLEOFError | ssl.SSLZeroReturnError)


def bracketed(host: str) -> str:
    """Return the host as a URL has it."""
    return f"[{host}]" if ":" in host and not host.startswith("[") else host
