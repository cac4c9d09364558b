"""The ports and servers of a site in this process. Nothing listens, and no server has a thread."""

import os
import socket
import ssl
import sys
from collections.abc import Callable, Mapping
from http import HTTPStatus

from pytest_pveha import cli
from pytest_pveha.sim.servers.certs import NodeCertificate
from pytest_pveha.sim.servers.guests import http_reply
from pytest_pveha.sim.servers.https_server import HttpsServer
from pytest_pveha.sim.servers.ipmi import BmcServer
from pytest_pveha.sim.servers.ports import PortState, TcpPort, UdpPort
from pytest_pveha.sim.spec import BmcSpec
from pytest_pveha.sim.thread_access import WorldGate
from pytest_pveha.sim.wiring import Wiring
from tests.support.in_process.kernel import Kernel


class NeedsSockets(Exception):
    """The site has a part that only real sockets play truly."""


class Port(TcpPort):
    """The states of a TCP port. Its socket only reserves the number, so a real connection to it is refused."""

    def __init__(self) -> None:
        self._reserve = socket.socket()
        self._reserve.bind(("127.0.0.1", 0))
        self.host, self.port = self._reserve.getsockname()
        self.state = PortState.OPEN
        self.resets = 0
        """How often all its connections were reset."""

    def silence(self) -> None:
        self.state = PortState.SILENT

    def revive(self) -> None:
        if self.state is PortState.SILENT:
            self.resets += 1
        self.state = PortState.OPEN

    def refuse(self, *, keep: bool = False) -> None:
        if self.state is PortState.SILENT or not keep:
            self.resets += 1
        self.state = PortState.REFUSING

    def move(self, host: str) -> None:
        self.host = host


class Directory(Wiring):
    """Remembers which server is at which port, so that clients can call it."""

    scheduler = Kernel

    def __init__(self) -> None:
        self.ports: dict[int, Port] = {}
        self.pages: dict[int, Callable[[], bytes]] = {}
        self.https: dict[int, HttpsServer] = {}
        self.certificates: dict[int, bytes] = {}
        self.bmcs: dict[int, BmcServer] = {}
        self.shells: dict[int, tuple[WorldGate, str]] = {}

    def tcp_port(self, *, defer_accept: bool = False) -> Port:
        port = Port()
        self.ports[port.port] = port
        return port

    def guest_port(
        self,
        vmid: int,
        *,
        page: Callable[[], str],
        status: Callable[[], HTTPStatus] = lambda: HTTPStatus.OK,
        tls: Callable[[], ssl.SSLContext] | None = None,
    ) -> Port:
        if tls is not None:
            raise NeedsSockets("a guest speaks TLS")
        port = self.tcp_port()
        self.pages[port.port] = lambda: http_reply(status(), page())
        return port

    def serve_https(self, server: HttpsServer, certificate: NodeCertificate) -> None:
        self.https[server.port.port] = server
        self.certificates[server.port.port] = ssl.PEM_cert_to_DER_cert(certificate.certificate_pem.decode())

    def serve_ipmi(self, server: BmcServer, port: UdpPort) -> None:
        spec = server.backend.spec
        usual = BmcSpec()
        if (spec.answer_seconds, spec.sessions, spec.privilege) != (0, usual.sessions, usual.privilege):
            raise NeedsSockets("a BMC is slow, or limits its logins")
        self.bmcs[port.port] = server

    def serve_ssh(self, gate: WorldGate, ports: Mapping[str, Port], *keys: object) -> None:
        self.shells = {port.port: (gate, node) for node, port in ports.items()}

    def type(self, words: list[str], environment: Mapping[str, str]) -> None:
        """Run the command in a copy of this process, which has everything imported."""
        if (child := os.fork()) == 0:
            try:
                os.environ.update(environment)
                sys.stdout = sys.stderr = open(os.devnull, "w")  # noqa: PTH123, SIM115
                cli.main(words)
            finally:
                os._exit(0)
        os.waitpid(child, 0)
