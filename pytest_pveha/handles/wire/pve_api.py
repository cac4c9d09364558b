"""The PVE REST API by proxmoxer: several endpoints, one token, a deadline for every call.

Reads go to the endpoint that answered last, and to the next one if it is gone or shows an unknown certificate. Writes
are sent at most once: each opens its own connection, and may choose another endpoint only until it has one.
"""

import json
import re
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache, partial
from http import HTTPStatus
from itertools import chain
from typing import Any, NoReturn
from urllib.parse import quote

import tenacity
from proxmoxer.core import SERVICES, ProxmoxResource, ResourceException
from pydantic_core import from_json

from pytest_pveha.base.clock import READ, Clock, Deadline, Instant
from pytest_pveha.base.errors import (
    AuthRefused,
    ProtocolError,
    ReplyLost,
    SiteError,
    TimedOut,
    TokenRefused,
    UnknownCertificate,
    Unreachable,
    UsageError,
    printable,
)
from pytest_pveha.base.passes import forget, once_per_pass
from pytest_pveha.handles.wire import ceph_json, redaction, transcript
from pytest_pveha.handles.wire.form_client import FormClient, Response
from pytest_pveha.handles.wire.https import KeptConnection, hung_up, protocol_error, root
from pytest_pveha.handles.wire.tcp import Address, reason
from pytest_pveha.handles.wire.tls import Trust
from pytest_pveha.handles.wire.transcript_secrets import safe_parameter
from pytest_pveha.handles.wire.transport import ApiConnection, Caller, DirectTransport, transport_of
from pytest_pveha.terms.site_size import MOST_GUESTS

LARGEST_REPLY = 16 * 1024 * 1024
"""Most bytes of one reply: twenty times that of a cluster with a thousand guests. Python's objects take
up to twenty times as much as the text."""

_LONGEST_TEXT = 1000
"""Most characters of an error's text in a message."""

TRY_SECONDS = 5.0
"""Most seconds to wait for an endpoint while there are others."""

LISTING = 130.0
"""Seconds for reading what a storage holds. PVE gives a backup server 120 (pve-storage 9.1.7, PBSPlugin.pm)."""
_TRY_LISTING = 35.0
"""Most seconds of these for one of several endpoints. pveproxy itself answers 596 after 30 (seen on 9.2)."""
TASK_STARTED = "task started"
QUEUED = "queued for HA"
_HA_MOVE = re.compile(r"POST /cluster/ha/resources/[^/]+/(?:migrate|relocate)")
_LISTINGS = re.compile(r"/nodes/[^/]+/(?:storage/[^/]+/content|vzdump/extractconfig)|/admin/datastore/[^/]+/snapshots")

_REPLY_LOST = 596
NODE_UNREACHABLE = frozenset({595, 596, 597, 599})
"""A PVE proxy's statuses, with an empty body, if the node that it forwards to is gone (AnyEvent::HTTP)."""

_NOT_CONNECTED = 595

_PROXY_PHASE = {
    595: "it cannot be connected to",
    596: "the connection to it broke before an answer",
    597: "the connection to it broke within the answer",
    599: "the request to it failed",
}

WHOLE_LOG = "1000000"
"""The ``limit`` with which a log has all its lines. Otherwise PVE sends the first 50 (pve-manager, API2/Tasks.pm)."""


@dataclass(frozen=True, slots=True)
class Endpoint:
    """The API of one node; ``name`` stands in replies and is what ``at=`` takes."""

    name: str
    host: str
    port: int = 8006


@dataclass(frozen=True, slots=True)
class Reply:
    """An endpoint's answer, and the two moments between which it was true."""

    value: Any
    endpoint: str
    asked_at: Instant
    answered_at: Instant


@lru_cache(maxsize=8 * MOST_GUESTS, typed=True)  # probes ask for each guest's path every few seconds
def api_path(*segments: str | int) -> str:
    """Return the path of these segments, each quoted: ``api_path("nodes", "pve1", "status")``.

    No other code may put a name into a path. ``:`` stays as it is, so that ``vm:101`` stays readable.
    """
    if any(str(segment) in ("", ".", "..") for segment in segments):
        raise UsageError(f"API: {segments!r} is no path: a segment is empty or dots")
    return "".join(f"/{quote(str(segment), safe=':@!,')}" for segment in segments)


def may_be_secret(text: str) -> bool:
    """Return whether that text can be sent as a token's secret."""
    return re.fullmatch("[!-~]+", text) is not None


def usual_seconds(path: str) -> float:
    """Return how long a GET without a deadline may take."""
    return LISTING if _LISTINGS.fullmatch(path) else READ


class PveApi:
    """The API of a cluster.

    Several threads may use it: each has its own connections, so the deadline of one breaks no call of another.

    Args:
        endpoints: in the order to try them; at least two, or the loss of a node is the loss of the API.
        token_id: ``USER@REALM!TOKEN``.
        secret: returns the token's secret; called once, at the first request.
        trust: for all endpoints, or by endpoint name.
        service: ``PVE`` or ``PBS``, which differ in login and errors.
    """

    def __init__(
        self,
        endpoints: Sequence[Endpoint],
        token_id: str,
        secret: Callable[[], str],
        trust: Trust | Mapping[str, Trust],
        clock: Clock,
        *,
        service: str = "PVE",
    ) -> None:
        if not endpoints:
            raise UsageError("API: no endpoint is given")
        if not re.fullmatch(r"[^@!\s]+@[^@!\s]+![^@!\s]+", token_id):
            raise UsageError(f"API: {token_id!r} is no token id; write it as USER@REALM!TOKEN")
        redaction.install()
        self._clock = clock
        self._transport = transport_of(clock)
        self._token = _Token(token_id, secret)
        self._service = service
        self._servers = [
            _Server(endpoint, trust if isinstance(trust, Trust) else trust[endpoint.name]) for endpoint in endpoints
        ]
        self._current = 0
        """The index in ``_servers`` of the endpoint that answered last."""
        self._shunned: dict[str, frozenset[str]] = {}
        """A reason → the endpoints to avoid for that reason."""
        self._distrusted: dict[str, str] = {}
        """Each endpoint that showed an unknown certificate → the error's text."""
        self._lock = threading.Lock()
        self._connections: dict[Caller, list[_Connection]] = {}
        """Each thread → its own connections, in the order of ``_servers``."""
        # Only a connection that was reset is tried again at once (the server may have closed a kept one just then);
        # waits and measurements never go through tenacity, which cannot follow our Clock.
        self._further_attempts = tenacity.Retrying(
            stop=tenacity.stop_after_attempt(2),
            retry=tenacity.retry_if_exception_type(_Reset),
            wait=tenacity.wait_none(),
            sleep=clock.sleep,
            reraise=True,
        )

    def get(self, path: str, /, *, deadline: Deadline | None = None, at: str | None = None, **params: Any) -> Reply:
        """Return the answer to a GET. Asks the next endpoint if one is gone. A pass sends each GET only once.

        Args:
            path: below ``/api2/json``, e.g. ``/cluster/status``; names go in by ``api_path``.
            at: the only endpoint to ask. It may use the whole deadline, as a single endpoint may; otherwise each has
                ``TRY_SECONDS``, or more for a storage's content without a deadline.

        Raises:
            Unreachable: no endpoint answered, or the one that did says that the path's node is gone.
            AuthRefused: certificate, token or privilege.
            ProtocolError: an error of the API, with its ``status``; or an answer that isn't one of the API.
        """
        seconds_each = _TRY_LISTING if deadline is None and _LISTINGS.fullmatch(path) else TRY_SECONDS
        return once_per_pass(
            (self, path, at, repr(sorted(params.items()))),
            lambda: self._read_from_any(
                "GET", path, params, deadline or self._clock.deadline(usual_seconds(path)), at, seconds_each
            ),
        )

    def query(self, path: str, /, *, deadline: Deadline | None = None, at: str | None = None, **params: Any) -> Reply:
        """Return the answer to a POST that changes nothing, such as an agent's ping.

        Uses a kept connection, repeats the request if that had died, and raises errors as ``get`` does.
        """
        return self._read_from_any("POST", path, params, deadline or self._clock.deadline(READ), at)

    def post(self, path: str, /, *, deadline: Deadline, at: str | None = None, **params: Any) -> Reply:
        """Send a POST once. Errors as in ``get``; Unreachable says whether the request may have been carried out."""
        return self._write_once("POST", path, params, deadline, at)

    def put(self, path: str, /, *, deadline: Deadline, at: str | None = None, **params: Any) -> Reply:
        """Send a PUT once. Errors as in ``get``; Unreachable says whether the request may have been carried out."""
        return self._write_once("PUT", path, params, deadline, at)

    def delete(self, path: str, /, *, deadline: Deadline, at: str | None = None, **params: Any) -> Reply:
        """Send a DELETE once. Errors as in ``get``; Unreachable says whether the request may have been carried out."""
        return self._write_once("DELETE", path, params, deadline, at)

    @property
    def clock(self) -> Clock:
        return self._clock

    @property
    def user(self) -> str:
        """The token's id, ``USER@REALM!TOKEN``, as tasks show who started them."""
        return repr(self._token)

    @property
    def endpoints(self) -> tuple[Endpoint, ...]:
        """The endpoints, in their order."""
        return tuple(server.endpoint for server in self._servers)

    def shun(self, because: str, names: frozenset[str]) -> None:
        """Avoid these endpoints while there are others, unless ``at`` names them. An empty set ends that reason."""
        self._shunned[because] = names

    @property
    def shunned(self) -> frozenset[str]:
        """The endpoints that are avoided, for whatever reason."""
        return frozenset().union(*self._shunned.values())

    @property
    def distrusted(self) -> Mapping[str, str]:
        """The endpoints that have shown an unknown certificate, each with the refusal's text."""
        return dict(self._distrusted)

    def close(self) -> None:
        """Close all connections. The next call opens one again."""
        with self._lock:
            connections = self._connections
            self._connections = {}
        for connection in chain.from_iterable(connections.values()):
            connection.close()

    def _candidates(self, at: str | None) -> list[int]:
        """Return the indexes of the endpoints to try: the one called ``at``, or else all that aren't shunned.

        The one that answered last comes first. If all are shunned, all are returned.
        """
        count = len(self._servers)
        if at is None:
            in_turn = [(self._current + step) % count for step in range(count)]
            shunned = self.shunned
            if not shunned:
                return in_turn
            return [index for index in in_turn if self._servers[index].endpoint.name not in shunned] or in_turn
        named = [index for index, server in enumerate(self._servers) if server.endpoint.name == at]
        if not named:
            known = ", ".join(server.endpoint.name for server in self._servers)
            raise UsageError(f"API: there is no endpoint {at!r}; the inventory has {known}")
        return named

    def _tries(
        self, at: str | None, deadline: Deadline, failures: list[str], seconds_each: float = TRY_SECONDS
    ) -> Iterator[tuple[int, Deadline]]:
        """Yield the index and deadline of each endpoint to try. Add to ``failures`` if the time runs out."""
        candidates = self._candidates(at)
        for index in candidates:
            if deadline.expired():
                failures.append("the deadline has passed")
                return
            yield index, deadline if len(candidates) == 1 else deadline.sooner(seconds_each)

    def _read_from_any(
        self,
        method: str,
        path: str,
        params: Mapping[str, Any],
        deadline: Deadline,
        at: str | None,
        seconds_each: float = TRY_SECONDS,
    ) -> Reply:
        """Send a request that changes nothing to one endpoint after the other, and remember the one that answers."""
        failures: list[str] = []
        for index, limit in self._tries(at, deadline, failures, seconds_each):
            try:
                reply = self._read(self._connection_to(index), method, path, params, limit)
            except _NodeGone as failure:
                if failure.node is not None:  # no other endpoint would reach that node either
                    raise failure.public(str(failure)) from None
                failures.append(str(failure))
            except (_Gone, UnknownCertificate) as failure:
                failures.append(str(failure))
            else:
                self._current = index
                return reply
        raise self._none_left(f"{method} {path}: no API endpoint answered", failures)

    def _none_left(self, what: str, failures: list[str]) -> SiteError:
        """Return the error when every endpoint has failed. Unknown certificates alone are no outage."""
        if set(failures) <= set(self.distrusted.values()):
            return UnknownCertificate(" ".join(dict.fromkeys(failures)))
        return Unreachable(f"{what}: {'; '.join(failures)}")

    def _site_error(self, connection: _Connection, error: Exception, path: str = "") -> SiteError:
        """Return the SiteError for that error, and remember an endpoint that has shown an unknown certificate."""
        failure = connection.meaning(error, path)
        if isinstance(failure, UnknownCertificate):
            self._distrusted[connection.server.endpoint.name] = str(failure)
        return failure

    def _read(
        self, connection: _Connection, method: str, path: str, params: Mapping[str, Any], deadline: Deadline
    ) -> Reply:
        """Send a request that changes nothing, and repeat it up to twice if the connection was reset."""
        with suppress(_Reset):  # the first attempt is nearly always the last, so it does without tenacity's work
            return self._exchange(connection, method, path, params, deadline)
        self._clock.sleep(0)  # raises if a signal has asked the run to stop
        return self._further_attempts(self._exchange, connection, method, path, params, deadline)

    def _write_once(
        self, method: str, path: str, params: Mapping[str, Any], deadline: Deadline, at: str | None
    ) -> Reply:
        """Send a change once, over a new connection. Unreachable says whether it may have been carried out."""
        forget()  # the answers that the pass has kept are outdated after a change
        connection, index = self._connect_anew(f"{method} {path}", deadline, at)
        try:
            reply = self._exchange(connection, method, path, params, deadline, changes=True)
        except _NodeGone as failure:
            carried = "was not carried out" if failure.status == _NOT_CONNECTED else "may have been carried out there"
            raise failure.public(f"{failure}. {method} {path} {carried}") from None
        except _Gone as failure:
            raise Unreachable(
                f"{failure}. {method} {path} had gone out: it is unknown whether it was carried out; it is not repeated"
            ) from None
        self._current = index
        return reply

    def _connect_anew(self, request: str, deadline: Deadline, at: str | None) -> tuple[_Connection, int]:
        """Open a new connection to the first endpoint that accepts one; return it and that endpoint's index.

        It sends nothing, and ``request`` is only for messages. Writes need a new connection: if a kept one had died
        unnoticed, we couldn't tell whether the request was carried out.
        """
        failures: list[str] = []
        for index, limit in self._tries(at, deadline, failures):
            connection = self._connection_to(index)
            began = self._clock.now()
            failure: SiteError
            try:
                with self._clock.guard(limit, connection.begin(), peers=[connection.server.endpoint.port]):
                    connection.reopen()
            except Exception as error:
                failure = self._site_error(connection, error)
            else:
                return connection, index
            finally:
                connection.end()
            # only a failed attempt is logged
            with transcript.Call(self._clock, "api", connection.server.endpoint.name, f"connect for {request}") as call:
                call.began = began
                call.answered(str(failure), failed=True)
            if not isinstance(failure, _Gone | UnknownCertificate):
                raise failure
            failures.append(str(failure))
        raise self._none_left(f"{request} was not sent: no API endpoint could be connected to", failures)

    def _exchange(
        self,
        connection: _Connection,
        method: str,
        path: str,
        params: Mapping[str, Any],
        deadline: Deadline,
        *,
        changes: bool = False,
    ) -> Reply:
        """Send one request, and write it into the transcript."""
        in_guest = "/agent/exec" in path or "/agent/file" in path  # a guest's data stays out of the transcript
        request = _described(method, path, params, in_guest=in_guest)
        with transcript.Call(self._clock, "api", connection.server.endpoint.name, request, changes=changes) as call:
            try:
                reply = self._send(connection, method, path, params, deadline)
            except ProtocolError as error:
                if in_guest and error.status == HTTPStatus.OK:  # the message quotes the reply
                    call.answered("the reply can't be read", failed=True)
                raise
            call.answered(_result(request, reply.value), reply.value)
        return reply

    def _send(
        self, connection: _Connection, method: str, path: str, params: Mapping[str, Any], deadline: Deadline
    ) -> Reply:
        """Send one request and return its answer. Its SiteErrors hold nothing of the request's headers."""
        connection.token.resolve()
        asked_at = self._clock.now()
        failure: SiteError
        try:  # ``begin`` returns the function that breaks the connection at the deadline
            with self._clock.guard(deadline, connection.begin(), peers=[connection.server.endpoint.port]):
                value = connection.call(method, path, params)
        except Exception as error:
            failure = self._site_error(connection, error, path)
        else:
            return Reply(value, connection.server.endpoint.name, asked_at, self._clock.now())
        finally:
            connection.end()
        raise failure  # outside the handler: a traceback with library frames would hold the headers

    def _connection_to(self, index: int) -> _Connection:
        """Return this thread's connection to that endpoint. A new thread takes over those of one that has ended."""
        me = self._transport.caller()
        with self._lock:
            if me not in self._connections:
                ended = next((thread for thread in self._connections if not thread.is_alive()), None)
                self._connections[me] = (
                    self._connections.pop(ended)
                    if ended
                    else [self._new_connection(server) for server in self._servers]
                )
            return self._connections[me][index]

    def _new_connection(self, server: _Server) -> _Connection:
        if isinstance(self._transport, DirectTransport):
            return _DirectConnection(server, self._token, self._service, self._transport.api(server.endpoint.port))
        return _Connection(server, self._token, self._service)


def _result(request: str, value: object) -> str:
    """Return the result of a request that was accepted. Only a later reply says how its task has ended."""
    if isinstance(value, str) and value.startswith("UPID:"):
        return TASK_STARTED
    return QUEUED if _HA_MOVE.match(request) else "ok"


def _described(method: str, path: str, params: Mapping[str, Any], *, in_guest: bool) -> str:
    """Return a request for the transcript, without the data that it sends into a guest."""
    words = [method, path]
    for name, value in params.items():
        if in_guest and name == "command" and isinstance(value, list):
            words.append(transcript.without_arguments(value))
        elif in_guest and name not in ("file", "pid"):
            words.append(f"{name}={redaction.BLANK}")
        elif value is not None:
            words.append(f"{name}={safe_parameter(name, _plain(value))}")
    return " ".join(words)


class _Gone(Unreachable):
    """This endpoint didn't answer; another one may."""


class _Reset(_Gone):
    """The connection was reset before an answer."""


class _NodeGone(Unreachable):
    """The endpoint says that the node to which it forwards is gone."""

    def __init__(self, message: str, node: str | None, status: int) -> None:
        super().__init__(message)
        self.node = node
        self.status = status

    def public(self, message: str) -> Unreachable:
        """Return the error that callers get."""
        return ReplyLost(message) if self.status == _REPLY_LOST else Unreachable(message)


class _Refused(Exception):
    """An answer with an error status, and the two places where PVE puts its text."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status = status
        self.text = text


class _Token:
    """The API token. Its repr shows only the id."""

    def __init__(self, token_id: str, secret: Callable[[], str]) -> None:
        self.user, _, self.name = token_id.partition("!")
        self._secret = secret
        self._resolved: str | None = None

    def resolve(self) -> None:
        """Get the secret if needed, and hide it from all output."""
        if self._resolved is None:
            # never in a local variable: tracebacks may show those
            self._resolved = self._secret()
            redaction.hide(self._resolved)
            if not may_be_secret(self._resolved):
                self._resolved = None
                # http.client would refuse it too, and print it
                raise UsageError(
                    f"API token {self}: its secret is empty, or has a space, a line end or a special character in it"
                )

    def forget(self) -> None:
        """Forget the secret, because it was refused: the next call gets it again."""
        self._resolved = None

    def header(self, service: str) -> str:
        """Return the header Authorization. It is hidden, because pytest may show the locals of http.client."""
        self.resolve()
        return redaction.Hidden(f"{service}APIToken={self}{SERVICES[service]['token_separator']}{self._resolved}")

    def __repr__(self) -> str:
        return f"{self.user}!{self.name}"


class _Serializer:
    """Returns ``data`` of a reply, or says what came instead."""

    def __init__(self, who: str, service: str) -> None:
        self._who = who
        self._service = service

    def loads(self, response: Response) -> Any:
        """Return ``data`` of the API's JSON reply; ProtocolError if it has none. Ceph's JSON needs its own decoder."""
        try:
            body = (ceph_json.loads if "/ceph/" in response.url else _decoded)(response.content)
        except ValueError, RecursionError:
            raise self._no_reply(response, "not JSON") from None
        if not isinstance(body, dict):
            raise self._no_reply(response, f"JSON, but no object: {type(body).__name__}")
        if "data" not in body:
            raise self._no_reply(response, "JSON without 'data'")
        return body["data"]

    def loads_errors(self, response: Response) -> dict[str, Any]:
        """Return the JSON object of an error reply; for another body, ``{"html": True}`` or its text as ``message``."""
        try:
            body = _decoded(response.content)
        except ValueError:
            if response.is_page:
                return {"html": True}
            # the backup server's errors are plain text (proxmox-rest-server, its JSON formatter)
            text = response.content[:_LONGEST_TEXT].decode("utf-8", "replace") if self._service == "PBS" else ""
            return {"message": printable(" ".join(text.split()))}
        return body if isinstance(body, dict) else {}

    def _no_reply(self, response: Response, what: str) -> ProtocolError:
        """Return the error for a response that isn't from the API. ``what`` says what it is instead."""
        kind = response.content_type or "no content type"
        begins = redaction.scrub(response.content[:80].decode("utf-8", "replace"))
        return ProtocolError(
            f"{self._who} answered {response.status_code} with something that is no {self._service} reply ({what}; "
            f"{kind}): {begins!r}. Is another web server or a reverse proxy listening there?",
            status=response.status_code,
        )


def _decoded(content: bytes) -> Any:
    """Return the parsed JSON. Raises ValueError also for endless nesting and for NaN, which Perl never writes."""
    with suppress(ValueError):  # this decoder is faster, but refuses lone surrogates and other encodings
        return from_json(content, allow_inf_nan=False)
    try:
        return _DECODER.decode(content.decode(json.detect_encoding(content), "surrogatepass"))
    except RecursionError:
        raise ValueError("nested too deeply") from None


def _refuse(name: str) -> NoReturn:
    raise ValueError(name)


_DECODER = json.JSONDecoder(parse_constant=_refuse)


class _Server:
    """An endpoint, with the trust in its certificate and its address."""

    def __init__(self, endpoint: Endpoint, trust: Trust) -> None:
        self.endpoint = endpoint
        self.trust = trust
        self.context = trust.context()
        self.address = Address(endpoint.host, endpoint.port)
        self.who = f"{endpoint.name} ({endpoint.host}:{endpoint.port})"


class _Connection(KeptConnection):
    """One thread's session with one endpoint: one kept connection, one call at a time."""

    def __init__(self, server: _Server, token: _Token, service: str) -> None:
        super().__init__(server.address, server.trust, server.context)
        self.server = server
        self.token = token
        self._base = f"{self.origin}/api2/json"
        self._authorization = partial(token.header, service)
        self._session = FormClient(
            self, self._authorization, who=server.who, largest=LARGEST_REPLY, what=f"no {service} API"
        )
        self._serializer = _Serializer(server.who, service)

    def call(self, method: str, path: str, params: Mapping[str, Any]) -> Any:
        """Return ``data`` of the answer."""
        if not path.startswith("/"):
            raise UsageError(f"API: {path!r} is no path: it begins with /, below /api2/json")
        resource = ProxmoxResource(base_url=self._base + path, session=self._session, serializer=self._serializer)
        try:
            return getattr(resource, method.lower())(**{key: _plain(value) for key, value in params.items()})
        except ResourceException as error:
            status = int(error.status_code)
            text = _words(error.content, error.errors)
        raise _Refused(status, text)

    def meaning(self, error: Exception, path: str = "") -> SiteError:
        """Translate an error of a request to ``path``, or of connecting if that is empty, into the SiteError to raise.

        A refused token's secret is read again at the next call. Errors of our own code are raised as they are.
        """
        who = self.server.who
        if isinstance(error, _Refused):
            if error.status == HTTPStatus.UNAUTHORIZED:
                self.token.forget()
            return _refusal(who, self.token, path, error.status, error.text)
        if isinstance(error, SiteError):
            error.__context__ = None  # a decoder's error holds the whole answer
            return error.with_traceback(None)
        if isinstance(error, TimedOut):
            return _Gone(f"{who} did not answer within the deadline")
        if misread := protocol_error(who, path, error):
            return misread
        cause = root(error)
        # a request may be repeated after _Reset; after _Gone, the next endpoint is tried
        if hung_up(cause):
            return (
                _Reset(f"{who} closed the connection without an answer")
                if path and not isinstance(cause, ConnectionRefusedError)
                else _Gone(f"{who}: {reason(cause)}")
            )
        if isinstance(cause, OSError):
            return _Gone(f"{who}: {reason(cause)}")
        raise error

    def close(self) -> None:
        """Close the connection."""
        self._session.close()
        super().close()


class _DirectConnection(_Connection):
    """A connection whose requests are function calls. It reads replies and errors as any other does."""

    def __init__(self, server: _Server, token: _Token, service: str, connection: ApiConnection) -> None:
        super().__init__(server, token, service)
        self._connection = connection

    def reopen(self) -> None:
        self._connection.open()

    def call(self, method: str, path: str, params: Mapping[str, Any]) -> Any:
        sent = {key: _plain(value) for key, value in params.items() if value is not None}
        response = Response(*self._connection.request(method, path, sent, self._authorization()), path)
        if response.status_code >= HTTPStatus.BAD_REQUEST:
            raise _Refused(response.status_code, _words(response.reason, self._serializer.loads_errors(response)))
        return self._serializer.loads(response)

    def close(self) -> None:
        self._connection.close()


def _refusal(who: str, token: _Token, path: str, status: int, text: str) -> SiteError:
    """Return the error that a status means. Source: pve-http-server AnyEvent.pm; texts as PVE words them."""
    text = redaction.scrub(text)
    if status in NODE_UNREACHABLE:
        match = re.match(r"/nodes/([^/]+)", path)
        node = match[1] if match else None
        where = f"node {node}" if node else "the node that answers it"
        return _NodeGone(f"{where} is unreachable: {who} says {status} {text}: {_PROXY_PHASE[status]}", node, status)
    if status == HTTPStatus.UNAUTHORIZED:
        return TokenRefused(f"{who} refused the API token {token!r}: {text}. Check its id, secret and expiry.")
    if status == HTTPStatus.FORBIDDEN:
        return AuthRefused(
            f"{who} refused {path} to the API token {token!r}: {text}. "
            f"A token has the rights that both it and its user have."
        )
    return ProtocolError(f"{who} answered {path} with {status} {text}".rstrip(), status=status)


def _words(phrase: str | None, body: Mapping[str, Any]) -> str:
    """Return the error's text from the status line or the body: the place depends on the version."""
    if body.get("html"):
        return f"{phrase or ''} (an HTML page)".strip()
    words = [(phrase or "").strip()]
    message = str(body.get("message") or "").strip()
    if message and message != words[0]:
        words.append(message)
    errors = body.get("errors")
    if isinstance(errors, Mapping):
        words.append("; ".join(f"{key}: {str(text).strip()}" for key, text in sorted(errors.items())))
    elif errors:
        words.append(str(errors))
    return " - ".join(word for word in words if word)[:_LONGEST_TEXT]


def _plain(value: Any) -> Any:
    """Return a value as PVE's forms take it: booleans are 1 and 0."""
    if isinstance(value, bool):
        return int(value)
    if isinstance(value, list | tuple | set | frozenset):
        return [_plain(item) for item in value]
    return value


def pbs_api(host: str, port: int, token_id: str, secret: Callable[[], str], trust: Trust, clock: Clock) -> PveApi:
    """Return a client for a Proxmox Backup Server, whose REST API works like that of Proxmox VE."""
    return PveApi([Endpoint("the backup server", host, port)], token_id, secret, trust, clock, service="PBS")


__all__ = ["Endpoint", "PveApi", "Reply", "Trust", "api_path", "pbs_api"]
