"""Reads what keeps guests from failing over, nodes from being emptied and copies from fitting, and its repairs."""

from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import product
from typing import Final

from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.faults.backup_restore import least_memory
from pytest_pveha.faults.safety.objections import backups, guests
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.observe.failover.memory import MEMORY_SHARE, needs_to_move
from pytest_pveha.observe.failover.mobility import against_move
from pytest_pveha.observe.failover.model import GuestOutcome, LostParts, failover, memory_of
from pytest_pveha.observe.failover.obstacles import ties
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.observe.storages import PATIENT
from pytest_pveha.readiness.capacity import TIGHT, capacity
from pytest_pveha.readiness.storage import disks
from pytest_pveha.results.history.present_site import HaGuest
from pytest_pveha.run.evacuations import MOVES_UNKNOWN, MUST_NOT_STOP, NO_ROOM, STOPS_NOT_GRANTED, Evacuations
from pytest_pveha.run.repairs.drives import DriveRepairs
from pytest_pveha.run.repairs.memory import Arrivals, Failover, memory_to_free
from pytest_pveha.staging.provision.layout import OwnGuest, lay_out
from pytest_pveha.terms.boot_settings import boot_storage
from pytest_pveha.terms.come_back import MAY_LACK_MEMORY
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.production import empties_nodes
from pytest_pveha.terms.repairs import ANY_SUBJECT, Repair, command

_OF_A_MOVE: Final = (STOPS_NOT_GRANTED.name, MUST_NOT_STOP.name)
_OF_A_DRIVE: Final = (disks.name, guests.CANNOT_START.name, "no-replica-there", *_OF_A_MOVE)
_OF_MEMORY: Final = (capacity.name, TIGHT.name, guests.NO_MEMORY.name, MAY_LACK_MEMORY.name, NO_ROOM.name)
_SHUT_DOWN: Final = "Remove that cause, or allow its shutdown when `pveha plan --consent` asks."


@dataclass(frozen=True)
class Obstacles:
    """One look at a cluster whose nodes are all online. Its methods raise SiteError."""

    inventory: InventoryFile
    site: Site

    @cached_property
    def _cluster(self) -> ClusterState:
        return ClusterState.of_pass(self.site)

    @cached_property
    def _nodes(self) -> list[str]:
        return [node for node in self.site.nodes.names if node not in self.inventory.never_touch]

    @cached_property
    def _test_guests(self) -> Sequence[OwnGuest]:
        with suppress(PreflightRefused):  # ``pveha check`` and the plan say why there can be none
            return lay_out(self.site, self._nodes) if self.inventory.model.test_guests else ()
        return ()

    @cached_property
    def _evacuations(self) -> Evacuations:
        return Evacuations(self.inventory, self.site, self._test_guests, assume_shutdowns=False)

    @cached_property
    def _to_empty(self) -> list[str]:
        return self._nodes if empties_nodes(self.inventory.production) and len(self._nodes) > 1 else []

    # --- facts for the record

    def of_nodes(self) -> dict[str, Sequence[Finding]]:
        """Return why a run couldn't empty each node now. A node is left out if we can't tell."""
        if self.inventory.model.test_guests and not self._test_guests:
            return {}
        needs_consent = self.inventory.model.consent is not None or not self.inventory.simulated
        obstacles: dict[str, Sequence[Finding]] = {}
        for node in self._nodes:
            refusals = self._evacuations.refusals(node) if node in self._to_empty else ()
            if all(why.code != MOVES_UNKNOWN.name for why in refusals):
                obstacles[node] = [why for why in refusals if needs_consent or why.code != STOPS_NOT_GRANTED.name]
        return obstacles

    def with_room_for_copy(self, guest: HaGuest) -> HaGuest:
        nodes = self._nodes_for_copy(guest.node)
        memory = max((self._memory_for_copies[node] for node in nodes), default=0)
        restore = self.site.backups.block.restore if self.site.backups else None
        own_storage = boot_storage(guest.outlook.settings if guest.outlook else None)
        storage = (restore and restore.storage) or own_storage
        space = max((self._space_for_copies.get((node, storage), 0) for node in nodes), default=0)
        return replace(guest, memory_for_copy=memory, space_for_copy=space)

    def _nodes_for_copy(self, home: str) -> Sequence[str]:
        if self.site.backups is None or (restore := self.site.backups.block.restore) is None:
            return ()
        only = restore.node if self.site.backups.shared() else home
        return [node for node in self.site.nodes.names if only in (None, node)]

    @cached_property
    def _memory_for_copies(self) -> dict[str, int]:
        room = {node: self._room_on(node, 0) for node in self.site.nodes.names}
        for guest in self._test_guests:
            room[guest.node] -= guest.memory
        return room

    @cached_property
    def _space_for_copies(self) -> dict[tuple[str, str], int]:
        """Node and storage → the bytes that copies may take there."""
        site = self.site
        space = {}
        for node in site.nodes.names:
            for name, state in site.storages.found(node, site.clock.deadline(PATIENT)).items():
                if state.active:
                    space[node, name] = round(backups.NEARFULL * state.total) - state.used
        return space

    # --- repairs

    def repairs(self) -> Iterator[Repair]:
        """Yield each guest's own repairs, and then the one for memory. That has no answer during a maintenance."""
        for of_guest in self._of_drives.values():
            yield from of_guest
        for sid, why in self._immovable.items():
            if not self._of_drives.get(sid):
                remedy = "Remove one of these reasons." if self._is_stuck(sid) else _SHUT_DOWN
                cause = f"{self._cluster.names[sid]} keeps its node from being emptied: {why}."
                yield self._for_guest(sid, Repair(cause, remedy), _OF_A_MOVE)
        for node in sorted(self._cluster.manager.maintenance):
            end = command("ha-manager", "crm-command", "node-maintenance", "disable", node)
            replaces = frozenset(product(("lrms", "survivor-in-maintenance"), [ANY_SUBJECT]))
            yield Repair("It is in maintenance.", "End that once its work is over.", (end,), {node: node}, replaces)
        if not self._cluster.manager.maintenance:
            yield from self._of_memory()

    def _for_guest(self, sid: str, repair: Repair, codes: Collection[str]) -> Repair:
        home = self._cluster.running[sid]
        unblocks = {sid: self._cluster.names[sid], home: home}
        return replace(repair, unblocks=unblocks, replaces=frozenset(product(codes, unblocks)))

    @cached_property
    def _failovers(self) -> dict[str, list[GuestOutcome]]:
        """Node → its guests for which HA finds another node, once none of them is frozen or in error."""
        cluster = self._cluster
        failovers = {}
        services = dict(cluster.ha.services)
        for sid, service in services.items():
            if service.state in ("freeze", "error"):
                services[sid] = replace(service, state="started")
        repaired = replace(cluster.state, ha=replace(cluster.ha, services=services))
        for node in cluster.online:
            loss = LostParts(frozenset({node}))
            outcomes = cluster.failover(loss) if services == cluster.ha.services else failover(repaired, loss)
            failovers[node] = [guest for guest in outcomes.values() if guest.nodes and guest.sid in cluster.guests]
        return failovers

    @cached_property
    def _immovable(self) -> dict[str, str]:
        """Each guest that keeps its node from being emptied → why it can't leave."""
        immovable: dict[str, str] = {}
        for node in self._to_empty:
            evacuation = self._evacuations.of(node)
            immovable |= {sid: evacuation.shutdowns[sid] for sid in sorted(self._evacuations.ungranted_shutdowns(node))}
            immovable |= evacuation.stuck
        return immovable

    def _is_stuck(self, sid: str) -> bool:
        return sid in self._evacuations.of(self._cluster.running[sid]).stuck

    @cached_property
    def _of_drives(self) -> dict[str, list[Repair]]:
        cluster = self._cluster
        facts = self._evacuations.facts
        nodes_by_guest: dict[str, Collection[str]] = {}
        for sid in self._immovable:
            hardware = facts.hardware(sid)
            home = cluster.running[sid]
            if not (hardware.mapped or any(ties(hardware, home))):  # otherwise it can't leave anyway
                nodes_by_guest[sid] = set(cluster.ha.candidates.get(sid, cluster.online)) - {home}
        for outcomes in self._failovers.values():
            nodes_by_guest |= {guest.sid: guest.options for guest in outcomes if guest.fate == "cannot-start"}
        drives = DriveRepairs(cluster, facts)
        repairs = {}
        for sid, nodes in nodes_by_guest.items():
            repairs[sid] = [self._for_guest(sid, repair, _OF_A_DRIVE) for repair in drives.of(sid, nodes)]
        return repairs

    def _of_memory(self) -> Iterator[Repair]:
        """Yield the answer for memory. It counts the guests that can move only after their repair."""
        cluster = self._cluster
        demands = list[Failover | Arrivals]()
        if not cluster.memory or cluster.memory.keys() != set(cluster.online):
            return
        for node, outcomes in self._failovers.items():
            demands.append(Failover(memory_of(cluster.state, [node]), {guest.sid: guest.nodes for guest in outcomes}))
        demands += filter(None, map(self._leaving, self._to_empty))
        answer = memory_to_free([*demands, *self._copies()], cluster.memory)
        if not answer.blocked:
            return
        unblocks = {subject: cluster.names.get(subject, subject) for subject in answer.blocked}
        sentences = []
        if sizes := [f"{size} GiB on {node}" for node, size in answer.to_free.items()]:
            sentences.append(f"Free {listed(sizes, len(sizes))}: shrink or stop guests there, or add memory.")
        if answer.too_large:
            names = listed([unblocks[subject] for subject in answer.too_large])
            sentences.append(f"The nodes are too small for {names}, so add memory, or shrink the largest guests.")
        if any(self._of_drives.values()):
            sentences.append("That allows for the other repairs.")
        replaces = {*product(_OF_MEMORY, [ANY_SUBJECT]), *product([backups.NO_MEMORY.name], unblocks)}
        cause = "The nodes lack the memory for a failover, or for its test."
        yield Repair(cause, " ".join(sentences), (), unblocks, frozenset(replaces))

    def _leaving(self, node: str) -> Arrivals | None:
        """Return the guests that would leave the node; None if they fit, and no repair adds one."""
        facts = self._evacuations.facts
        evacuation = self._evacuations.of(node)
        repaired = [sid for sid in (*evacuation.staying, *evacuation.stuck) if self._of_drives.get(sid)]
        if not (repaired or evacuation.no_room):
            return None
        room = {target: self._room_on(target, kept) for target, kept in self._evacuations.reserved_for(node).items()}
        allowed: dict[str, Collection[str]] = dict.fromkeys(repaired, room.keys())
        for sid in (*evacuation.moves, *evacuation.no_room):
            allowed[sid] = [target for target in room if not any(against_move(facts, sid, target))]
        sizes = {sid: needs_to_move(facts.state.guests[sid], facts.held_memory) for sid in allowed}
        return Arrivals(node, sizes, allowed, room)

    def _copies(self) -> Iterator[Arrivals]:
        """Yield the copy of each HA VM whose boot only a restore can time."""
        cluster = self._cluster
        if self.site.backups is None or (restore := self.site.backups.block.restore) is None:
            return
        for sid in self.site.guests.sids:
            if GuestId.of(sid).is_vm and sid in cluster.guests and sid not in self.inventory.may_restart:
                nodes = self._nodes_for_copy(cluster.guests[sid].node)
                if room := {node: self._memory_for_copies[node] for node in nodes}:
                    yield Arrivals(sid, {sid: least_memory(restore, sid, cluster.guests[sid].memory)}, {}, room)

    def _room_on(self, node: str, reserved: int) -> int:
        total, used = self._cluster.memory.get(node, (0, 0))
        return round(total * MEMORY_SHARE) - used - reserved
