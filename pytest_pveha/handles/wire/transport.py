"""The seams through which clients reach a site: its clock decides whether requests cross real sockets.

The project's own tests play site and run in one thread, where a request is a function call. Retries, deadlines and the
change of endpoints stay in the clients, above these seams.
"""

import socket
import ssl
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from typing import Any, Protocol

from pytest_pveha.base.clock import Clock


class Caller(Protocol):
    """A thread that has connections of its own."""

    def is_alive(self) -> bool: ...


class ApiConnection(Protocol):
    """One thread's connection to a REST API. It raises the errors of a socket."""

    def open(self) -> None: ...

    def request(self, method: str, path: str, params: Mapping[str, Any], authorization: str) -> tuple[int, str, bytes]:
        """Return the reply's status, reason and body. Connect first, unless a connection is kept."""

    def close(self) -> None: ...


class SshConnection(Protocol):
    """One thread's connection to a node. It runs one command at a time, and raises the errors of a socket."""

    sent: bool
    """Whether the present command may have reached the node."""

    @property
    def up(self) -> bool:
        """Whether there is a connection, as far as this end knows."""

    def begin(self) -> Callable[[], None]:
        """Begin a new command; return the function that breaks it."""

    def end(self) -> None: ...

    def open(self) -> None: ...

    def read(self, program: str) -> tuple[int, bytes, bytes]:
        """Return exit status, stdout and stderr of one program that only reads."""

    def execute(self, command: str, input: bytes | None) -> tuple[int, bytes, bytes]:
        """Return exit status, stdout and stderr of the command."""

    def close(self) -> None: ...


class IpmiSession(Protocol):
    """At most one session with a BMC; ``ipmi_child`` describes the messages."""

    last_used: int

    def ask(self, **message: Any) -> dict[str, Any]: ...

    def give_up(self) -> None:
        """Make a waiting ``ask`` fail."""

    def farewell(self) -> None:
        """Close the session at the BMC, and release what it holds here."""

    def reap(self) -> None:
        """Release what the session holds here."""


class Transport:
    """The sockets and threads of this machine."""

    def open(self, family: int, kind: int) -> socket.socket:
        return socket.socket(family, kind)

    def secure(self, plain: socket.socket, context: ssl.SSLContext, host: str) -> ssl.SSLSocket:
        """Wrap the connection in TLS. The handshake comes separately, so that a deadline can break it."""
        return context.wrap_socket(plain, server_hostname=host, do_handshake_on_connect=False)

    def caller(self) -> Caller:
        return threading.current_thread()


class DirectTransport(Transport, ABC):
    """Reaches a site in this process. It also replaces the three protocols that cost the most time."""

    @abstractmethod
    def api(self, port: int) -> ApiConnection: ...

    @abstractmethod
    def ssh(self, port: int) -> SshConnection: ...

    @abstractmethod
    def ipmi(self) -> IpmiSession: ...


SOCKETS = Transport()


def transport_of(clock: Clock) -> Transport:
    """Return the transport that the clock brings with it; otherwise real sockets."""
    return getattr(clock, "transport", SOCKETS)
