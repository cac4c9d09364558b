"""Read the site once per pass, and its nodes in parallel.

A pass is one look at a site that nothing of ours changes meanwhile: ``pveha check``, the gate, one interlock. While it
is open, the clients of API and SSH send each read only once, so checks simply ask for what they need:

    with one_pass(site.clock):
        kernels = site.nodes.each(lambda node: node.command(None, "uname", "-r"))

These rules keep old answers from code that needs the present:

* Only the thread that opened the pass uses it, and the workers of its ``in_parallel``. Watchers never do.
* A pass begins empty, also inside of another one. That other one forgets its answers. Only a plan, which permits
  nothing, is a single pass with all those inside of it.
* It forgets them when its thread sleeps, waits for a condition, or sends anything that may change the site.
* It keeps no answer for longer than ``KEPT``, and never that a node was unreachable.
* Code that notes when something was true takes that moment from the reply, or from ``as_of``.
"""

import threading
from collections.abc import Callable, Hashable, Iterable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, Protocol

from pytest_pveha.base.errors import AuthRefused, ProtocolError

if TYPE_CHECKING:
    from pytest_pveha.base.clock import Instant


KEPT: Final = 120 * 10**9
"""Nanoseconds after which a pass asks again."""

AT_ONCE: Final = 8
"""How many requests about guests are under way at a time. They all go through one node's pveproxy, which has three
worker processes and also serves the web interface."""


class _Clock(Protocol):
    """The part of ``clock.Clock`` that a pass uses. That module imports this one."""

    def now(self) -> Instant: ...

    def spawn(self, name: str, body: Callable[[], None]) -> Any: ...


@dataclass(frozen=True, slots=True)
class _Answer:
    asked: Instant
    value: Any = None
    refusal: AuthRefused | ProtocolError | None = None


class Pass:
    """The answers of one pass. It can be opened again, as the readiness tests of a run do one after the other.

    Args:
        includes_inner: whether passes that are opened inside of it share its answers. No fault may rely on such a pass.
    """

    def __init__(self, clock: _Clock, *, includes_inner: bool = False) -> None:
        self.clock = clock
        self.includes_inner = includes_inner
        self.answers: dict[Hashable, _Answer] = {}
        self.reused: list[Instant] = []
        """For each answer that was given again, when the site had been asked for it."""

    @contextmanager
    def open(self) -> Iterator[None]:
        """While open, this thread's reads are answered from this pass; inside a plan's pass, from that one instead.

        A pass is a cache of the site's answers. ``_thread.open`` is the one in use, and ``_thread.latest`` the last one
        that this thread has used.
        """
        if _thread.open is not None and _thread.open.includes_inner:
            yield
            return
        # the answers stay valid only if this thread has opened no other pass since
        if _thread.latest is not self:
            forget()
            self.answers = {}
        outer = _thread.open
        _thread.open = self
        _thread.latest = self
        try:
            yield
        finally:
            _thread.open = outer
            if outer is not None:
                _thread.latest = outer


class _Thread(threading.local):
    open: Pass | None = None
    latest: Pass | None = None
    """The pass that was open last. No other one of this thread has answers that will be used."""


_thread = _Thread()


def one_pass(clock: _Clock) -> AbstractContextManager[None]:
    """Open a new pass."""
    return Pass(clock).open()


def forget() -> None:
    """Drop the answers of this thread's pass, open or not: the site may be different from now on."""
    if _thread.latest is not None:
        _thread.latest.answers = {}


@contextmanager
def no_pass() -> Iterator[None]:
    """While open, every read goes to the site. What the pass had read before is forgotten."""
    forget()
    outer = _thread.open
    _thread.open = None
    try:
        yield
    finally:
        _thread.open = outer
        if outer is not None:
            _thread.latest = outer


@contextmanager
def awaiting_answers() -> Iterator[None]:
    """While open, reads bypass this thread's pass, and a sleep doesn't clear it. Use it only to wait for replies."""
    saved = (_thread.open, _thread.latest)
    _thread.open = None
    _thread.latest = None
    try:
        yield
    finally:
        _thread.open, _thread.latest = saved


def once_per_pass[T](question: Hashable, ask: Callable[[], T]) -> T:
    """Call ``ask`` and cache its result under ``question`` in the open pass, if there is one. Don't modify the result.

    A refusal is an answer too, and is raised again. Workers that ask the same at the same time each send it: on a
    simulated site a thread may only wait on the clock.
    """
    if (current := _thread.open) is None:
        return ask()
    # ``forget`` replaces this dict, so an answer is dropped if the pass forgets during ``ask``
    answers = current.answers
    now = current.clock.now()
    answer = answers.get(question)
    if answer is None or now.mono - answer.asked.mono > KEPT:
        try:
            answer = _Answer(*_dated(now, ask))
        except (AuthRefused, ProtocolError) as refusal:
            answer = _Answer(now, refusal=refusal)
        answers[question] = answer
    else:
        current.reused.append(answer.asked)  # so that ``as_of`` can report how old the answer is
    if answer.refusal is not None:
        raise answer.refusal
    value: T = answer.value
    return value


def is_planning() -> bool:
    """Return whether the open pass is a plan's. It only predicts, so one answer may stand for several."""
    return _thread.open is not None and _thread.open.includes_inner


def once_per_plan[T](question: Hashable, ask: Callable[[], T]) -> T:
    """Call ``ask``. Cache its result like ``once_per_pass``, but only in a plan's pass, and never cache an error."""
    # only a plan's pass includes the passes that are opened inside it
    if (current := _thread.open) is None or not current.includes_inner:
        return ask()
    try:
        return once_per_pass(question, ask)
    except AuthRefused, ProtocolError:
        current.answers.pop(question, None)
        raise


def as_of[T](clock: _Clock, ask: Callable[[], T]) -> tuple[Instant, T]:
    """Return when the site was asked, and what ``ask`` returns. That is earlier than now if the pass has answered."""
    return _dated(clock.now(), ask)


def _dated[T](now: Instant, ask: Callable[[], T]) -> tuple[Instant, T]:
    """Call ``ask``. Return when its oldest cached answer was read from the site, or else ``now``; and its result."""
    reused = [] if _thread.open is None else _thread.open.reused
    reused_before = len(reused)
    value = ask()
    return min([now, *reused[reused_before:]], key=lambda moment: moment.mono), value


def in_parallel[K: Hashable, T](things: Iterable[K], ask: Callable[[K], T], *, at_once: int = AT_ONCE) -> dict[K, T]:
    """Call ``ask`` for each thing, in threads if a pass is open. Return thing → result, in the order of ``things``.

    ``ask`` only reads, and notes nothing in the observer. After an error no further question begins, and the error
    of the first thing that failed is raised.
    """
    ordered = list(things)
    current = _thread.open
    if current is None or len(ordered) < 2:
        return {thing: ask(thing) for thing in ordered}
    waiting = ordered[::-1]
    answers: dict[K, T] = {}
    errors: dict[K, Exception] = {}

    def work() -> None:
        _thread.open = _thread.latest = current  # the worker shares the caller's cached answers
        while not errors:
            try:
                thing = waiting.pop()
            except IndexError:
                return
            try:
                answers[thing] = ask(thing)
            except Exception as error:
                errors[thing] = error

    with ExitStack() as workers:
        for _ in range(min(at_once, len(ordered))):
            workers.callback(current.clock.spawn("reader", work).join)
    if errors:
        raise next(errors[thing] for thing in ordered if thing in errors)
    return {thing: answers[thing] for thing in ordered}
