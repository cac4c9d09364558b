"""How an unknown server identifies itself: its TLS certificate, its SSH host key. It gets no secret."""

import base64
import hashlib
import socket
import ssl
from collections.abc import Callable
from pathlib import Path

import paramiko
from paramiko.ssh_exception import IncompatiblePeer

from pytest_pveha.base.clock import Clock, Deadline, LiveClock
from pytest_pveha.base.errors import AuthRefused, ProtocolError, PvehaError, Unreachable, UsageError
from pytest_pveha.handles.wire import transcript
from pytest_pveha.handles.wire.name_lookup import ways
from pytest_pveha.handles.wire.ssh import SshTarget, shown_host_key, tunnel
from pytest_pveha.handles.wire.tcp import Address, Hold, reason
from pytest_pveha.handles.wire.tls import Trust, trusting_anybody, with_colons

_ASKING = bytes.fromhex("0600ff07 00 00000000 00000000 09 2018c8 81 00 38 8e 04 b5")
"""Get Channel Authentication Capabilities, which needs no session (IPMI 2.0, §22.13 and §13.6)."""


def certificate(host: str, port: int, clock: Clock, deadline: Deadline) -> str:
    """Return the SHA-256 fingerprint of the server's certificate, as ``pvenode cert info`` prints it.

    Raises:
        Unreachable: there is no TLS server.
    """
    return _fingerprint(host, port, trusting_anybody(), clock, deadline)  # the certificate is only shown to the user


def verified_certificate(host: str, port: int, ca_file: Path, clock: Clock, deadline: Deadline) -> str:
    """Return the certificate's fingerprint; Unreachable unless a CA in that file has signed it for this host."""
    return _fingerprint(host, port, Trust(ca_file=ca_file).context(), clock, deadline)


def _fingerprint(host: str, port: int, context: ssl.SSLContext, clock: Clock, deadline: Deadline) -> str:
    """Make a TLS handshake with that context, and return the certificate's SHA-256 with colons."""

    def shown(plain: socket.socket, hold: Hold) -> str:
        with context.wrap_socket(plain, server_hostname=host, do_handshake_on_connect=False) as tls:
            hold.take(tls)
            tls.do_handshake()
            return hashlib.sha256(tls.getpeercert(binary_form=True) or b"").hexdigest()

    return with_colons(_identify("tls", "show the certificate", host, port, clock, deadline, shown))


def host_key(host: str, port: int, clock: Clock, deadline: Deadline, login: SshTarget | None = None) -> str:
    """Return the SSH server's host key as ``ssh-keyscan`` prints it, without the host: ``ssh-ed25519 AAAA…``.

    If ``login`` already trusts that key, the connection ends with a login.

    Raises:
        Unreachable: there is no SSH server.
        ProtocolError: it allows none of our algorithms.
    """
    return _identify(
        "ssh", "show the host key", host, port, clock, deadline, lambda plain, hold: shown_host_key(plain, login)
    )


def host_key_behind(
    jump: SshTarget, host: str, port: int, clock: Clock, deadline: Deadline, login: SshTarget | None = None
) -> str:
    """Return the ``host_key`` through a jump host. AuthRefused if that one's key is unknown, or it refuses ours."""

    def shown(plain: socket.socket, hold: Hold) -> str:
        with tunnel(plain, jump, host, port) as channel:
            return shown_host_key(channel, login)

    return _identify("ssh", f"show the host key of {host}:{port}", jump.host, jump.port, clock, deadline, shown)


def speaks_ipmi(host: str, port: int, seconds: float) -> bool:
    """Return whether a BMC answers there by IPMI over LAN."""
    try:
        family, address = ways(host, port, patience=seconds)[0]
        call = transcript.Call(LiveClock(), "ipmi", f"BMC {host}:{port}", "Get Channel Authentication Capabilities")
        with call, socket.socket(family, socket.SOCK_DGRAM) as sock:
            sock.settimeout(seconds)
            sock.connect(address)
            sock.send(_ASKING)
            reply = sock.recv(64)
            call.answered("ok", reply.hex(" "))
            return reply[:1] == b"\x06"  # RMCP's version
    except OSError:
        return False


def _identify(
    protocol: str,
    request: str,
    host: str,
    port: int,
    clock: Clock,
    deadline: Deadline,
    shown: Callable[[socket.socket, Hold], str],
) -> str:
    """Connect to the port, and return the identity that ``shown`` reads there. Log that as ``request``."""
    hold = Hold()
    try:
        with transcript.Call(clock, protocol, f"{host}:{port}", request) as call:
            with clock.guard(deadline, hold.sever), Address(host, port).connect(hold) as plain:
                identity = shown(plain, hold)
            call.answered("ok", identity)
        return identity
    except AuthRefused, Unreachable, UsageError:  # about a jump host
        raise
    except IncompatiblePeer as error:
        raise ProtocolError(f"{host}:{port} has no algorithm in common with us: {error}") from None
    except (OSError, EOFError, paramiko.SSHException, PvehaError) as error:
        raise Unreachable(f"{host}:{port} did not identify itself: {reason(error)}") from None
    finally:
        hold.let_go()


def fingerprint_of(key: str) -> str:
    """Return a host key's fingerprint as ``ssh-keygen -l`` prints it."""
    digest = hashlib.sha256(base64.b64decode(key.split()[1])).digest()
    return f"{key.split()[0]} SHA256:{base64.b64encode(digest).decode().rstrip('=')}"
