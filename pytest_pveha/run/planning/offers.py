"""The obstacles that a permission can remove, each with its price. ``pveha plan --consent`` asks about them."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from math import ceil
from typing import NamedTuple

from pytest_pveha.base.passes import in_parallel
from pytest_pveha.faults.fault import Effect
from pytest_pveha.handles.guests.guest_devices import boot_settings
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.observe.failover.evacuation import Allowance, Evacuation
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.run.assignment import Plan
from pytest_pveha.run.evacuations import NO_ROOM, NOT_GRANTED, Evacuations
from pytest_pveha.run.plan import PlacedGuest
from pytest_pveha.run.planning.handover import Offer
from pytest_pveha.run.planning.pace import Pace
from pytest_pveha.run.planning.planner import longest_evacuation
from pytest_pveha.run.planning.price import Rates
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.scenario.footprint import Risk
from pytest_pveha.staging.moves.first_arp import shows_its_boot
from pytest_pveha.staging.moves.liveness import learn
from pytest_pveha.terms.boot_settings import is_other_storage, several_storages
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.permissions import MAY_RESTART, MAY_SHUT_DOWN
from pytest_pveha.terms.production import never_crashes

LONG_RESTORE = 3600.0
"""Seconds of a VM's restore from which we offer its restart instead."""


class Restarts(NamedTuple):
    offers: list[Offer]
    withheld: dict[str, str]
    """VM whose restart wouldn't be safe → a sentence that says why."""


@dataclass(frozen=True)
class Offers:
    """Finds the offers of one plan. Its methods raise SiteError if the site doesn't respond."""

    inventory: InventoryFile
    observer: Observer
    asked: Plan
    tests: Sequence[SuiteTest]
    """Those that inject a fault, whether or not they can run."""
    rates: Rates
    pace: Pace
    only: str | None = None
    """The node for which the run is, if it is for one."""
    has_all_shutdowns: bool = False
    """Whether the consent asks already for every guest that can't leave its node."""

    def to_empty_nodes(self) -> Iterator[Offer]:
        """Yield offers to shut down guests, so that further nodes can be emptied and tested.

        One kind is for guests that can't migrate, and one for guests that must make room in memory.
        """
        for node, evacuation in self._with_all_shutdowns.items():
            if evacuation.no_room:
                continue
            immovable = [] if self.has_all_shutdowns else sorted(self._evacuations.ungranted_shutdowns(node))
            if immovable:
                yield self._for_immovable(evacuation, immovable)
            if further := [sid for sid in evacuation.for_memory if sid not in self.inventory.may_stop_for_memory]:
                yield self._for_memory(evacuation, further)

    def shortages(self) -> Iterator[str]:
        """Yield the alternative for each node that lacks memory even with shutdowns. The repairs say how much."""
        for node, evacuation in self._with_all_shutdowns.items():
            if evacuation.no_room and never_crashes(self.inventory.production):
                yield f"{node} can't be emptied for lack of memory. {self._cost_of_one_crash(node)}"

    def _cost_of_one_crash(self, node: str) -> str:
        """Return a sentence about the alternative to emptying the node: its guests crash once."""
        guests = [guest for guest in self._guests.values() if guest.node == node]
        crash_costs = [self.rates.of_node_fault(guest, [Effect.CRASH]) for guest in guests]
        downtime = max((cost.downtime for cost in crash_costs), default=0)
        return (
            f"With `--production once` its power cut needs no room, but its {counted(len(guests), 'guest')} "
            f"would CRASH once, and be down for up to {_minutes(downtime)}."
        )

    def to_time_boots(self, running: Iterable[SuiteTest]) -> Restarts:
        """Offer to restart each HA VM whose boot no restore times, or whose restore takes an hour or more."""
        restored = {test.footprint.guest for test in running if test.footprint.risk is Risk.RESTORE}
        slowly_restored = {sid for sid in restored if self.pace.transfer(sid) >= LONG_RESTORE}
        if len(restored) == 1:  # the classic test needs one restore
            slowly_restored.clear()
        backup = self.inventory.model.backup
        if backup and backup.restore:  # no copy reaches the machines that these need
            restored -= {sid for sid, guest in backup.restore.guests.items() if guest.needs}
            restored -= self._booting_elsewhere(restored, backup.restore.storage)
            slowly_restored &= restored
        untimed_vms = {guest.id for guest in self.inventory.model.ha_guests if GuestId.of(guest.id).is_vm}
        untimed_vms -= (restored - slowly_restored) | self.inventory.may_restart | self.inventory.asked_for.keep_running
        with_room = [evacuation for evacuation in self._with_all_shutdowns.values() if not evacuation.no_room]
        emptied = {evacuation.node: evacuation for evacuation in (*self.asked.staging.emptied, *with_room)}
        restarts = Restarts([], {})
        for node, planned in sorted(emptied.items()):
            evacuation = self._with_restarts(planned, untimed_vms)
            for sid, why in evacuation.not_restarted.items():
                restarts.withheld[sid] = f"We offer no restart of {self._described([sid])}, because {why}."
            for sid in self._responding(evacuation):
                restarts.offers.append(self._restart_offer(node, sid, saves_time=sid in slowly_restored))
        return restarts

    def _booting_elsewhere(self, sids: Iterable[str], storage: str | None) -> set[str]:
        """Return the guests whose boot a copy doesn't time. ``storage`` is the inventory's for all copies."""
        state = ClusterState.of_pass(self.observer.site)
        elsewhere = set()
        for sid in sids:
            hardware = state.hardware(sid)
            settings = boot_settings(hardware.config) if hardware else None
            if several_storages(settings) or is_other_storage(storage, settings):
                elsewhere.add(sid)
        return elsewhere

    def _restart_offer(self, node: str, sid: str, *, saves_time: bool) -> Offer:
        """Return the offer to restart the VM as it leaves the node. With ``saves_time``, it replaces a long restore."""
        if saves_time:
            obstacle = f"Restoring {self._described([sid])} may take {_minutes(self.pace.transfer(sid))}."
            obstacle += " A restart proves it instead only if its entry under `guests` says `starts_alone: true`."
        else:
            obstacle = f"No restore of this run can time the boot of {self._described([sid])}."
        downtime = _minutes(self.rates.of_timed_restart(self._guest(sid)).downtime)
        question = f"Restart it once, cleanly, when it leaves {node}? It is down for about {downtime}."
        if has_warning := self.observer.site.guests[sid].shows_only_its_process:
            obstacle += " Without an agent or a probe, we compare only its ports, and restart it only if we see one."
        plain = "" if saves_time or has_warning else downtime
        return Offer(
            node, MAY_RESTART, self._names([sid]), obstacle, question, saves_time=saves_time, plain_downtime=plain
        )

    def _with_restarts(self, planned: Evacuation, wanted: Collection[str]) -> Evacuation:
        """Return the evacuation as it would be if these guests were allowed to restart; an empty one if none moves."""
        candidates = frozenset(planned.moves).intersection(wanted)
        if not candidates:
            return Evacuation(planned.node)
        return self._evacuations.assuming(planned.node, Allowance(frozenset(planned.for_memory), candidates))

    def _responding(self, evacuation: Evacuation) -> list[str]:
        """Return the VMs that this evacuation would restart. Leave out those whose boot we couldn't see."""
        liveness = in_parallel(
            evacuation.restarts, lambda sid: learn(self.observer, sid, evacuation.node, evacuation.moves[sid])
        )
        return [
            sid for sid in evacuation.restarts if shows_its_boot(self.observer, sid, evacuation.node, liveness[sid])
        ]

    def _for_immovable(self, evacuation: Evacuation, sids: Sequence[str]) -> Offer:
        reasons = [f"{self._described([sid])} can't leave it: {evacuation.shutdowns[sid]}" for sid in sids]
        obstacle = f"{evacuation.node} can't be emptied, because {'; '.join(reasons)}."
        return self._shutdown(evacuation, sids, obstacle)

    def _for_memory(self, evacuation: Evacuation, sids: Sequence[str]) -> Offer:
        """Return the offer to shut these guests down, so that the node's other guests find room."""
        obstacle = (
            f"{evacuation.node} can't be emptied, because the other nodes lack the memory for its guests. It is enough "
            f"to do without {self._described(sids)}"
        )
        if evacuation.elsewhere.keys().isdisjoint(sids):
            obstacle += ", which a real failure would stop too."
        else:
            obstacle += f". Guests of other nodes start again only when those of {evacuation.node} are back."
        return replace(self._shutdown(evacuation, sids, obstacle), has_alternatives=True)

    def _shutdown(self, evacuation: Evacuation, sids: Sequence[str], obstacle: str) -> Offer:
        """Return the offer to shut these guests down, with the downtime that the plan will then show."""
        seconds = longest_evacuation(evacuation, self.asked.staging, self.tests, self.asked.history.seconds, self.pace)
        downtime = max(self.rates.of_evacuation(self._guest(sid), evacuation, seconds).downtime for sid in sids)
        question = f"Shut {'them' if len(sids) > 1 else 'it'} down? That lasts up to about {_minutes(downtime)}."
        return Offer(evacuation.node, MAY_SHUT_DOWN, self._names(sids), obstacle, question)

    @cached_property
    def _evacuations(self) -> Evacuations:
        return Evacuations(self.inventory, self.observer.site, self.asked.staging.guests, assume_shutdowns=False)

    @cached_property
    def _with_all_shutdowns(self) -> dict[str, Evacuation]:
        """Return each untested node's evacuation as it would be if the owner allowed every shutdown.

        A node is left out if it has an obstacle besides consent and memory, or if a protected guest is in the way.
        """
        must_keep_running = self.inventory.must_keep_running
        allowed = replace(self._evacuations.allowed, for_memory=frozenset(self._guests) - must_keep_running)
        evacuations = {}
        for node in self._untested_nodes():
            codes = {refusal.code for refusal in self._evacuations.refusals(node)}
            beyond_shutdowns = codes - NOT_GRANTED - {NO_ROOM.name}
            if not codes or beyond_shutdowns:  # it needs no shutdown, or none would help
                continue
            evacuation = self._evacuations.assuming(node, allowed)
            untouchable = self.inventory.never_touch.intersection([*evacuation.guests, *evacuation.kept])
            if not (evacuation.stuck or untouchable or must_keep_running.intersection(evacuation.stops)):
                evacuations[node] = evacuation
        return evacuations

    def _untested_nodes(self) -> list[str]:
        """Return the nodes that neither this run nor a later one would test."""
        if not any(test.pin.emptied for test in self.tests):  # no test needs an empty node, so no shutdown would help
            return []
        staging = self.asked.staging
        tested = {evacuation.node for evacuation in (*staging.emptied, *staging.later_turns)}
        if staging.emptied:  # otherwise some tests still need a node that can be emptied
            tested.update(test.pin.node for test in self.tests if not test.pin.emptied)
        nodes = [self.only] if self.only else self.inventory.model.nodes
        return [node for node in nodes if node not in tested and node not in self.inventory.never_touch]

    @cached_property
    def _guests(self) -> Mapping[str, PlacedGuest]:
        return {guest.id: guest for guest in self.rates.scene.guests if guest.id not in self.inventory.own_ids}

    def _guest(self, sid: str) -> PlacedGuest:
        """Return the guest. Somebody may have started it since the plan's scene was read."""
        return self._guests.get(sid) or PlacedGuest(sid, "", None, ha=sid in self.observer.site.guests.sids)

    def _names(self, sids: Iterable[str]) -> dict[str, str]:
        return {sid: self._guest(sid).name for sid in sids}

    def _described(self, sids: Collection[str]) -> str:
        """Return the guests in words, such as ``db (vm:101, no HA)``."""
        texts = []
        for sid in sids:
            guest = self._guest(sid)
            remarks = [sid] if guest.name else []
            if not guest.ha:
                remarks.append("no HA")
            texts.append(f"{guest.name or sid} ({', '.join(remarks)})" if remarks else sid)
        return listed(texts, len(texts))


def _minutes(seconds: float) -> str:
    return length(60 * ceil(seconds / 60))
