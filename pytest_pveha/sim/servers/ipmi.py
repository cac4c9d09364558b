"""A BMC of the simulated site: IPMI 2.0 over RMCP+ on a UDP socket, with the session limit real ones have.

The socket is the caller's: whoever makes the port silent or alive again does so beneath this server. A machine
without power still has a talking BMC; only ``BmcBackend.acting`` decides whether a datagram may act at all.
"""

import logging
import select
import socket
import threading

from pytest_pveha.sim.servers import ipmi_session as wire
from pytest_pveha.sim.servers.bmc import BmcBackend, SelEntry
from pytest_pveha.sim.servers.ipmi_commands import GUID_ORDERS, IpmiCommands
from pytest_pveha.sim.thread_access import Gone

__all__ = ["BmcBackend", "BmcServer", "SelEntry"]

_log = logging.getLogger(__name__)


class BmcServer:
    """One BMC answering on one UDP socket, in one thread.

    Args:
        sock: bound UDP socket; stays the caller's to close, after ``stop``.
        max_sessions: established sessions at one time; one more is refused with "insufficient resources".
        privilege: the highest level of the one user (USER, OPERATOR or ADMINISTRATOR).
        cipher_zero: also offer suite 0, with which anybody logs in without a password.
        suites: the numbers of the others; newer boards allow 17 alone.
        answer_seconds: from a datagram until its answer, in the site's time.
        policies: the power restore policies that it has, a bit each (IPMI 2.0 §28.8); without any it shows "stays off".
        guid_order: in which order of bytes it sends the system's GUID; see GUID_ORDERS.
    """

    def __init__(
        self,
        backend: BmcBackend,
        user: str,
        password: str,
        sock: socket.socket,
        max_sessions: int = 4,
        *,
        privilege: str = "ADMINISTRATOR",
        cipher_zero: bool = False,
        suites: tuple[int, ...] = (3, 17),
        answer_seconds: float = 0.0,
        guid_order: str = "smbios",
        policies: int = 0x07,
    ) -> None:
        guid = GUID_ORDERS[guid_order](backend.guid)
        allowed = [suite for suite in (wire.SUITE_3, wire.SUITE_17) if suite.number in suites]
        offered = (*((wire.SUITE_0,) if cipher_zero else ()), *allowed)
        level = wire.PRIVILEGES[privilege]
        self.backend = backend
        self._answer_seconds = answer_seconds
        self._sock = sock
        # how often everything was dropped: asked for, and done by the serving thread. A counter and no lock, because
        # drop_sessions is called with the world held, and the serving thread waits for the world
        self._drops_asked = 0
        self._drops_done = 0
        self._sessions = wire.SessionTable(user, password, guid, suites=offered, limit=max_sessions, privilege=level)
        self.commands = IpmiCommands(
            backend,
            user,
            guid=guid,
            policies=policies,
            suites=offered,
            privilege=level,
            close_session=self._sessions.close,
            session_count=self._sessions.count,
        )
        self._wake_read, self._wake_write = socket.socketpair()
        self._thread = threading.Thread(target=self._serve, name=f"bmc-{backend.mac}", daemon=True)

    def start(self) -> None:
        """Start to answer datagrams."""
        self._thread.start()

    def stop(self) -> None:
        """Stop answering, and end the thread."""
        self._wake_write.send(b".")
        self._thread.join()
        self._wake_read.close()
        self._wake_write.close()

    def drop_sessions(self) -> None:
        """End all sessions, and ignore datagrams sent before now: a dead run's commands must not act later.

        Never waits; may be called with the world held.
        """
        self._drops_asked += 1
        while True:
            try:
                self._sock.recv(4096, socket.MSG_DONTWAIT)
            except OSError:
                return

    def sessions(self) -> int:
        """Return the number of established sessions."""
        return self._sessions.count() if self._drops_asked == self._drops_done else 0

    def _serve(self) -> None:
        while True:
            ready, _, _ = select.select([self._sock, self._wake_read], [], [])
            if self._wake_read in ready:
                return
            drops = self._drops_asked
            try:
                data, peer = self._sock.recvfrom(4096, socket.MSG_DONTWAIT)
            except OSError:  # thrown away meanwhile
                continue
            reply = self._handle(data, drops)
            if reply is not None and self._still_wanted():
                self._reply(reply, peer)

    def _still_wanted(self) -> bool:
        """Return whether the client still waits for the answer now that the BMC has processed the request."""
        if self._answer_seconds:
            try:
                self.backend.pause(self._answer_seconds)
            except Gone:
                return False
        return True

    def _reply(self, reply: bytes, peer: tuple[str, int]) -> None:
        try:
            self._sock.sendto(reply, peer)
        except OSError as error:
            _log.debug("reply to %s not sent: %s", peer, error)

    def answer(self, datagram: bytes) -> bytes | None:
        """Return the answer to a datagram that arrives now; None if there is none."""
        return self._handle(datagram, self._drops_asked)

    def _handle(self, data: bytes, drops: int) -> bytes | None:
        """Return the answer to one datagram; None if there is none."""
        if data[:4] == wire.RMCP_ASF:
            return wire.pong(data)
        if data[:4] != wire.RMCP_IPMI or len(data) < 5:
            return None
        try:
            with self.backend.acting():
                if self._drops_done != self._drops_asked:
                    self._drops_done = self._drops_asked
                    self._sessions.drop_all()
                if drops != self._drops_done:  # it came before the drop
                    return None
                now = self.backend.now()
                self._sessions.expire(now)
                return self._ipmi(data[4:], now)
        except wire.Malformed, Gone:
            return None
        except Exception:  # one bad datagram must not silence the BMC for good
            _log.exception("datagram not understood")
            return None

    def _ipmi(self, data: bytes, now: float) -> bytes | None:
        if data[0] == wire.AUTH_NONE:
            request = wire.IpmiRequest.parse(wire.plain_parse(data))
            return wire.plain_build(self.commands.answer(request, None))
        if data[0] != wire.AUTH_RMCPP:
            return None
        datagram = wire.rmcpp_parse(data)
        if datagram.payload_type == wire.PAYLOAD_IPMI and datagram.session_id:
            return self._in_session(datagram, now)
        if datagram.session_id or datagram.encrypted or datagram.authenticated:
            return None
        if datagram.payload_type == wire.PAYLOAD_IPMI:
            # ipmitool asks for the cipher suites so, before it opens a session
            request = wire.IpmiRequest.parse(datagram.payload)
            return wire.rmcpp_build(wire.PAYLOAD_IPMI, self.commands.answer(request, None))
        if datagram.payload_type == wire.PAYLOAD_OPEN_REQUEST:
            answer: bytes | None = self._sessions.open(datagram.payload, now)
        elif datagram.payload_type == wire.PAYLOAD_RAKP1:
            answer = self._sessions.rakp1(datagram.payload, now)
        elif datagram.payload_type == wire.PAYLOAD_RAKP3:
            answer = self._sessions.rakp3(datagram.payload, now)
        else:
            return None
        # each answer's payload type is its request's plus one (table 13-16)
        return None if answer is None else wire.rmcpp_build(datagram.payload_type + 1, answer)

    def _in_session(self, datagram: wire.Datagram, now: float) -> bytes | None:
        session, message = self._sessions.receive(datagram, now)
        # the same message again means that our answer was lost: answer again, act once (IPMI 2.0 §6.13)
        if message != session.last_request:
            request = wire.IpmiRequest.parse(message)
            session.last_reply = self.commands.answer(request, session)
            session.last_request = message
        return wire.rmcpp_build(wire.PAYLOAD_IPMI, session.last_reply, session)
