"""Where a group of copies runs, and how many of them fit there."""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final, NamedTuple

from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import one_pass
from pytest_pveha.faults.backup_restore import Choice, recovery_nodes
from pytest_pveha.faults.safety.objections.backups import NEARFULL
from pytest_pveha.handles.backup.closed_network import connected_nics
from pytest_pveha.handles.backup.isolation import new_volumes
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.failover.memory import free_memory
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.backups import storage_for_copy
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.terms.guest_id import GuestId

_STEP: Final = 512 * 2**20
"""A smaller memory is a multiple of these bytes."""
_SOON_RESTORED: Final = 100 * 2**30


class Room:
    """What one node has left for copies. Its own figures lag, because a copy fills its memory and its disks later."""

    def __init__(self, site: Site, node: str, storage: str) -> None:
        self._site = site
        self.node = node
        self._reserved: dict[str, Choice] = {}
        self._memory = 0.0
        self._space: dict[str, float] = {}
        self._space_on(storage)
        with suppress(SiteError):  # then no further copy fits
            self._memory = free_memory(site.memory()).get(node, 0)

    def _space_on(self, storage: str) -> float:
        """Return the bytes that the storage had left before its first copy; none if it doesn't tell."""
        if storage not in self._space:
            self._space[storage] = 0.0
            with suppress(SiteError):
                usage = self._site.storages.backups(storage).room(storage, self.node)
                self._space[storage] = NEARFULL * usage.total - usage.used
        return self._space[storage]

    def fits(self, choice: Choice, followers: int) -> bool:
        """Return whether the copy fits, and leaves a little memory for each of so many further copies."""
        copies = (*self._reserved.values(), choice)
        size = sum(copy.size(self._site) for copy in copies if copy.storage == choice.storage)
        has_memory = choice.memory + followers * _STEP <= self._memory_left
        return choice.node == self.node and has_memory and size < self._space_on(choice.storage)

    def shrunk(self, choice: Choice, followers: int) -> Choice:
        """Return the choice with an equal part of the memory that is left, if it would leave its followers none."""
        size = int(self._memory_left / (followers + 1) // _STEP) * _STEP
        is_too_large = choice.memory + followers * _STEP > self._memory_left
        return replace(choice, less_memory=size) if is_too_large and 0 < size < choice.memory else choice

    @property
    def _memory_left(self) -> float:
        return self._memory - sum(copy.memory for copy in self._reserved.values())

    def reserve(self, choice: Choice) -> None:
        self._reserved[choice.guest.sid] = choice

    def release(self, sid: str) -> None:
        self._reserved.pop(sid, None)


def best_company(site: Site, others: Sequence[Guest], group: Sequence[Guest]) -> list[Guest]:
    """Return those of ``others`` that may boot beside a small group, the best first.

    A VM loads a node more than a container. No guest is restored for that if it takes much longer than the group.
    """
    sizes: dict[str, int] = {}
    with suppress(SiteError), one_pass(site.clock):
        state = ClusterState.of_pass(site)
        for guest in (*group, *others):
            if hardware := state.hardware(guest.sid):
                sizes[guest.sid] = sum(new_volumes(hardware.config, hardware.config))
    largest = max(_SOON_RESTORED, *(sizes.get(guest.sid, 0) for guest in group))
    company = [guest for guest in others if guest.sid in sizes and sizes[guest.sid] <= largest]
    return sorted(company, key=lambda guest: (GuestId.of(guest.sid).is_container, sizes[guest.sid]))


class _Merit(NamedTuple):
    """How well a node suits a group. The highest wins."""

    guests: int
    has_room: bool
    """Whether all their copies fit there at once."""
    own_space: int
    """A needed copy can do with less memory, but not with less space."""
    is_another_node: bool
    free_memory: int


_NO_MERIT: Final = _Merit(0, has_room=False, own_space=0, is_another_node=False, free_memory=0)


def node_for(observer: Observer, guests: Sequence[Guest], on_recovery_node: Collection[str]) -> tuple[str, list[Guest]]:
    """Return the best node for these guests' copies, and the guests that may run there.

    If we can't tell, the result is no node and the first guest, which then finds its own.
    """
    with suppress(SiteError), one_pass(observer.site.clock):
        places = _Places(observer, on_recovery_node)
        if merits := places.merits([guest.sid for guest in guests], free_memory(observer.site.memory())):
            node = max(merits, key=merits.__getitem__)
            return node, [guest for guest in guests if node in places.of(guest.sid)]
    return "", [guests[0]]


def needs_empty_node(observer: Observer, sids: Sequence[str], on_recovery_node: Collection[str], node: str) -> bool:
    """Return whether the group's node would lack the room today, and that node would get the group while it is empty.

    A failover may need that node's memory, so each copy must have the closed network whose program makes it give way.
    Raises SiteError.
    """
    places = _Places(observer, on_recovery_node)
    state = places.state
    free = free_memory(state.memory)
    if sum(state.guests[sid].memory for sid in sids if sid in state.guests) <= min(free.values(), default=0):
        return False
    if not all((hardware := state.hardware(sid)) and connected_nics(hardware.config) for sid in sids):
        return False
    if max(places.merits(sids, free).values(), default=_NO_MERIT).has_room or node not in state.memory:
        return False
    total, used = state.memory[node]
    of_guests = sum(state.guests[sid].used for sid, home in state.running.items() if home == node)
    when_empty = places.merits(sids, free | free_memory({node: (total, max(0, used - of_guests))}))
    merit = when_empty.get(node, _NO_MERIT)
    return merit.has_room and merit == max(when_empty.values())


class _Places:
    def __init__(self, observer: Observer, on_recovery_node: Collection[str]) -> None:
        self._observer = observer
        self._site = observer.site
        self._on_recovery_node = on_recovery_node
        self.state = ClusterState.of_pass(observer.site)
        self._space_by_storage: dict[str, dict[str, int]] = {}

    def merits(self, sids: Sequence[str], free: Mapping[str, int]) -> dict[str, _Merit]:
        """Return each node on which a copy of one of these guests may run, given the nodes' free memory."""
        allowed = {sid: self.of(sid) for sid in sids}
        homes = {self.state.running.get(sid) for sid in sids}
        merits = {}
        for node in sorted(set[str]().union(*allowed.values())):
            coming = [sid for sid in sids if node in allowed[sid]]
            memory = free.get(node, 0)
            has_memory = sum(self.state.guests[sid].memory for sid in coming) <= memory
            has_room = has_memory and self._has_space(coming, node)
            merits[node] = _Merit(len(coming), has_room, self._own_space(node), node not in homes, memory)
        return merits

    def of(self, sid: str) -> set[str]:
        """Return the nodes that have the storage for the guest's copy, and on which HA may run the guest."""
        if sid not in self.state.running:
            return set()
        storage = self._storage_of(sid)
        if not storage:
            return set()
        if storage not in self._space_by_storage:
            self._space_by_storage[storage] = self._space_on(storage)
        nodes = self._space_by_storage[storage].keys()
        if sid in self._on_recovery_node:
            return nodes & recovery_nodes(self._observer, self.state, sid)[:1]
        return nodes & self.state.ha.candidates.get(sid, nodes)

    def _own_space(self, node: str) -> int:
        """Return the bytes that copies may take of the node's local storages, for the guests that ``of`` knows."""
        return sum(space.get(node, 0) for space in self._space_by_storage.values())

    def _has_space(self, sids: Sequence[str], node: str) -> bool:
        """Return whether the node's local storages take these guests' disks. Shared ones are the same everywhere."""
        sizes = Counter[str]()
        for sid in sids:
            storage = self._storage_of(sid)
            if self._is_local(storage) and (hardware := self.state.hardware(sid)):
                sizes[storage] += sum(new_volumes(hardware.config, hardware.config))
        return all(size < self._space_by_storage[storage][node] for storage, size in sizes.items())

    def _is_local(self, storage: str) -> bool:
        return storage in self.state.storages and not self.state.storages[storage].shared

    def _storage_of(self, sid: str) -> str:
        assert self._site.backups is not None
        restore = self._site.backups.block.restore
        assert restore is not None
        hardware = None if restore.storage else self.state.hardware(sid)
        return storage_for_copy(restore, hardware.config if hardware else {})

    def _space_on(self, storage: str) -> dict[str, int]:
        """Each node that has the storages → its free bytes for copies; 0 if all nodes share these."""
        backups = self._site.backups
        assert backups is not None
        space = {}
        is_local = self._is_local(storage)
        for node in set(self.state.online).intersection(self._site.nodes.names):
            with suppress(SiteError):  # the node lacks one of the storages
                usage = backups.room(storage, node)
                if usage.active and backups.room(backups.block.storage, node).active:
                    space[node] = round(NEARFULL * usage.total) - usage.used if is_local else 0
        return space
