"""Run programs in a guest: through the QEMU guest agent of a VM, or with ``lxc-attach`` on a container's node.

Both run a list of words as root inside the guest, never a shell line; a script goes in as input. Each call has a
deadline. In a container, a program that outlives it is killed; in a VM it keeps running.

Sources: the REST schemas of PVE 8.4 and 9 (``…/qemu/{vmid}/agent/*``), qemu-server (src/PVE/API2/Qemu/Agent.pm,
src/PVE/QemuServer/Agent.pm), QEMU's qga/qapi-schema.json (guest-exec keeps 16 MiB of each output),
pve-container 6.1.10 (src/PVE/CLI/pct.pm, exec), lxc-attach(1). On Windows the agent has the same commands: it finds a
program in PATH without a shell, and tells host name and time itself (QEMU's qga/commands.c and commands-win32.c).
"""

import base64
import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final, Protocol

from pytest_pveha.base.clock import SECOND, Deadline, Instant
from pytest_pveha.base.errors import ProtocolError, Unreachable, UsageError
from pytest_pveha.base.passes import awaiting_answers, once_per_plan
from pytest_pveha.handles.json_reply import an_object
from pytest_pveha.handles.node_set import Nodes
from pytest_pveha.handles.shell import into, quote
from pytest_pveha.handles.wire import transcript
from pytest_pveha.handles.wire.pve_api import PveApi, Reply, api_path
from pytest_pveha.handles.wire.ssh import CommandResult, killed_after
from pytest_pveha.terms.guest_id import GuestId

LARGEST_WRITE: Final = 61440
"""Largest ``content`` of ``file-write`` (maxLength in its schema), in characters of base64."""
LARGEST_INPUT: Final = 65536
"""Largest ``input-data``, in characters."""
LARGEST_READ: Final = 16 * 1024 * 1024
"""Largest reply of ``file-read``, in bytes. PVE truncates longer files, and says so."""

ASK_AGAIN: Final = 0.1
"""Seconds between two checks whether a program in a guest has ended."""

THAW_POLL: Final = 1.0
"""Seconds between two checks whether a guest's file systems are still frozen."""

NO_REPLY: Final = "QEMU guest agent is not running"
"""PVE's message if its ping times out. A busy agent causes it too, because it takes one command at a time."""
NO_AGENT: Final = "No QEMU guest agent configured"
"""PVE's message for a VM that is configured without an agent. It says nothing about the guest's system."""
NOT_RUNNING: Final = (NO_REPLY, "is not running", NO_AGENT)
"""PVE's messages, with status 500, for a guest that can't answer (qemu-server, QemuServer/Agent.pm)."""

_NOT_STARTED: Final = re.compile(r"Failed to execute (?:child process|helper program)")
"""The agent's errors for a program that is missing (GLib's gspawn)."""
_DISABLED: Final = "has been disabled"
"""The agent's error for a command that the guest's administrator or distribution has blocked. It says the same of most
commands while the file systems are frozen (QEMU's qapi/qmp-dispatch.c and qga/main.c)."""
_NO_INIT: Final = "Failed to get init pid"
"""Message of lxc-attach for a container that is stopped, or unknown on that node (seen with LXC 5.0.2)."""
NOT_EXECUTED: Final = "Failed to exec"
"""Message of lxc-attach for a program that the container lacks."""
_KILLED: Final = 128 + 9
"""Exit status after SIGKILL."""
_EARLY: Final = 1.5
"""A container's ping is killed up to so many seconds before its deadline, so that the node's reply comes in time.

Of the probe's 3.7 s that leaves three, which PVE gives a VM's agent too (qemu-server, QemuServer/Agent.pm)."""


@dataclass(frozen=True, slots=True)
class ProgramResult:
    """The result of a program in a guest. It ran between the two moments."""

    status: int
    out: str
    err: str
    asked_at: Instant
    answered_at: Instant


class Inside(Protocol):
    """A way to run programs in a guest."""

    sid: str
    node: str
    """The node that is asked. The guest must be there."""

    def ping(self, deadline: Deadline | None = None) -> None:
        """Return if the guest answers; raise AgentAway if not."""

    def is_windows(self, deadline: Deadline | None = None) -> bool:
        """Return whether the guest says that it runs Windows."""

    def run(self, deadline: Deadline, *words: str, input: str = "", reads: bool = False) -> ProgramResult:
        """Run the program once and wait until it ends.

        Args:
            reads: the program only reads, so it may run again if a connection breaks.

        Raises:
            AgentAway: the guest doesn't answer; nothing ran.
            CannotRun: a VM lacks the program. If its agent may run none, the error is an AgentForbids.
            Unreachable: the node doesn't answer, or the program didn't end by the deadline; it may have run.
            AuthRefused: the token lacks VM.GuestAgent.Unrestricted (VM.Monitor before PVE 9) on that guest.
        """

    def read(self, path: str, deadline: Deadline | None = None) -> bytes:
        """Return that file of the guest. ProtocolError if it is unreadable or larger than 16 MiB."""

    def write(self, path: str, content: bytes, deadline: Deadline) -> None:
        """Replace the content of that file of the guest, without syncing it."""


class AgentAway(ProtocolError):
    """The guest doesn't answer: it isn't running, its agent isn't, or it has none."""

    @property
    def reason(self) -> str:
        """The error for people. Proxmox's own reply looks like a failure, although each boot causes it."""
        return "its guest agent doesn't answer" if NO_REPLY in str(self) else str(self)


class CannotRun(ProtocolError):
    """The guest lacks a program or what it reads, or its agent may not run programs. Asking again doesn't help."""


class AgentForbids(CannotRun):
    """The agent's settings or SELinux forbid the command. RHEL and its clones ship without ``guest-exec``."""


def inside(sid: str, node: str, api: PveApi, nodes: Nodes) -> Inside:
    """Return how to run programs in that guest while it is on that node."""
    return Agent(sid, node, api) if GuestId.of(sid).is_vm else Container(sid, node, nodes)


class Agent:
    """A VM, through its QEMU guest agent."""

    def __init__(self, sid: str, node: str, api: PveApi) -> None:
        self.sid = sid
        self.node = node
        self._api = api

    def ping(self, deadline: Deadline | None = None) -> None:
        once_per_plan((self._api, "ping", self.sid, self.node), lambda: self._query("ping", deadline))

    def time(self, deadline: Deadline | None = None) -> tuple[int, Instant, Instant]:
        """Return the guest's wall clock (ns since 1970), and the moments by our clock between which it was read."""
        reply = self._get("get-time", deadline)
        body = an_object(reply.value, f"GET {self._path('get-time')}")
        return body.count("result"), reply.asked_at, reply.answered_at

    def host_name(self, deadline: Deadline | None = None) -> str:
        """Return the guest's host name."""
        where = self._path("get-host-name")
        return an_object(self._get("get-host-name", deadline).value, f"GET {where}").part("result").word("host-name")

    def system(self, deadline: Deadline | None = None) -> str:
        """Return the guest's operating system, such as ``Debian GNU/Linux 12 (bookworm)``."""
        body = an_object(self._get("get-osinfo", deadline).value, f"GET {self._path('get-osinfo')}").part("result")
        return body.word("pretty-name", body.word("id", "unknown"))

    def is_windows(self, deadline: Deadline | None = None) -> bool:
        try:
            body = an_object(self._get("get-osinfo", deadline).value, f"GET {self._path('get-osinfo')}")
        except CannotRun:
            return False
        return body.part("result").word("id", "") == "mswindows"

    def frozen(self, deadline: Deadline | None = None) -> bool:
        """Return whether the guest's file systems are frozen, as they are briefly during a backup."""
        reply = self._send_once(self._api.query, "fsfreeze-status", deadline, {})
        return an_object(reply.value, f"POST {self._path('fsfreeze-status')}").word("result") == "frozen"

    def start(self, deadline: Deadline, *words: str, input: str = "", reads: bool = False) -> int:
        """Start the program in the guest; return its process id there."""
        if len(input) > LARGEST_INPUT:
            raise UsageError(f"{self.sid}: {len(input)} characters of input, the API takes {LARGEST_INPUT}")
        more: dict[str, Any] = {"input-data": input} if input else {}
        send = self._query if reads else self._post  # only a query may be repeated
        reply = send("exec", deadline, command=list(words), **more)
        return an_object(reply.value, f"POST {self._path('exec')}").count("pid")

    def ended(self, pid: int, deadline: Deadline) -> tuple[int, str, str] | None:
        """Return status, output and errors of that process; None while it runs.

        ProtocolError if the agent truncated the output. The agent gives each result only once and then forgets it.
        """
        where = f"GET {self._path('exec-status')}"
        with awaiting_answers():  # a pass must not keep this answer, because the next program may get the same pid
            body = an_object(self._get("exec-status", deadline, pid=pid).value, where)
        if not body.truth("exited"):
            return None
        if body.truth("out-truncated", False) or body.truth("err-truncated", False):
            raise ProtocolError(f"{where}: the agent kept a part of the output only")
        signal = body.id("signal") if body.values.get("signal") else 0
        if signal > 0:
            status = 128 + signal  # as a shell reports it
        else:  # Windows has codes of 32 bits, which the agent sends with a sign, and as a signal from 0xC0000000 on
            signed_code = signal or body.id("exitcode")
            status = signed_code % 2**32
        return status, body.word("out-data", ""), body.word("err-data", "")

    def run(self, deadline: Deadline, *words: str, input: str = "", reads: bool = False) -> ProgramResult:
        """Start the program, and poll until it has ended. Raises Unreachable at the deadline, and leaves it running."""
        clock = deadline.clock
        asked = clock.now()
        pid = self.start(deadline, *words, input=input, reads=reads)
        while (result := self.ended(pid, deadline)) is None:
            if deadline.expired():
                raise Unreachable(f"{self.sid}: `{words[0]}` had not ended in time; its process is {pid} there")
            clock.sleep_until(min(deadline.mono, clock.now().mono + round(ASK_AGAIN * SECOND)))
        return ProgramResult(*result, asked, clock.now())

    def read(self, path: str, deadline: Deadline | None = None) -> bytes:
        """Return that file.

        The API returns each byte as the character of that number (Perl's strings), but may decode bytes that are UTF-8.
        Only ASCII is the same in all versions.
        """
        where = f"GET {self._path('file-read')}"
        body = an_object(self._get("file-read", deadline, file=path).value, where)
        if body.truth("truncated", False):
            raise ProtocolError(f"{where}: {path} is longer than the {LARGEST_READ} bytes that the API gives")
        content = body.word("content", "")
        try:
            return content.encode("latin-1")
        except UnicodeEncodeError:
            pass
        try:
            return content.encode()
        except UnicodeEncodeError as error:
            raise ProtocolError(f"{where}: {path} has what is no text: {error.reason}") from None

    def write(self, path: str, content: bytes, deadline: Deadline) -> None:
        """Replace that file's content; UsageError if it is longer than the API allows."""
        text = base64.b64encode(content).decode()
        if len(text) > LARGEST_WRITE:
            most = LARGEST_WRITE // 4 * 3
            raise UsageError(f"{self.sid}: {len(content)} bytes for {path}, the API takes {most} at a time")
        self._post("file-write", deadline, file=path, content=text, encode=False)

    def _path(self, *below: str) -> str:
        return api_path("nodes", self.node, "qemu", GuestId.of(self.sid).number, "agent", *below)

    def _get(self, what: str, deadline: Deadline | None, **params: Any) -> Reply:
        return self._send(self._api.get, what, deadline, params)

    def _query(self, what: str, deadline: Deadline | None, **params: Any) -> Reply:
        return self._send(self._api.query, what, deadline, params)

    def _post(self, what: str, deadline: Deadline, **params: Any) -> Reply:
        return self._send(self._api.post, what, deadline, params)

    def _send(self, method: Callable[..., Reply], what: str, deadline: Deadline | None, params: Any) -> Reply:
        """Send the command. A frozen guest's agent forbids it too, so after a refusal await a thaw and repeat it."""
        try:
            return self._send_once(method, what, deadline, params)
        except AgentForbids:
            with awaiting_answers():
                self._await_thaw(deadline)
                return self._send_once(method, what, deadline, params)

    def _send_once(self, method: Callable[..., Reply], what: str, deadline: Deadline | None, params: Any) -> Reply:
        try:
            reply = method(self._path(what), deadline=deadline, **params)
        except ProtocolError as error:
            raise _specific_error(error) from None
        # PVE passes the agent's refusal of a simple command on with status 200 (API2/Qemu/Agent.pm, register_command)
        match reply.value:
            case {"result": {"error": {"desc": str(why)}}} if _DISABLED in why:
                raise AgentForbids(f"{self._path(what)}: {why}")
        return reply

    def _await_thaw(self, deadline: Deadline | None) -> None:
        """Raise AgentAway if the file systems stay frozen until the deadline."""
        with suppress(AgentForbids):  # an agent that may not tell usually may not freeze either
            while self.frozen(deadline):
                if deadline is None or deadline.remaining() <= THAW_POLL:
                    raise AgentAway(f"{self.sid}: its file systems are frozen, so its agent takes no command")
                deadline.clock.sleep(THAW_POLL)


def _specific_error(error: ProtocolError) -> ProtocolError:
    """Return the API's error as AgentAway, AgentForbids or CannotRun if its text says so, or else as it is."""
    if error.status == 500 and any(text in str(error) for text in NOT_RUNNING):
        return AgentAway(str(error), status=error.status)
    if error.status == 500 and _DISABLED in str(error):
        return AgentForbids(str(error), status=error.status)
    if error.status == 500 and _NOT_STARTED.search(str(error)):
        return CannotRun(str(error), status=error.status)
    return error


class Container:
    """A container, through ``lxc-attach`` on its node. It needs no agent.

    ``pct exec`` runs the same command, but first loads Proxmox's Perl modules, which takes about a second of CPU time.
    """

    def __init__(self, sid: str, node: str, nodes: Nodes) -> None:
        self.sid = sid
        self.node = node
        self._nodes = nodes
        self._unanswered = False
        """Whether the last ping may still be on the node. No signal ends one that waits for a hung disk."""

    def ping(self, deadline: Deadline | None = None) -> None:
        """Run ``true`` in the container; raise AgentAway if that fails. Start no second ping while one still hangs.

        A distroless container has no ``true``. It responds too, since lxc-attach has entered it to find that out.
        """
        words = self._attached("true")
        if self._unanswered and self._still_runs(words, deadline):
            raise AgentAway(f"{self.sid}: the last `true` still hangs in it")
        self._unanswered = True
        line = quote(*killed_after(deadline, late=-_EARLY), *words)  # kill it early, so that the reply comes in time
        result = self._nodes[self.node].ssh.run(line, deadline=deadline, reads=True)
        if result.exit_status == _KILLED:
            raise AgentAway(f"{self.sid}: `true` didn't end in time in it")
        self._unanswered = False
        ran = self._result(result)
        lacks_true = NOT_EXECUTED in ran.err and "No such file" in ran.err
        if ran.status != 0 and not lacks_true:
            raise AgentAway(f"{self.sid}: `true` ended with status {ran.status} in it: {ran.err.strip()[:200]}")

    def is_windows(self, deadline: Deadline | None = None) -> bool:
        return False

    def run(self, deadline: Deadline | None = None, *words: str, input: str = "", reads: bool = False) -> ProgramResult:
        line = quote(*killed_after(deadline), *self._attached(*words))
        ssh = self._nodes[self.node].ssh
        with transcript.private(f"in {self.sid}: {transcript.without_arguments(words)}"):
            return self._result(ssh.run(line, deadline=deadline, acts=not reads, input=input.encode()))

    def _attached(self, *words: str) -> tuple[str, ...]:
        return "lxc-attach", "-n", GuestId.of(self.sid).number, "--keep-env", "--", *words

    def _still_runs(self, words: tuple[str, ...], deadline: Deadline | None) -> bool:
        line = quote("pgrep", "-f", f"^{' '.join(words)}$")
        return self._nodes[self.node].ssh.run(line, deadline=deadline, reads=True).exit_status == 0

    def _result(self, result: CommandResult) -> ProgramResult:
        out = result.stdout.decode(errors="replace")
        err = result.stderr.decode(errors="replace")
        if result.exit_status != 0 and _NO_INIT in err:
            raise AgentAway(f"node {self.node}: {self.sid} is not running there")
        return ProgramResult(result.exit_status, out, err, result.asked_at, result.answered_at)

    def read(self, path: str, deadline: Deadline | None = None) -> bytes:
        with transcript.only_reads(), transcript.private(f"in {self.sid}: read {path}"):
            text = self._good(self.run(deadline, "base64", path), f"{path} cannot be read")
        try:
            return base64.b64decode("".join(text.split()), validate=True)
        except ValueError as error:
            raise ProtocolError(f"{self.sid}: `base64 {path}` printed no base64: {error}") from None

    def write(self, path: str, content: bytes, deadline: Deadline) -> None:
        text = base64.b64encode(content).decode()
        line = into(quote("base64", "-d"), path)
        with transcript.private(f"in {self.sid}: write {path}"):
            self._good(self.run(deadline, "/bin/sh", "-c", line, input=text), f"{path} cannot be written")

    def _good(self, ran: ProgramResult, what: str) -> str:
        if ran.status != 0:
            raise ProtocolError(f"{self.sid}: {what}: {ran.err.strip()[:200]}")
        return ran.out


__all__ = ["Agent", "AgentAway", "AgentForbids", "CannotRun", "Container", "Inside", "ProgramResult", "inside"]
