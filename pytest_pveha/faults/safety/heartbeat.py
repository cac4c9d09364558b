"""Keep the nodes' undo timers from firing while this process lives, by restarting them once a minute."""

from collections import defaultdict
from collections.abc import Iterable
from contextlib import suppress
from typing import NamedTuple

from pytest_pveha.base.clock import READ, SECOND, Task
from pytest_pveha.base.errors import EvidenceError, SiteError
from pytest_pveha.observe.observer import Observer

LOST_AFTER = 300.0
"""Seconds without a sign of the test machine after which a node acts."""

RENEWAL = 60.0
"""Seconds between two such signs."""


class _Kept(NamedTuple):
    nodes: tuple[str, ...]
    last_renewal: int | None
    """The moment (mono ns) after which the timer isn't renewed; None without a limit."""


class Heartbeat:
    """Renews timers of ``LOST_AFTER`` seconds. It has its own thread, so that no long wait or prompt delays it."""

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self._kept: dict[str, _Kept] = {}
        """By the timer's tag. It is replaced, never changed, because the thread reads it."""
        self._task: Task | None = None

    def keep(self, tag: str, nodes: Iterable[str], seconds: float | None = None, *, at_once: bool = False) -> None:
        """Renew the timer on these nodes from now on.

        Args:
            seconds: let it fire after this time all the same, at most ``RENEWAL`` later, in case our run hangs.
            at_once: the timer may be old, so the first renewal can't wait.
        """
        clock = self._observer.site.clock
        last_renewal = None
        if seconds is not None:
            last_renewal = clock.now().mono + round((seconds - LOST_AFTER + RENEWAL) * SECOND)
        self._kept = self._kept | {tag: _Kept(tuple(nodes), last_renewal)}
        if self._task is None:
            self._task = clock.spawn("heartbeat", lambda: self._beat(0.0 if at_once else RENEWAL))
        elif at_once:
            self._task.wake()

    def release(self, tag: str) -> None:
        """Stop renewing that timer."""
        self._kept = {other: kept for other, kept in self._kept.items() if other != tag}
        if not self._kept:
            self.close()

    def close(self) -> None:
        """Stop renewing all timers, so that the nodes undo what is still open."""
        self._kept = {}
        task = self._task
        self._task = None
        if task is not None:
            task.wake()
            with self._observer.site.clock.shielded():
                task.join()

    def _beat(self, first_pause: float) -> None:
        clock = self._observer.site.clock
        due = clock.deadline(first_pause)
        while self._kept:
            clock.sleep_until(due.mono)
            due = clock.deadline(RENEWAL)
            for node, tags in self._tags_by_node().items():
                if self._kept:
                    self._renew(node, tags)

    def _tags_by_node(self) -> dict[str, list[str]]:
        now = self._observer.site.clock.now().mono
        tags_by_node = defaultdict[str, list[str]](list)
        for tag, kept in self._kept.items():
            if kept.last_renewal is not None and now > kept.last_renewal:
                continue
            for node in kept.nodes:
                tags_by_node[node].append(tag)
        return tags_by_node

    def _renew(self, node: str, tags: list[str]) -> None:
        """Renew a node's timers, also if a fault has taken it out of the cluster. One that is down begins anew."""
        site = self._observer.site
        try:
            site.nodes[node].units.renew(tags, site.clock.deadline(READ))
        except SiteError as error:
            if node in site.cluster.shunned:  # a fault of ours has taken it away
                return
            with suppress(EvidenceError):  # the main thread finds a full disk too, and then heals
                self._observer.tolerate(f"the timer on {node} wasn't renewed", error)
