"""IPMI 2.0 over LAN: power state, power commands, identity, event log, privilege.

pyghmi holds the session in a helper process (``ipmi_child``). ``clock.guard`` bounds each call: its abort makes the
helper close the session and end. ipmitool carries the commands if pyghmi has no cipher suite in common with the BMC.
"""

import atexit
import contextlib
import errno
import json
import logging
import os
import select
import shutil
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from pytest_pveha.base import linux
from pytest_pveha.base.clock import SECOND, Clock, Deadline, Instant
from pytest_pveha.base.errors import AuthRefused, ProtocolError, SiteError, TimedOut, Unreachable
from pytest_pveha.handles.wire import ipmi_commands, transcript
from pytest_pveha.handles.wire.bmc import (
    AfterOutage,
    BmcAccess,
    NodeCommands,
    PowerCommand,
    PowerReading,
    ReadsPower,
    SelEntry,
)
from pytest_pveha.handles.wire.bmc_login import Login, RefusedLogins
from pytest_pveha.handles.wire.ipmi_commands import CHASSIS, CHASSIS_CONTROL, CHASSIS_STATUS, PRIVILEGES, Ask
from pytest_pveha.handles.wire.ipmi_words import COMPLETION, LACKS_PRIVILEGE, UNKNOWN, Refused, meaning
from pytest_pveha.handles.wire.request_limit import RequestLimit
from pytest_pveha.handles.wire.transport import DirectTransport, IpmiSession, transport_of

_log = logging.getLogger(__name__)


SESSION = "IPMI session"
NEW_SESSION = "new IPMI session"
IPMITOOL = "ipmitool"

RENEW_AFTER = 30 * SECOND
"""Nanoseconds after which an idle session is replaced: BMCs end those after 60 s ± 3 s (IPMI 2.0 §6.12.15)."""

FAREWELL_SECONDS = 5.0
TOOL_FAREWELL_SECONDS = 1.0

STARTED_WITHIN = 30.0
"""Real seconds in which pyghmi must be loaded and a helper started; a backstop."""

_SUITES = (17, 3)
"""The cipher suites to try, the better first: newer BMCs allow only 17, older ones know only 3."""
_ATTEMPTS = 3
"""A call gives up after so many helper processes ended by themselves."""


class _Died(Exception):
    """The helper process ended, by itself or because its call was aborted."""


class _Child:
    """A helper process with at most one session. Raises OSError if it can't be started."""

    def __init__(self, nursery: _Nursery) -> None:
        """Have ``nursery`` fork a helper process that speaks IPMI for us. ``_ended`` is the helper's pidfd."""
        self._channel, helper_end = socket.socketpair()
        try:
            with helper_end:
                self.pid, self._ended = nursery.fork(helper_end)
        except BaseException:
            self._channel.close()
            raise
        self._pending = b""  # received bytes that aren't a whole line yet
        self.last_used = 0  # mono ns

    def ask(self, **message: Any) -> dict[str, Any]:
        """Send a message and return the answer. Raises _Died or Refused."""
        try:
            self._channel.sendall(json.dumps(message).encode() + b"\n")
            while b"\n" not in self._pending:
                chunk = self._channel.recv(65536)
                if not chunk:
                    raise _Died
                self._pending += chunk
        except OSError as error:
            raise _Died from error
        line, _, self._pending = self._pending.partition(b"\n")
        try:
            answer: dict[str, Any] = json.loads(line)
        except ValueError:  # another process wrote into the channel
            raise _Died from None
        if not answer["ok"]:
            raise Refused(answer["kind"], answer["text"])
        return answer

    def give_up(self) -> None:
        """End the channel: a thread that waits for an answer gets _Died, and the helper closes its session and ends.

        Safe to call from any thread, and more than once.
        """
        with contextlib.suppress(OSError):
            self._channel.shutdown(socket.SHUT_RDWR)

    def farewell(self) -> None:
        """Close the session at the BMC, if that still listens, and end the process."""
        with contextlib.suppress(OSError):
            self._channel.sendall(b'{"op": "close"}\n')
            # the helper sends one datagram and ends; the limit is for one that hangs
            _await_end(self._ended, FAREWELL_SECONDS)
        self.reap()

    def reap(self) -> None:
        """End the process and close the channel. Only the thread that uses the helper may call this."""
        self.give_up()
        if self._ended >= 0:  # the helper's pidfd; -1 once it is reaped
            _await_end(self._ended, FAREWELL_SECONDS)
            with contextlib.suppress(ProcessLookupError):
                linux.pidfd_send_signal(self._ended, signal.SIGKILL)
            _await_end(self._ended)
            os.close(self._ended)
            self._ended = -1
        self._channel.close()


def _await_end(pidfd: int, seconds: float | None = None) -> None:
    """Wait until the process ends, or so many seconds. select(2) can't do it: it takes no descriptor above 1023."""
    poll = select.poll()
    poll.register(pidfd, select.POLLIN)
    poll.poll(None if seconds is None else seconds * 1000)


class _Nursery:
    """The process that has loaded pyghmi and forks the helpers of all clients, which saves 0.1 s for each helper."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._process: subprocess.Popen[bytes] | None = None
        self._orders: socket.socket | None = None
        self._users = 0

    def enter(self) -> None:
        """Count one more client."""
        with self._lock:
            self._users += 1

    def leave(self) -> None:
        """Count one client less, and end the process after the last."""
        with self._lock:
            self._users -= 1
            if self._users == 0:
                self._end()

    def fork(self, channel: socket.socket) -> tuple[int, int]:
        """Start a helper that serves the channel; return its process id and pidfd. Raises OSError if that fails."""
        with self._lock:
            try:
                if self._orders is not None:
                    with contextlib.suppress(OSError):
                        return self._request_helper(self._orders, channel)
                    self._end()  # it was killed or hangs: start another
                return self._request_helper(self._begin(), channel)
            except BaseException:
                self._end()  # after an interrupt the next caller would read the answer to this one
                raise

    def end(self) -> None:
        """End the process, whoever still uses it: the interpreter exits."""
        with self._lock:
            self._end()

    def _request_helper(self, orders: socket.socket, channel: socket.socket) -> tuple[int, int]:
        socket.send_fds(orders, [b"fork"], [channel.fileno()])
        answer, descriptors, _, _ = socket.recv_fds(orders, 64, 1)  # the process id, or without a pidfd the errno
        if not descriptors:
            raise OSError(int(answer or errno.EPIPE), os.strerror(int(answer or errno.EPIPE)))
        return int(answer), descriptors[0]

    def _begin(self) -> socket.socket:
        """Start the process that forks our IPMI helpers, and return the socket over which we ask it for one."""
        package = str(Path(__file__).resolve().parents[3])
        # only what Python needs: the user's environment may hold secrets, or marks by which a CI server kills processes
        kept = ("PATH", "HOME", "TMPDIR", "LD_LIBRARY_PATH", "VIRTUAL_ENV")
        env = {name: os.environ[name] for name in kept if name in os.environ}
        paths = (package, *os.environ.get("PYTHONPATH", "").split(os.pathsep))
        env["PYTHONPATH"] = os.pathsep.join(path for path in paths if path)
        self._orders, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._orders.settimeout(STARTED_WITHIN)
        with theirs:
            self._process = subprocess.Popen(
                [sys.executable, "-P", "-m", "pytest_pveha.handles.wire.ipmi_child", str(os.getpid())],
                stdin=theirs.fileno(),
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                env=env,
            )
        return self._orders

    def _end(self) -> None:
        """Kill the process that forks helpers, if it runs, and close its socket. The caller holds the lock."""
        orders = self._orders
        process = self._process
        self._orders = self._process = None
        if orders is not None:
            orders.close()
        if process is not None:
            process.kill()
            process.wait()


_nursery = _Nursery()
atexit.register(_nursery.end)


class _Call:
    """A guarded call. Its abort kills the process that the call waits for, also one that is started later."""

    def __init__(self, clock: Clock, deadline: Deadline, port: int, *, in_all: bool) -> None:
        self.limit = RequestLimit(clock, deadline, self.abort, port, in_all=in_all)
        self._answered: set[str] = set()
        """The requests that were answered. Only their first answer restarts the time limit."""
        self._lock = threading.Lock()
        self._kill: Callable[[], None] | None = None
        """Kills the process that the call waits for now."""
        self.aborted = False
        self.via = ""
        """What carries the commands, as PowerReading.via says it."""
        self.sent = False
        """Whether a power command may have been sent."""

    def answered(self, request: str) -> None:
        """Give the next request its time. A repeated one gains none, so that a call which starts over still ends."""
        if request not in self._answered:
            self._answered.add(request)
            self.limit.answered()

    def abort(self) -> None:
        """Kill what the call waits for now, and anything that it would wait for later."""
        with self._lock:
            self.aborted = True
            if self._kill is not None:
                self._kill()

    def waits_for(self, kill: Callable[[], None]) -> None:
        """Make an abort call ``kill``. Raises _Died if the call is already aborted."""
        with self._lock:
            self._kill = kill
            if self.aborted:
                kill()
                raise _Died


class IpmiBmc(ReadsPower):
    """A BMC that speaks IPMI 2.0 (RMCP+).

    Every method raises Unreachable (a request took too long), AuthRefused (user, password or privilege) or
    ProtocolError (an unusable answer; ``status`` is the completion code if there is one).
    Calls from several threads don't wait for each other: each has its own session.

    Args:
        password: called at each login; the result goes to the helper by its channel and is kept nowhere.
        refusals: the logins that BMCs refused; by default those of this BMC only.
        cipher: the only cipher suite to use; by default 17, or 3 if the BMC refuses 17.
        privilege: USER, OPERATOR or ADMINISTRATOR.
    """

    def __init__(
        self,
        address: str,
        port: int,
        user: str,
        password: Callable[[], str],
        clock: Clock,
        *,
        cipher: int | None = None,
        privilege: str = "ADMINISTRATOR",
        refusals: RefusedLogins | None = None,
    ) -> None:
        self._address = address
        self._port = port
        self._who = f"BMC {address}:{port}"
        self._user = user
        self._login = Login(address, port, user, password, refusals or RefusedLogins(clock))
        self._clock = clock
        self._cipher = cipher
        self._tool_suites = _SUITES if cipher is None else (cipher,)
        """The cipher suites that ipmitool may use, in this order. Those that the BMC refused are taken out."""
        self._privilege = privilege
        self._lock = threading.Lock()
        self._idle: IpmiSession | None = None
        """A helper process that is logged in at the BMC, kept for the next call."""
        self._by_tool = cipher not in (None, *_SUITES)
        """Whether ipmitool sends the commands instead of pyghmi, which knows only ``_SUITES``."""
        self._calls: set[_Call] = set()
        """The calls that are running, each in its own thread."""
        self._closed = False
        self._uses_nursery = False
        """Whether this client counts as a user of the process that forks helpers."""

    def __repr__(self) -> str:
        return f"IpmiBmc({self._address}:{self._port})"

    def from_a_node(self, secret: str, deadline: Deadline) -> NodeCommands:
        """Return the commands for another machine's shell; ``secret`` is the file there with the password (``-f``)."""
        del deadline  # the BMC isn't asked
        ciphers = _SUITES if self._cipher is None else (self._cipher,)

        def per_cipher(*words: str) -> tuple[tuple[str, ...], ...]:
            return tuple(self._ipmitool(secret, cipher, "2", *words) for cipher in ciphers)  # two tries of 2 s

        return NodeCommands(
            on=per_cipher("chassis", "power", "on"),
            reset=per_cipher("chassis", "power", "reset"),
            # ipmitool says why a login failed only with -v
            status=tuple((tool, "-v", *words) for tool, *words in per_cipher("chassis", "power", "status")),
            off=per_cipher("chassis", "power", "off"),
            # these identify the BMC, and show our session's privilege
            tells=(per_cipher("mc", "guid"), per_cipher("lan", "print"), per_cipher("session", "info", "active")),
            secret=self._login.password(),
        )

    def _read_power(self, deadline: Deadline) -> PowerReading:
        """Return the power state, read over the session that is kept open."""
        return self._power(deadline, fresh=False)

    def fresh_power_state(self, deadline: Deadline) -> PowerReading:
        """Return the power state, read by a new process over a new session, so that no old state can be repeated."""
        return self._power(deadline, fresh=True)

    def set_power(self, command: PowerCommand, deadline: Deadline) -> None:
        """Send a power command once, and return when the BMC has accepted it; the effect comes later.

        If an error says "may have been carried out", the command was sent; after any other error it wasn't.
        """

        def control(ask: Ask) -> None:
            ask(CHASSIS, CHASSIS_STATUS)  # a session that still answers a question will also take the command
            call.sent = True
            ask(CHASSIS, CHASSIS_CONTROL, ipmi_commands.CONTROL[command], once=True)

        with self._bounded(deadline) as call:
            self._use(call, control)

    def identity(self, deadline: Deadline) -> dict[str, str]:
        """Return who the BMC says it is, without what it doesn't tell.

        The keys: guid (the system's), device_guid (the BMC's own), manufacturer, product, firmware, mac, ip.
        """
        identity = self._read(deadline, ipmi_commands.identity)
        transcript.note_bmc(self._who, identity)
        return identity

    def sel(self, deadline: Deadline) -> tuple[SelEntry, ...]:
        """Return the system event log, oldest entry first."""
        with self._bounded(deadline, in_all=True) as call:
            return self._use(call, ipmi_commands.event_log)

    def access(self, deadline: Deadline) -> BmcAccess:
        """Return what our user may do, and which other users may log in."""
        return self._read(deadline, lambda ask: ipmi_commands.access(ask, self._user, self._privilege))

    def boot_override(self, deadline: Deadline) -> str | None:
        """Return what the BMC will make the next boot do, or ``none``; None if it doesn't tell our user."""
        return self._read(deadline, ipmi_commands.boot_override)

    def after_outage(self, deadline: Deadline) -> AfterOutage | None:
        """Return whether the machine will be on when the mains return; None if the BMC doesn't know."""
        return self._read(deadline, ipmi_commands.after_outage)

    def close(self) -> None:
        """Close every session at the BMC, if that still listens, and end the processes. Running calls fail."""
        with self._lock:
            if self._closed:
                return
            self._closed = True
            child = self._idle
            self._idle = None
            running = tuple(self._calls)
            had_helpers = self._uses_nursery
        for call in running:
            call.abort()
        if child is not None:
            child.farewell()  # log out at the BMC, and end the helper process
        if had_helpers:
            _nursery.leave()  # the shared process that forks helpers ends with its last client

    def _read[T](self, deadline: Deadline, use: Callable[[Ask], T]) -> T:
        """Return what ``use`` makes of commands that only read."""
        with self._bounded(deadline) as call:
            return self._use(call, use)

    def _power(self, deadline: Deadline, *, fresh: bool) -> PowerReading:
        """Read the power state, which is bit 0 of the chassis status; over a new session if ``fresh``."""

        def chassis(ask: Ask) -> tuple[bool, Instant]:
            asked = self._clock.now()
            return bool(ask(CHASSIS, CHASSIS_STATUS)[0] & 1), asked

        with self._bounded(deadline) as call:
            on, asked = self._use(call, chassis, fresh=fresh)
        return PowerReading(on, asked, self._clock.now(), call.via)

    # sessions

    @contextmanager
    def _bounded(self, deadline: Deadline, *, in_all: bool = False) -> Iterator[_Call]:
        """Yield a call that is aborted when a request takes too long, and translate its errors into SiteErrors.

        ``from None`` everywhere: the frames of the original error hold the password.
        """
        call = _Call(self._clock, deadline, self._port, in_all=in_all)
        with self._lock:
            self._calls.add(call)
        try:
            with call.limit.guarding():
                yield call
        except TimedOut:
            raise self._unreachable(call) from None
        except _Died:
            raise self._helper_died(call) from None
        except Refused as refusal:
            raise self._refused(refusal, call) from None
        finally:
            with self._lock:
                self._calls.discard(call)

    def _on_session[T](self, call: _Call, use: Callable[[IpmiSession], T], *, fresh: bool = False) -> T:
        """Run ``use`` on the kept session, or on a new one if there is none or ``fresh`` is set; return its result.

        Tries again until the deadline if no answer comes, and a few times if the helper ends by itself; never after a
        power command may have been sent.
        """
        deaths = 0
        while True:
            child = None if fresh else self._take_idle()
            is_logged_in = child is not None
            try:
                child = child or self._new_child()
                call.waits_for(child.give_up)  # an abort of the call now ends this helper
                if not is_logged_in:
                    self._open(child)
                    call.answered("login")  # the next request gets a new time limit
                result = use(child)
            except _Died:
                _reap(child)
                deaths += 1
                if call.aborted or call.sent or deaths == _ATTEMPTS:
                    raise
            except Refused as refusal:
                if refusal.kind == "completion" and child is not None:
                    self._put_back(child, fresh)  # the BMC refused the command; the session still works
                    raise
                _reap(child)
                if refusal.kind != "timeout" or call.sent:
                    raise
            except BaseException:
                _reap(child)  # after an interrupt the channel may still deliver the old answer
                raise
            else:
                self._put_back(child, fresh)
                return result

    def _open(self, child: IpmiSession) -> None:
        """Log the helper in at the BMC, and remember that the password is good."""
        with transcript.Call(self._clock, "ipmi", self._who, f"log in as {self._user} ({self._privilege})") as logged:
            child.ask(
                op="open",
                address=self._address,
                port=self._port,
                user=self._user,
                password=self._login.password(),
                privilege=PRIVILEGES[self._privilege],
                cipher=self._cipher,
            )
            logged.answered("ok")
        self._login.accepted()

    def _new_child(self) -> IpmiSession:
        """Return a new helper, not yet logged in. A site that is played in this process supplies its own.

        ``_nursery`` is the shared process that forks helpers, and it ends when its last client closes. A client
        registers there only at its first helper, so that an unused one can't keep that process alive.
        """
        if isinstance(transport := transport_of(self._clock), DirectTransport):
            return transport.ipmi()
        with self._lock:
            if not self._uses_nursery and not self._closed:
                self._uses_nursery = True
                _nursery.enter()
        return _start()

    def _take_idle(self) -> IpmiSession | None:
        """Take the kept session; None if there is none. Close one that has been idle for too long."""
        with self._lock:
            child = self._idle
            self._idle = None
        if child is not None and self._clock.now().mono - child.last_used > RENEW_AFTER:
            child.farewell()
            return None
        return child

    def _put_back(self, child: IpmiSession, fresh: bool) -> None:
        """Keep the session for the next call. Close it if it is ``fresh``, one is kept already, or we are closed."""
        child.last_used = self._clock.now().mono
        with self._lock:
            if not fresh and self._idle is None and not self._closed:
                self._idle = child
                return
        child.farewell()

    def _use[T](self, call: _Call, use: Callable[[Ask], T], *, fresh: bool = False) -> T:
        """Call ``use`` with a function that sends IPMI commands, and return its result.

        pyghmi sends them. If that can't talk to this BMC, ipmitool takes over for good.
        """
        if not self._by_tool:
            call.via = NEW_SESSION if fresh else SESSION
            try:
                return self._on_session(
                    call, lambda child: use(self._logged(call, partial(_command, child))), fresh=fresh
                )
            except Refused as refusal:
                # ipmitool helps only if pyghmi can't start, has no cipher suite in common, or can't read the BMC
                if refusal.kind not in ("start", "suite", "protocol") or call.sent or shutil.which("ipmitool") is None:
                    raise
                _log.info("%r: pyghmi cannot be used (%s), ipmitool takes over", self, refusal.text)
                self._by_tool = True
        call.via = IPMITOOL
        return use(self._logged(call, partial(self._ask_ipmitool, call)))

    def _logged(self, call: _Call, ask: Ask) -> Ask:
        """Wrap ``ask`` so that it logs each command, and restarts the call's time limit after each answer."""

        def ask_and_log(netfn: int, command: int, *data: int, once: bool = False) -> list[int]:
            request = ipmi_commands.described(netfn, command, data)
            changes = (netfn, command) == (CHASSIS, CHASSIS_CONTROL)
            with transcript.Call(self._clock, "ipmi", self._who, request, changes=changes) as logged:
                try:
                    answer = ask(netfn, command, *data, once=once)
                except Refused as refusal:
                    if refusal.kind == "completion":
                        logged.answered(f"completion code {refusal.code:#04x}: {refusal.text}", failed=True)
                        call.answered(request)
                    raise
                logged.answered("ok", bytes(answer).hex(" "))
            call.answered(request)
            return answer

        return ask_and_log

    # ipmitool

    def _ipmitool(self, secret: str, cipher: int, seconds_and_tries: str, *words: str) -> tuple[str, ...]:
        """Return a command line of ipmitool; ``secret`` is the file with the password."""
        where = ("-I", "lanplus", "-H", self._address, "-p", str(self._port), "-U", self._user, "-f", secret)
        how = ("-L", self._privilege, "-N", seconds_and_tries, "-R", seconds_and_tries, "-C", str(cipher))
        return ("ipmitool", *where, *how, *words)

    def _ask_ipmitool(self, call: _Call, netfn: int, command: int, *data: int, once: bool = False) -> list[int]:
        """Send one command with ``ipmitool raw``, and return the answer's data. Raises Refused or _Died.

        It tries the next cipher suite if one is refused. After a timeout it tries again until the call is aborted,
        unless a power command may have reached the BMC.
        """
        del once  # ``call.sent`` prevents the repetition here
        words = ("-v", "raw", *(f"{byte:#04x}" for byte in (netfn, command, *data)))
        env = {"PATH": os.environ.get("PATH", os.defpath), "HOME": "/", "LC_ALL": "C"}
        while True:
            if call.aborted:
                raise _Died
            try:
                suites = self._tool_suites
                with _in_memory(self._login.password()) as secret:
                    process = subprocess.Popen(
                        self._ipmitool(f"/proc/self/fd/{secret}", suites[0], "1", *words),
                        stdin=subprocess.DEVNULL,
                        stdout=subprocess.PIPE,
                        stderr=subprocess.PIPE,
                        pass_fds=[secret],
                        env=env,
                        text=True,
                        errors="replace",
                    )
            except OSError as error:
                raise Refused("start", f"ipmitool cannot be started ({error.strerror})") from None
            with process:
                try:
                    call.waits_for(partial(_end_tool, process))
                    out, err = process.communicate()
                except BaseException:
                    _end_tool(process)
                    raise
            if call.aborted:
                raise _Died
            if process.returncode == 0:
                self._login.accepted()
                return _answer(netfn, command, _bytes(out))
            refusal = meaning(err)
            if refusal.kind == "suite" and len(suites) > 1:  # refused before the login, so nothing was sent
                self._tool_suites = suites[1:]
                continue
            if refusal.kind != "timeout" or (call.sent and "Unable to establish" not in err):
                raise refusal

    # errors

    def _if_sent(self, call: _Call) -> str:
        if not call.sent:
            return ""
        return "; the power command may have been carried out: read the power state before anything else"

    def _unreachable(self, call: _Call) -> Unreachable:
        if slowness := call.limit.slowness():
            return Unreachable(f"{self._who} is slow: {slowness}{self._if_sent(call)}")
        return Unreachable(
            f"BMC {self._address}:{self._port} gave no answer before the deadline: it has no power or network, is very "
            f"slow, or has IPMI over LAN switched off; check its cable, address and IPMI setting{self._if_sent(call)}"
        )

    def _helper_died(self, call: _Call) -> ProtocolError:
        return ProtocolError(
            f"BMC {self._address}:{self._port}: the helper process that talks to it ended by itself; look for an "
            f"out-of-memory kill on this machine{self._if_sent(call)}"
        )

    def _refused(self, refusal: Refused, call: _Call) -> SiteError:
        """Return the SiteError for that refusal, with its remedy. A refused password isn't tried again."""
        where = f"BMC {self._address}:{self._port}"
        match refusal.kind:
            case "refused" | "privilege":
                words = (
                    f"{where} refused user {self._user!r} as {self._privilege} ({refusal.text}): the BMC is there, but "
                    "will not take orders from this run; check user, password and privilege in the inventory and that "
                    "the user may use IPMI over LAN (IPMI passwords have at most 20 characters)"
                )
                return self._login.refused(words) if refusal.kind == "refused" else AuthRefused(words)
            case "completion" if refusal.code == LACKS_PRIVILEGE:
                return AuthRefused(
                    f"{where}: user {self._user!r} as {self._privilege} lacks the privilege for this command "
                    "(completion code 0xd4): give the user OPERATOR or more on the LAN channel"
                )
            case "completion":
                return ProtocolError(
                    f"{where} did not carry out the command: {refusal.text} (completion code {refusal.code:#04x})",
                    status=refusal.code,
                )
            case "full":
                return ProtocolError(
                    f"{where} has no free session ({refusal.text}): others are logged in, or sessions of killed "
                    "programs have not timed out yet; close them, or try again after a minute"
                )
            case "address":
                return Unreachable(f"{where}: the address cannot be used ({refusal.text}); check it in the inventory")
            case "suite":
                return ProtocolError(
                    f"{where} and this run have no cipher suite in common ({refusal.text}): allow suite 17 or 3 in the "
                    "BMC, or name one it has in the inventory"
                )
            case "start":
                return ProtocolError(
                    f"{where}: neither pyghmi nor ipmitool can be used here ({refusal.text}); install ipmitool"
                )
            case "timeout":
                return Unreachable(f"{where} did not answer ({refusal.text}){self._if_sent(call)}")
            case _:
                return ProtocolError(
                    f"{where} gave an answer that is not IPMI 2.0 as we know it ({refusal.text}){self._if_sent(call)}"
                )


@contextmanager
def _in_memory(secret: str) -> Iterator[int]:
    """Yield the descriptor of a file in memory without a name: neither arguments nor environment show the secret."""
    descriptor = linux.memfd_create()
    try:
        os.write(descriptor, secret.encode() + b"\n")
        yield descriptor
    finally:
        os.close(descriptor)


def _end_tool(process: subprocess.Popen[str]) -> None:
    """Interrupt ipmitool: it then closes its session at the BMC (1.8.19, ipmi_catch_sigint). Kill it if it hangs."""
    process.send_signal(signal.SIGINT)
    backstop = threading.Timer(TOOL_FAREWELL_SECONDS, process.kill)
    backstop.daemon = True
    backstop.start()


def _start() -> _Child:
    try:
        return _Child(_nursery)
    except OSError as error:
        raise Refused("start", f"no helper process can be started ({error.strerror})") from None


def _command(session: IpmiSession, netfn: int, command: int, *data: int, once: bool = False) -> list[int]:
    """Carry one command over the session; see Ask. Raises _Died if the helper ends."""
    answer = session.ask(op="ask", netfn=netfn, command=command, data=list(data), once=once)
    if code := answer["code"]:
        raise Refused("completion", COMPLETION.get(code, UNKNOWN), code)
    return _answer(netfn, command, answer["data"])


def _reap(child: IpmiSession | None) -> None:
    if child is not None:
        child.reap()


def _answer(netfn: int, command: int, data: list[int]) -> list[int]:
    """Return the data of an answer. Only that to a power command may be empty."""
    if not data and (netfn, command) != (CHASSIS, CHASSIS_CONTROL):
        raise Refused("protocol", "an answer without data")
    return data


def _bytes(out: str) -> list[int]:
    """Return the bytes that ``ipmitool raw`` printed."""
    try:
        return list(bytes.fromhex("".join(out.split())))
    except ValueError:
        raise Refused("protocol", "ipmitool's answer to 'raw' is not hexadecimal") from None
