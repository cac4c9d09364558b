"""The test that audits are about. It reads each node once for all of them."""

import math
from collections.abc import Callable
from dataclasses import dataclass, field

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.node import JournalLine, Node, Processes
from pytest_pveha.observe.logs.bad_log_lines import Expected
from pytest_pveha.observe.logs.journals import Journals
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state.snapshot import Snapshot


@dataclass(frozen=True, slots=True)
class Scene:
    """The test that an audit is about, and the site before it."""

    observer: Observer
    found: Snapshot
    """The site before the run, with how it is set."""
    before: Snapshot
    """The site before this test."""
    victims: frozenset[str]
    """Nodes that were meant to die."""
    journals: Journals
    news: Callable[[], tuple[Expected, ...]] = tuple
    """Returns the lines that the journals may have. Their times end when the cluster is seen to be whole again."""
    _processes: dict[str, Processes] = field(default_factory=dict)
    _lines: dict[str, list[JournalLine] | SiteError] = field(default_factory=dict)

    def journal(self, node: Node) -> list[JournalLine]:
        """Return what the node logged during the test. It is read once for all audits.

        Raises:
            SiteError: the journal can't be read, or it isn't whole.
        """
        if node.name not in self._lines:
            try:
                self._lines[node.name] = self.journals.lines(node)
            except SiteError as error:
                self._lines[node.name] = error
        if isinstance(lines := self._lines[node.name], SiteError):
            raise lines
        return lines

    def processes(self, node: Node) -> Processes:
        """Return the node's boot id and guests' processes. They are read once for all audits."""
        if node.name not in self._processes:
            self._processes[node.name] = self.observer.processes(node)
        return self._processes[node.name]

    def running(self, since: float = -math.inf) -> dict[str, str]:
        """Return guest → node for the processes that began after ``since`` (epoch s), except QEMUs started paused."""
        running = {}
        for node in self.observer.site.nodes:
            processes = self.processes(node)
            for sid, age in processes.ages.items():
                began = processes.answered_at.utc / SECOND - age
                if sid not in processes.waiting and began > since:
                    running[sid] = node.name
        return running

    def restarted(self) -> dict[str, str]:
        """Return the guests whose process began during the test, with their nodes."""
        return self.running(self.journals.since)
