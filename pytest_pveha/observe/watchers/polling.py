"""Ask nodes one after the other, each every two seconds, and less often while it does not answer."""

import threading
from collections.abc import Callable

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.watchers.streaks import Streaks
from pytest_pveha.terms.poll_intervals import OVERDUE

EVERY = 2 * SECOND
"""Nanoseconds between two questions to one node."""

SILENT = 10 * SECOND
"""Nanoseconds until a node that did not answer is asked again."""


class NodePoller:
    """Asks the nodes in turn until ``stop``. Each one's answers go to ``streaks``, under its name with ``prefix``.

    They are asked whenever the run looks at the site. While it is held up, as by an API that hangs or by dead nodes, a
    task of its own steps in.

    Args:
        ask: raises SiteError if the node doesn't answer.
    """

    def __init__(
        self, observer: Observer, nodes: Nodes, ask: Callable[[Node], None], streaks: Streaks, prefix: str = ""
    ) -> None:
        self._ask = ask
        self._clock = observer.site.clock
        self._nodes = nodes
        self._streaks = streaks
        self._prefix = prefix
        self._due = dict.fromkeys(nodes.names, 0)
        """Node → when it is asked next (mono ns)."""
        for name in nodes.names:
            streaks.expect(f"{prefix}{name}")
        self._asking = threading.Lock()
        self._taken = self._clock.now().mono
        """When the last round began (mono ns). If the run begins none for too long, ``_task`` does."""
        self._over = False
        self._task = self._clock.spawn(f"{prefix.rstrip(':') or 'node'}-turns", self._step_in)

    def take(self) -> None:
        """Ask each node whose turn it is, unless they are being asked."""
        if self._asking.acquire(blocking=False):
            try:
                self._taken = self._clock.now().mono
                self._round()
            finally:
                self._asking.release()

    def take_all(self) -> None:
        """Ask each node now, even out of turn. A round that is under way ends first, because its answers are older."""
        while self._asking.locked():  # blocking on the lock would stop a simulated clock
            self._clock.sleep(0.1)
        self._due = dict.fromkeys(self._due, 0)
        self.take()

    def stop(self) -> None:
        """Ask no more."""
        self._over = True
        self._task.wake()
        self._task.join()

    def _step_in(self) -> None:
        while not self._over:
            if self._clock.now().mono >= self._taken + OVERDUE:
                self.take()
            if not self._over:
                self._clock.sleep_until(max(self._taken + OVERDUE, self._clock.now().mono + EVERY))

    def _round(self) -> None:
        """Ask each node that is due, record whether it answered, and set its next turn."""
        for node in self._nodes:
            asked = self._clock.now().mono
            if asked < self._due[node.name]:
                continue
            try:
                self._ask(node)
            except SiteError:
                ended = self._clock.now().mono
                self._due[node.name] = ended + SILENT
                self._streaks.add(f"{self._prefix}{node.name}", "bad", asked, ended)
            else:
                self._due[node.name] = asked + EVERY
                self._streaks.add(f"{self._prefix}{node.name}", "good", asked, self._clock.now().mono)
