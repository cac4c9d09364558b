"""Decide which routes a test guest must try again before production takes them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from pytest_pveha.clock import READ, SECOND
from pytest_pveha.errors import ProtocolError, SiteError
from pytest_pveha.handles.guests.guest_system import run_program
from pytest_pveha.handles.nodes import software
from pytest_pveha.logbook.journal import of_kind
from pytest_pveha.logbook.kinds import FaultInject, Note
from pytest_pveha.run.preparation.trials import nodes_hit
from pytest_pveha.run.run_journal import RunJournal
from pytest_pveha.staging.moves.changes import Created
from pytest_pveha.staging.moves.guarded_moves import SETTLES, GuardedMoves
from pytest_pveha.staging.moves.move_watch import SLACK


class _Platform(NamedTuple):
    """What a reboot can change about a node's migrations. New microcode may take features away."""

    packages_and_kernel: list[tuple[int, ...]]
    cpu_features: frozenset[str]


class TriedRoutes:
    """Forgets the routes of each node that may have changed since a test guest took them."""

    def __init__(self, moves: GuardedMoves, journal: RunJournal) -> None:
        self._moves = moves
        self._journal = journal
        self._observer = moves.changes.observer
        self._site = moves.changes.observer.site
        self._checked_at = 0
        """The journal's length when we last looked for faults."""
        self._boot_ids: Mapping[str, str] = {}
        """As they were before the last moves."""
        self._platforms: dict[str, _Platform] = {}
        """Node → what it ran when production left it."""

    def before_departure(self, node: str, *, reuses: bool) -> None:
        """Forget the routes of each node that a fault has hit. A run that ``reuses`` no results forgets all."""
        self._forget_after_faults(reuses=reuses)
        self._platforms.pop(node, None)
        if reuses:
            with self._observer.tolerating(f"a test guest will try the way back to {node}", SiteError):
                self._platforms[node] = self._platform(node)

    def before_return(self, node: str, *, reuses: bool, tests_passed: bool) -> None:
        """Forget routes as before a departure, and those of the emptied node unless it has shown to be as before."""
        if reuses and tests_passed and self._is_as_before(node):
            self._forget_after_faults(reuses=True, but=node)
            return
        self._forget_after_faults(reuses=reuses)
        self._moves.forget_routes([node])  # whatever its tests have done to it

    def forget_rebooted(self, boot_ids: Mapping[str, str]) -> None:
        """Forget the routes of each node that isn't known to have the same boot as before the last moves."""
        same = {node for node, _ in boot_ids.items() & self._boot_ids.items()}
        self._moves.forget_routes(set(self._site.nodes.names) - same)
        self._boot_ids = boot_ids

    def _forget_after_faults(self, *, reuses: bool, but: str = "") -> None:
        nodes = self._site.nodes.names
        hit = nodes_hit(self._journal.lines[self._checked_at :], nodes) - {but}
        self._checked_at = len(self._journal.lines)
        self._moves.forget_routes(hit if reuses else nodes)

    def _is_as_before(self, node: str) -> bool:
        """Return whether the node runs what it ran, and a test guest has migrated to it since the last fault.

        Its present boot then counts as the one in which its routes were tried.
        """
        with self._observer.tolerating(f"a test guest tries the way back to {node}", SiteError):
            boot_id = self._observer.boot_id(self._site.nodes[node])
            if self._platforms.get(node) == self._platform(node) and (sid := self._arrived_test_guest(node)):
                self._boot_ids = {**self._boot_ids, node: boot_id}
                Note(f"{sid} has migrated live to {node} since its last fault, and works there").write_to(
                    self._observer.write
                )
                return True
        return False

    def _platform(self, node: str) -> _Platform:
        _, cpu_features = self._site.cluster.processor(node)
        return _Platform(software.for_migrations(self._site.nodes[node]), cpu_features)

    def _arrived_test_guest(self, node: str) -> str | None:
        """Return a test guest that has migrated live to the node since the last fault, and has worked there a while.

        Only a VM that has migrated live has a system that is older than its process.
        """
        injections = [injection.after for _, injection in of_kind(self._journal.lines, FaultInject)]
        if not injections or injections[-1] is None:
            return None
        clock, running = self._site.clock, self._site.cluster.guests_on(node)
        for created in self._moves.changes.of(Created):
            if not created.guest.is_vm or running.get(created.sid) != "running":
                continue
            since_fault = (clock.now().mono - injections[-1]) / SECOND
            system_age = self._uptime(created.sid, node)
            process_age = self._site.cluster.guest_state(created.sid, node).uptime
            if SETTLES <= process_age < min(since_fault, system_age) - SLACK:
                return created.sid
        return None

    def _uptime(self, sid: str, node: str) -> float:
        """Return the seconds since the guest's system booted. Raises SiteError."""
        inside, deadline = self._site.inside(sid, node), self._site.clock.deadline(READ)
        reply = run_program(inside, deadline, "cat", "/proc/uptime").out
        try:
            return float(reply.partition(" ")[0])
        except ValueError:
            raise ProtocolError(f"{sid} gave {reply[:40]!r} as its uptime") from None
