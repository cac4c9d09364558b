"""Starts and stops the watchers that the rules for every test name."""

from collections.abc import Callable, Set
from contextlib import ExitStack
from dataclasses import dataclass, field
from importlib import import_module
from pkgutil import iter_modules
from typing import Protocol, cast

from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.observe import watchers
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state.addresses import Addresses


class Watcher(Protocol):
    """Writes what it sees into the journal until it is stopped."""

    def stop(self) -> None: ...


_REGISTERED: dict[str, Callable[[Watchers], Watcher | None]] = {}


def watcher[Started: Watcher | None](begin: Callable[[Watchers], Started]) -> Callable[[Watchers], Started]:
    """Register the function, which starts a watcher, under its name. It returns None if there is nothing to watch."""
    if _REGISTERED.setdefault(begin.__name__, begin) is not begin:
        raise ValueError(f"two watchers have the name {begin.__name__}")
    return begin


def named(name: str) -> Callable[[Watchers], Watcher | None]:
    """Return the function that starts that watcher. Raises KeyError if no file of this folder registers it."""
    if name not in _REGISTERED:
        for file in iter_modules(watchers.__path__):
            import_module(f"{watchers.__name__}.{file.name}")
    return _REGISTERED[name]


@dataclass(slots=True)
class Watchers:
    """The watchers of one test, and what they may use."""

    observer: Observer
    running: Set[str]
    """The inventory's guests that ran before the test."""
    addresses: Addresses | None
    probe: Callable[[Guest], None]
    """Probes a guest at its present addresses."""
    _started: dict[object, Watcher | None] = field(default_factory=dict)

    def start[Started: Watcher | None](self, begin: Callable[[Watchers], Started]) -> Started:
        """Return that watcher. Only the first call starts it."""
        if begin not in self._started:
            self._started[begin] = begin(self)
        return cast("Started", self._started[begin])

    def started[Started: Watcher | None](self, begin: Callable[[Watchers], Started]) -> Started | None:
        """Return that watcher; None if it wasn't started."""
        return self.start(begin) if begin in self._started else None

    def stop(self) -> None:
        """Stop all, the last one first. An error of one doesn't keep the others from stopping."""
        with ExitStack() as stopping:
            for started in filter(None, self._started.values()):
                stopping.callback(started.stop)
