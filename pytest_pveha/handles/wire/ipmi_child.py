"""IPMI sessions by pyghmi, each in its own process: JSON lines in, JSON lines out.

pyghmi's calls can't be bounded or interrupted from within: a BMC that vanishes blocks a call for half a minute, and a
second session to the same BMC in one process hangs. So the parent bounds every call and ends the process. It starts one
process, which loads pyghmi and forks a helper for each channel that it receives.

    {"op": "open", "address", "port", "user", "password", "privilege", "cipher"}   → {"ok": true}
    {"op": "ask", "netfn", "command", "data": [..], "once": bool}                   → {"ok": true, "code", "data": [..]}
    {"op": "close"}, or the end of the channel or of the parent                     → closes the session and ends
    a request that fails                                                            → {"ok": false, "kind", "text"}

``kind``: start (pyghmi is not usable), address, timeout, refused (user or password), privilege, full, suite, protocol.

This uses pyghmi's session layer directly: its Command class adds vendor handlers, which send more than we ask for and
take three times as long to start.
"""

import contextlib
import json
import os
import queue
import select
import signal
import socket
import sys
import threading
from typing import Any, NoReturn

from pytest_pveha.base import linux

LOOP_TURN = 1.0
"""Seconds of one turn of pyghmi's event loop. The parent's deadline ends a call, not this."""

LOOK_AGAIN = 0.005
"""Seconds after which pyghmi looks for an answer that it missed."""

LAST_WORDS = 0.5
"""Real seconds to close the session after the parent ended or gave up; a backstop for a call that hangs."""

HANGS = 45
"""Real seconds after which a hanging request is answered with a timeout: pyghmi itself gives up after thirty."""

IDLE = 10.0
"""The BMC may have dropped a session that was idle for this many real seconds."""

STILL_OPEN = 5
"""Real seconds in which such a session must answer. The parent then still has the time for a new login."""

NO_SUITE = "no cipher suite in common"

_NO_ROOM = (0x01, 0x0B)
"""Insufficient resources for a session, and for one at that privilege (IPMI 2.0, table 13-15)."""

_KINDS = (
    ("incorrect password", "refused"),
    ("unauthorized name", "refused"),
    ("unauthorized role", "privilege"),
    ("invalid role", "privilege"),
    ("invalid username", "refused"),
    ("integrity check value", "refused"),
    ("rakp4 integrity code", "refused"),
    ("privelege", "privilege"),  # pyghmi's spelling: Set Session Privilege Level was refused
    ("insufficient resources", "full"),
    ("cipher suite", "suite"),
    ("algorithm", "suite"),
    ("integrity payload", "suite"),
    ("timeout", "timeout"),
    ("no longer connected", "timeout"),
    ("failed to initialize", "timeout"),
    ("unable to transmit to specified address", "address"),
)


class Refusal(Exception):
    """The request failed: the BMC refused it, or didn't answer."""

    def __init__(self, text: str, kind: str = "") -> None:
        super().__init__(text)
        self.text = text
        self.kind = kind or kind_of(text)


def kind_of(text: str) -> str:
    """Return the kind of failure that pyghmi's message means."""
    lowered = text.lower()
    return next((kind for words, kind in _KINDS if words in lowered), "protocol")


class Ended(BaseException):
    """The parent no longer waits for an answer. A BaseException, because pyghmi catches Exception."""


class PyghmiSession:
    """A pyghmi session, from login to close."""

    def __init__(self) -> None:
        self._session: Any = None

    def open(self, request: dict[str, Any]) -> None:
        """Log in."""
        Session = self._loop = _pyghmi()
        _demand_suite(Session, request["cipher"])
        outcome: list[dict[str, Any]] = []
        # with a callback, because a blocking login waits for as long as pyghmi likes
        self._session = Session(
            request["address"],
            request["user"],
            request["password"],
            port=request["port"],
            onlogon=outcome.append,
            privlevel=request["privilege"],
        )
        while not outcome:
            Session.wait_for_rsp(timeout=LOOP_TURN)
        if "error" in outcome[0]:
            raise Refusal(str(outcome[0]["error"]))

    def ask(self, netfn: int, command: int, data: list[int], *, once: bool) -> dict[str, Any]:
        """Return completion code and data of a command. Sends it again while no answer comes, unless ``once``."""
        # keep-alives run in real time and would hold a slot of the BMC while nobody uses it; the parent renews instead.
        # pyghmi registers one at each login, also at those that it makes by itself
        self._loop.keepalive_sessions.pop(self._session, None)
        if not once:
            answer = self._session.raw_command(netfn=netfn, command=command, data=data)
        else:
            answers: list[dict[str, Any]] = []
            self._session.raw_command(netfn=netfn, command=command, data=data, retry=False, callback=answers.append)
            while not answers:
                self._loop.wait_for_rsp(timeout=LOOP_TURN)
            self._session.incommand = False  # pyghmi leaves this to callers with a callback
            answer = answers[0]
        if answer is None or "code" not in answer or answer["code"] > 0xFF:  # no BMC sends such a code
            raise Refusal("timeout")
        return {"ok": True, "code": answer["code"], "data": list(answer["data"])}

    def close(self) -> None:
        """Close the session at the BMC, by one message: if the session ended long ago, no answer comes."""
        session_id = list(int(self._session.sessionid).to_bytes(4, "little"))
        session = self._session
        self._session = None
        session.raw_command(netfn=0x06, command=0x3C, data=session_id, retry=False)

    def leave(self) -> None:
        """Close the session in the middle of a call, without waiting for an answer: a BMC has few sessions."""
        session = self._session
        self._session = None
        if session is None or not session.sessionid:
            return
        session.lastpayload = None  # else pyghmi would send the running command first
        session._send_ipmi_net_payload(
            netfn=0x06, command=0x3C, data=list(int(session.sessionid).to_bytes(4, "little")), retry=False
        )


def _pyghmi() -> Any:
    """Load pyghmi, patch it once, and return its Session class. Raises Refusal of the kind "start" if that fails."""
    try:
        from pyghmi.ipmi.private import session
    except Exception as error:
        raise Refusal(f"pyghmi cannot be loaded: {type(error).__name__}: {error}", "start") from error
    wait = session._io_wait
    if not getattr(wait, "impatient", False):

        def look_again(timeout: float, myaddr: Any = None, evq: Any = None) -> None:
            """Wait in short turns: pyghmi misses an answer that comes between sending and waiting, for 0.5 s."""
            wait(min(timeout, LOOK_AGAIN), myaddr, evq)

        look_again.impatient = True  # type: ignore[attr-defined]
        session._io_wait = look_again
        _tell_full_from_suite(session.Session)
    return session.Session


def _tell_full_from_suite(session_class: Any) -> None:
    """Make pyghmi stop at a BMC that has no free session.

    pyghmi takes every refusal for one of suite 17 and goes on with 3 (1.6.19, _got_rmcp_response). A BMC that allows
    only 17 would then seem to have no suite in common with us.
    """
    answered = session_class._got_rmcp_response

    def once_if_full(self: Any, data: Any) -> Any:
        if data[1] in _NO_ROOM:
            self.attemptedhash = 1  # pyghmi then doesn't try another suite
        return answered(self, data)

    session_class._got_rmcp_response = once_if_full


def _demand_suite(session_class: Any, cipher: int | None) -> None:
    """Make logins propose only this suite. pyghmi itself proposes 17 and falls back to 3."""
    if cipher is None:
        return
    propose = session_class._open_rmcpplus_request

    def only(self: Any) -> None:
        if cipher == 3:  # suite 3 uses SHA-1, which pyghmi calls hash 1
            self.attemptedhash = 1
        elif self.attemptedhash == 1:  # 17 was refused, and pyghmi falls back
            self.onlogon({"error": NO_SUITE})
            return
        propose(self)

    session_class._open_rmcpplus_request = only


def _serve(requests: queue.SimpleQueue[bytes], channel: int, session: PyghmiSession) -> None:
    """Carry out the parent's requests on the session, and write each answer to the channel, until it says ``close``."""
    opened = False
    while True:
        request, seconds = _next_request(requests)
        signal.alarm(seconds if opened else HANGS)  # its handler raises a Refusal of the kind timeout
        try:
            if request["op"] == "open":
                session.open(request)
                opened = True
                answer: dict[str, Any] = {"ok": True}
            elif not opened:
                raise Refusal("no session is open", "protocol")
            elif request["op"] == "ask":
                answer = session.ask(request["netfn"], request["command"], request["data"], once=request["once"])
            else:
                session.close()
                return
        except Refusal as refusal:
            answer = {"ok": False, "kind": refusal.kind, "text": refusal.text}
        except socket.gaierror as error:
            answer = {"ok": False, "kind": "address", "text": error.strerror}
        except Exception as error:  # any error of pyghmi; the parent decides what it means
            text = str(error) or type(error).__name__
            kind = kind_of(text)
            answer = {"ok": False, "kind": kind, "text": text if kind != "protocol" else type(error).__name__}
        signal.alarm(0)
        os.write(channel, json.dumps(answer).encode() + b"\n")


def _next_request(requests: queue.SimpleQueue[bytes]) -> tuple[dict[str, Any], int]:
    """Return the next request and its timeout, which is shorter if the session was idle."""
    try:
        return json.loads(requests.get(timeout=IDLE)), HANGS
    except queue.Empty:
        return json.loads(requests.get()), STILL_OPEN


def _raise_timeout(*_: object) -> NoReturn:
    raise Refusal("timeout")


def _listen(requests: queue.SimpleQueue[bytes], channel: int, parent: int) -> None:
    """Pass the parent's messages on, and end this process with the parent, whatever it is doing.

    It watches the parent's pidfd, because a forked copy of the parent can hold the channel open. PR_SET_PDEATHSIG won't
    do: it fires when the *thread* that started us ends.
    """
    pending = b""
    watch = _watch(channel, parent)
    while True:
        for descriptor, _ in watch.poll():
            chunk = b""
            with contextlib.suppress(OSError):  # the parent ended before it read our last answer (ECONNRESET)
                chunk = os.read(channel, 65536) if descriptor == channel else b""
            if not chunk:
                # the channel or the parent has ended: SIGTERM makes the main thread close the session
                signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGTERM)
                threading.Event().wait(LAST_WORDS)
                os._exit(0)
            *lines, pending = (pending + chunk).split(b"\n")
            for line in lines:
                requests.put(line)


def _raise_ended(*_: object) -> NoReturn:
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    raise Ended


def _watch(descriptor: int, parent: int) -> select.poll:
    watch = select.poll()
    watch.register(descriptor, select.POLLIN | select.POLLHUP)
    watch.register(parent, select.POLLIN)
    return watch


def _help(channel: int, parent: int) -> NoReturn:
    """In a forked helper, carry out the parent's IPMI requests until it closes the channel or ends; then exit.

    ``parent`` is its pidfd. SIGTERM raises Ended, so that we still log out at the BMC.
    """
    requests: queue.SimpleQueue[bytes] = queue.SimpleQueue()
    threading.Thread(target=_listen, args=(requests, channel, parent), daemon=True).start()
    signal.signal(signal.SIGALRM, _raise_timeout)
    signal.signal(signal.SIGTERM, _raise_ended)
    session = PyghmiSession()
    try:
        _serve(requests, channel, session)
    except Ended:
        session.leave()
    finally:
        os._exit(0)  # without pyghmi's thread and exit hooks, which have nothing left to do


def _fork_helpers(orders: socket.socket, parent: int) -> None:
    """Fork a helper for each channel that arrives, and send its process id and pidfd, until the parent ends.

    This process has no other thread and no session, so a fork of it is as good as a new process.
    """
    watch = _watch(orders.fileno(), parent)
    # the poll's only other descriptor is the parent's pidfd, which is ready once it has ended
    while all(descriptor == orders.fileno() for descriptor, _ in watch.poll()):
        order, channels, _, _ = socket.recv_fds(orders, 64, 1)
        if not order:
            return
        try:
            child = os.fork()
            if child == 0:
                orders.close()
                _help(channels[0], parent)
            pidfd = linux.pidfd_open(child)
        except OSError as error:
            orders.send(b"%d" % (error.errno or 0))  # a number without a pidfd is an errno
        else:
            socket.send_fds(orders, [b"%d" % child], [pidfd])
            os.close(pidfd)
        for channel in channels:
            os.close(channel)


def main(argv: list[str]) -> None:
    """Serve the parent, whose process id is the only argument, until it ends or closes our standard input."""
    for number in (signal.SIGINT, signal.SIGHUP):  # meant for the parent, which needs us to heal
        signal.signal(number, signal.SIG_IGN)
    try:
        parent = linux.pidfd_open(int(argv[1]))
    except ProcessLookupError:
        return
    if os.getppid() != int(argv[1]):  # the parent has ended, and another process may have its id
        return
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # no zombies: the parent sees by the pidfd when a helper ends
    with contextlib.suppress(Refusal):  # reported when a session is opened
        _pyghmi()
    with socket.socket(fileno=os.dup(0)) as orders:
        noise = os.open(os.devnull, os.O_RDWR)
        for standard in range(3):
            os.dup2(noise, standard)  # pyghmi prints
        _fork_helpers(orders, parent)


if __name__ == "__main__":
    main(sys.argv)
