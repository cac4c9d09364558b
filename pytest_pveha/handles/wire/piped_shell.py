"""Shells that a local program opens: sh on this machine, or the user's own ssh, also from one node on to another.

They run only commands that read. Unlike ``Ssh`` they need no inventory: whatever lets `ssh root@pve1` work (its
configuration, an agent, a jump host, a password) works here, and ssh itself asks about an unknown host key.
"""

import os
import pwd
import select
import shutil
import subprocess
import tempfile
import threading
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, closing, nullcontext, suppress
from typing import Protocol, cast

lazy import paramiko

from pytest_pveha.base.clock import READ, Clock, Deadline, seconds_left
from pytest_pveha.base.errors import AuthRefused, SiteError, TimedOut, Unreachable, UsageError
from pytest_pveha.base.passes import once_per_pass
from pytest_pveha.handles.wire import transcript
from pytest_pveha.handles.wire.persistent_shell import KeptShell
from pytest_pveha.handles.wire.ssh import PRELUDE, CommandResult, Ssh, killed_after, logged_command, quote
from pytest_pveha.handles.wire.streams import CHUNK
from pytest_pveha.inventory.values import joined

OPENING = 60.0
"""Seconds for a login and the start of its program."""
TYPING = 300.0
"""Seconds for a login at which ssh may ask the user."""
SESSIONS = 8
"""Shells on one connection, beside that of the login. sshd allows ten (sshd_config(5), MaxSessions)."""

_REFUSALS = ("Host key verification failed", "Permission denied")
"""What ssh says if it reached the host, and the login failed."""
_OWN = ("ClearAllForwardings=yes", "RemoteCommand=none", "PermitLocalCommand=no", "LogLevel=ERROR")
"""Settings of ssh that are ours: a user's own would replace our command, add to its output or hide why it failed."""
_QUIET = ("-T", "-x", "-a", "-e", "none", *(word for option in _OWN for word in ("-o", option)))


class RootAccess(Protocol):
    """How a program is started as root on some machine."""

    def words(self, program: Sequence[str]) -> list[str]:
        """Return the command that starts it from here. SiteError if the machine can't be reached."""

    def close(self) -> None:
        """Log out."""


class LocalMachine:
    """This machine."""

    def words(self, program: Sequence[str]) -> list[str]:
        return list(program)

    def close(self) -> None:
        """There is no login."""


class OwnSsh:
    """A machine that the user's ssh reaches. Shells share logins, so that ssh doesn't ask for each of them.

    Args:
        user: empty for the one that ssh chooses.
        options: further words for ssh, such as a port or a key.
        asks: whether ssh may ask on the terminal.
    """

    def __init__(self, user: str, host: str, options: Sequence[str], clock: Clock, *, asks: bool) -> None:
        """Read how the user's own ssh would reach the host. ``asks`` says whether ssh may prompt on the terminal."""
        self._target = f"{user}@{host}" if user else host
        settings = _settings(self._target, options)
        self.user = user or settings.get("user", "")
        self.who = f"{self.user}@{host}"
        self.host = settings.get("hostname", host)
        self.port = int(settings.get("port", "22"))
        self._proxy_jump = settings.get("proxyjump", "")
        self._options = options
        patience = ("-o", "ConnectTimeout=10") if settings.get("connecttimeout", "none") == "none" else ()
        self._ssh = ["ssh", *options, *_QUIET, *patience]
        self._root = [] if self.user == "root" else ["sudo", "-n"]
        self._clock = clock
        self._asks = asks
        self._lock = threading.Lock()
        self._logins: list[_Session] = []  # the master connections, each shared by up to ``SESSIONS`` shells
        self._sessions = 0  # how many shells were started over them
        self._folder = ""  # for their control sockets

    def jump(self) -> str:
        """Return the jump host as ``USER@HOST:PORT``, without aliases; empty if there is none, or a chain of them."""
        if not self._proxy_jump or "," in self._proxy_jump:
            return ""
        configuration = self._options[self._options.index("-F") :][:2] if "-F" in self._options else ()
        settings = _settings(f"ssh://{self._proxy_jump}", configuration)
        return f"{settings['user']}@{joined(settings['hostname'], int(settings['port']))}"

    def words(self, program: Sequence[str]) -> list[str]:
        """Return the ssh command that starts the program as root. First open a shared login if the others are full."""
        with self._lock:
            login_index = self._sessions // SESSIONS
            self._folder = self._folder or tempfile.mkdtemp(prefix="pveha-", dir="/tmp")  # a socket's path is short
            shared = [*self._ssh, "-S", f"{self._folder}/{login_index}"]
            if login_index == len(self._logins):
                master = [
                    "-o",
                    "ControlMaster=yes",
                    "-o",
                    "ControlPersist=no",
                    "-o",
                    "BatchMode=no" if self._asks else "BatchMode=yes",
                ]
                words = [*shared, *master, "--", self._target, quote(*self._root, "sh")]
                self._logins.append(_opened(self.who, words, self._clock, TYPING if self._asks else OPENING, _true))
            self._sessions += 1
        sharing = ["-o", "ControlMaster=no", "-o", "BatchMode=yes"]
        return [*shared, *sharing, "--", self._target, quote(*self._root, *program)]

    def close(self) -> None:
        logins = self._logins
        self._logins = []
        self._sessions = 0
        for login in logins:
            login.close()
        if self._folder:
            shutil.rmtree(self._folder, ignore_errors=True)
            self._folder = ""


def own_ssh(user: str, host: str, options: Sequence[str], clock: Clock, *, asks: bool) -> OwnSsh:
    """Return the access of ``ssh [USER@]HOST``, or that of root if ssh would use our local name and is refused.

    ssh uses the local name if neither the argument nor its configuration names a user. Few nodes know that name.
    """
    access = OwnSsh(user, host, options, clock, asks=asks)
    if user or access.user == "root" or access.user != _own_name():
        return access
    with closing(OwnSsh(user, host, options, clock, asks=False)) as trial:
        try:
            trial.words(())  # this logs in
        except AuthRefused:
            return OwnSsh("root", host, options, clock, asks=asks)
    return access


def _own_name() -> str:
    with suppress(KeyError):
        return pwd.getpwuid(os.getuid()).pw_name
    return ""


def _settings(target: str, options: Sequence[str]) -> dict[str, str]:
    """Return what ssh's configuration says about that target (ssh(1), -G). No login is tried."""
    try:
        printed = subprocess.run(
            ["ssh", *options, "-G", "--", target], stdin=subprocess.DEVNULL, capture_output=True, timeout=OPENING
        )
    except OSError as error:
        raise UsageError(f"ssh cannot be started ({error.strerror}); install it") from None
    except subprocess.TimeoutExpired:
        raise Unreachable(f"`ssh -G {target}` didn't end in {OPENING:g} s") from None
    if printed.returncode:
        raise UsageError(
            f"ssh can't use its configuration: {' '.join(printed.stderr.decode(errors='replace').split())}"
        )
    return dict(line.partition(" ")[::2] for line in printed.stdout.decode(errors="replace").split("\n"))


class PeerNode:
    """Another node, reached from the first as Proxmox VE's nodes reach each other (pve-cluster, SSHInfo.pm).

    Args:
        by_file: whether the node's folder in /etc/pve has its host key. Then no other file counts.
    """

    def __init__(self, first: RootAccess, node: str, address: str, *, by_file: bool) -> None:
        """Prepare the ssh command by which the node ``first`` logs in to its peer ``node``.

        With ``by_file``, only the peer's own file in /etc/pve counts for its host key.
        """
        self._first = first
        own = (f"UserKnownHostsFile=/etc/pve/nodes/{node}/ssh_known_hosts", "GlobalKnownHostsFile=none")
        options = (
            "BatchMode=yes",
            "ConnectTimeout=5",
            "StrictHostKeyChecking=yes",
            "UpdateHostKeys=no",
            "CheckHostIP=no",
            f"HostKeyAlias={node}",
            *(own if by_file else ()),
        )
        self._ssh = ["ssh", *_QUIET, *(word for option in options for word in ("-o", option)), "--", f"root@{address}"]

    def words(self, program: Sequence[str]) -> list[str]:
        return self._first.words([*self._ssh, quote(*program)])

    def close(self) -> None:
        """The login is that of the first node."""


class PipedShell(Ssh):
    """Commands that only read, on one machine. Several threads may use it, and take turns.

    A machine that couldn't be reached isn't tried again.

    Args:
        who: the machine's name in messages.
    """

    program: tuple[str, ...] = ("sh",)
    """What reads the commands there."""

    def __init__(self, who: str, way: RootAccess, clock: Clock) -> None:
        self.who = who
        self._way = way
        self._clock = clock
        self._idle: list[_Session] = []
        self._failure: SiteError | None = None
        # on a simulated site a thread may only wait on the clock, so it opens another shell instead
        self._turn: AbstractContextManager[object] = nullcontext() if clock.simulated else threading.Lock()

    def run(
        self,
        command: str,
        *,
        deadline: Deadline | None = None,
        acts: bool = False,
        reads: bool = False,
        input: bytes | None = None,
    ) -> CommandResult:
        """Run the command as ``Ssh.run`` does. The time of a login, or of waiting for its turn, doesn't count."""
        if acts or input:
            raise SiteError(f"{self.who}: this access only reads, so it doesn't run `{command[:80]}`")
        return self.started(("sh", "-c", command), seconds_left(deadline))

    def started(self, words: Sequence[str], seconds: float = READ) -> CommandResult:
        """Run that program, and kill it after so many seconds. A pass runs it only once."""
        with self._turn:
            return once_per_pass((self, *words), lambda: self._started(words, seconds))

    def _started(self, words: Sequence[str], seconds: float) -> CommandResult:
        """Run and log the program in an idle or new shell. The shell is kept only if nothing was raised."""
        session = self._session()
        deadline = self._clock.deadline(seconds)
        asked_at = self._clock.now()
        command = words[2] if tuple(words[:2]) == ("sh", "-c") else quote(*words)
        with logged_command(self._clock, self.who, command) as call:
            status, out, err = session.run(quote(*killed_after(deadline), *words), deadline)
            call.exited(status, out, err)
        self._idle.append(session)
        return CommandResult(status, out, err, asked_at, self._clock.now())

    def open(self) -> None:
        """Log in now. AuthRefused or Unreachable if that fails."""
        self._idle.append(self._session())

    def greeting(self, deadline: Deadline) -> str:
        """Return the first command, whose end shows that the shell is open."""
        return _true(deadline)

    def close(self) -> None:
        sessions = self._idle
        self._idle = []
        for session in sessions:
            session.close()

    def _session(self) -> _Session:
        """Take an idle shell, or open one. If opening has failed once, raise that error again."""
        with suppress(IndexError):
            return self._idle.pop()
        if self._failure is None:
            try:
                return _opened(self.who, self._way.words(self.program), self._clock, OPENING, self.greeting)
            except SiteError as error:
                self._failure = error
        raise self._failure


def _true(deadline: Deadline) -> str:
    return quote(*killed_after(deadline), "true")


def _opened(who: str, words: Sequence[str], clock: Clock, seconds: float, first: Callable[[Deadline], str]) -> _Session:
    """Start a shell by ``words``, and return it once it has run the command that ``first`` builds."""
    with transcript.Call(clock, "ssh", who, "open a shell") as call:
        session = _Session(who, words, clock)
        deadline = clock.deadline(seconds)
        session.run(first(deadline), deadline)
        call.answered("ok")
    return session


class _Session:
    """One shell. After any error it is closed."""

    def __init__(self, who: str, words: Sequence[str], clock: Clock) -> None:
        self._who = who
        self._clock = clock
        self._pipes = _Pipes(words)
        self._shell = KeptShell(cast("paramiko.Channel", self._pipes), PRELUDE)

    def run(self, line: str, deadline: Deadline) -> tuple[int, bytes, bytes]:
        """Return exit status, stdout and stderr of the line. If the shell ends, its last error says what to raise."""
        self._pipes.complaint = b""
        try:
            with self._clock.guard(deadline, self._pipes.sever):
                return self._shell.run(line)
        except BaseException as error:
            self.close()
            if isinstance(error, TimedOut):
                raise Unreachable(f"{self._who} did not answer within the deadline") from None
            if not isinstance(error, EOFError):
                raise
        last_error = self._pipes.complaint.decode(errors="replace").strip().split("\n")[-1].strip()[:200]
        if any(words in last_error for words in _REFUSALS) or last_error.startswith("sudo"):
            raise AuthRefused(f"{self._who} refused the login: {last_error}")
        raise Unreachable(f"{self._who} cannot be reached: {last_error or 'its shell has ended'}")

    def close(self) -> None:
        self._pipes.close()


class _Pipes:
    """A local process, with the methods of an SSH channel that ``KeptShell`` uses."""

    def __init__(self, words: Sequence[str]) -> None:
        """Start the command, with pipes that we can use like a channel of paramiko."""
        pipe = subprocess.PIPE
        try:
            self._process = subprocess.Popen(words, stdin=pipe, stdout=pipe, stderr=pipe, bufsize=0)
        except OSError as error:
            raise UsageError(f"{words[0]} cannot be started ({error.strerror}); install it") from None
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        assert self._process.stderr is not None
        self._in = self._process.stdin
        self._out = self._process.stdout
        self._err = self._process.stderr
        self._open = {self._out.fileno(), self._err.fileno()}  # the streams that haven't ended
        self._wakeup = os.fdopen(os.eventfd(0), "wb", buffering=0)  # lets another thread end a wait
        self._epoll = select.epoll()
        for descriptor in (*self._open, self._wakeup.fileno()):
            self._epoll.register(descriptor, select.EPOLLIN)
        self.closed = False
        self.complaint = b""
        """The end of its standard error."""

    @property
    def eof_received(self) -> bool:
        return not self._open

    def fileno(self) -> int:
        return self._epoll.fileno()

    def sendall(self, data: bytes) -> None:
        with suppress(BrokenPipeError):  # its standard error says why
            while data:
                data = data[self._in.write(data) :]

    def recv_ready(self) -> bool:
        return self._out.fileno() in dict(self._epoll.poll(0))

    def recv_stderr_ready(self) -> bool:
        return self._err.fileno() in dict(self._epoll.poll(0))

    def recv(self, most: int) -> bytes:
        return self._read(self._out.fileno(), most)

    def recv_stderr(self, most: int) -> bytes:
        data = self._read(self._err.fileno(), most)
        self.complaint = (self.complaint + data)[-CHUNK:]
        return data

    def _read(self, descriptor: int, most: int) -> bytes:
        if not (data := os.read(descriptor, most)):
            self._open.discard(descriptor)
            self._epoll.unregister(descriptor)
        return data

    def sever(self) -> None:
        """Wake the reader. Killing ssh wouldn't: the process of a shared login keeps the pipes open."""
        self.closed = True
        with suppress(ValueError, OSError):  # it has just been closed
            self._wakeup.write((1).to_bytes(8, "little"))

    def close(self) -> None:
        self.closed = True
        self._in.close()
        self._process.kill()
        self._process.wait()
        for file in (self._out, self._err, self._wakeup, self._epoll):
            file.close()
