"""Find out whether a BMC lets anybody in: cipher suite 0 has no password, no integrity and no encryption.

Only a complete login tells: many BMCs accept its first message and refuse the second. The session is closed at once.

Source: IPMI 2.0 rev. 1.1, tables 13-8 to 13-15 (session set-up), 22-20 (suite 0).
"""

from __future__ import annotations

import contextlib
import os
import socket
import struct

from pytest_pveha.clock import Clock, Deadline
from pytest_pveha.errors import ProtocolError, TimedOut, Unreachable
from pytest_pveha.handles.wire.name_lookup import ways
from pytest_pveha.handles.wire.transport import transport_of

AGAIN = 1.0
"""Seconds after which an unanswered datagram is sent again, until the deadline."""

_RMCP = b"\x06\x00\xff\x07"
_RMCPP = 0x06
_OPEN = 0x10
_RAKP1 = 0x12
_RAKP3 = 0x14
_USER = 2


def cipher_zero_opens(address: str, port: int, user: str, clock: Clock, deadline: Deadline) -> bool:
    """Return whether ``user`` can log in with suite 0, that is without a password. False means that the BMC refused.

    Raises:
        Unreachable: no answer by the deadline.
        ProtocolError: the answer is not RMCP+.
    """
    who = f"BMC {address}:{port}"
    try:
        family, to = ways(address, port, patience=deadline.remaining())[0]
        sock = transport_of(clock).open(family, socket.SOCK_DGRAM)
    except OSError as error:
        raise Unreachable(f"{who}: the address cannot be used ({error.strerror}); check it in the inventory") from None
    with sock:

        def abort() -> None:
            with contextlib.suppress(OSError):
                sock.shutdown(socket.SHUT_RDWR)

        try:
            with clock.guard(deadline, abort, peers=[port]):
                sock.connect(to)
                sock.settimeout(AGAIN)
                return _Attempt(sock, who, deadline).succeeds(user.encode())
        except TimedOut:
            raise Unreachable(
                f"{who} gave no answer before the deadline: it has no power or network, or IPMI over LAN is off"
            ) from None
        except OSError as error:
            raise Unreachable(f"{who}: {error.strerror or error}") from None


class _Attempt:
    """A login with suite 0."""

    def __init__(self, sock: socket.socket, who: str, deadline: Deadline) -> None:
        self._sock = sock
        self._who = who
        self._deadline = deadline
        self._ours = os.urandom(4)

    def succeeds(self, user: bytes) -> bool:
        """Return whether the BMC lets the user log in with cipher suite 0, without a password; if so, log out again.

        The login is Open Session, RAKP 1 and RAKP 3. The second byte of each answer is its status, and 0 means success.
        """
        # suite 0 has algorithm 0, none, for each of authentication, integrity and confidentiality
        algorithms = b"".join(bytes((kind, 0, 0, 8, 0, 0, 0, 0)) for kind in range(3))
        opened = self._exchange(_OPEN, bytes((1, _USER, 0, 0)) + self._ours + algorithms)
        # the BMC may answer with another suite than the proposed one: then it didn't accept suite 0
        if opened[1] or len(opened) < 36 or any(opened[16 + 8 * kind] & 0x3F for kind in range(3)):
            return False
        session_id = opened[8:12]
        head = bytes((2, 0, 0, 0)) + session_id + os.urandom(16)
        rakp2 = self._exchange(_RAKP1, head + bytes((0x10 | _USER, 0, 0, len(user))) + user)
        if rakp2[1]:
            return False
        rakp4 = self._exchange(_RAKP3, bytes((3, 0, 0, 0)) + session_id)
        if rakp4[1]:
            return False
        self._close(session_id)
        return True

    def _exchange(self, kind: int, payload: bytes) -> bytes:
        """Return the answer's payload. Sends the request again until the answer comes or the call ends."""
        request = _RMCP + struct.pack("<BBIIH", _RMCPP, kind, 0, 0, len(payload)) + payload
        while True:
            self._sock.send(request)
            with contextlib.suppress(TimeoutError):
                datagram = self._sock.recv(4096)
                if not datagram:  # shut down by the guard
                    raise ConnectionAbortedError("aborted")
                if reply := self._answer(datagram, kind, payload[0]):
                    return reply
            if self._deadline.expired():
                raise TimeoutError("no answer before the deadline")

    def _answer(self, datagram: bytes, kind: int, tag: int) -> bytes | None:
        """Return the payload of the answer to that message; None if it answers another one."""
        if datagram[:4] != _RMCP or len(datagram) < 18 or datagram[4] != _RMCPP:
            raise ProtocolError(f"{self._who} gave an answer that is not RMCP+ ({datagram[:8].hex()})")
        payload = datagram[16:]
        return payload if datagram[5] & 0x3F == kind + 1 and payload[0] == tag else None

    def _close(self, session_id: bytes) -> None:
        """Send Close Session (0x3C) with its two checksums, and await no answer. A BMC has few sessions."""
        head = bytes((0x20, 0x06 << 2))
        body = bytes((0x81, 0x04, 0x3C)) + session_id
        message = head + bytes((-sum(head) & 0xFF,)) + body + bytes((-sum(body) & 0xFF,))
        (session,) = struct.unpack("<I", session_id)
        self._sock.send(_RMCP + struct.pack("<BBIIH", _RMCPP, 0, session, 1, len(message)) + message)
