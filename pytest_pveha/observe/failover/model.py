"""What becomes of each guest if nodes are lost: its possible nodes, its fate, and whether that is certain. Pure."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Literal

from pytest_pveha.handles.cluster import ha_homes
from pytest_pveha.handles.cluster.cluster import GuestRow, HaService
from pytest_pveha.handles.guests.guest_devices import Hardware
from pytest_pveha.handles.storage.storages import Defined
from pytest_pveha.observe.failover import devices
from pytest_pveha.observe.failover.memory import Coming, Memory
from pytest_pveha.observe.failover.obstacles import ServedNeed, missing_disks, taken_by_address, ties
from pytest_pveha.observe.failover.placement import NOWHERE, HaState, RecoveryTarget, options, places
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.lists import listed

Fate = Literal["restarts", "no-node", "cannot-start", "no-memory", "not-recovered", "not-ha"]
"""``no-node``: its rules leave it none, so it waits for its own. ``cannot-start``: its new node lacks a disk, a device
or something else. ``no-memory``: its new node can't hold it. ``not-recovered``: HA doesn't act."""

_LASTING_LOCKS = ("create", "destroyed", "disk", "fstrim")
"""The locks that HA doesn't remove at a recovery (pve-ha-manager 5.2, Manager.pm, fence_recovery_cleanup)."""


@dataclass(frozen=True)
class FailoverState:
    """The cluster before the loss. Its functions return None for what is unknown, and are called only if needed."""

    ha: HaState
    guests: Mapping[str, GuestRow]
    """All but templates."""
    memory: Mapping[str, tuple[int, int]] = field(default_factory=dict)
    """Node → its total and its used bytes, without ZFS's cache."""
    hardware: Callable[[str], Hardware | None] = lambda sid: None
    storages: Callable[[], Mapping[str, Defined]] = dict
    replicas: Callable[[str], Collection[str] | None] = lambda sid: None
    """Guest → the nodes that have a replica of it."""
    reserve: Callable[[str], tuple[int, int] | None] = lambda node: None
    """Node → the bytes of its swap, and the bytes that KSM saves there."""
    lacks: Callable[[str, str], str | None] = lambda sid, node: None
    """Guest and node → what it needs there besides its disks and doesn't find, as a clause."""
    versions: Callable[[], Mapping[str, str]] = dict
    """Node → its version of pve-manager."""
    served: Callable[[str, Collection[str]], Sequence[ServedNeed]] = lambda sid, nodes: ()
    """Guest and nodes → what it needs of the storages that these nodes serve."""
    left_behind: Callable[[str, str], str | None] = lambda sid, node: None
    """Guest and node → a folder's data or a device without which it would start there, as a clause."""
    has_task: Callable[[str], bool | None] = lambda sid: False
    """Guest → whether a task is working on it."""
    lost_since_start: Callable[[str], str | None] = lambda sid: None
    """Guest → what its next start needs and even its own node no longer finds, as a clause."""
    held_memory: Callable[[str], int | None] = lambda sid: None
    """VM → the bytes that its process holds."""
    mappings: devices.Mappings = lambda kind: {}

    @cached_property
    def running(self) -> dict[str, str]:
        """The result of ``running_guests``."""
        return running_guests(self.guests, self.ha.services, self.ha.rules.recovered())


def running_guests(
    guests: Mapping[str, GuestRow], services: Mapping[str, HaService], wanted: Collection[str]
) -> dict[str, str]:
    """Return the node of each guest that runs, or that HA keeps running. HA's word is newer than the list of guests.

    Args:
        wanted: the services that HA is asked to keep running.
    """
    nodes = {sid: row.node for sid, row in guests.items() if row.status != "stopped" and sid not in services}
    nodes |= {sid: service.node for sid, service in services.items() if sid in wanted}
    return {sid: nodes[sid] for sid in sorted(nodes, key=_by_number)}


@dataclass(frozen=True, slots=True)
class LostParts:
    """The lost parts."""

    nodes: frozenset[str]
    emptied: frozenset[str] = frozenset()
    """Nodes in maintenance. HA migrates their guests; one for which it finds no node keeps running there."""
    by_operator: bool = False
    """Whether people start the guests elsewhere. HA's rules don't bind them."""
    halts: str = ""
    """Why HA doesn't act afterwards, as a clause; empty if it does."""


@dataclass(frozen=True, slots=True)
class GuestOutcome:
    """What becomes of one guest."""

    sid: str
    home: str
    fate: Fate
    certain: bool = True
    """If not, it restarts unless HA makes an unlucky choice."""
    why: str = ""
    """Why it doesn't simply restart, as a clause."""
    nodes: tuple[str, ...] = ()
    """The nodes on which HA may start it as the cluster is now."""
    why_unsure: str = ""
    """Why there are several, as a clause."""
    options: tuple[str, ...] = ()
    """The nodes that its rules leave to the scheduler, whose choice changes whenever a guest starts or stops."""
    overcommits: str = ""
    """The figures, if it starts only by overcommitting its new node's memory."""
    lacks_memory: int = 0
    """The bytes by which the free memory of its new node falls short. Then we can't tell whether it starts."""
    hangs_on: tuple[str, ...] = ()
    """Those of its ``nodes`` on which its start waits in vain for a disk, and holds one of HA's workers meanwhile."""
    taken_device: str = ""
    """Why one of its ``options`` may have no mapped device left for it, as a clause."""


@dataclass(frozen=True, slots=True)
class StartTrouble:
    """Why a recovered guest doesn't start on a node, or may not work there."""

    why: str
    """A clause."""
    certain: bool = True
    is_final: bool = True
    """Whether HA can't take it to another node after the failed start."""
    hangs: bool = False
    """Whether the start waits for a disk, instead of failing at once."""


def failover(state: FailoverState, loss: LostParts) -> dict[str, GuestOutcome]:
    """Predict what becomes of each guest of the lost or emptied nodes. Those that HA moves come first, in its order."""
    ha = state.ha
    gone = loss.nodes | loss.emptied
    outcomes = _moved(state, loss)
    may_start = [outcome for outcome in outcomes.values() if outcome.fate == "restarts" or not outcome.certain]
    outcomes |= _with_memory(state, gone, may_start)
    for sid, home in state.running.items():
        if home not in loss.nodes or sid in outcomes:
            continue
        if sid in ha.services:
            why = loss.halts or f"HA doesn't recover a guest in the state {ha.services[sid].state}"
            outcomes[sid] = GuestOutcome(sid, home, "not-recovered", why=why)
        else:
            outcomes[sid] = GuestOutcome(sid, home, "not-ha", why="not under HA")
    return outcomes


def _moved(state: FailoverState, loss: LostParts) -> dict[str, GuestOutcome]:
    """Return the outcome of each running guest that HA or the operator moves, as if there were enough memory."""
    ha = state.ha
    gone = loss.nodes | loss.emptied
    if loss.by_operator:
        remaining_nodes = tuple(sorted(ha.nodes.keys() - gone))
        moved = (sid for sid in ha.recovered_from(gone) if sid in state.running)
        restarting = (
            GuestOutcome(sid, state.running[sid], "restarts", nodes=remaining_nodes, options=remaining_nodes)
            for sid in moved
        )
        return {guest.sid: _without_storage(state, loss, guest) or guest for guest in restarting}
    if loss.halts:  # HA doesn't act after this loss
        return {}
    allowed = options(ha, gone)
    outcomes = {
        sid: _placed(state, loss, sid, place, allowed[sid] | place.nodes)
        for sid, place in places(ha, gone).items()
        if sid in state.running
    }
    recovered = {sid: outcome.options for sid, outcome in outcomes.items() if outcome.home in loss.nodes}
    return outcomes | {sid: _with_devices(state, outcomes[sid], recovered) for sid in recovered}


def _with_devices(state: FailoverState, guest: GuestOutcome, coming: Coming) -> GuestOutcome:
    """Return the outcome as uncertain if the guest may find a mapped device taken, also by one that arrives with it."""
    why = next(filter(None, (taken_device(state, guest.sid, node, coming) for node in guest.options)), "")
    if why and guest.fate == "restarts":
        return replace(guest, fate="cannot-start", certain=False, why=why, taken_device=why)
    return replace(guest, taken_device=why)


def taken_device(state: FailoverState, sid: str, node: str, coming: Coming | None = None) -> str | None:
    """Return why that node may have no mapped device left for the guest, beside its own guests and those ``coming``."""
    hardware = state.hardware(sid)
    if hardware is None or not hardware.mapped:
        return None

    def neighbours() -> dict[str, Hardware | None]:
        sids = {other for other, home in state.running.items() if home == node}
        sids.update(other for other, nodes in (coming or {}).items() if node in nodes)
        sids -= {sid, *state.ha.rivals.get(sid, ())}
        return {other: state.hardware(other) for other in sorted(sids, key=_by_number) if GuestId.of(other).is_vm}

    return next(devices.taken(hardware, node, state.mappings, neighbours), None)


def _placed(
    state: FailoverState, loss: LostParts, sid: str, place: RecoveryTarget, allowed: frozenset[str]
) -> GuestOutcome:
    """Predict whether a guest restarts where HA puts it, finds no node, or can't start there. Memory isn't checked.

    ``place`` has the nodes that HA may choose first, and ``allowed`` all that it may try after a failed start.
    """
    home = state.running[sid]
    chosen = sorted(place.nodes - {NOWHERE})
    possible = sorted(allowed - {NOWHERE})
    if not chosen:
        return GuestOutcome(sid, home, "no-node", why=_why_no_node(state.ha, sid))
    outcome = GuestOutcome(
        sid, home, "restarts", nodes=tuple(chosen), why_unsure=place.why_unsure, options=tuple(possible)
    )
    if stranded := _without_storage(state, loss, outcome):
        return stranded
    # a migration takes the disks along, and leaves the guest running if it fails
    nodes_to_check = [*chosen, *(node for node in possible if node not in chosen)] if home in loss.nodes else []
    troubles = {node: trouble for node in nodes_to_check if (trouble := start_trouble(state, sid, home, node))}
    if troubles:
        failing = {node for node, trouble in troubles.items() if trouble.certain}
        # after a failed start HA tries another node (max_relocate), if it can migrate the guest
        dead_ends = {node for node in failing if troubles[node].is_final}
        certain = dead_ends >= {*chosen} or failing >= {*possible}
        hangs_on = tuple(node for node in chosen if node in troubles and troubles[node].hangs)
        first = next(iter(troubles.values()))
        return replace(outcome, fate="cannot-start", certain=certain, why=first.why, hangs_on=hangs_on)
    if home in loss.nodes and (why := state.lost_since_start(sid)):
        # a storage's listing may be incomplete, and another node may have what this one lacks
        return replace(outcome, fate="cannot-start", certain=False, why=why)
    if NOWHERE in place.nodes:
        return replace(outcome, fate="no-node", certain=False, why="HA's rules may leave it no node")
    return outcome


def _without_storage(state: FailoverState, loss: LostParts, guest: GuestOutcome) -> GuestOutcome | None:
    """Return the guest's outcome if it can start nowhere, because the lost nodes serve something that it needs."""
    needs = state.served(guest.sid, loss.nodes) if guest.home in loss.nodes else ()
    # a mount whose server is gone may block a start for any time
    return replace(guest, fate="cannot-start", why=str(needs[0]), hangs_on=guest.nodes) if needs else None


def hanging(state: FailoverState, lost: Collection[str]) -> dict[str, ServedNeed]:
    """Return the guests of other nodes that use a storage of the lost nodes while they run, with their worst need."""
    found = {}
    for sid, home in state.running.items():
        needs = state.served(sid, lost) if home not in lost else ()
        if needs and needs[0].use != "start":
            found[sid] = needs[0]
    return found


def _why_no_node(ha: HaState, sid: str) -> str:
    why = "HA's rules allow no other node"
    names = ha_homes.naming(ha.rules, sid)
    return f"{why}; see {listed(names)}" if names else why


def suitable(state: FailoverState, sid: str) -> frozenset[str]:
    """Return the nodes to which a test may migrate an HA guest: they have all that it needs, and no rival.

    A rival is a guest that an HA rule keeps apart from it. The nodes on which HA would recover the guest count even if
    they lack something: that is for the test to find.
    """
    ha = state.ha
    home = state.ha.services[sid].node
    rivals_nodes = ha.closed_to(sid)
    recovery_nodes = options(ha, [home]).get(sid, frozenset()).difference(rivals_nodes)
    others = [node for node in ha.nodes if node not in {*rivals_nodes, *recovery_nodes, home}]
    if _is_tied(state, sid, home):
        return recovery_nodes
    return recovery_nodes | {node for node in others if start_trouble(state, sid, home, node) is None}


def start_trouble(state: FailoverState, sid: str, home: str, node: str) -> StartTrouble | None:
    """Return why a guest of ``home`` wouldn't start on ``node`` after a failure, or may not work there.

    Returns None if it starts, even without a USB device. Memory isn't checked.
    """
    if trouble := _missing_disk(state, sid, home, node) or _left_lock(state, sid):
        return trouble
    if why := state.lacks(sid, node):
        return StartTrouble(why, is_final=_is_tied(state, sid, home))
    hardware = state.hardware(sid)
    doubts = taken_by_address(hardware, node) if hardware else iter(())
    doubt = state.left_behind(sid, node) or next(doubts, None) or taken_device(state, sid, node)
    return StartTrouble(doubt, certain=False) if doubt else None


def _missing_disk(state: FailoverState, sid: str, home: str, node: str) -> StartTrouble | None:
    if (hardware := state.hardware(sid)) is not None:
        missing = list(missing_disks(hardware, home, node, state.storages(), lambda: state.replicas(sid)))
        return StartTrouble(missing[0].why, hangs=any(disk.hangs for disk in missing)) if missing else None
    replicas = state.replicas(sid)  # its node may be dead already, and with it the way to its configuration
    if replicas and node not in replicas:
        return StartTrouble(f"it has no replica on {node}", hangs=GuestId.of(sid).is_vm)
    return None


def _left_lock(state: FailoverState, sid: str) -> StartTrouble | None:
    """Return the trouble of a guest with a lock that outlasts a recovery, unless a task is about to release it."""
    lock = state.guests[sid].lock if sid in state.guests else ""
    if lock not in _LASTING_LOCKS or (has_task := state.has_task(sid)):
        return None
    is_left_behind = has_task is not None and lock != "fstrim"  # `pct fstrim` works without a task
    return StartTrouble(f"it has the lock {lock}, which HA doesn't remove", certain=is_left_behind)


def _is_tied(state: FailoverState, sid: str, home: str) -> bool:
    hardware = state.hardware(sid)
    return hardware is not None and any(ties(hardware, home))


def _with_memory(
    state: FailoverState, gone: Collection[str], starting: Collection[GuestOutcome]
) -> dict[str, GuestOutcome]:
    """Return new outcomes for the ``starting`` guests that are short of memory once the nodes in ``gone`` are lost.

    A guest may overcommit its new node, or lack free memory there, and still start. Its fate becomes ``no-memory`` only
    if it doesn't fit even with ballooning, KSM and swap.
    """
    memory = memory_of(state, gone)
    nodes_by_guest = {
        guest.sid: guest.nodes for guest in starting if guest.sid in state.guests and memory.knows(guest.nodes)
    }
    overcommitting = memory.overcommitted(nodes_by_guest)
    unfit = memory.short(nodes_by_guest, merged_on=gone) if overcommitting else {}
    lacking = memory.lacking(nodes_by_guest)
    changed = {}
    for guest in starting:
        if guest.sid in overcommitting:
            changed[guest.sid] = replace(guest, overcommits=overcommitting[guest.sid])
        if guest.sid in lacking:
            changed[guest.sid] = replace(changed.get(guest.sid, guest), lacks_memory=lacking[guest.sid])
        if guest.sid in unfit and guest.fate != "cannot-start":
            changed[guest.sid] = replace(guest, fate="no-memory", certain=True, why=unfit[guest.sid])
    return changed


def memory_of(state: FailoverState, gone: Collection[str] = ()) -> Memory:
    """Return the memory of the other nodes, with the guests that run there."""
    sizes = {node: size for node, size in state.memory.items() if node not in gone}
    return Memory(sizes, state.guests, state.running, state.hardware, state.reserve, state.held_memory)


def _by_number(sid: str) -> tuple[int, str]:
    number = GuestId.of(sid).number
    return len(number), number
