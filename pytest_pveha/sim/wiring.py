"""Connects a simulated site to its clients: real ports, a thread for each server, and the scheduler's socket.

The project's own tests use another wiring, which plays site and run in one thread.
"""

import os
import ssl
import subprocess
import sys
from collections.abc import Callable, Mapping
from http import HTTPStatus

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

from pytest_pveha.sim.scheduler import Scheduler
from pytest_pveha.sim.servers.certs import NodeCertificate
from pytest_pveha.sim.servers.guests import GuestPort
from pytest_pveha.sim.servers.https_server import HttpsServer
from pytest_pveha.sim.servers.ipmi import BmcServer
from pytest_pveha.sim.servers.ports import TcpPort, UdpPort
from pytest_pveha.sim.servers.ssh import SshServers
from pytest_pveha.sim.thread_access import WorldGate

TYPING = 60.0
"""Real seconds that a typed command may take; no result depends on it."""


class Wiring:
    """Everything by which a site touches this machine."""

    scheduler: Callable[..., Scheduler] = Scheduler

    def tcp_port(self, *, defer_accept: bool = False) -> TcpPort:
        return TcpPort(defer_accept=defer_accept)

    def guest_port(
        self,
        vmid: int,
        *,
        page: Callable[[], str],
        status: Callable[[], HTTPStatus] = lambda: HTTPStatus.OK,
        tls: Callable[[], ssl.SSLContext] | None = None,
    ) -> TcpPort:
        """Return the port of an application, which serves its page from now on."""
        return GuestPort(vmid, status=status, page=page, tls=tls)

    def serve_https(self, server: HttpsServer, certificate: NodeCertificate) -> None:
        del certificate  # the server's TLS context shows it
        server.start()

    def serve_ipmi(self, server: BmcServer, port: UdpPort) -> None:
        del port  # the server has its socket
        server.start()

    def serve_ssh(
        self,
        gate: WorldGate,
        ports: Mapping[str, TcpPort],
        host_keys: Mapping[str, Ed25519PrivateKey],
        authorized: Ed25519PublicKey,
    ) -> None:
        SshServers(gate, ports, host_keys, authorized).start()

    def type(self, words: list[str], environment: Mapping[str, str]) -> None:
        """Run ``pveha WORDS`` as typed in another terminal; site time stands meanwhile."""
        line = [sys.executable, "-m", "pytest_pveha", *words]
        subprocess.run(line, env={**os.environ, **environment}, stdin=subprocess.DEVNULL, timeout=TYPING, check=False)
