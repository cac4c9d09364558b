"""Ask nodes one after the other, each every two seconds, and less often while it does not answer."""

from __future__ import annotations

from collections.abc import Callable

from pytest_pveha.clock import SECOND
from pytest_pveha.errors import SiteError
from pytest_pveha.handles.guest import Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.watchers.streaks import Streaks

EVERY = 2 * SECOND
"""Nanoseconds between two questions to one node."""

SILENT = 10 * SECOND
"""Nanoseconds until a node that did not answer is asked again."""


class Turns:
    """Which node is asked next. Its answers go to ``streaks``, under its name with ``prefix``."""

    def __init__(self, observer: Observer, nodes: Nodes, streaks: Streaks, prefix: str = "") -> None:
        self._clock = observer.site.clock
        self._nodes = nodes
        self._streaks = streaks
        self._prefix = prefix
        self._due = dict.fromkeys(nodes.names, 0)
        for name in nodes.names:
            streaks.expect(f"{prefix}{name}")

    def take(self, ask: Callable[[Node], None]) -> None:
        """Ask each node whose turn it is. A SiteError means that it did not answer."""
        for node in self._nodes:
            asked = self._clock.now().mono
            if asked < self._due[node.name]:
                continue
            try:
                ask(node)
            except SiteError:
                ended = self._clock.now().mono
                self._due[node.name] = ended + SILENT
                self._streaks.add(f"{self._prefix}{node.name}", "bad", asked, ended)
            else:
                self._due[node.name] = asked + EVERY
                self._streaks.add(f"{self._prefix}{node.name}", "good", asked, self._clock.now().mono)
