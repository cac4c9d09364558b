"""Check a guest's move home again. Its node may have booted without something that it had when the guest left."""

from collections.abc import Iterator, Mapping
from functools import cached_property

from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.failover import memory
from pytest_pveha.observe.failover.mobility import against_boot
from pytest_pveha.observe.site_facts.move_facts import MoveFacts
from pytest_pveha.observe.storages import PATIENT
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.sizes import gib


class WayHome:
    """One reading of a node to which running guests are to return. Ask about each guest once."""

    def __init__(self, site: Site, home: str) -> None:
        self._site = site
        self._home = home
        self._facts = MoveFacts(site)
        self._returning: list[GuestRow] = []
        """The guests that may return, and will take their share of the node's memory."""

    def objection(self, row: GuestRow, *, restarts: bool = False) -> str:
        """Return why the guest must stay where it works; empty if it may return. A container always ``restarts``."""
        try:
            why = next(self._obstacles(row, restarts=restarts or GuestId.of(row.sid).is_container), "")
        except SiteError as error:
            why = f"we can't tell whether it would work on {self._home}: {error}"
        if not why:
            self._returning.append(row)
        return why and f"{row.sid} stays on {row.node}, because {why}"

    def _obstacles(self, row: GuestRow, *, restarts: bool) -> Iterator[str]:
        nodes = self._site.nodes
        if not all(name in nodes and nodes[name].has_shell for name in (row.node, self._home)):
            return  # these facts need a shell, so nobody has checked them before the fault either
        yield from self._lost_storages(row)
        yield from self._facts.missing(row.sid, self._home)
        if restarts:
            yield from (obstacle.why for obstacle in against_boot(self._facts, row.sid))
        else:
            yield from self._lost_features(row)
        yield from self._lack_of_memory(row, restarts=restarts)

    def _lost_storages(self, row: GuestRow) -> Iterator[str]:
        """Yield the guest's storages that aren't active at home. One that our token can't see is no obstacle."""
        for name in sorted({drive.storage for drive in self._facts.hardware(row.sid).drives}):
            if name in self._inactive_storages:
                yield f"it needs the storage {name}, which isn't active on {self._home}"

    @cached_property
    def _inactive_storages(self) -> set[str]:
        statuses = self._site.storages.found(self._home, self._site.clock.deadline(PATIENT))
        return {name for name, status in statuses.items() if not status.active}

    def _lost_features(self, row: GuestRow) -> Iterator[str]:
        """Yield what a VM with its node's CPU would lose in a live migration."""
        inherited = self._facts.hardware(row.sid).inherited
        if not inherited:
            return
        if lost := sorted(inherited & self._facts.features(row.node) - self._facts.features(self._home)):
            yield f"it uses its node's CPU, and {self._home} lacks features of {row.node} ({', '.join(lost)})"

    def _lack_of_memory(self, row: GuestRow, *, restarts: bool) -> Iterator[str]:
        """Yield an obstacle if the guest doesn't fit at all. We keep no reserve, as the node may have had none."""
        if self._home not in self._memory:
            raise SiteError(f"{self._home} doesn't report its memory")
        total, used = self._memory[self._home]
        if used + sum(map(memory.needs, (*self._returning, row))) <= total:
            return
        free = max(0, total - used - sum(map(self._holds, self._returning)))
        takes_all = restarts and self._facts.hardware(row.sid).boots_with_all_memory
        needed = memory.needs(row) if takes_all else self._holds(row)
        if needed > free:
            yield f"it needs {gib(needed)} of memory, and {self._home} has {gib(free)} left"

    @cached_property
    def _memory(self) -> Mapping[str, tuple[int, int]]:
        return self._site.memory()

    def _holds(self, row: GuestRow) -> int:
        return min(row.memory, self._facts.held_memory(row.sid)) if GuestId.of(row.sid).is_vm else row.used
