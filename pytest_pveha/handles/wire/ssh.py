"""Commands on a node over SSH (paramiko): only known host keys, and a deadline for every command.

Nothing runs twice: a command is sent at most once. If the link dies after that, Unreachable says so.
sshd doesn't end a command whose client is gone, so a command that changes nothing runs under timeout(1).
"""

import base64
import codecs
import contextlib
import hashlib
import io
import logging
import math
import re
import select
import shlex
import socket
import stat
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import lru_cache, partial
from pathlib import Path
from typing import NewType

import paramiko
from paramiko.hostkeys import HostKeys
from paramiko.ssh_exception import IncompatiblePeer

from pytest_pveha.base.clock import READ, Clock, Deadline, Instant, seconds_left
from pytest_pveha.base.errors import AuthRefused, ProtocolError, SiteError, TimedOut, Unreachable, UsageError
from pytest_pveha.base.passes import forget, once_per_pass
from pytest_pveha.base.whole_files import read_whole
from pytest_pveha.handles.wire import login_greeting, redaction, transcript
from pytest_pveha.handles.wire.persistent_shell import KeptShell
from pytest_pveha.handles.wire.streams import CHUNK, Stream
from pytest_pveha.handles.wire.tcp import BACKSTOP, Address, Hold, reason
from pytest_pveha.handles.wire.transport import Caller, DirectTransport, SshConnection, transport_of

KEEPALIVE_SECONDS = 15
"""Keeps firewalls from dropping an idle connection. Only with live clocks, because it runs in real time."""

KEPT_OFF = (
    ' before a greeting; if its log says "penalty", it keeps this machine off after bare connections or failed logins '
    "(PerSourcePenalties in its sshd_config): wait ten minutes, or exempt this machine there"
)
"""Since OpenSSH 9.8: sshd says "Not allowed at this time" and hangs up (captured from OpenSSH 10.0p2, Debian 13)."""
BANNED = "fail2ban may have banned this machine (see `fail2ban-client status sshd` on the node, and its ignoreip)"
ShellLine = NewType("ShellLine", str)
"""A shell command in which every value is quoted: by ``quote``, and by what joins such lines (handles/shell.py)."""

_LOG = "pytest_pveha.handles.wire.ssh.transport"
PRELUDE = "umask 022; export LC_ALL=C; "
"""Stands before all that we run on a node, so that the login's own settings don't matter.

Proxmox's tools expect Debian's umask: with 027, an unprivileged container can't be unpacked. A private file needs its
own mode. We read the commands' messages, so they must be in English; LC_ALL=C also overrules LANGUAGE (gettext(3)).
"""
_SUDO = "sudo --preserve-env=SSH_CONNECTION -n sh"
"""Root's shell. -n never asks for a password; SSH_CONNECTION tells faults which path they must not cut (sudo(8))."""
_INPUT_POLL_MS = 20
_REVOKED = "@revoked"
_AUTHORITY = "@cert-authority"
"""Markers of a known_hosts file."""
_KEY_TYPES = {name for kind in paramiko.key_classes for name in kind.identifiers()}


@dataclass(frozen=True, slots=True)
class SshTarget:
    """Where and as whom to log in, and which host key to expect.

    Args:
        key: private key file; without a passphrase, or loaded in the agent instead.
        known_hosts: an OpenSSH known_hosts file (plain or hashed names). No other file is read.
        host_keys: ``TYPE BASE64`` as ``ssh-keyscan`` prints them, instead of ``known_hosts`` or with it.
        agent: whether to offer the keys of the running ssh-agent, after ``key``.
        jump: the host to go through.
        sudo: whether every command runs as root through sudo.
    """

    name: str
    host: str
    port: int = 22
    user: str = "root"
    key: Path | None = None
    known_hosts: Path | None = None
    host_keys: tuple[str, ...] = ()
    agent: bool = False
    jump: SshTarget | None = None
    sudo: bool = False

    @property
    def who(self) -> str:
        """The target's name in messages."""
        return f"{self.name} ({self.user}@{self.host}:{self.port})"


@dataclass(frozen=True, slots=True)
class CommandResult:
    """How a command ended, and between which moments it ran.

    ``exit_status`` is -1 if a signal ended the command: the SSH server then names no status.
    """

    exit_status: int
    stdout: bytes
    stderr: bytes
    asked_at: Instant
    answered_at: Instant


_quoted = lru_cache(1024)(shlex.quote)  # watchers repeat their commands


def quote(*words: str | int | Path) -> ShellLine:
    """Return the shell command of these words, each quoted. No other code may put a value into a command."""
    return ShellLine(" ".join([_quoted(str(word)) for word in words]))


def killed_after(deadline: Deadline | None, late: float = 1.0) -> tuple[str, ...]:
    """Return the words that kill a program and its children so many seconds after the deadline (timeout(1)).

    By default the caller has given up by then, so it never takes the kill for the program's own result.
    """
    return "timeout", "-s", "KILL", str(max(1, math.ceil(seconds_left(deadline) + late)))


def logged_command(
    clock: Clock, who: str, command: str, *, changes: bool = False, input: bytes | None = None
) -> transcript.Call:
    """Return a command's entry in the transcript. Input may be a password, so only rules for nft are shown."""
    request = command
    if input:
        request += f" <<< {input.decode(errors='replace')}" if command == "nft -f -" else " (with input)"
    return transcript.Call(clock, "ssh", who, request, changes=changes)


class Ssh:
    """Commands on one target. Connects at the first command, and again if the connection is gone.

    Several threads may use it: each has its own connection, so the deadline of one breaks no command of another.
    """

    exists = True
    """False for a stand-in that refuses every command."""

    def __init__(self, target: SshTarget, clock: Clock) -> None:
        redaction.install()
        _quieten()
        self.target = target
        self._clock = clock
        self._transport = transport_of(clock)
        self._route = _route(target)
        """The jump hosts, and then the target."""
        self._addresses = Address(self._route[0].host, self._route[0].port)
        self._lock = threading.Lock()
        self._links: dict[Caller, SshConnection] = {}
        """Each thread → its own connection."""

    def run(
        self,
        command: str,
        *,
        deadline: Deadline | None = None,
        acts: bool = False,
        reads: bool = False,
        input: bytes | None = None,
    ) -> CommandResult:
        """Run ``command`` once under sh. What the user's own shell prints before it is left out.

        A pass sends a command only once, unless it acts or has input.

        Args:
            command: words and values put together by ``quote``.
            acts: the command changes something. A lost link is then reported as "unknown whether it ran", and the
                command runs on after the deadline. Any other command is killed there, with its children.
            reads: the command only reads, and leaves nothing behind that could still write. It may be repeated if a
                kept connection had died, and runs in a shell that stays open, which takes half the time.
            input: the standard input; empty by default.

        Raises:
            Unreachable: no answer within the deadline, or the link died.
            AuthRefused: host key, user, key or sudo; nothing was run.
            ProtocolError: no SSH server, or one that runs no commands.
        """
        send = partial(self._send, command, deadline or self._clock.deadline(READ), acts, input, reads=reads)
        if acts:
            forget()  # the pass's cached reads are stale after a change
        return send() if acts or input is not None else once_per_pass((self, command), send)

    def _send(self, command: str, deadline: Deadline, acts: bool, input: bytes | None, *, reads: bool) -> CommandResult:
        with logged_command(self._clock, self.target.name, command, changes=acts, input=input) as call:
            result = self._send_on_live_link(command, deadline, acts, input, reads=reads)
            call.exited(result.exit_status, result.stdout, result.stderr)
        return result

    def _send_on_live_link(
        self, command: str, deadline: Deadline, acts: bool, input: bytes | None, *, reads: bool
    ) -> CommandResult:
        """Run the command. If a kept connection proves dead before anything was sent, try one new connection."""
        for is_retry in (False, True):
            if deadline.expired():
                raise Unreachable(f"{self.target.who}: the deadline had passed before {_short(command)} was sent")
            link = self._link()
            reused = link.up
            try:
                return self._once(link, command, deadline, acts, input, reads=reads)
            except _Stale as stale:
                # nothing was sent: a kept connection had died since its last use, for instance by a reboot
                if is_retry or not reused:
                    raise Unreachable(str(stale)) from None
        raise AssertionError("unreachable")

    def close(self) -> None:
        """Close all connections. The next command opens one again."""
        with self._lock:
            links = self._links
            self._links = {}
        for link in links.values():
            link.close()

    def _once(
        self, link: SshConnection, command: str, deadline: Deadline, acts: bool, input: bytes | None, *, reads: bool
    ) -> CommandResult:
        """Connect if needed, and run the command: a read in the kept shell, anything else in a session of its own.

        The node kills a command at the deadline, unless it ``acts``. Any error closes the connection.
        """
        failure: SiteError
        try:
            if not link.up:  # first the connection, so that asked_at is the moment of the command
                with self._clock.guard(deadline, link.begin(), peers=[self._addresses.port]):
                    link.open()
                link.end()
            asked_at = self._clock.now()
            line = quote("sh", "-c", command) if acts else quote(*killed_after(deadline), "sh", "-c", command)
            with self._clock.guard(deadline, link.begin(), peers=[self._addresses.port]):
                if reads and input is None:
                    status, stdout, stderr = link.read(line)
                else:
                    status, stdout, stderr = link.execute(command if acts else f"exec {line}", input)
        except Exception as error:
            link.close()
            failure = self._meaning(error, link, command, acts)
        else:
            return CommandResult(status, stdout, stderr, asked_at, self._clock.now())
        finally:
            link.end()
        raise failure

    def _link(self) -> SshConnection:
        """Return this thread's link: its own, one whose thread has ended, or a new one."""
        me = self._transport.caller()
        with self._lock:
            if me not in self._links:
                ended = next((thread for thread in self._links if not thread.is_alive()), None)
                self._links[me] = self._links.pop(ended) if ended else self._new_link()
            return self._links[me]

    def _new_link(self) -> SshConnection:
        if isinstance(self._transport, DirectTransport):
            return self._transport.ssh(self._addresses.port)
        return _Link(self._route, self._addresses, keepalive=not self._clock.simulated)

    def _meaning(self, error: Exception, link: SshConnection, command: str, acts: bool) -> SiteError:
        """Return the SiteError for a failed command. It says whether the command was sent; _Stale allows a retry.

        ``acts`` says that the command changes something. Errors of our own code are raised as they are.
        """
        who = self.target.who
        if isinstance(error, SiteError):
            return error
        if isinstance(error, paramiko.ChannelException):
            return ProtocolError(f"{who} opens no session: {error.text} (MaxSessions in its sshd_config?)")
        timed_out = isinstance(error, TimedOut)
        if not timed_out and not isinstance(error, EOFError | OSError | paramiko.SSHException):
            raise error
        what = "did not answer within the deadline" if timed_out else f"cannot be reached: {_why(error)}"
        if isinstance(error, ConnectionRefusedError):  # so the machine is up; fail2ban rejects by default
            what += f". Unless its sshd is stopped, {BANNED}"
        if link.sent:
            after = (
                f"{_short(command)} had gone out: it is unknown whether it ran, and it is not repeated"
                if acts
                else f"{_short(command)} had gone out, and its result is lost"
            )
            return Unreachable(f"{who} {what}. {after}")
        return Unreachable(f"{who} {what}; {_short(command)} was not sent") if timed_out else _Stale(f"{who} {what}")


class _Stale(Unreachable):
    """The link died before the command was sent."""


def _is_unanswered(sock: socket.socket) -> bool:
    """Return whether three retransmissions got no reply, as happens when the node has lost power.

    TCP doubles its pause after each attempt, up to two minutes. A command would wait that long for a node that is back.
    """
    try:
        _state, _congestion, retransmits = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 3)  # linux/tcp.h
    except OSError:  # paramiko has closed it, and knows that
        return False
    return retransmits >= 3


class _Link:
    """One thread's connection, through the jump hosts to the target. It runs one command at a time."""

    def __init__(self, route: tuple[SshTarget, ...], address: Address, *, keepalive: bool) -> None:
        self._route = route
        self._address = address
        self._keepalive = keepalive
        self._transports: list[paramiko.Transport] = []  # one for each hop of the route
        self._socket: socket.socket | None = None
        self._channel: paramiko.Channel | None = None  # of the running command
        self._shell: KeptShell | None = None  # stays open for commands that only read
        self._sh = _SUDO if route[-1].sudo else "sh"
        self._hold = Hold()  # the sockets to break at the running command's deadline
        self.sent = False
        """Whether the running command may have reached the host."""

    @property
    def up(self) -> bool:
        """Whether there is a connection, as far as this end knows."""
        if self._socket is not None and _is_unanswered(self._socket):
            return False
        return len(self._transports) == len(self._route) and all(
            transport.is_authenticated() for transport in self._transports
        )

    def begin(self) -> Callable[[], None]:
        """Reset the link's state for a new command. Return the function that breaks its sockets at the deadline."""
        hold = self._hold = Hold()
        self.sent = False

        def sever() -> None:
            hold.sever()
            channel = self._channel
            if hold.severed and channel is not None:
                channel.event.set()  # paramiko waits for this event without looking at the transport

        return sever

    def end(self) -> None:
        """End the command."""
        self._hold.let_go()
        self._channel = None
        if self._hold.severed:
            self.close()

    def open(self) -> None:
        """Open a new connection and log in."""
        self.close()
        sock: paramiko.Channel | socket.socket
        sock = self._socket = self._address.connect(self._hold)
        for hop, target in enumerate(self._route):
            transport = _transport(sock)
            self._transports.append(transport)
            _log_in(transport, target)
            if self._keepalive:
                transport.set_keepalive(KEEPALIVE_SECONDS)
            if hop + 1 < len(self._route):
                sock = _through(transport, target, self._route[hop + 1])
        if self._route[-1].sudo:
            # a refusal shows here with its reason; the kept shell would only end
            try:
                self.execute("true", None)
            finally:
                self.sent = False  # the caller's own command hasn't been sent

    def read(self, program: str) -> tuple[int, bytes, bytes]:
        """Run a reading program in the kept shell, opened if needed; return its status, stdout and stderr."""
        if self._socket is not None:
            self._hold.take(self._socket)  # so that the deadline can break it
        shell = self._shell
        kept = self._shell is not None
        if shell is None:
            channel = self._channel = self._transports[-1].open_session(timeout=BACKSTOP)
            self._start(channel, self._sh)
            shell = self._shell = KeptShell(channel, PRELUDE)
        self._channel = shell.channel
        self.sent = True
        try:
            return shell.run(program)
        except EOFError, OSError, paramiko.SSHException:
            # if a kept shell had died, count the read as not sent, so that the caller repeats it
            self.sent = not kept or self._hold.severed
            raise

    def execute(self, command: str, input: bytes | None) -> tuple[int, bytes, bytes]:
        """Return exit status, stdout and stderr of ``command``."""
        if self._socket is not None:
            self._hold.take(self._socket)  # so that the deadline can break it
        transport = self._transports[-1]
        channel = self._channel = transport.open_session(timeout=BACKSTOP)
        try:
            self.sent = True
            self._start(channel, login_greeting.under_sh(f"{PRELUDE}{command}", self._sh))
            out = Stream("stdout")
            err = Stream("stderr")
            _converse(channel, input or b"", out, err)
            status = channel.recv_exit_status()
            if status == -1:
                # paramiko reports a command that a signal ended like a dead link. A link that can open
                # another session is alive; a dead one raises here.
                transport.open_session(timeout=BACKSTOP).close()
            return status, self._command_output(out, err, status), login_greeting.own(err.data) or b""
        finally:
            channel.close()

    def _command_output(self, out: Stream, err: Stream, status: int) -> bytes:
        """Return what the command itself printed. Raises AuthRefused or ProtocolError if it never began."""
        if (output := login_greeting.own(out.data)) is not None:
            return output
        shown = " ".join(redaction.scrub((out.data + err.data)[-1000:].decode(errors="replace")).split())[-200:]
        if (target := self._route[-1]).sudo and re.search(r"\bsudo(?:ers)?\b|not allowed to", shown):
            raise AuthRefused(
                f"{target.who} can't run commands as root without a password ({shown}). As root on that node, type: "
                f"apt-get install sudo; echo '{target.user} ALL=(root) NOPASSWD: ALL' > /etc/sudoers.d/pveha"
            )
        raise ProtocolError(
            f"{self._route[-1].who} ran another command than ours, or none: it ended with status {status} and said "
            f"{shown!r}. Look at that user's shell (getent passwd), at an `exit` in its ~/.bashrc, at command= in its "
            f"authorized_keys and at ForceCommand in the sshd_config"
        )

    def _start(self, channel: paramiko.Channel, command: str) -> None:
        try:
            channel.exec_command(command)
        except paramiko.SSHException as error:
            if not self._transports[-1].is_active():
                raise
            raise ProtocolError(f"{self._route[-1].who} runs no commands for us: {error}") from None

    def close(self) -> None:
        """Close the connection."""
        shell = self._shell
        self._shell = None
        if self._socket is not None:
            with contextlib.suppress(OSError):  # wakes paramiko's reader, which would otherwise look again after 0.1 s
                self._socket.shutdown(socket.SHUT_RDWR)
        transports = self._transports
        self._transports = []
        for transport in reversed(transports):
            # through a jump host paramiko closes over a link that is gone already, and complains about that
            with contextlib.suppress(EOFError, OSError, paramiko.SSHException):
                transport.close()
        if shell is not None:
            shell.channel.close()  # otherwise its descriptors stay open
        if self._socket is not None:
            self._socket.close()  # last: the reader has ended, so the descriptor's number may be reused
            self._socket = None


def _converse(channel: paramiko.Channel, input: bytes, out: Stream, err: Stream) -> None:
    """Write the input while reading both streams as they come: reading one after the other deadlocks at 2 MiB."""
    waiting = select.poll()
    waiting.register(channel.fileno(), select.POLLIN)
    unsent = memoryview(input)
    if not unsent:
        channel.shutdown_write()
    while True:
        progressed = False
        while channel.recv_ready():
            out.add(channel.recv(CHUNK))
            progressed = True
        while channel.recv_stderr_ready():
            err.add(channel.recv_stderr(CHUNK))
            progressed = True
        if channel.eof_received or channel.closed:
            if not (channel.recv_ready() or channel.recv_stderr_ready()):
                return
            continue
        if unsent and channel.send_ready():
            unsent = unsent[channel.send(bytes(unsent[:CHUNK])) :]
            progressed = True
            if not unsent:
                channel.shutdown_write()
        if not progressed:
            # output and the end wake the poll, but room for more input doesn't: so look again after a while
            waiting.poll(_INPUT_POLL_MS if unsent else None)


def _transport(sock: paramiko.Channel | socket.socket) -> paramiko.Transport:
    """Return a started transport over ``sock``. Its own timeouts are backstops."""
    transport = paramiko.Transport(sock)
    transport.set_log_channel(_LOG)
    transport.banner_timeout = transport.handshake_timeout = BACKSTOP
    transport.auth_timeout = transport.channel_timeout = BACKSTOP
    return transport


def _log_in(transport: paramiko.Transport, target: SshTarget) -> None:
    """Check the host key and log in."""
    known = _host_keys(target)
    known_types = {key.get_name() for key, _ in known.expected}
    options = transport.get_security_options()
    # ask for a key of a type that we know: a host has one of each, and another type would look like a change
    options.key_types = sorted(options.key_types, key=lambda offered: _family(offered) not in known_types)
    try:
        transport.start_client(timeout=BACKSTOP)
    except IncompatiblePeer as error:
        raise ProtocolError(f"{target.who} has no algorithm in common with us: {error}") from None
    except paramiko.SSHException as error:
        if isinstance(_cause(error), EOFError | OSError):
            raise EOFError(f"{_why(error)}{'' if transport.remote_version else KEPT_OFF}") from None
        raise ProtocolError(f"{target.who} speaks no SSH that we understand: {error}") from None
    _check_host_key(transport.get_remote_server_key(), known, target)
    _authenticate(transport, target)


def shown_host_key(sock: paramiko.Channel | socket.socket, login: SshTarget | None) -> str:
    """Return the host key of the server at that socket, as ``TYPE BASE64``.

    If ``login`` expects that key, also log in: fail2ban may count a connection without a login as an attack.
    """
    _quieten()
    with _transport(sock) as transport:
        transport.start_client(timeout=BACKSTOP)
        key = transport.get_remote_server_key()
        if login is not None:
            # the first command reports why we can't log in
            with contextlib.suppress(AuthRefused, UsageError, EOFError, paramiko.SSHException):
                _check_host_key(key, _host_keys(login), login)
                _authenticate(transport, login)
        return f"{key.get_name()} {key.get_base64()}"


def is_known(target: SshTarget, key: str) -> bool:
    """Return whether a login would accept this host key, which is ``TYPE BASE64``."""
    try:
        _check_host_key(_public_key(key), _host_keys(target), target)
    except AuthRefused, UsageError:
        return False
    return True


def _authenticate(transport: paramiko.Transport, target: SshTarget) -> None:
    """Try the key file, then the agent's keys, until one logs in. AuthRefused lists why each failed."""
    keys = [(f"key file {target.key}", _private_key(target.key))] if target.key is not None else []
    if target.agent:
        keys += [("a key of the agent", key) for key in paramiko.Agent().get_keys()]
    refused: list[str] = []
    for description, key in keys:
        try:
            if not transport.auth_publickey(target.user, key):  # it returns the methods that are still needed
                return
            refused.append(f"{description}: it wants another factor too")
        except paramiko.AuthenticationException as error:
            if not refused and "transport shut down" in str(error):  # paramiko says the same about a lost link
                raise EOFError("closed during authentication") from None
            refused.append(f"{description} ({_fingerprint(key)}): {reason(error)}")
        except paramiko.SSHException, EOFError, OSError:
            if not refused:
                raise
            raise AuthRefused(
                f"{target.who} closed the connection after {len(refused)} of our {len(keys)} keys, as sshd does at "
                "its limit MaxAuthTries. Name the right key with ssh.key_file in the inventory or with --ssh-key, "
                "or remove other keys from the agent."
            ) from None
    tried = "; ".join(refused) or "the inventory names no key file, and the agent has none"
    # on a Proxmox VE node root's authorized_keys is a link into /etc/pve (seen on 9.2): no login without pmxcfs
    raise AuthRefused(
        f"{target.who} refused us: {tried}. Is the public key in its authorized_keys? On a PVE node those lie in "
        "/etc/pve, which is there only while pve-cluster runs."
    )


def _private_key(path: Path) -> paramiko.PKey:
    """Load the key file. UsageError if others may read it, or it is unreadable or has a passphrase."""
    try:
        mode = stat.S_IMODE(path.expanduser().stat().st_mode)
    except OSError as error:
        raise UsageError(f"{path}: the SSH key cannot be read: {error.strerror}") from None
    if mode & 0o077:
        raise UsageError(
            f"{path}: the SSH key may be read by others (mode {mode:04o}), who could log in to the nodes with it; "
            f"type: chmod 600 {quote(path)}, or make a new key if anyone may have copied it"
        )
    try:
        return _loaded(path.expanduser())
    except OSError as error:
        raise UsageError(f"{path}: the SSH key cannot be read: {error.strerror}") from None
    except paramiko.PasswordRequiredException, TypeError:  # the crypto library asks for a passphrase so
        raise UsageError(f"{path}: the SSH key has a passphrase; load it in the agent, and name no key_file") from None
    except Exception as error:  # paramiko lets its parsers' own errors through
        raise UsageError(f"{path}: no SSH private key that we understand ({type(error).__name__})") from None


def _loaded(path: Path) -> paramiko.PKey:
    """Return the private key in the file. paramiko would take a byte-order mark for part of the first line."""
    raw = read_whole(path)
    if raw.startswith(codecs.BOM_UTF8):
        text = raw.decode("utf-8-sig", errors="replace")
        for kind in paramiko.key_classes:
            with contextlib.suppress(paramiko.SSHException):
                return kind.from_private_key(io.StringIO(text))
    return paramiko.PKey.from_path(path)


@dataclass(frozen=True, slots=True)
class _HostKeys:
    """The known host keys of a host, each with the place where it is written."""

    expected: tuple[tuple[paramiko.PKey, str], ...]
    revoked: tuple[tuple[paramiko.PKey, str], ...] = ()
    authorities: tuple[str, ...] = ()
    """Where the files name a certificate authority that OpenSSH would accept for the host; we check no certificates."""


def _host_keys(target: SshTarget) -> _HostKeys:
    """Return the keys that the host may show, and those that it must not."""
    given = tuple((_public_key(line), "the inventory's host_keys") for line in target.host_keys)
    if target.known_hosts is None:
        return _HostKeys(given)
    known = _read_known_hosts(target.known_hosts, target)
    return _HostKeys((*given, *known.expected), known.revoked, known.authorities)


def _read_known_hosts(path: Path, target: SshTarget) -> _HostKeys:
    """Return what the file says about the host, as OpenSSH reads it (sshd(8), SSH_KNOWN_HOSTS FILE FORMAT; hostfile.c).

    It parses only lines that name the host: others may hold what we don't know, in any encoding.
    """
    wanted = (target.host if target.port == 22 else f"[{target.host}]:{target.port}").lower()
    keys_by_marker: dict[str, list[tuple[paramiko.PKey, str]]] = {"": [], _REVOKED: []}  # (key, file:line)
    authorities = []
    try:
        raw = read_whole(path.expanduser())
    except OSError as error:
        raise UsageError(f"{path}: known_hosts cannot be read: {error.strerror}") from None
    for number, line in enumerate(raw.removeprefix(codecs.BOM_UTF8).split(b"\n"), 1):
        words = line.decode("utf-8", errors="replace").split()
        marker = words.pop(0) if words and words[0].startswith("@") else ""
        if not words or words[0].startswith("#") or marker not in ("", _REVOKED, _AUTHORITY):
            continue
        # a type that we don't know: the host has it besides others, and we don't ask for it
        if len(words) < 3 or words[1] not in _KEY_TYPES or not _entry_matches(words[0], wanted):
            continue
        where = f"{path}:{number}"
        if marker == _AUTHORITY:
            authorities.append(where)
            continue
        try:
            keys_by_marker[marker].append((paramiko.PKey.from_type_string(words[1], base64.b64decode(words[2])), where))
        except Exception as error:  # paramiko lets its parsers' own errors through
            raise UsageError(
                f"{where}: no line of a known_hosts file that we understand ({type(error).__name__}); expected: "
                f"HOST TYPE BASE64, as ssh-keyscan prints it"
            ) from None
    return _HostKeys(tuple(keys_by_marker[""]), tuple(keys_by_marker[_REVOKED]), tuple(authorities))


def _entry_matches(patterns: str, host: str) -> bool:
    """Return whether an entry is for the host: hashed, or a list of names in any case, with ``*``, ``?`` and ``!``."""
    if patterns.startswith("|"):
        with contextlib.suppress(Exception):  # anything but a valid hash matches no host
            return HostKeys.hash_host(host, patterns) == patterns
        return False
    matches = False
    for pattern in patterns.lower().split(","):
        like = re.escape(pattern.removeprefix("!")).replace(r"\*", ".*").replace(r"\?", ".")
        if re.fullmatch(like, host):
            if pattern.startswith("!"):
                return False
            matches = True
    return matches


def _public_key(line: str) -> paramiko.PKey:
    """Parse ``TYPE BASE64``, or a line that contains it. Raises UsageError for anything else."""
    words = line.split()
    try:
        # a whole known_hosts line works too: the type is the word before the base64
        kind, blob = (
            (words[-2], words[-1])
            if len(words) == 2
            else next((words[i], words[i + 1]) for i in range(len(words) - 1) if words[i + 1].startswith("AAAA"))
        )
        return paramiko.PKey.from_type_string(kind, base64.b64decode(blob))
    except Exception:
        raise UsageError(f"SSH: {line!r} is no host key; write `TYPE BASE64`, as ssh-keyscan prints it") from None


def _check_host_key(shown: paramiko.PKey, known: _HostKeys, target: SshTarget) -> None:
    """Check that the host shows a key that we expect.

    Raises:
        AuthRefused: another key. The message shows the fingerprints, and where to change what.
    """
    shows = f"it shows {shown.get_name()} {_fingerprint(shown)}"
    if revoked := [where for key, where in known.revoked if key == shown]:
        raise AuthRefused(
            f"{target.who}: its host key is revoked: {shows}, and {revoked[0]} says {_REVOKED}. We did not log in: "
            f"somebody else may have that key. Give the host a new one, and write that down"
        )
    if any(shown == key for key, _ in known.expected):
        return
    if not known.expected:
        where = f"{target.known_hosts}" if target.known_hosts is not None else "the inventory's host_keys"
        if known.authorities:
            where += f" names but an authority ({', '.join(known.authorities)}), whose certificates we cannot check; it"
        raise AuthRefused(
            f"{target.who}: its host key is unknown: {shows}, and {where} has none for it. We did not log in. "
            f"Compare with `ssh-keygen -lf /etc/ssh/ssh_host_*_key.pub` on its console, then add it there."
        )
    have = "; ".join(f"{where} has {key.get_name()} {_fingerprint(key)}" for key, where in known.expected)
    raise AuthRefused(
        f"{target.who}: its host key is another one: {shows}; {have}. We did not log in. If the host was reinstalled, "
        f"compare with `ssh-keygen -lf` on its console and change that line; otherwise somebody is in between."
    )


@contextlib.contextmanager
def tunnel(sock: socket.socket, jump: SshTarget, host: str, port: int) -> Iterator[paramiko.Channel]:
    """Log in to the jump host at the other end of that socket, and yield its connection to a port."""
    _quieten()
    with _transport(sock) as transport:
        _log_in(transport, jump)
        yield _through(transport, jump, SshTarget("the node", host, port))


def _through(transport: paramiko.Transport, jump: SshTarget, target: SshTarget) -> paramiko.Channel:
    try:
        return transport.open_channel("direct-tcpip", (target.host, target.port), ("127.0.0.1", 0), timeout=BACKSTOP)
    except paramiko.ChannelException as error:
        raise Unreachable(f"{target.who}: the jump host {jump.who} cannot connect to it: {error.text}") from None


def _route(target: SshTarget) -> tuple[SshTarget, ...]:
    """Return the hosts to log in to, from us to the target."""
    return (*(_route(target.jump) if target.jump is not None else ()), target)


def _family(algorithm: str) -> str:
    """Return the key type that signs by ``algorithm``: an ssh-rsa key by rsa-sha2 (RFC 8332)."""
    return "ssh-rsa" if algorithm.startswith("rsa-sha2-") else algorithm


def _fingerprint(key: paramiko.PKey) -> str:
    """Return the fingerprint as ``ssh-keygen -l`` prints it."""
    return "SHA256:" + base64.b64encode(hashlib.sha256(key.asbytes()).digest()).decode().rstrip("=")


def _cause(error: BaseException) -> BaseException:
    while (inner := error.__cause__ or error.__context__) is not None:
        error = inner
    return error


def _why(error: BaseException) -> str:
    root = _cause(error) if isinstance(error, paramiko.SSHException) else error
    return "the connection was closed" if isinstance(root, EOFError) and not str(root) else reason(root)


def _short(command: str) -> str:
    """Return the command in a form that fits into a message."""
    line = redaction.scrub(command)
    return f"`{line if len(line) <= 80 else line[:77] + '...'}`"


def _demote(record: logging.LogRecord) -> bool:
    # paramiko logs a traceback at ERROR for every lost link; the exception that we raise says what it means
    record.levelno = logging.DEBUG
    record.levelname = "DEBUG"
    return logging.getLogger(_LOG).isEnabledFor(logging.DEBUG)


def _quieten() -> None:
    logging.getLogger(_LOG).addFilter(_demote)


__all__ = ["CommandResult", "ShellLine", "Ssh", "SshTarget", "killed_after", "quote"]
