"""Logs every request to a site. Each protocol wraps its one request function in a ``Call``.

A call goes to Python's logging, to the run's list of changes, and to the full transcript if the user asked for one.
The two files don't depend on log levels, so no setting of pytest can make them miss a call.
"""

import logging
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from functools import cached_property
from typing import Protocol, Self

from pytest_pveha.base.clock import SECOND, Clock
from pytest_pveha.base.errors import PvehaError
from pytest_pveha.handles.wire import transcript_file
from pytest_pveha.handles.wire.transcript_secrets import has_private_reply, safe_line, safe_reply

_LONGEST_REPLY = 64_000
"""Characters of a reply in the full transcript."""

_log = logging.getLogger("pytest_pveha.transcript")
_only_reads = ContextVar("only reads", default=False)
_is_private = ContextVar("is private", default=False)
_name = ContextVar("name of the request", default="")


class Listener(Protocol):
    """The list of changes."""

    def before_change(self, call: Call) -> None: ...

    def after_call(self, call: Call) -> None: ...

    def note_bmc(self, target: str, identity: Mapping[str, str]) -> None: ...

    def note_end(self, node: str, task: str, error: str | None) -> None: ...

    def expect_migration(self, number: str) -> None: ...


listener: Listener | None = None
"""There is at most one, because a process runs or heals one site at a time."""


class Call:
    """One request and its result. An exception that leaves the ``with`` block makes it a failed call.

    Args:
        changes: the request may change something.
    """

    def __init__(self, clock: Clock, protocol: str, target: str, request: str, *, changes: bool = False) -> None:
        self._clock = clock
        self._private = _is_private.get() or has_private_reply(request)  # whether to leave the reply out
        self._reply: tuple[object, ...] = ()
        self.protocol = protocol
        self.target = target
        self.request = _name.get() or request  # an open ``named`` block replaces the text
        # an open ``only_reads`` block makes it count as a read
        self.changes = changes and not _only_reads.get()
        self.began = clock.now()
        self.seconds = 0.0
        self.result = ""
        self.failed = False

    def answered(self, result: str, *reply: object, failed: bool = False) -> None:
        """Note the result, such as ``HTTP 200``, and the parts of the reply: bytes, text or parsed JSON."""
        self.result = result
        self._reply = reply
        self.failed = failed

    def exited(self, status: int | None, *reply: object, good: tuple[int, ...] = (0,)) -> None:
        """Note how a program ended. The status None means that we killed it."""
        result = "killed at its deadline" if status is None else f"exit {status}"
        self.answered(result, *reply, failed=status not in good)

    @property
    def value(self) -> object:
        """The first part of the reply as it came, with its secrets; None without one."""
        return self._reply[0] if self._reply else None

    @cached_property
    def heading(self) -> str:
        """Time, kind, target and request, without secrets."""
        kind = "CHANGE" if self.changes else "read"
        return f"{self.began.iso()[:23]}Z {kind} {self.protocol} {safe_line(self.target)}: {safe_line(self.request)}"

    @cached_property
    def summary(self) -> str:
        """The heading with result and duration, once the call has ended."""
        return f"{self.heading} -> {'FAILED: ' if self.failed else ''}{safe_line(self.result)} ({self.seconds:.3f} s)"

    def reply(self, longest: int) -> str:
        """Return the reply as indented lines, without secrets. A longer one loses its middle."""
        if self._private and self._reply:
            return "    (the reply is left out, because it may hold private data)\n"
        parts = [safe_reply(part, self.request) for part in self._reply]
        text = "\n".join(filter(None, parts))
        if len(text) > longest:
            half = longest // 2
            text = f"{text[:half]}\n({len(text) - longest} characters are left out)\n{text[-half:]}"
        return "".join(f"    | {line}\n" for line in text.splitlines())

    def __enter__(self) -> Self:
        if self.changes:  # before it is sent, because we may be killed while we wait
            if listener is not None:
                listener.before_change(self)
            transcript_file.append(f"{self.heading} -> sending\n")
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        """Note an exception as the result unless there is one, and pass the call to listener, log and transcript."""
        if error is not None and not self.result:
            self.answered(self._cause(error), failed=True)
        self.seconds = (self._clock.now().mono - self.began.mono) / SECOND
        if listener is not None:
            listener.after_call(self)
        level = logging.INFO if self.changes or self.failed else logging.DEBUG
        if _log.isEnabledFor(level):
            _log.log(level, "%s", self.summary)
        if transcript_file.path():
            transcript_file.append_call((self.target, self.request), self.summary, self.reply(_LONGEST_REPLY))

    def _cause(self, error: BaseException) -> str:
        if isinstance(error, KeyboardInterrupt):
            return "interrupted"
        if isinstance(error, PvehaError):
            text = str(error)
            return text.partition("`")[0].rstrip() if self._private else text  # errors of SSH quote the command
        return str(error) or "no reply"


@contextmanager
def _setting[T](variable: ContextVar[T], value: T) -> Iterator[None]:
    token = variable.set(value)
    try:
        yield
    finally:
        variable.reset(token)


def only_reads() -> AbstractContextManager[None]:
    """Log this thread's calls as reads, although they are sent as changes are: once, and never from a cache."""
    return _setting(_only_reads, True)


def named(request: str) -> AbstractContextManager[None]:
    """Log this thread's calls as that request. The name of an outer block wins."""
    return _setting(_name, _name.get() or request)


@contextmanager
def private(request: str) -> Iterator[None]:
    """Log this thread's calls as that request, and without their replies."""
    with _setting(_is_private, True), named(request):
        yield


def without_arguments(words: Sequence[str]) -> str:
    """Return a command without its arguments, which may hold passwords. Our scripts come by input, and keep theirs."""
    if len(words) > 1 and words[0] == "env" and "=" not in words[1]:
        words = words[1:]
    if len(words) < 2 or (words[0].rpartition("/")[2], words[1]) in (("perl", "-"), ("sh", "-s")):
        return " ".join(words)
    return f"{words[0]} (arguments left out)"


def note_bmc(target: str, identity: Mapping[str, str]) -> None:
    """Pass a BMC's model and firmware on to the list of changes."""
    if listener is not None:
        listener.note_bmc(target, identity)


def note_end(node: str, task: str, error: str | None) -> None:
    """Tell the list of changes how commands have ended that we had left running on that node."""
    if listener is not None:
        listener.note_end(node, task, error)


def expect_migration(number: str) -> None:
    """Tell the list of changes that a node is about to migrate the guest with that number for us."""
    if listener is not None:
        listener.expect_migration(number)
