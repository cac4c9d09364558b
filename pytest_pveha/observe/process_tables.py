"""Tell a guest's processes apart by their age, also across the times in which nobody reads the process tables."""

from pytest_pveha.base.clock import READ, SECOND
from pytest_pveha.handles.node import Processes
from pytest_pveha.handles.site import Site

ANEW = 2 * SECOND
"""Nanoseconds by which a process must be younger than the one seen before to be another one: ages are whole seconds."""


def begun(processes: Processes, sid: str) -> tuple[int, int]:
    """Between which moments (mono ns) the guest's process began; ``ps`` gives whole seconds, rounded down."""
    age = processes.ages[sid] * SECOND
    return processes.asked_at.mono - age - SECOND, processes.answered_at.mono - age


class UnwatchedEnds:
    """The guests whose process has ended before, between or after the tests and moves that watch the processes."""

    def __init__(self, site: Site) -> None:
        self._site = site
        self._opened = site.clock.now().mono
        self._last: dict[str, Processes] = {}
        self._guests: set[str] = set()

    def watched(self, node: str, processes: Processes) -> None:
        """Remember the latest table that a watcher has read."""
        self._last[node] = processes

    def compare(self, node: str, processes: Processes) -> None:
        """Remember the guests whose process has ended or restarted since the node's last table or the run's start."""
        earliest_starts = {sid: begun(processes, sid)[0] for sid in processes.ages}
        if (last := self._last.get(node)) is None:  # at the first table, a process younger than the run has restarted
            self._guests.update(sid for sid in earliest_starts if earliest_starts[sid] > self._opened + ANEW)
            return
        for sid in last.ages:
            _, latest_old_start = begun(last, sid)
            if sid not in earliest_starts or earliest_starts[sid] > latest_old_start + ANEW:
                self._guests.add(sid)

    def until_now(self) -> set[str]:
        """Return the guests whose process has ended while no watcher looked, or whose node doesn't respond now."""
        site = self._site
        tables = site.nodes.named(self._last).answering(lambda node: node.processes(site.clock.deadline(READ)))
        for node, last in self._last.items():
            if node in tables:
                self.compare(node, tables[node])
            else:
                self._guests.update(last.ages)
        return set(self._guests)
