"""Whether and how each node can be emptied now, for plans and runs alike."""

import shlex
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property

from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import in_parallel
from pytest_pveha.faults.safety.objections.manager import stale_lock
from pytest_pveha.faults.safety.objections.storages import would_hang
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.observe.failover.evacuation import Allowance, Evacuation, evacuation
from pytest_pveha.observe.failover.memory import free_memory, needs
from pytest_pveha.observe.site_facts import migration_versions
from pytest_pveha.observe.site_facts.move_facts import MoveFacts
from pytest_pveha.observe.site_facts.node_shares import NodeShares, node_shares
from pytest_pveha.run.plan import permitted
from pytest_pveha.staging.provision.layout import OwnGuest
from pytest_pveha.terms.finding import Finding, define
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.permissions import KEEP_RUNNING, RESTART_TAG

UPDATE_TARGETS = 3
"""How many nodes an update fills with a node's guests before it uses others. A test guest tries each route twice."""

MEMORY_LIMIT = 0.8
CPU_LIMIT = 0.5
"""The shares of their memory and processors up to which we fill a few targets. Guests grow before they move, and
every second processor may be only a hyper-thread."""

SMALL = 16 * 2**30
"""Bytes of memory that 10 Gbit/s carry in about the time of HA's rounds around a migration."""

NO_ROOM = define(
    "no-room-to-evacuate",
    "{subject} can't be emptied: no other node has the free memory for {guests} ({gib} GiB)",
    "Stop or shrink guests for the time of the tests, or add memory. `pveha plan --consent` offers to shut down "
    "guests without HA, if that is enough",
    "unsafe",
)
STOPS_NOT_GRANTED = define(
    "clean-stops-not-granted",
    "{subject} can't be emptied, because {guests} can't migrate live",
    "If a clean restart or shutdown is acceptable, write `clean_stops: [{clean_stops}]` into the block consent. "
    "Add `--consent --shutdowns` to the plan to see what that costs",
    "unsafe",
)
MOVES_NOT_GRANTED = define(
    "moves-not-granted",
    "{subject} can't be emptied, because the consent doesn't let us move {guests}",
    "List them under `guests` or `consent.bystanders`, and not under `consent.never_touch`",
    "unsafe",
)
DOWNTIME_NOT_GRANTED = define(
    "downtime-not-granted",
    "testing {subject} may take down {guests} for {downtime:duration}, and consent.max_downtime is {limit:duration}",
    "Have a longer downtime granted, or select fewer tests. `pveha plan --consent` proposes a limit",
    "unsafe",
)
MUST_NOT_STOP = define(
    "guest-must-not-stop",
    "{subject} can't be emptied, because {guest} can't migrate live and must not be stopped",
    "Remove one of these reasons, or test another node. No consent allows this stop",
    "unsafe",
)
MOVES_UNKNOWN = define(
    "moves-unknown",
    "{subject} isn't emptied, because we can't tell whether its guests can leave and come back",
    "Repair what couldn't be read, and try again",
    "unsafe",
)

NOT_GRANTED = frozenset({STOPS_NOT_GRANTED.name, MOVES_NOT_GRANTED.name})
"""The refusals that another consent can lift."""


class Evacuations:
    """One reading of the cluster. Its methods raise SiteError if the site doesn't respond.

    Args:
        assume_shutdowns: whether a simulated site without a consent allows shutdowns. It always allows restarts.
        at_once: whether the guests leave now. In an update's plan, older nodes are updated before that.
        found: the nodes' software as the run found it; see ``routes``.
        allowed: by default, all that the consent allows or that the plan asks for.
        failed_shutdowns: node → an earlier run's finding. It refuses the node while one of its guests would stop.
        preferred: the targets that save a test guest's round trip.
    """

    def __init__(
        self,
        inventory: InventoryFile,
        site: Site,
        own: Sequence[OwnGuest],
        *,
        assume_shutdowns: bool = True,
        at_once: bool = False,
        found: Mapping[str, migration_versions.Software] | None = None,
        allowed: Allowance | None = None,
        failed_shutdowns: Mapping[str, Finding] | None = None,
        preferred: Collection[str] = (),
    ) -> None:
        """Prepare to plan how each node's production guests leave it. ``own`` are the run's test guests."""
        self._inventory = inventory
        self._site = site
        self._own = own
        self._assume_shutdowns = assume_shutdowns
        self._at_once = at_once
        self._found_software = found or {}
        self._failed_shutdowns = failed_shutdowns or {}
        self._preferred = preferred
        self.allowed = allowed or Allowance(inventory.may_stop_for_memory, inventory.may_restart)
        updating = inventory.updating
        self.facts = MoveFacts(site, returns_updated=updating, targets_updated=updating and not at_once)
        self._found: dict[str, Evacuation] = {}
        """Node → its evacuation, once ``of`` has planned it."""
        self._unread: dict[str, SiteError] = {}
        """Node → the error that kept us from planning its evacuation."""

    def of(self, node: str) -> Evacuation:
        """Return how that node is emptied, provided that it has no ``refusals``."""
        if node not in self._found:
            self._found[node] = self.assuming(node, self.allowed)
        return self._found[node]

    def effort(self, node: str) -> int:
        """Return the cost of emptying that node: one for each small guest, and more for large ones."""
        return sum(max(1, self.facts.state.guests[sid].memory // SMALL) for sid in self.of(node).moves)

    def refusals(self, node: str) -> tuple[Finding, ...]:
        """Return why the node can't be emptied; nothing if it can."""
        locks = [lock for lock in self._stale_locks if lock.fields["node"] == node]
        emptied = self.of(node)
        return self._serving(node) or (*locks, *self._impossible(emptied), *self._ungranted(emptied))

    def _serving(self, node: str) -> tuple[Finding, ...]:
        """Return the objection if production would still depend on the empty node for a storage."""
        test_guests = {guest.sid for guest in self._own}
        guests = self.facts.state.guests.values()
        try:
            production = [guest for guest in guests if guest.node in self._software and guest.sid not in test_guests]
            return tuple(would_hang(self._site, self._shares, node, production))
        except SiteError as error:
            return (MOVES_UNKNOWN(node, str(error)),)

    @cached_property
    def _shares(self) -> NodeShares:
        return node_shares(self._site, self._software)

    def ungranted_shutdowns(self, node: str) -> set[str]:
        """Return the guests that would be shut down for that node, and that the consent doesn't list."""
        emptied = self.of(node)
        return (emptied.shutdowns.keys() & emptied.clean_stops) - self._granted_stops(emptied)

    def assuming(self, node: str, allowed: Allowance) -> Evacuation:
        """Return how the node would be emptied if these guests may stop. ``refusals`` reports a failed read."""
        self.facts.read_ahead(node)
        model = self._inventory.model
        services = [service.members for service in model.services.values()]
        try:
            software = self._software
            usable = software.keys() - self._inventory.never_touch
            # ``software`` lacks a node that is offline, so its versions can't be compared
            targets = [target for target in usable if node not in software or self._may_take(node, target)]
            bytes_for_test_guests = {target: self._for_test_guests(node, target) for target in targets}
            alike = [target for target in targets if software[target] == software.get(node)]
            candidates = ({*alike} - {node}) or ({*targets} - {node})
            few = self._few_targets(node, candidates, bytes_for_test_guests)
            if self._inventory.updating:
                # production may stay away from an updated node for days, so no guest of a target makes room
                guests_of_node = {sid for sid, home in self.facts.state.running.items() if home == node}
                allowed = replace(allowed, for_memory=allowed.for_memory & guests_of_node)
            test_guests = {guest.sid for guest in self._own}
            return evacuation(self.facts, node, bytes_for_test_guests, test_guests, services, alike, allowed, few)
        except SiteError as error:
            self._unread[node] = error
            return Evacuation(node)

    def _few_targets(self, node: str, candidates: Collection[str], reserved: Mapping[str, int]) -> list[str]:
        """Return as few of the candidates as can easily carry the node's guests, those with the most free memory first.

        Each target costs a test guest's round trip, and a lone first guest on the way out and on the way home. The
        preferred ones come first, unless that takes more targets.
        """
        free = free_memory(self.facts.state.memory)
        ranked = sorted(candidates, key=lambda target: (reserved[target] - free.get(target, 0), target))
        if self._inventory.updating:  # production may have to stay there for days
            return ranked[:UPDATE_TARGETS]
        preferred_first = sorted(ranked, key=lambda target: target not in self._preferred)
        return min(self._enough_of(preferred_first, node), self._enough_of(ranked, node), key=len)

    def _enough_of(self, targets: list[str], node: str) -> list[str]:
        """Return the first targets that together have room for the node's guests; all if they don't."""
        state = self.facts.state
        loads = self.facts.loads
        if not loads.keys() >= {*targets}:
            return targets
        guests = [row for sid, row in state.guests.items() if state.running.get(sid) == node]
        memory_left = float(sum(map(needs, guests)))
        cpus_left = sum(row.busy for row in guests)
        for count, target in enumerate(targets, 1):
            total, used = state.memory[target]
            memory_left -= max(0, MEMORY_LIMIT * total - used)
            cpus_left -= max(0, CPU_LIMIT * loads[target].cpus - loads[target].busy)
            if memory_left <= 0 and cpus_left <= 0:
                return targets[:count]
        return targets

    @cached_property
    def _software(self) -> dict[str, migration_versions.Software]:
        """The software of each node that is online."""
        online = sorted(self._inventory.model.nodes.keys() & {*self._site.cluster.online_nodes()})
        return in_parallel(online, lambda node: migration_versions.software(self._site, node))

    def _may_take(self, node: str, target: str) -> bool:
        """Return whether the versions let the node's guests go to the target now, and return.

        That is checked only if the guests leave at once, because the versions may still change before a later move.

        An update checks only the way there, because it updates the node before they return.
        """
        if not self._at_once:
            return True
        directions = [(node, target)] if self._inventory.updating else [(node, target), (target, node)]
        return not any(migration_versions.objection(*way, self._software, self._found_software) for way in directions)

    def reserved_for(self, node: str) -> dict[str, int]:
        """Return each node that may take that node's guests, with the bytes that it keeps free for test guests."""
        targets = sorted(self._software.keys() - self._inventory.never_touch - {node})
        return {target: self._for_test_guests(node, target) for target in targets}

    def _for_test_guests(self, node: str, target: str) -> int:
        """Return the bytes that the target keeps free. The node's test guests try the route, and fail over to it."""
        visiting = [guest for guest in self._own if guest.node == node]
        existing = self.facts.state.guests
        to_create = [guest for guest in self._own if guest.node == target and guest.sid not in existing]
        return sum(guest.memory for guest in (*visiting, *to_create))

    @cached_property
    def _stale_locks(self) -> list[Finding]:
        locked = [guest for guest in self._site.cluster.guests().values() if guest.lock]
        if not locked:
            return []
        tasks = self._site.cluster.running_tasks()
        return [finding for guest in locked if (finding := stale_lock(guest, tasks))]

    def _impossible(self, emptied: Evacuation) -> Iterator[Finding]:
        """Yield the obstacles that no consent removes."""
        node = emptied.node
        if node in self._unread:
            yield MOVES_UNKNOWN(node, str(self._unread[node]))
        for sid, why in sorted(emptied.stuck.items()):
            yield MUST_NOT_STOP(node, why, guest=sid)
        for sid in sorted(emptied.clean_stops & self._inventory.asked_for.keep_running):
            yield MUST_NOT_STOP(node, f"{emptied.stops[sid]}, and {KEEP_RUNNING} names it", guest=sid)
        # a due run may skip a restart, but it must not empty a node that its plan has refused
        may_stop = self._inventory.may_restart.intersection(emptied.moves).union(emptied.stops)
        if (failed := self._failed_shutdowns.get(node)) and may_stop.intersection(failed.fields["guests"]):
            yield failed
        if emptied.no_room:
            yield NO_ROOM(node, guests=sorted(emptied.no_room), gib=round(sum(emptied.no_room.values()) / 2**30, 1))

    def _ungranted(self, emptied: Evacuation) -> Iterator[Finding]:
        """Yield the moves and stops that the consent lacks. Without a consent, only stops are reported."""
        unpermitted = [sid for sid in (*emptied.guests, *emptied.kept) if not permitted(self._inventory, sid)]
        if unpermitted and self._inventory.model.consent is not None:
            yield self._with_strangers(MOVES_NOT_GRANTED(emptied.node, guests=unpermitted), unpermitted)
        granted = self._granted_stops(emptied)
        if stops := sorted(emptied.clean_stops - granted - self._inventory.asked_for.keep_running):
            reasons = "; ".join(f"{sid}: {emptied.stops[sid]}" for sid in stops)
            if len(stops) == 1:  # the headline names it
                reasons = emptied.stops[stops[0]]
            to_write = ", ".join(sorted({*self._written_stops(granted), *stops}))
            why = STOPS_NOT_GRANTED(emptied.node, reasons, guests=stops, clean_stops=to_write)
            yield self._with_strangers(self._with_tag(why, emptied, stops), stops)

    def _with_tag(self, why: Finding, emptied: Evacuation, stops: Sequence[str]) -> Finding:
        """Advise a tag if the consent has the one for restarts, and these guests are containers that only restart."""
        consent = self._inventory.written.consent
        found = self._inventory.found or {}
        if consent is None or f"tag:{RESTART_TAG}" not in consent.clean_stops:
            return why
        if any(sid in emptied.shutdowns or sid not in found for sid in stops):
            return why
        commands = []
        for sid in stops:
            tags = ";".join([*found[sid].tags, RESTART_TAG])  # the option replaces all tags: pve-container, pct(1)
            commands.append(shlex.join(["pct", "set", str(GuestId.of(sid).number), "--tags", tags]))
        return why.advising(f"If a clean restart is acceptable, run this on {emptied.node}: `{' && '.join(commands)}`")

    def _with_strangers(self, why: Finding, sids: Collection[str]) -> Finding:
        """Give the finding another remedy if the consent has one of these numbers or names, but for another guest."""
        strangers = [stranger for stranger in self._inventory.consent_guests.strangers if stranger.guest.sid in sids]
        return why.advising(". ".join(map(str, strangers))) if strangers else why

    def _written_stops(self, granted: set[str]) -> Collection[str]:
        """Return ``clean_stops`` as the inventory spells it, with selectors; without a consent, the granted ids."""
        consent = self._inventory.written.consent
        return granted if consent is None else consent.clean_stops

    def _granted_stops(self, emptied: Evacuation) -> set[str]:
        """Return the guests that may stop cleanly: by the plan's options, by the consent, or on a simulated site."""
        asked_for = emptied.clean_stops & self._inventory.asked_for.shut_down
        if (consent := self._inventory.model.consent) is not None:
            return asked_for.union(consent.clean_stops)
        if not self._inventory.simulated:
            return asked_for
        # a simulated site without a consent always allows restarts, and shutdowns only if they are assumed
        if self._assume_shutdowns:
            return emptied.clean_stops
        return asked_for | (emptied.clean_stops - emptied.shutdowns.keys())
