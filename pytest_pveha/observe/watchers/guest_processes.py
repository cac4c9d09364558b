"""Read every node's process table while faults are tried, and write where each guest runs.

A task of its own asks the nodes, so that no wait of the test takes longer.
"""

from typing import NamedTuple

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import SiteError, Unreachable
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import Node, Processes
from pytest_pveha.logbook.kinds import Seen
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.process_tables import ANEW, begun
from pytest_pveha.observe.site_facts.reachable import responding
from pytest_pveha.observe.watchers.registry import Watchers, watcher
from pytest_pveha.observe.watchers.streaks import Streaks
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.placement import seen_name

EVERY = 15 * SECOND
"""Nanoseconds between two questions to one node: more would double the SSH commands of a test that asks few."""

CALM = 120 * SECOND
CALMLY = 30 * SECOND
"""After so long without any new process, boot or silence, so many nanoseconds between two questions."""

OFTEN = 5 * SECOND
"""Nanoseconds between two questions to a node that is silent or has just booted, and may start a guest by mistake."""

BOOTED = 60 * SECOND
"""Nanoseconds for which a node counts as just booted."""

PROCESSES_TIMEOUT = 5.0
"""Seconds for each answer."""


class _SeenBoot(NamedTuple):
    asked: int
    """When the node was last asked (mono ns)."""
    id: str


class GuestProcesses:
    """Asks from its creation to ``stop``."""

    def __init__(self, observer: Observer, nodes: Nodes) -> None:
        self._observer = observer
        self._clock = observer.site.clock
        self._nodes = nodes
        self._streaks = Streaks(observer.write, EVERY, probe="processes:{}", subject="node:{}:processes")
        self._boots: dict[str, _SeenBoot] = {}
        self._last: dict[str, tuple[int, dict[str, int]]] = {}
        """Node → when it was last asked, and by when each guest's process there had begun (mono ns)."""
        self._over = False
        self._last_change = self._clock.now().mono
        """When a node was last seen to differ from before (mono ns)."""
        self._silent: set[str] = set()
        self._booted: dict[str, int] = {}
        """Node → when its last boot was noticed (mono ns)."""
        self._at_first_answer: dict[str, set[str]] = {}
        """Node → the guests that ran there at its first answer."""
        self.ended: dict[str, set[str]] = {}
        """Node → the guests that may have powered themselves off: their process ended while the node ran on.

        Not containers that came during the test, because an init that gives up there looks the same.
        """
        for name in nodes.names:
            self._streaks.expect(name)
        self._task = self._clock.spawn("guest-processes", self._loop)

    def stop(self) -> None:
        """Ask every node a last time, and write when each was seen."""
        self._over = True
        self._task.wake()
        self._task.join()
        for node in self._nodes:
            self._ask(node)
        self._streaks.stop()

    def place(self, sid: str) -> tuple[str, int]:
        """Return the node that answered last with the guest's process, and by when that began (mono ns).

        The node is empty if there is none.
        """
        for node, (_, begun_by) in list(self._last.items()):
            if sid in begun_by and node not in self._silent:
                return node, begun_by[sid]
        return "", 0

    def _loop(self) -> None:
        """Ask each node in turn: often while it is silent or has just booted, and seldom while nothing changes."""
        due = dict.fromkeys(self._nodes, self._clock.now().mono)
        while due and not self._over:
            node = min(due, key=due.__getitem__)
            if (now := self._clock.now().mono) < due[node]:
                self._clock.sleep_until(due[node])
                continue
            self._ask(node)
            if node.name in self._silent or now < self._booted.get(node.name, -BOOTED) + BOOTED:
                due[node] = now + OFTEN
            else:
                due[node] = now + (EVERY if now < self._last_change + CALM else CALMLY)

    def _ask(self, node: Node) -> None:
        """Read the node's process table, and record its changes or the node's silence."""
        asked = self._clock.now().mono
        try:
            # a connect finds a dead node sooner than SSH does
            if node.name in self._silent and node.addresses and not responding(self._clock, node):
                raise Unreachable(f"{node.name} is still silent")
            processes = node.processes(self._clock.deadline(PROCESSES_TIMEOUT))
        except SiteError:
            self._streaks.add(node.name, "bad", asked, self._clock.now().mono)
            if node.name not in self._silent:
                self._silent.add(node.name)
                self._last_change = asked
            return
        self._silent.discard(node.name)
        self._note(node.name, processes)
        self._streaks.add(node.name, "good", processes.asked_at.mono, processes.answered_at.mono)

    def _note(self, node: str, processes: Processes) -> None:
        """Record the guest processes that began or ended since the node's last answer, and a new boot of the node.

        At the node's first answer, every guest there is recorded as running.
        """
        asked = processes.asked_at.mono
        answered = processes.answered_at.mono
        last_asked, old_starts = self._last.get(node, (None, {}))  # guest → its latest possible start
        new_starts = {sid: begun(processes, sid) for sid in processes.ages}  # guest → (earliest, latest)
        at_first_answer = self._at_first_answer.setdefault(node, set(new_starts))
        if last_asked is None:
            self._observer.unwatched_ends.compare(node, processes)  # catch what ended since the previous test
        self._observer.unwatched_ends.watched(node, processes)
        for sid in sorted({*old_starts, *new_starts}):
            earliest, latest = new_starts.get(sid, (asked, answered))  # the bounds of its start, or of this answer
            if sid in old_starts and sid in new_starts and earliest <= old_starts[sid] + ANEW:
                continue  # the same process
            if last_asked is None:
                self._write(sid, node, None, "running", asked, answered)
                continue
            if sid in old_starts:
                ended_by = min(answered, max(last_asked, latest))  # the old process ended before a new one began
                self._write(sid, node, "running", "gone", last_asked, ended_by)
                # the node ran on, so the guest may have powered itself off; see ``ended``
                if self._boots[node].id == processes.boot_id and (GuestId.of(sid).is_vm or sid in at_first_answer):
                    self.ended.setdefault(node, set()).add(sid)
            if sid in new_starts:
                earliest = max(last_asked, earliest)
                self._write(sid, node, "gone", "running", earliest, max(earliest, latest))
        self._note_boot(node, processes)
        self._last[node] = asked, {sid: latest for sid, (_, latest) in new_starts.items()}

    def _note_boot(self, node: str, processes: Processes) -> None:
        """Remember the node's boot id, and record it if the node has booted since its last answer."""
        asked = processes.asked_at.mono
        answered = processes.answered_at.mono
        if (last_boot := self._boots.get(node)) is not None and last_boot.id != processes.boot_id:
            self._last_change = self._booted[node] = answered
            boot = Seen(f"boots/{node}", last_boot.id, processes.boot_id, last_boot.asked, answered, "process table")
            boot.write_to(self._observer.write)
        self._boots[node] = _SeenBoot(asked, processes.boot_id)

    def _write(self, sid: str, node: str, old: str | None, new: str, low: int, high: int) -> None:
        self._last_change = high
        Seen(seen_name("runs", sid, node), old, new, low, high, "process table").write_to(self._observer.write)


@watcher
def guest_processes(watchers: Watchers) -> GuestProcesses:
    """Write ``runs/SID@NODE`` and the nodes' boots."""
    return GuestProcesses(watchers.observer, watchers.observer.site.nodes)
