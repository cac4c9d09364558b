"""The connections of a run whose site is in the same process. They fail as sockets do."""

import errno
import os
import socket
from collections.abc import Callable, Mapping
from io import BytesIO
from itertools import count
from typing import Any

from pytest_pveha.base.clock import Decided
from pytest_pveha.handles.wire.ssh import PRELUDE
from pytest_pveha.handles.wire.transport import DirectTransport
from pytest_pveha.sim.servers import ipmi_session
from pytest_pveha.sim.servers.commands import COMMANDS
from pytest_pveha.sim.servers.https_api import BASE
from pytest_pveha.sim.servers.https_server import HttpRequest, Reply
from pytest_pveha.sim.servers.ports import PortState, Silence
from pytest_pveha.sim.servers.shell import Shell
from pytest_pveha.sim.servers.ssh import note_missing_login
from pytest_pveha.sim.thread_access import Gone
from tests.support.in_process.kernel import Kernel, Participant, reset_by_peer
from tests.support.in_process.wiring import Directory

_LONG_LISTS = (f"{BASE}/cluster/resources", f"{BASE}/cluster/tasks")


class Calls(DirectTransport):
    """Turns each request into a call of the simulator's server."""

    def __init__(self, kernel: Kernel, directory: Directory) -> None:
        self.kernel = kernel
        self.directory = directory
        self.knocks: dict[int, Decided | None] = {}
        """Descriptor of a probe → how it ends; None if its port was silent when it began."""
        self.descriptors = count(1)

    def caller(self) -> Participant:
        return self.kernel.running

    def api(self, port: int) -> Api:
        return Api(self, port)

    def ssh(self, port: int) -> Ssh:
        return Ssh(self, port)

    def ipmi(self) -> Ipmi:
        return Ipmi(self)

    def open(self, family: int, kind: int) -> Any:
        if kind & socket.SOCK_NONBLOCK:
            return Knock(self)
        return Datagrams(self) if kind == socket.SOCK_DGRAM else Stream(self)

    def secure(self, plain: Any, context: object, host: str) -> Any:
        return plain


class Connection:
    """A TCP connection that is kept between calls."""

    def __init__(self, calls: Calls, port: int) -> None:
        self._kernel = calls.kernel
        self._directory = calls.directory
        self._port = calls.directory.ports[port]
        self._resets: int | None = None

    @property
    def up(self) -> bool:
        return self._resets == self._port.resets

    def open(self, host: str | None = None) -> None:
        self.close()
        if host not in (None, self._port.host) or self._port.state is PortState.REFUSING:
            raise ConnectionRefusedError(errno.ECONNREFUSED, os.strerror(errno.ECONNREFUSED))
        if self._port.state is PortState.SILENT:
            self._kernel.expire()
        self._resets = self._port.resets

    def close(self) -> None:
        self._resets = None

    def exchange(self, serve: Callable[[], Any]) -> Any:
        """Return the server's answer, if request and answer both arrive."""
        try:
            self._must_be_heard()
            answer = serve()
            self._must_be_heard()
        except Silence:
            self.close()
            self._kernel.hang(self._port.port)
        except Gone:  # the server has closed the connection, or the deadline has come
            self.close()
            raise reset_by_peer() from None
        if not self.up:
            raise reset_by_peer()
        return answer

    def _must_be_heard(self) -> None:
        if self._port.state is PortState.SILENT:
            raise Silence


class Api(Connection):
    def __init__(self, calls: Calls, port: int) -> None:
        super().__init__(calls, port)
        self._lists: dict[str, tuple[object, Reply]] = {}
        """Path → the question and state of the world for which that list was last made, and the list."""

    def request(self, method: str, path: str, params: Mapping[str, Any], authorization: str) -> tuple[int, str, bytes]:
        if not self.up:
            self.open()
        form = {
            key: "\0".join(map(str, value)) if isinstance(value, list) else str(value) for key, value in params.items()
        }
        request = HttpRequest(method, BASE + path, form, authorization, _Buffers())
        reply = self.exchange(lambda: self._answer(request))
        return reply.status, reply.reason, reply.body

    def _answer(self, request: HttpRequest) -> Reply:
        """Ask the server, but don't let it make a long list again while the world stands still."""
        server = self._directory.https[self._port.port]
        kernel = self._kernel
        if request.path not in _LONG_LISTS or kernel.site.world.points.replaces("api_call_loses"):
            return server.answer(request)
        question = request.params, request.authorization, kernel.timeline.now, kernel.changes, kernel.events
        last_question, reply = self._lists.get(request.path, (None, None))
        if reply is None or question != last_question or any(node.syncing for node in kernel.site.world.nodes.values()):
            reply = server.answer(request)
            self._lists[request.path] = question, reply
        return reply


class Ssh(Connection):
    sent = False
    _has_shell = False

    def begin(self) -> Callable[[], None]:
        self.sent = False
        return self.close

    def end(self) -> None:
        pass

    def open(self) -> None:
        self._has_shell = False
        super().open()

    def read(self, program: str) -> tuple[int, bytes, bytes]:
        had_shell = self._has_shell
        self._has_shell = True
        try:
            return self.execute(f"{program} </dev/null", None)
        except OSError:
            if had_shell:  # the client may repeat a question whose kept shell has died
                self.sent = self._kernel.too_late
            raise

    def execute(self, command: str, input: bytes | None) -> tuple[int, bytes, bytes]:
        gate, node = self._directory.shells[self._port.port]

        def serve() -> Any:
            self.sent = True
            begun = Shell(gate, node, COMMANDS, None, (input or b"").decode).begin(PRELUDE + command)
            try:
                return begun() if callable(begun) else begun
            except Gone:  # sshd sends no exit status then, and leaves the channel open
                raise Silence from None

        result = self.exchange(serve)
        return result.status, result.out.encode(), result.err.encode()


class Ipmi:
    """A session that needs no login; sites on which logins matter get real sockets."""

    last_used = 0

    def __init__(self, calls: Calls) -> None:
        self._calls = calls

    def ask(self, op: str, **message: Any) -> dict[str, Any]:
        if op == "open":
            self._port = message["port"]
            self._session = ipmi_session.Session(0, 0, ipmi_session.SUITE_3, 0, privilege=message["privilege"])
        self._calls.kernel.await_port(self._port)  # pyghmi sends its datagram again until the BMC is back
        if op == "open":
            return {}
        bmc = self._calls.directory.bmcs[self._port]
        request = ipmi_session.IpmiRequest(
            0x20, message["netfn"], 0, 0x81, 0, 0, message["command"], bytes(message["data"])
        )
        with bmc.backend.acting():
            reply = bmc.commands.answer(request, self._session)
        code, *data = reply[6:-1]  # between the head and the checksum
        return {"code": code, "data": data}

    def give_up(self) -> None:
        pass

    farewell = reap = give_up


class Knock:
    """A probe's attempt to connect. It is decided when it begins."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls
        self._descriptor = next(calls.descriptors)
        self._error = 0

    def connect_ex(self, address: tuple[str, int]) -> int:
        kernel = self._calls.kernel
        port = self._calls.directory.ports[address[1]]
        if port.state is PortState.REFUSING or address[0] != port.host:
            self._error = errno.ECONNREFUSED
        if port.state is PortState.OPEN and port.port in self._calls.directory.shells:
            gate, node = self._calls.directory.shells[port.port]
            note_missing_login(gate, node)
        ends = Decided(kernel.timeline.now - kernel.behind + kernel.site.late(port.port), connected=not self._error)
        self._calls.knocks[self._descriptor] = None if port.state is PortState.SILENT else ends
        return errno.EINPROGRESS

    def fileno(self) -> int:
        return self._descriptor

    def getsockopt(self, level: int, option: int) -> int:
        return self._error

    def setsockopt(self, *option: object) -> None:
        pass

    def close(self) -> None:
        self._calls.knocks.pop(self._descriptor, None)


class Datagrams(socket.socket):
    """UDP to a BMC."""

    def __init__(self, calls: Calls) -> None:
        super().__init__(socket.AF_INET, socket.SOCK_DGRAM)
        self._calls = calls

    def connect(self, address: tuple[str, int]) -> None:
        self._port = address[1]

    def send(self, datagram: bytes) -> int:
        silent = self._calls.kernel.site.silent(self._port)
        self._answer = None if silent else self._calls.directory.bmcs[self._port].answer(datagram)
        return len(datagram)

    def recv(self, size: int) -> bytes:
        return self._answer or self._calls.kernel.expire()


class Stream(socket.socket):
    """HTTP to a guest, Alertmanager or a Redfish service. It also stands for its own TLS layer."""

    def __init__(self, calls: Calls) -> None:
        super().__init__()
        self._calls = calls
        self._request = b""

    def connect(self, address: tuple[str, int]) -> None:
        host, self._port = address
        self._connection = Connection(self._calls, self._port)
        self._connection.open(host)

    def do_handshake(self) -> None:
        pass

    def getpeercert(self, binary_form: bool) -> bytes:
        return self._calls.directory.certificates[self._port]

    def sendall(self, data: bytes) -> None:
        self._request += data

    def makefile(self, mode: str) -> BytesIO:
        """Return the reply. The client reads it when it has sent its whole request."""
        page = self._calls.directory.pages.get(self._port)
        return _Reply(lambda: self._connection.exchange(page or self._converse))

    def _converse(self) -> bytes:
        server_side = _Buffers(self._request)
        self._request = b""
        if not self._calls.directory.https[self._port].converse(server_side):
            raise Silence
        if not server_side.reply:
            raise Gone
        return server_side.reply


class _Reply(BytesIO):
    """A reply that is fetched at its first line, because a real socket fails there too, and not in ``makefile``."""

    def __init__(self, fetch: Callable[[], bytes]) -> None:
        super().__init__()
        self._fetch = fetch

    def readline(self, size: int | None = -1) -> bytes:
        if self.tell() == 0:
            self.write(self._fetch())
            self.seek(0)
        return super().readline(size)


class _Buffers:
    """The server's end of a connection whose client has sent everything."""

    closed = False

    def __init__(self, request: bytes = b"") -> None:
        self._request = request
        self.reply = b""

    def makefile(self, mode: str, buffering: int) -> Any:
        return BytesIO(self._request) if mode == "rb" else self

    def write(self, data: bytes) -> None:
        self.reply += data

    def recv(self, size: int) -> bytes:
        return b""

    def getpeername(self) -> tuple[str, int]:
        return "127.0.0.1", 0

    def flush(self) -> None:
        pass

    close = flush
